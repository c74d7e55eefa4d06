// The volumes of one start of a job on this daemon. Only job_volumes uses it.
#pragma once

#include <peerd/storage/job_volumes.hpp>
#include <peerd/storage/volume_apps.hpp>
#include <peerd/storage/volume_lock.hpp>
#include <peerd/storage/volume_sharing.hpp>

#include <covey/durable/detail/joint_commit.hpp>
#include <covey/task/async_mutex.hpp>

namespace peerd {

/// Thread-safe.
class job_volumes::share final : public job_companion, public std::enable_shared_from_this<share> {
public:
    share(job_volumes& owner, covey::scope& tasks, const job_spec& spec, const job_order& order, std::uint64_t token);

    // In job_volumes.cpp.
    covey::task<void> mount(const job_spec& spec, launch_options& launch);
    void start(const std::shared_ptr<hosted_job>& processes) override;
    std::vector<std::string> take_log_lines() override;
    covey::task<std::string> finish() override;
    volume_state state() const;
    bool is_done() const { return m_result->is_done.is_set(); }

    // In volume_commits.cpp.
    /// Does this daemon's part of a joint commit.
    covey::task<std::string> take_step(rank_commit_step step);

    // In volume_handover.cpp.
    /// Adds its part of the answer.
    covey::task<void> release(const release_request& request, release_answer& answer);
    /// Lets a replica finish its requests and end.
    void retire();

    // In volume_control.cpp.
    covey::task<void> commit_now(volume_answer* answer, bool reloads);
    covey::task<void> catch_up(volume_answer* answer);
    covey::task<void> await_last_commit(volume_answer* answer);
    /// Returns true if a new start could see other files than this one.
    covey::task<bool> differs_from_volumes();
    bool is_ending() const { return m_has_ended.is_set() || roots().is_ending; }

    // In volume_space.cpp.
    /// Frees the copies of its open files, unless a commit uses them. Blocks.
    void drop_copies();
    /// Returns its workspace if those are its processes, or an empty text.
    std::string folder_for(const hosted_job& processes) const;
    void end_for_space(const std::string& cause);

private:
    using time = std::chrono::milliseconds;

    // In job_volumes.cpp.
    covey::task<void> fetch_all(const job_spec& spec, std::vector<volume_mount> mounts);
    covey::task<void> fetch_together();
    /// Blocks.
    void keep_records();
    covey::task<void> add_volume(std::list<mounted_volume>& to, const volume_mount& how, const job_spec& spec);
    covey::task<void> add_outputs(const job_spec& spec);
    job_roots roots() const;
    void log(std::string line);
    void warn(const std::string& line);
    void warn_of_link(const std::string& line);
    void set_waiting(std::string what);

    // In volume_commits.cpp.
    static covey::task<void> run(std::shared_ptr<share> self);
    covey::task<void> commit_while_running();
    covey::task<std::string> commit_once();
    void note_commit(const std::string& failure, time began);
    covey::task<std::string> commit_all(mounted_volume::steps which, bool is_last);
    covey::task<std::string> look_and_commit(mounted_volume::steps which, bool is_last);
    covey::task<std::string> take_all();
    covey::task<std::string> commit_together(mounted_volume::steps which, bool is_last);
    covey::task<std::string> commit_last(mounted_volume& volume);
    covey::task<void> free_spare_file();
    covey::task<std::string> keep_files(mounted_volume* volume, std::string failure, bool is_its_failure);
    covey::task<void> tell_of_others();
    covey::task<std::string> commit_outputs();
    void compare_outputs();
    void tell_of_temporary_targets();
    covey::task<std::string> agree_on_last_commit();
    covey::task<std::string> ask_shares(rank_commit_step step);
    covey::task<void> ask_share(const job_share& which, rank_commit_step step, std::string& first_failure);
    covey::task<void> finish_other_shares();

