// A launcher shows its own processes to the observers of a mesh through a daemon.
#pragma once

#include <peerd/launch/job_monitor.hpp>

#include <covey/call/context.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <map>
#include <memory>
#include <mutex>
#include <optional>

namespace peerd {

/// The daemon's side. Thread-safe.
class launcher_reports {
public:
    /// `wants_certificate`: logs and reports need the role deploy; otherwise the cluster key is enough.
    explicit launcher_reports(bool wants_certificate) : m_wants_certificate(wants_certificate) {}

    bool may_deploy(const covey::context& ctx) const;
    /// Keeps the report, and returns when an observer has read it. False: the daemon is shutting down.
    covey::task<bool> take(job_report report);
    /// Returns the launcher's part of a job that has peers here.
    std::optional<job_report> read(const job_report& hosted);
    /// Ends the calls that wait here. Call it before the peer leaves.
    void close();

private:
    struct offer {
        job_report report;
        covey::event was_read;
    };

    const bool m_wants_certificate;
    std::mutex m_mutex;  // guards the rest
    std::map<std::string, std::shared_ptr<offer>> m_offers;
    bool m_is_closed = false;
};

/// For a launcher: sends reports on its own processes to a daemon, whenever somebody watches there. Ends when it is stopped or the
/// daemon fails, and throws nothing else.
covey::task<void> report_to_daemon(covey::peer_id daemon, std::shared_ptr<job_monitor> monitor);

}  // namespace peerd
