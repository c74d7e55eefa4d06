// --volume on a daemon: puts volumes into a job's workspace, and commits what its processes write there.
#pragma once

#include <peerd/hosting/job_host.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/storage/storage_access.hpp>
#include <peerd/storage/volume_catalog.hpp>
#include <peerd/storage/volume_control.hpp>
#include <peerd/storage/volume_retention.hpp>
#include <peerd/volumes/host_folders.hpp>
#include <peerd/volumes/left_folders.hpp>
#include <peerd/volumes/tree_cache.hpp>

#include <covey/task/scope.hpp>

#include <list>

namespace peerd {

/// Ranks on several hosts commit jointly, because a checkpoint may have files on each. The host of rank 0 lets all stage their changes at
/// the same time, and publish them only if all could. Once a host is lost, the others commit nothing more, unless they succeed.
enum class rank_commit_step : std::uint8_t {
    stage,
    publish,
    check,       ///< only answers
    allow_last,  ///< all have answered, so each commits once its ranks have ended
    await_end,   ///< ends the ranks, and returns after their last commit; the others ask this of the host of rank 0
};

/// Thread-safe.
class job_volumes {
public:
    /// Keeps the files that the jobs of a killed daemon have left. Blocks.
    job_volumes(job_service& jobs, job_host& host, own_storage& storage);

    /// A launch step: if the job has volumes, makes its workspace with them, and sets its companion.
    covey::task<void> mount(const job_spec& spec, const job_order& order, launch_options& launch, covey::scope& tasks);
    /// The last launch step that sets the companion: has the results outside its volumes kept. It needs the workspace.
    covey::task<void> keep_outputs(const job_spec& spec, const job_order& order, launch_options& launch);
    /// Ends the workers of that start, and returns why their files were not committed, or an empty text.
    covey::task<std::string> finish_workers(std::string job, std::uint64_t token);
    /// Returns why that has failed, or an empty text. `boot`: of this daemon when the ranks were assigned.
    covey::task<std::string> take_step(std::string job, std::uint64_t token, std::uint64_t boot, rank_commit_step step);
    covey::task<volume_answer> control(volume_order order);
    std::vector<volume_state> states() const;
    host_folders& folders() noexcept { return m_folders; }
    const kept_files& kept() const noexcept { return m_kept; }
    /// Returns the size of the largest volume that would fit here now. Blocks.
    std::uint64_t room() { return m_cache.room(); }
    /// Also commits what a killed daemon has left, and applies the retentions. Call it at the start, and then every minute.
    covey::task<void> trim_cache();
    /// Prunes the volume if it has versions that the rule does not keep.
    covey::task<void> apply_retention(std::string name, volume_retention rule);
    /// Frees space if the disk is nearly full, at last by ending the job that fills it. Call it several times a second.
    covey::task<void> guard_disk();
    /// After the processes have ended: waits for their last commits.
    covey::task<void> close();

private:
    class share;
    class outputs;
    struct output_volume;
    /// What outlasts a share.
    struct result {
        std::string job;
        std::uint64_t token = 0;
        std::weak_ptr<hosted_job> processes;
        std::weak_ptr<share> source;
        covey::event is_done;
        std::string failure;  // valid once it is done, as are the next two
        volume_state last_state;
        std::chrono::milliseconds done_at{};
        mutable std::mutex losses_mutex;                                      // guards the next
        std::vector<std::pair<data_loss, std::chrono::milliseconds>> losses;  // the latest, with their times

        void add_loss(const char* kind, const std::string& cause);
        data_losses losses_within(std::int64_t max_age_ms) const;
    };
    std::vector<std::shared_ptr<share>> shares() const;
    /// Blocks.
    std::shared_ptr<common_namespaces> namespaces_of(const std::string& user);
    std::string spare_file() const { return m_jobs.options().directory + "/spare"; }
    /// Throws for a start that has found no room: a host_fault if another daemon might have that.
    covey::task<void> refuse_start(const job_spec& spec, no_room cause);
    std::list<std::shared_ptr<result>> results() const;
    void add_result(std::shared_ptr<result> added);
    /// A job ends with its main peer, so that must wait for the commits of the workers on other daemons. Returns the first failure.
    /// `has_writes`: a lost daemon is one.
    covey::task<std::string> finish_other_shares(std::string id, std::uint64_t token, bool has_writes);
    std::shared_ptr<output_volume> output_volume_for(const std::string& key);
    void close_output_volumes();
    std::string records_folder() const { return m_jobs.options().directory + "/mounted"; }
    /// Waits a while for a daemon that is away, so that the job does not use up its requeues at once.
    static covey::task<storage_site> locate_patiently(std::string name, bool creates, mounted_volume::logger tell_cause);
    volumes::volume_store open_volume(const storage_site& site, const std::string& name, volumes::volume_writer writer);
    /// Commits the left starts that have one of these volumes, or else leaves them kept. Without any, it tries all.
    covey::task<void> recover(std::set<std::string> needed);
    /// Returns false if it may be tried again.
    covey::task<bool> recover_start(left_start* start, bool is_last_try);
    covey::task<void> apply_retentions();
    /// Deletes the volume of a job that has not asked for one, unless somebody else has used it.
    covey::task<void> expire(std::string name);

    job_service& m_jobs;
    job_host& m_host;
    own_storage& m_storage;
    tree_cache m_cache;
    const kept_files m_kept;
    host_folders m_folders;
    covey::async_mutex m_recovering;  // guards the next
    std::vector<left_start> m_left;
    std::chrono::milliseconds m_next_retention{};  // only trim_cache uses it
    // Only guard_disk uses these. It ends no further job while the last one's files are still being saved, until that time.
    std::set<std::string> m_culprit_folders;
    std::chrono::milliseconds m_culprit_until{};
    mutable std::mutex m_mutex;                                              // guards the rest
    std::map<std::string, std::weak_ptr<common_namespaces>> m_namespaces;    // by user
    std::list<std::weak_ptr<share>> m_shares;                                // also those that have not started
    std::map<std::string, std::shared_ptr<output_volume>> m_output_volumes;  // of arrays
    std::list<std::shared_ptr<result>> m_results;                            // of the running shares, and the latest failed ones
};

}  // namespace peerd
