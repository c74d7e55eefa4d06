#include <peerd/hosting/launcher_reports.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/services.hpp>
#include <peerd/launch/process_table.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/net/certificate.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <stdexcept>

namespace peerd {

bool launcher_reports::may_deploy(const covey::context& ctx) const {
    return !m_wants_certificate || ctx.caller_role() == covey::net::link_role::deploy;
}

covey::task<bool> launcher_reports::take(job_report report) {
    const auto taken = std::make_shared<offer>();
    taken->report = std::move(report);
    {
        const auto hosted = job_monitor::hosted();
        const std::lock_guard lock(m_mutex);
        if (m_is_closed) co_return false;
        std::erase_if(m_offers, [&hosted](const auto& each) {
            const auto is_its_job = [&each](const auto& monitor) { return monitor->job() == each.first; };
            return each.second.use_count() == 1 && std::none_of(hosted.begin(), hosted.end(), is_its_job);
        });
        if (const std::shared_ptr<offer> replaced = std::exchange(m_offers[taken->report.job], taken)) replaced->was_read.set();
    }
    co_await taken->was_read.wait();
    co_return true;
}

std::optional<job_report> launcher_reports::read(const job_report& hosted) {
    const std::lock_guard lock(m_mutex);
    const auto at = m_offers.find(hosted.job);
    if (at == m_offers.end()) return std::nullopt;
    job_report report = at->second->report;
    at->second->was_read.set();
    report.ended_ms = hosted.ended_ms;
    if (report.ended_ms != 0) report.peers.clear();
    return report;
}

void launcher_reports::close() {
    const std::lock_guard lock(m_mutex);
    m_is_closed = true;
    for (const auto& [job, each] : m_offers) each->was_read.set();
}

covey::task<bool> offer_report(covey::context& ctx, job_report report) {
    auto* const reports = find_service<launcher_reports>();
    if (reports == nullptr) throw_failure(failure_code::conflict, "this member is not a daemon", "ask one that runs `peerd up`");
    if (!reports->may_deploy(ctx)) throw std::runtime_error("reporting on a job needs a certificate for the role deploy");
    return reports->take(std::move(report));
}

covey::task<void> report_to_daemon(covey::peer_id daemon, std::shared_ptr<job_monitor> monitor) {
    try {
        for (bool is_wanted = true; is_wanted;) {
            job_report report = co_await covey::blocking([&monitor] { return monitor->report(process_table()); });
            is_wanted = co_await covey::remote(covey::on(daemon), offer_report, std::move(report));
            co_await covey::schedule_after(std::chrono::milliseconds(400));
        }
    } catch (const std::exception&) {
        // The daemon is gone.
    }
}

}  // namespace peerd

template struct covey::expose<peerd::offer_report>;
