// Keeps what one start of a submitted job has written outside its volumes, and fails it if anything is lost. Only job_volumes uses it.
#pragma once

#include <peerd/storage/job_volumes.hpp>
#include <peerd/storage/written_files.hpp>

namespace peerd {

class task_batch;

/// A volume for results. The batches of an array share one, so that each reads only what has been added since the last.
struct job_volumes::output_volume {
    covey::async_mutex busy;  ///< guards the next
    std::optional<volumes::volume_store> store;
};

/// Nothing is looked for or opened until the processes have ended, so a job that writes nothing needs no storage.
class job_volumes::outputs final : public job_companion {
public:
    /// It takes the place of the launch's companion, and finishes after that.
    outputs(job_volumes& owner, job_spec spec, const job_order& order, const launch_options& launch);

    /// Call it before the processes start.
    covey::task<void> prepare();
    void start(const std::shared_ptr<hosted_job>& processes) override;
    std::vector<std::string> take_log_lines() override;
    covey::task<std::string> finish() override;

private:
    bool is_named() const noexcept { return !m_spec.settings.outputs.empty(); }
    std::string own_volume() const;
    void find_files();
    void fail_task(std::uint32_t task, const std::string& cause);
    /// Returns why that has failed, or an empty text.
    covey::task<std::string> keep_files();
    covey::task<void> commit();
    covey::task<void> open(output_volume* which, std::string name);
    covey::task<void> merge_tasks(volumes::volume_store* merged, const volumes::file_set* by_task);
    /// Returns why the job fails, or an empty text.
    covey::task<std::string> check_other_daemons();

    job_volumes& m_owner;
    const job_spec m_spec;
    const std::uint64_t m_token;
    const std::uint32_t m_first;                   // of its processes
    const bool m_is_alone;                         // no other daemon has a share
    const std::shared_ptr<job_companion> m_inner;  // may be null
    const std::shared_ptr<result> m_result = std::make_shared<result>();
    std::shared_ptr<const workspace> m_folder;
    std::shared_ptr<hosted_job> m_processes;
    std::shared_ptr<task_batch> m_batch;  // may be null
    std::optional<written_files> m_written;
    std::optional<volumes::file_set> m_earlier;  // what earlier runs of the batch's tasks have written, as TASK/PATH
    std::vector<std::string> m_lines;            // only the start's own task uses it
};

}  // namespace peerd
