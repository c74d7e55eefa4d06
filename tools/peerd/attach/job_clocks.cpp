// Stops the clocks of a job's workers while its attached main process is out of reach.
#include <peerd/attach/job_ends.hpp>

#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/peer.hpp>

namespace peerd {

namespace {

constexpr std::chrono::seconds clock_hold_time{3};

}  // namespace

/// A remote function for daemons.
void hold_job_clock(covey::context& ctx, std::string job) {  // NOLINT(performance-unnecessary-value-param): the signature of a call
    for_daemon<job_host>(ctx).hold_clock(job, clock_hold_time);
}

namespace {

covey::task<void> ask_to_hold_clock(covey::peer_id daemon, std::string job) {
    try {
        co_await covey::remote(covey::on(daemon, {.deadline = clock_hold_time}), hold_job_clock, job);
    } catch (const std::exception&) {
        // Its workers give the main process up, as those of a daemon that is lost.
    }
}

}  // namespace

void hold_clocks_of(const std::string& job, job_host& host, record_store* records) {
    host.hold_clock(job, clock_hold_time);
    if (records == nullptr) return;
    for (const job_record& each : decode_jobs(records->local_copy(active_jobs_prefix + job))) {
        if (each.spec.id != job) continue;
        for (const covey::member& daemon : records->daemons()) {
            if (daemon_id_of(daemon) != records->id() && std::ranges::count(each.shares, daemon_id_of(daemon), &job_share::daemon) != 0)
                records->self().services().spawn(ask_to_hold_clock(daemon.id(), job));
        }
    }
}

}  // namespace peerd

template struct covey::expose<peerd::hold_job_clock>;
