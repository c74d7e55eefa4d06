#include <peerd/jobs/job_agent.hpp>

#include <peerd/hosting/demand.hpp>
#include <peerd/jobs/job_leader.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>

namespace peerd {

/// Passes a report on for a daemon that cannot reach the leader of that store.
covey::task<std::optional<std::vector<job_assignment>>> relay_report(covey::context& ctx, std::uint64_t store, host_report report) {
    const covey::peer_id leader = for_daemon<record_store>(ctx).leader_of(store);
    if (!leader) co_return std::nullopt;
    const covey::call_options to_leader = covey::on(leader, {.deadline = std::chrono::milliseconds(report.lease_ms / 4)});
    co_return co_await covey::remote(to_leader, report_to_scheduler, std::move(report));
}

covey::task<bool> job_agent::report_once(covey::duration deadline, bool applies) const {
    const leader_path path = records.path_to_leader();
    const std::chrono::milliseconds sent = steady_ms();
    std::optional<std::vector<job_assignment>> assigned;
    try {
        const covey::call_options there = covey::on(path.peer, {.deadline = deadline});
        host_report own = runner.report();
        if (path.peer && path.relay == 0) {
            assigned = co_await covey::remote(there, report_to_scheduler, std::move(own));
        } else if (path.peer) {
            const std::uint64_t store = records.status().store;
            assigned = co_await covey::remote(there, relay_report, store, std::move(own));
        }
    } catch (const std::exception&) {
        // The next report takes another path, and the lease covers the rest.
    }
    if (!assigned) {
        records.note_failure(path);
        co_return false;
    }
    if (!applies) co_return true;
    runner.apply(*assigned, sent);
    for (const job_assignment& each : *assigned) {
        const auto& types = each.spec.settings.progress.growth_types;
        if (each.share.first == 0 && types) set_node_types(each.spec.id, *types);
    }
    co_return true;
}

covey::task<void> job_agent::report() const {
    if (!co_await report_once(lease / 4, true)) co_await report_once(lease / 4, true);
}

covey::task<void> job_agent::hand_back() const {
    using namespace std::chrono_literals;
    // Without this report, the leader would assign jobs to an idle daemon that has left, until its lease is half over.
    co_await report_once(std::min<covey::duration>(lease / 4, 10s), false);
    for (int i = 0; i < 40 && !runner.is_idle(); ++i) {
        has_news.set();
        co_await covey::schedule_after(50ms);
    }
}

void wake_runner(covey::context& ctx) { for_daemon<job_agent>(ctx).has_news.set(); }

std::string tell_host_fault(covey::context& ctx) { return for_submitter<job_agent>(ctx).runner.fault(); }

}  // namespace peerd

template struct covey::expose<peerd::relay_report>;
template struct covey::expose<peerd::wake_runner>;
template struct covey::expose<peerd::tell_host_fault>;
