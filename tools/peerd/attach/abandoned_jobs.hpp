// An attached job ends with its command. The daemon that holds it for the command sees to that, or else the leader.
#pragma once

#include <peerd/jobs/job_service.hpp>

#include <chrono>
#include <map>

namespace peerd {

/// While this exists, the daemon says that it holds the job.
class job_hold {
public:
    explicit job_hold(std::string id);
    job_hold(const job_hold&) = delete;
    job_hold& operator=(const job_hold&) = delete;
    ~job_hold();

    struct table;

private:
    const std::shared_ptr<table> m_table;
    const std::string m_id;
};

/// A job that reads its command's input is stopped only while it is queued.
covey::task<void> stop_abandoned_job(job_service* jobs, std::string id, std::uint64_t submission);

/// Stops the jobs that no daemon has held for `reconnect_timeout()`, as when a command is lost together with its daemon.
class abandoned_jobs {
public:
    explicit abandoned_jobs(job_service& jobs) : m_jobs(jobs) {}

    /// Does nothing unless this daemon is the leader. One task at a time may call it.
    covey::task<void> sweep();

private:
    job_service& m_jobs;
    std::map<std::pair<std::string, std::uint64_t>, std::chrono::steady_clock::time_point> m_unheld_since;  // by id and submission
};

}  // namespace peerd
