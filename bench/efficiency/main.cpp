// Parallel efficiency of plain functions against their length, on real processes. Efficiency is the time of an ideal scheduler, which gives
// each task in order to the first free worker at no cost, divided by the measured time. With mixed lengths another order can exceed 1.
//   bench_efficiency [--run map,when_all,cores,object,nested,threads,mixed,spin] [--shapes 8x2,16x1,2x8] [--links memory,network]
//                    [--ms 1,10,100,1000,2000] [--spin-us 10,100] [--repeat 1] [--csv FILE]
// A shape is PEERSxTHREADS; `spin` always uses 2x1. Without --run, only `map` and `mixed` run on the shapes after the first, which keeps
// the run to about three minutes. `network` is loopback TCP. Exits with 1 if a workload fails or loses a peer.
#include "workloads.hpp"

#include <support/processes.hpp>
#include <support/report.hpp>

#include <covey/core/hash.hpp>

#include <charconv>
#include <cmath>
#include <numeric>
#include <optional>
#include <stdexcept>

namespace {

using efficiency::lengths;

struct shape {
    unsigned peers;
    unsigned threads;

    unsigned workers() const { return peers * threads; }
};

struct trial {
    std::string name;
    efficiency::workload run;
    std::string length;
    lengths tasks;
    bench::goal goal;
};

struct workload_kind {
    std::string_view name;
    efficiency::workload run;
};
constexpr workload_kind uniform_kinds[] = {{"map", efficiency::by_map},          {"when_all", efficiency::by_when_all},
                                           {"cores", efficiency::with_one_core}, {"object", efficiency::with_object},
                                           {"nested", efficiency::nested},       {"threads", efficiency::plain_threads}};

unsigned parse_number(const std::string& flag, const std::string& text, unsigned max) {
    unsigned value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (error != std::errc{} || end != text.data() + text.size() || value == 0 || value > max) {
        throw std::invalid_argument(flag + ": \"" + text + "\" is not a number from 1 to " + std::to_string(max));
    }
    return value;
}

shape parse_shape(const std::string& text) {
    const std::size_t x = text.find('x');
    if (x == std::string::npos) throw std::invalid_argument("--shapes: \"" + text + "\" is not PEERSxTHREADS");
    return {parse_number("--shapes", text.substr(0, x), 64), parse_number("--shapes", text.substr(x + 1), 64)};
}

/// Returns eight tasks per worker, evenly spaced on a logarithmic scale from 1 ms to 5 s, in a fixed pseudo-random order.
lengths mixed_lengths(unsigned workers) {
    const unsigned count = 8 * workers;
    lengths tasks;
    for (unsigned i = 0; i < count; ++i) {
        tasks.push_back(std::llround(1000 * std::pow(5000.0, i / (count - 1.0))));
        std::swap(tasks.back(), tasks[covey::mix64(i) % tasks.size()]);
    }
    return tasks;
}

std::vector<trial> trials_of(const std::string& name, shape size, const bench::arguments& given) {
    constexpr auto at_least = bench::goal::kind::at_least;
    if (name == "mixed") return {{name, efficiency::by_map, "1 ms to 5 s", mixed_lengths(size.workers()), {}}};
    std::vector<trial> trials;
    if (name == "spin") {
        for (const std::string& text : given.list("--spin-us", "10,100")) {
            const unsigned us = parse_number("--spin-us", text, 1'000'000);
            const std::size_t per_worker = 1'000'000 / us;
            const bench::goal goal = us >= 10 ? bench::goal{at_least, 0.5} : bench::goal{};
            trials.push_back({name, efficiency::spinning, text + " us", lengths(per_worker * size.workers(), us), goal});
        }
        return trials;
    }
    const auto* const kind = std::ranges::find(uniform_kinds, std::string_view(name), &workload_kind::name);
    if (kind == std::end(uniform_kinds)) {
        throw std::invalid_argument("--run: \"" + name + "\" is not map, when_all, cores, object, nested, threads, mixed or spin");
    }
    for (const std::string& text : given.list("--ms", "1,10,100,1000,2000")) {
        const unsigned ms = parse_number("--ms", text, 60'000);
        const std::size_t per_worker = std::clamp(2000 / ms, 1u, 1000u);
        const bench::goal goal = name == "threads" ? bench::goal{} : bench::goal{at_least, ms >= 100 ? 0.97 : name == "map" ? 0.93 : 0.90};
        trials.push_back({name, kind->run, text + " ms", lengths(per_worker * size.workers(), std::int64_t{ms} * 1000), goal});
    }
    return trials;
}

/// The trials that share one cluster.
struct series {
    shape size;
    std::string links;
    std::vector<trial> trials;
};

/// Validates all flags before any process starts.
std::vector<series> plan(const bench::arguments& given) {
    const std::vector<std::string> names = given.list("--run", "map,when_all,cores,object,nested,threads,mixed,spin");
    const std::vector<std::string> shapes = given.list("--shapes", "8x2,16x1,2x8");
    const bool all_combinations = !given.text("--run", "").empty();
    std::vector<series> all;
    for (const std::string& links : given.list("--links", "memory,network")) {
        if (links != "memory" && links != "network" && links != "socket") {
            throw std::invalid_argument("--links: \"" + links + "\" is not memory, socket or network");
        }
        for (const std::string& text : shapes) {
            series next{parse_shape(text), links, {}};
            for (const std::string& name : names) {
                const bool wanted = all_combinations || text == shapes.front() || name == "map" || name == "mixed";
                if (wanted && name != "spin") std::ranges::move(trials_of(name, next.size, given), std::back_inserter(next.trials));
            }
            all.push_back(std::move(next));
        }
        constexpr shape two_processes{2, 1};
        if (std::ranges::count(names, "spin") != 0) all.push_back({two_processes, links, trials_of("spin", two_processes, given)});
    }
    return all;
}

double ideal_seconds(const lengths& tasks, unsigned workers) {
    lengths busy_until(workers);
    for (const std::int64_t us : tasks) *std::ranges::min_element(busy_until) += us;
    return static_cast<double>(std::ranges::max(busy_until)) / 1e6;
}

covey::task<std::int64_t> with_timeout(covey::task<std::int64_t> job, covey::duration limit) {
    // A timer beside the job, because covey::timeout would add a deadline to every measured call.
    const auto timer = [](covey::duration wait) -> covey::task<void> { co_await covey::schedule_after(wait); };
    const auto first = co_await covey::when_any(timer(limit), std::move(job));
    if (first.index() == 0) throw std::runtime_error("it took more than ten times the ideal time");
    co_return std::get<1>(first);
}

double measure(covey::peer& self, const trial& t, shape size) {
    const double ideal = ideal_seconds(t.tasks, size.workers());
    covey::task<std::int64_t> job = with_timeout(t.run(t.tasks), std::chrono::seconds(10 + std::lround(10 * ideal)));
    std::int64_t total = 0;
    const double seconds = bench::seconds([&] { total = self.run(std::move(job)); });
    bench::require(total == std::accumulate(t.tasks.begin(), t.tasks.end(), std::int64_t{0}), "every task returns its length");
    if (self.members().size() != size.peers) throw std::runtime_error("a peer was lost");
    return ideal / seconds;
}

/// Returns false if a trial failed. Such a trial counts as efficiency 0, and the next one gets a new cluster.
bool run_series(const series& s, unsigned repeat, bench::report& out) {
    setenv("COVEY_LINKS", s.links.c_str(), 1);
    const std::string where = std::to_string(s.size.peers) + "x" + std::to_string(s.size.threads) + " " + s.links;
    std::optional<bench::processes> cluster;
    bool succeeded = true;
    for (const trial& t : s.trials) {
        const std::string name = where + ": " + t.name + " at " + t.length;
        bench::samples results;
        try {
            if (!cluster) {
                cluster.emplace(s.size.peers - 1, s.size.threads, s.size.threads);
                cluster->self().run(efficiency::by_map(lengths(std::size_t{100} * s.size.workers(), 1000)));  // opens the links
            }
            for (unsigned i = 0; i < repeat; ++i) results.add(measure(cluster->self(), t, s.size));
        } catch (const std::exception& e) {
            std::fprintf(stderr, "%s failed: %s\n", name.c_str(), e.what());
            results = {};
            cluster.reset();
            succeeded = false;
        }
        const bench::figure& f = out.add(bench::compare(name, s.size.workers(), "", results, {}, "", t.goal));
        std::printf("| %s | %s | %s | %zu | %.3f | %s | %s |\n", where.c_str(), t.name.c_str(), t.length.c_str(), t.tasks.size(), f.ours,
                    f.goal_text().c_str(), f.verdict());
        std::fflush(stdout);
    }
    return succeeded;
}

}  // namespace

int main(int argc, char** argv) try {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments given(argc, argv, {"--run", "--shapes", "--links", "--ms", "--spin-us", "--repeat", "--csv"});
    const std::vector<series> all = plan(given);
    const unsigned repeat = parse_number("--repeat", given.text("--repeat", "1"), 1000);
    bench::report out("efficiency", given);
    std::printf("%s, %u CPUs, median of %u runs\n\n", bench::compiler().c_str(), covey::available_cpus(), repeat);
    std::printf("| cluster | workload | task length | calls | efficiency | goal | met |\n| --- | --- | --- | --- | --- | --- | --- |\n");
    bool succeeded = true;
    for (const series& s : all) succeeded = run_series(s, repeat, out) && succeeded;
    return out.write() == 0 && succeeded ? 0 : 1;
} catch (const std::invalid_argument& e) {
    std::fprintf(stderr, "bench_efficiency: %s\n", e.what());
    return 2;
}
