// A submitted job that lasts only as long as the command that has submitted it.
#pragma once

#include <peerd/attach/channel.hpp>
#include <peerd/jobs/job_client.hpp>

#include <covey/task/scope.hpp>

#include <future>

namespace peerd {

/// Holds the job, and prints its log on another thread. One thread uses it, and its functions block.
class held_job {
public:
    held_job(observer& looking, job_record submitted);
    held_job(const held_job&) = delete;
    held_job& operator=(const held_job&) = delete;
    /// Stops the job unless it has ended, or has all its input.
    ~held_job();

    const std::string& id() const noexcept { return m_job.spec.id; }
    std::uint64_t log_hold_number() const noexcept { return m_log_hold.number(); }
    /// Returns the daemons of the job's latest start that are known, first that of its main process.
    std::vector<covey::peer_id> daemons();
    /// Returns the one through which it is held.
    covey::peer_id holder() const noexcept { return m_holder; }

    /// Waits until the job has started, and opens a channel to it. Returns null if it has ended instead, or `lifeline` has been closed.
    std::unique_ptr<remote_channel> attach(channel_request request, int lifeline = -1);
    /// Returns its record if it ends within that time, after all of its log. Throws as wait_for_job.
    std::optional<job_record> wait(std::chrono::milliseconds limit);

private:
    covey::task<void> hold();
    covey::task<void> hold_at(covey::peer_id daemon);
    std::vector<covey::peer_id> daemons_of(const job_record& job) const;

    observer& m_looking;
    const job_record m_job;
    std::atomic<covey::peer_id> m_holder;
    const log_hold m_log_hold;
    covey::scope m_calls;
    std::atomic<bool> m_is_released{false};
    std::shared_future<job_record> m_ended;
    std::thread m_follower;
};

}  // namespace peerd
