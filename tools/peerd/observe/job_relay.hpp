// A daemon's service for observers: it reports on its jobs, and inspects their meshes on demand. Keys stay on the daemon.
#pragma once

#include <peerd/observe/mesh_reader.hpp>
#include <peerd/remote/launcher_reports.hpp>

#include <covey/call/service_host.hpp>

#include <memory>

namespace peerd {

/// It must outlive the daemon's peer.
class job_relay {
public:
    explicit job_relay(launcher_reports& offers);
    ~job_relay();
    job_relay(const job_relay&) = delete;
    job_relay& operator=(const job_relay&) = delete;

    /// Lets that peer answer the functions below.
    void serve(covey::service_host& services);
    /// Ends the calls that wait here. Call it before the peer leaves.
    void close();

    class state;

private:
    std::unique_ptr<state> m_state;
};

// ---- Remote functions. They throw std::runtime_error.

/// Open to every role, but logs are included only for callers that may deploy.
covey::task<daemon_report> describe_host(covey::context& ctx);
/// Both make the daemon join the job's mesh as an observer, until nobody has asked for some seconds.
covey::task<mesh_sample> inspect_job(covey::context& ctx, std::string job);
covey::task<covey::span_list> spans_of_job(covey::context& ctx, std::string job, covey::peer_id member);
/// Returns none to a caller that may not read logs.
covey::task<std::vector<failed_call>> failed_calls_of_job(covey::context& ctx, std::string job);

}  // namespace peerd
