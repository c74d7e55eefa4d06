// Connects a daemon's job_runner to the leader: reports go there, and assignments come back.
#pragma once

#include <peerd/jobs/job_runner.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

struct job_agent {
    record_store& records;
    job_runner& runner;
    covey::event& has_news;  ///< it should report now
    std::chrono::milliseconds lease;

    /// Reports, through another daemon if the leader does not answer, and applies the answer.
    covey::task<void> report() const;
    /// After job_runner::begin_closing: tells the leader so, and waits briefly until it has taken this daemon's jobs back.
    covey::task<void> hand_back() const;

private:
    /// Returns false if no leader has answered. Only one task at a time may apply answers, or an older one could come last.
    covey::task<bool> report_once(covey::duration deadline, bool applies) const;
};

/// A remote function for the leader, which asks a daemon to report now.
void wake_runner(covey::context& ctx);
/// A remote function for administrators and users. Returns why this daemon takes no jobs, or an empty text.
std::string tell_host_fault(covey::context& ctx);

}  // namespace peerd
