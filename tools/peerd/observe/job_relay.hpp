// A daemon's service for observers: it reports on its jobs, and inspects their meshes on demand. Keys stay on the daemon.
#pragma once

#include <peerd/hosting/launcher_reports.hpp>
#include <peerd/launch/job_monitor.hpp>
#include <peerd/observe/mesh_reader.hpp>

#include <condition_variable>
#include <map>
#include <memory>
#include <thread>

namespace peerd {

/// Give it to the daemon's peer with `provide`. It must outlive the peer.
class job_relay {
public:
    struct inspection;

    explicit job_relay(launcher_reports& offers) : m_offers(offers) {}
    ~job_relay() { close(); }

    launcher_reports& offers() const { return m_offers; }
    std::shared_ptr<inspection> inspection_of(const std::string& job);
    /// Ends the calls that wait here. Call it before the peer leaves.
    void close();

private:
    void end_idle_inspections();

    launcher_reports& m_offers;
    std::mutex m_mutex;
    std::condition_variable m_changed;
    bool m_is_closed = false;
    std::map<std::shared_ptr<job_monitor>, std::shared_ptr<inspection>> m_inspections;
    std::thread m_reaper;
};

// ---- Remote functions. They throw std::runtime_error.

/// Open to every role, but logs are included only for callers that may deploy. A user gets its own jobs, with their logs,
/// and the daemon's usage together with that of all its jobs. The `measured_ns` of a batch counts from its start, because it may not
/// live to be measured twice.
covey::task<daemon_report> describe_host(covey::context& ctx);
/// These make the daemon join the job's mesh as an observer, until nobody has asked for some seconds.
covey::task<mesh_sample> inspect_job(covey::context& ctx, std::string job);
covey::task<covey::span_list> spans_of_job(covey::context& ctx, std::string job, covey::peer_id member);
covey::task<std::vector<covey::running_call>> calls_of_job(covey::context& ctx, std::string job, covey::peer_id member);
/// Returns none to a caller that may not read logs.
covey::task<std::vector<failed_call>> failed_calls_of_job(covey::context& ctx, std::string job);

}  // namespace peerd
