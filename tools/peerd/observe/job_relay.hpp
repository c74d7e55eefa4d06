// A daemon's service for observers: it reports on its jobs, and inspects their meshes on demand. Keys stay on the daemon.
#pragma once

#include <covey/core/id.hpp>
#include <covey/task/task.hpp>

#include <memory>

namespace peerd {

class job_monitor;

/// While it lives, this process answers the functions in job_inspection.hpp. It must outlive the daemon's peer.
class job_relay {
public:
    /// `wants_certificate`: logs need the role deploy; otherwise the cluster key is enough.
    explicit job_relay(bool wants_certificate);
    ~job_relay();
    job_relay(const job_relay&) = delete;
    job_relay& operator=(const job_relay&) = delete;

    /// Ends the calls that wait here. Call it before the peer leaves.
    void close();

    class state;

private:
    std::unique_ptr<state> m_state;
};

/// For a launcher: sends reports on its own processes to a daemon, whenever somebody watches there. Ends when it is stopped or the
/// daemon fails, and throws nothing else.
covey::task<void> report_to_daemon(covey::peer_id daemon, std::shared_ptr<job_monitor> monitor);

}  // namespace peerd