    // In volume_handover.cpp.
    covey::task<void> commit_other_replicas();
    covey::task<void> take_over();
    bool has_app_written();
    covey::task<std::optional<release_answer>> ask_predecessors(bool has_written, bool waits_for_silent);
    static covey::task<void> watch_predecessors(std::shared_ptr<share> self);
    bool is_outdated(mounted_volume& volume);
    covey::task<std::string> check_still_assigned(bool is_last);
    std::string find_objection(mounted_volume& volume, const std::vector<std::string>& conflicts);
    /// Blocks.
    std::string find_objection_to_batch(const std::vector<std::string>& conflicts) const;
    covey::task<void> retire_if_outdated();

    // In volume_turns.cpp.
    covey::task<void> await_turn(const job_spec& spec);
    void hold(std::list<volume_lock_guard>& to, const std::shared_ptr<volume_lock>& lock);
    static covey::task<void> release_locks(std::list<volume_lock_guard>* all);
    covey::task<void> prepare_apps(mounted_volume* volume);
    covey::task<void> warn_of_running_writers(const mounted_volume* volume, const job_spec* spec);
    covey::task<void> stop_app(const volume_app* app, time limit);
    void warn_of_missing_writes(const volume_app& app, const std::string& cause);
    /// Stops the apps whose state the present commit changes, until `commit_all` returns.
    covey::task<void> borrow_state(mounted_volume* volume, std::set<std::string> holders);

    // In volume_reload.cpp.
    covey::task<void> reload_in_place();

    // In volume_control.cpp.
    struct ordered_commit {
        covey::event is_done;
        bool reloads = false;  // in place of the commit
        std::string failure;
        std::map<std::string, std::uint64_t> versions;
    };
    static covey::task<void> serve_commit(std::shared_ptr<share> self, std::shared_ptr<ordered_commit> order);
    /// Adds them to the job's record.
    covey::task<void> record_losses();
    /// Call it with m_committing held. Blocks.
    bool has_open_writes();

    job_volumes& m_owner;
    covey::scope& m_tasks;
    const std::chrono::seconds m_interval;
    const std::uint64_t m_token;
    const std::string m_writer;                // as owner_of_volumes
    const replica_settings m_replica;          // if it is one
    const std::vector<volume_mount> m_mounts;  // as given
    const bool m_has_main;
    const bool m_leads;     // it has the main peer of a submitted job
    const bool m_is_alone;  // no other daemon has a share
    const bool m_commits_jointly;
    const std::shared_ptr<result> m_result = std::make_shared<result>();

    // These do not change once it has started.
    std::atomic<bool> m_has_started{false};
    std::string m_folder;  // of the workspace
    bool m_follows_reader = false;
    std::map<std::string, std::uint64_t> m_output_paths;
    std::vector<std::string> m_earlier_outputs;  // the files that earlier starts have put in the first of m_outputs
    mounted_volume::logger m_early_log;          // until the processes start

    std::atomic<bool> m_may_commit_last{false}, m_has_written{false}, m_is_outdated{false}, m_is_retired{false}, m_is_replaced{false};
    covey::event m_has_ended;
    std::uint64_t m_recorded_loss = 0;  // the id of the latest; only `run` uses it
    covey::async_mutex m_round;         // keeps the steps of two joint commits apart

    covey::async_mutex m_committing;  // guards this group once the volumes are mounted
    volumes::joint_commits m_joint;
    std::set<std::string> m_told;                          // lines about apps
    std::set<const mounted_volume*> m_compared;            // with the apps, while the job runs
    std::list<volume_lock_guard> m_locks, m_commit_locks;  // of its exclusive volumes, and for the present commit
    std::set<const mounted_volume*> m_borrowed;            // whose apps that commit has stopped
    std::set<std::string> m_stopped_apps;                  // their next replicas have its last commit
    std::shared_ptr<workspace> m_workspace;
    placed_volumes m_placed;
    std::list<mounted_volume> m_volumes, m_outputs;  // the second has at most one, or two in a batch

    mutable std::mutex m_state_mutex;  // guards the rest
    std::vector<std::string> m_lines;
    volume_state m_state;
    time m_committed_at{}, m_next_warning{};
    time m_rest{};  // which the job gets after the latest look at its files
    std::string m_end_cause;
};

}  // namespace peerd
