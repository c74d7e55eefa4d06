#include <peerd/apps/volume_fit.hpp>

#include <peerd/apps/replica_host.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_placement.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/volume_mounts.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>

namespace peerd {

/// A remote function for daemons. Returns how many processes of the job this one could run if it were idle, up to `limit`.
std::uint32_t count_idle_places(covey::context& ctx, const job_spec& spec, std::uint32_t limit) {
    const host_report own = for_daemon<job_agent>(ctx).runner.report();
    return own.is_closing ? 0 : count_places({&own, own.capacity, own.gpus, 0}, spec, limit);
}

covey::task<void> check_volume_fit(record_store& records, const std::string& name, const app_definition& app) {
    const job_spec spec = replica_spec(std::string(app_job_prefix) + name + ":0", app, 0);
    const std::uint32_t replicas = app.versions.at(0).options.max, wanted = replicas * spec.peers;
    if (wanted == 1 || !attaches_volumes(spec.settings)) co_return;
    const std::vector<covey::member> daemons = records.daemons();
    std::uint32_t best = 0, all = 0;
    for (const covey::member& each : daemons) {
        if (each.state() != covey::member_state::alive) continue;
        const covey::call_options there = covey::on(each.id(), {.deadline = std::chrono::seconds(5)});
        std::uint32_t places = 0;
        try {
            places = co_await covey::remote(there, count_idle_places, spec, wanted);
        } catch (const std::exception&) {
            co_return;  // it may have the room
        }
        best = std::max(best, places);
        all += places;
    }
    if (best >= wanted || all / spec.peers <= best / spec.peers) co_return;
    throw_failure(failure_code::conflict,
                  "the replicas of an app with a writable volume run on one daemon, and none has room for more than " +
                      std::to_string(best / spec.peers) + " of its " + std::to_string(replicas),
                  "add :ro to the volume's path if they only read, or :shared if each writes its own files, or lower --max");
}

}  // namespace peerd

template struct covey::expose<peerd::count_idle_places>;
