// How busy a flat map of 1 to 3 ms calls from one peer keeps whole simulated peers, with ranges and with one call for each input.
//
//   map_sim [--peers 100,1000] [--inputs 250] [--event-ns 2000] [--modes ranges,calls] [--seed 1] [--csv FILE]
//
// `--inputs` is per peer. Each peer has one worker and handles one event in `--event-ns`; a message takes 200 us on average.
#include "../tests/support/map_simulation.hpp"

#include "support/report.hpp"

#include <cstdio>
#include <cstdlib>

int main(int argc, char** argv) {
    const bench::arguments given(argc, argv, {"--peers", "--inputs", "--event-ns", "--modes", "--seed", "--csv"});
    bench::report report("map_sim", given);
    for (const std::string& size : given.list("--peers", "100,1000")) {
        const auto peers = static_cast<std::uint32_t>(std::max(2, std::atoi(size.c_str())));
        covey_test::map_simulation mesh(peers, given.number("--seed", 1));
        mesh.set_event_time(covey::duration(given.number("--event-ns", 2000)));
        for (const std::string& mode : given.list("--modes", "ranges,calls")) {
            covey::map_options options;
            if (mode == "calls") options.in_flight = std::max<std::size_t>(1024, std::size_t{2} * peers);  // the default without ranges
            bench::figure f;
            f.benchmark.append(mode).append(": utilization at ").append(size).append(" peers");
            f.unit = "%";
            const double real_s = bench::seconds([&] { f.ours = 100 * mesh.utilization(peers * given.number("--inputs", 250), options); });
            if (mode == "ranges") f.goal = {bench::goal::kind::at_least, 90};
            report.add(f);
            std::printf("%-40s %5.1f %%  %-8s %-4s (%.0f s of real time)\n", f.benchmark.c_str(), f.ours, f.goal_text().c_str(),
                        f.verdict(), real_s);
            std::fflush(stdout);
        }
    }
    return report.write();
}
