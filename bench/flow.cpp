// A chain of four actors in other processes: as a compiled graph, and as the same calls made from the caller.
//   bench_flow [--kib 1024] [--runs 200] [--repeat 9] [--csv FILE]
#include <support/processes.hpp>
#include <support/report.hpp>

#include <covey/flow.hpp>

#include <chrono>
#include <cstdint>
#include <cstdio>
#include <string>
#include <vector>

namespace bench {

using bytes = std::vector<std::uint8_t>;
constexpr unsigned stage_count = 4;

struct layer {
    bytes forward(bytes value) const {
        ++value.back();
        return value;
    }
};

struct chain {
    std::vector<covey::actor<layer>> layers;
    covey::flow::graph<bytes, bytes> graph;
    std::size_t size = 0;
    unsigned runs = 0;

    covey::task<void> lane(bool is_compiled) const {
        bytes value(size);
        for (unsigned i = 0; i < runs; ++i) {
            value.back() = 0;
            if (is_compiled) {
                value = co_await graph.call(std::move(value));
            } else {
                for (const auto& each : layers) value = co_await each.call<&layer::forward>(std::move(value));
            }
            require(value.size() == size && value.back() == stage_count, "every stage ran once");
        }
    }

    covey::task<double> runs_per_second(bool is_compiled, unsigned in_flight) const {
        std::vector<covey::task<void>> lanes(in_flight);
        for (auto& each : lanes) each = lane(is_compiled);
        const auto start = std::chrono::steady_clock::now();
        co_await covey::when_all(std::move(lanes));
        co_return runs / std::chrono::duration<double>(std::chrono::steady_clock::now() - start).count() * in_flight;
    }
};

void measure(report& out, const arguments& given, unsigned workers) {
    processes mesh(workers);
    chain all;
    all.size = std::size_t{given.number("--kib", 1024)} * 1024;
    all.runs = given.number("--runs", 200);
    require(all.size != 0 && all.runs != 0, "--kib and --runs are at least 1");
    auto last = covey::flow::input<bytes>();
    for (unsigned i = 0; i < stage_count; ++i) {
        all.layers.push_back(mesh.self().run(covey::spawn_actor<layer>(covey::on(mesh.others()[i * workers / stage_count]))));
        last = covey::flow::call<&layer::forward>(all.layers.back(), last);
    }
    all.graph = mesh.self().run(covey::flow::connect(last));
    for (const unsigned in_flight : {1U, 4U}) {
        samples compiled, direct;
        for (unsigned i = 0; i <= given.number("--repeat", 9); ++i) {
            const double ours = mesh.self().run(all.runs_per_second(true, in_flight));
            const double baseline = mesh.self().run(all.runs_per_second(false, in_flight));
            if (i == 0) continue;  // warm-up
            compiled.add(ours);
            direct.add(baseline);
        }
        const std::string name = "4 stages on " + std::to_string(workers) + " workers with " + std::to_string(in_flight) + " in flight";
        const figure& row =
            out.add(compare(name, 1, "runs/s", compiled, direct, "calls from the caller", {goal::kind::ratio_at_least, 1.5}));
        std::printf("%s: %.0f runs/s against %.0f, %.2fx; goal met: %s\n", name.c_str(), row.ours, row.peer, row.ratio(), row.verdict());
    }
}

}  // namespace bench

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments given(argc, argv, {"--kib", "--runs", "--repeat", "--csv"});
    bench::report out("flow", given);
    for (const unsigned workers : {2U, 4U}) bench::measure(out, given, workers);
    return out.write();
}
