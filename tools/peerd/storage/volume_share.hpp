// The volumes of one start of a job on this daemon. Only job_volumes uses it.
#pragma once

#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/storage/job_volumes.hpp>

namespace peerd {

/// Thread-safe.
class job_volumes::share final : public job_companion, public std::enable_shared_from_this<share> {
public:
    share(job_volumes& owner, covey::scope& tasks, const job_spec& spec, const job_order& order, std::uint64_t token);
    ~share() override { m_owner.m_folders.leave(m_writer); }

    // In job_volumes.cpp.
    covey::task<void> mount(const job_spec& spec, launch_options& launch);
    void start(const std::shared_ptr<hosted_job>& processes) override;
    std::vector<std::string> take_log_lines() override;
    covey::task<std::string> finish() override;
    volume_state state() const;
    bool is_done() const { return m_result->is_done.is_set(); }
    /// Kills its processes, and fails the job with that cause.
    void end_for(const std::string& cause);

    // In volume_commits.cpp.
    /// Does this daemon's part of a joint commit.
    covey::task<std::string> take_step(rank_commit_step step);

    // In volume_control.cpp.
    /// Lets a replica finish its requests and end.
    void retire();
    covey::task<void> commit_now(volume_answer* answer, bool reloads);
    covey::task<void> await_last_commit(volume_answer* answer);
    /// Returns true if a new start could see other files than this one.
    covey::task<bool> differs_from_volumes();
    bool is_ending() const { return m_has_ended.is_set() || roots().is_ending; }

    // In volume_space.cpp.
    /// Returns the workspaces in which it writes if those are its processes.
    std::vector<std::string> folders_for(const hosted_job& processes) const;

private:
    using time = std::chrono::milliseconds;

    // In job_volumes.cpp.
    void connect_writer(const std::vector<volume_mount>& mounts);
    covey::task<void> fetch_all(const job_spec& spec, const std::vector<volume_mount>& mounts);
    covey::task<void> fetch_together(std::vector<mounted_volume*> all);
    covey::task<void> place_all(const job_spec& spec, std::map<std::string, std::string> folders, launch_options& launch);
    /// Blocks.
    void keep_records();
    /// `folder`: the one that will have it, or null.
    covey::task<void> make_volume(std::optional<mounted_volume>* to, volume_mount how, const job_spec* spec, const host_folder* folder);
    job_roots roots() const;
    void log(std::string line);
    void warn(const std::string& line);
    void set_waiting(std::string what);

    // In volume_commits.cpp.
    static covey::task<void> run(std::shared_ptr<share> self);
    covey::task<void> commit_while_running();
    covey::task<std::string> commit_once(host_folders::occasion why, folder_clock::time_point not_before);
    void note_commit(const std::string& failure, time began);
    covey::task<std::string> find_forbidden_write();
    covey::task<void> free_spare_file();
    covey::task<void> tell_of_growth();
    covey::task<std::string> agree_on_last_commit();
    covey::task<std::string> ask_shares(rank_commit_step step);
    covey::task<void> ask_share(const job_share& which, rank_commit_step step, std::string& first_failure);

    // In volume_control.cpp.
    /// Returns why that has failed, or an empty text.
    covey::task<std::string> reload_in_place(volume_answer* answer);
    /// Makes the job start from all that the apps have written to its read-only volumes.
    covey::task<void> catch_up_with_apps();

    job_volumes& m_owner;
    covey::scope& m_tasks;
    const std::chrono::seconds m_interval;
    const std::uint64_t m_token;
    const std::vector<volume_mount> m_mounts;  // as given
    const bool m_has_main;
    const bool m_leads;     // it has the main peer of a submitted job
    const bool m_is_alone;  // no other daemon has a share
    const bool m_commits_jointly;
    const std::shared_ptr<result> m_result = std::make_shared<result>();
    const host_folders::writer m_writer = std::make_shared<folder_writer>();

    // These do not change once it has started.
    std::atomic<bool> m_has_started{false};
    std::string m_folder;  // of the workspace

    std::atomic<bool> m_may_commit_last{false};
    covey::event m_has_ended;

    covey::async_mutex m_round;  // guards this group once it has started, and keeps the steps of two joint commits apart
    std::shared_ptr<workspace> m_workspace;
    std::shared_ptr<const placed_volumes> m_placed;
    std::list<std::optional<mounted_volume>> m_read_only;
    covey::async_mutex m_stepping;  // keeps the steps that another daemon orders from the last commit

    mutable std::mutex m_state_mutex;    // guards the rest
    mounted_volume::logger m_early_log;  // until the processes start
    std::vector<std::string> m_lines;
    volume_state m_state;
    time m_committed_at{}, m_next_warning{};
    std::string m_end_cause;
};

}  // namespace peerd
