#include <peerd/jobs/job_agent.hpp>

#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_leader.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/remote/demand.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>

namespace peerd {

covey::task<void> job_agent::report() const {
    const covey::peer_id leader = records.status().leader;
    if (!leader) co_return;
    const std::chrono::milliseconds sent = steady_ms();
    const covey::call_options to_leader = covey::on(leader, {.deadline = lease / 4});
    host_report own = runner.report();
    const std::optional<std::vector<job_assignment>> assigned = co_await covey::remote(to_leader, report_to_scheduler, covey::moved(own));
    if (!assigned) co_return;
    runner.apply(*assigned, sent);
    for (const job_assignment& each : *assigned) {
        if (each.share.first == 0 && may_grow(each.spec)) set_node_types(each.spec.id, growth_types_of(each.spec));
    }
}

covey::task<void> job_agent::hand_back() const {
    using namespace std::chrono_literals;
    // Without this report, the leader would assign jobs to an idle daemon that has left, until its lease is half over.
    if (const covey::peer_id leader = records.status().leader) {
        const covey::call_options to_leader = covey::on(leader, {.deadline = std::min<covey::duration>(lease / 4, 10s)});
        host_report own = runner.report();
        try {
            co_await covey::remote(to_leader, report_to_scheduler, covey::moved(own));
        } catch (const std::exception&) {
            // The lease covers it.
        }
    }
    for (int i = 0; i < 40 && !runner.is_idle(); ++i) {
        has_news.set();
        co_await covey::schedule_after(50ms);
    }
}

void wake_runner(covey::context& ctx) { for_daemon<job_agent>(ctx).has_news.set(); }

}  // namespace peerd

template struct covey::expose<peerd::wake_runner>;
