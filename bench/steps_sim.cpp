// The time until one call for each simulated peer has started, against calls that name their peers: in a first step, which opens the
// links, and in later ones.
//   bench_steps_sim [--peers 1000] [--event-ns 2000] [--seed 1] [--csv FILE]
#include "../tests/support/map_simulation.hpp"

#include "support/report.hpp"

#include <covey/call/remote.hpp>
#include <covey/task/when_all.hpp>

#include <array>
#include <cstdio>

namespace bench {

// NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables): all simulated peers share it
const covey::sim::simulation* running = nullptr;

/// Returns when it has started.
covey::task<std::int64_t> hold() {
    const covey::time_point started = running->now();
    co_await covey_test::hold_worker_for(std::chrono::milliseconds(500));
    co_return started.time_since_epoch().count();
}

namespace {

covey::task<std::vector<std::int64_t>> await_all(std::vector<covey::task<std::int64_t>> calls) {
    co_return co_await covey::when_all(std::move(calls));
}

/// Returns the milliseconds of the first step, and of the later ones.
std::array<samples, 2> measure(const arguments& given, bool names_peers) {
    covey_test::map_simulation mesh(given.number("--peers", 1000), given.number("--seed", 1));
    mesh.set_event_time(covey::duration(given.number("--event-ns", 2000)));
    running = &mesh.sim;
    std::array<samples, 2> times;
    for (int step = 0; step < 4; ++step) {
        std::vector<covey::task<std::int64_t>> calls;
        calls.reserve(mesh.peers.size());
        for (const auto& each : mesh.peers)
            calls.push_back(covey::remote(covey::on(names_peers ? each->id() : covey::peer_id{}), covey::fn<hold>));
        const std::int64_t began = mesh.sim.now().time_since_epoch().count();
        const std::vector<std::int64_t> starts = mesh.start(await_all(std::move(calls))).finish();
        times.at(step == 0 ? 0 : 1).add(1e-6 * static_cast<double>(*std::max_element(starts.begin(), starts.end()) - began));
    }
    running = nullptr;
    return times;
}

}  // namespace
}  // namespace bench

int main(int argc, char** argv) {
    const bench::arguments given(argc, argv, {"--peers", "--event-ns", "--seed", "--csv"});
    bench::report out("steps_sim", given);
    const auto named = bench::measure(given, true), unnamed = bench::measure(given, false);
    for (std::size_t i = 0; i < 2; ++i) {
        const std::string name = std::string(i == 0 ? "first step" : "later steps") + " on " + given.text("--peers", "1000") + " peers";
        const bench::figure& f =
            out.add(compare(name, 1, "ms", unnamed.at(i), named.at(i), "named peers", {bench::goal::kind::ratio_at_most, 1.5}));
        std::printf("%-30s %.1f ms against %.1f: %.2f %s\n", name.c_str(), f.ours, f.peer, f.ratio(), f.verdict());
    }
    return out.write();
}
