// Steps of one call for each worker, written in each way, against the same calls with named peers. The ways take turns.
//   bench_steps [--shapes 2x1,16x1,4x4,48x1:40] [--links memory,network] [--us 100,500,2000,10000] [--repeat 3] [--csv FILE]
//
// `48x1:40` is 48 processes with one worker each, and 40 calls in a step. Calls compute if each worker has a CPU, and otherwise sleep.
#include "support/processes.hpp"
#include "support/report.hpp"

#include <covey/covey.hpp>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <numeric>
#include <string>
#include <thread>
#include <vector>

namespace bench {

struct load {
    std::uint32_t microseconds = 0;
    std::uint32_t sleeps = 0;
};

int work(load how) {
    const auto end = std::chrono::steady_clock::now() + std::chrono::microseconds(how.microseconds);
    if (how.sleeps != 0) std::this_thread::sleep_until(end);
    while (std::chrono::steady_clock::now() < end) static_cast<void>(0);
    return 1;
}
int work_after(load how, const std::vector<int>&) { return work(how); }

namespace {

enum class way : std::uint8_t { named, map, remote, spawn, cores, dataflow };
constexpr std::array way_names{"named peers", "map", "remote", "spawn", "remote with cores", "dataflow"};

struct job {
    way how = way::named;
    load each{};
    std::size_t width = 0;
    unsigned steps = 0;
    std::vector<covey::peer_id> peers;
};

covey::task<std::vector<int>> run_step(const job* what) {
    if (what->how == way::map) {
        const std::vector<load> inputs(what->width, what->each);
        co_return co_await covey::map(inputs, covey::fn<work>);
    }
    if (what->how == way::spawn) {
        std::vector<covey::future<int>> calls(what->width);
        for (covey::future<int>& each : calls) each = covey::spawn(covey::fn<work>, what->each);
        std::vector<int> results;
        results.reserve(calls.size());
        for (covey::future<int>& each : calls) results.push_back(co_await std::move(each));
        co_return results;
    }
    covey::call_options options{.cores = what->how == way::cores ? 1.0 : 0.0};
    std::vector<covey::task<int>> calls;
    for (std::size_t i = 0; i < what->width; ++i) {
        if (what->how == way::named) options.target = what->peers[i % what->peers.size()];
        calls.push_back(covey::remote(options, covey::fn<work>, what->each));
    }
    co_return co_await covey::when_all(std::move(calls));
}

covey::task<void> run_steps(job what) {
    std::vector<covey::object_future<int>> row, next(what.width);
    for (unsigned step = 0; step < what.steps; ++step) {
        if (what.how == way::dataflow) {
            for (covey::object_future<int>& each : next) each = covey::spawn_object(covey::fn<work_after>, what.each, row);
            row = next;
            continue;
        }
        const std::vector<int> results = co_await run_step(&what);
        require(std::accumulate(results.begin(), results.end(), std::size_t{0}) == what.width, "every call has run");
    }
    for (const covey::object_future<int>& each : row) co_await each.wait();
}

goal goal_of(unsigned peers, unsigned microseconds) {
    if (peers == 2) return {microseconds >= 100 ? goal::kind::ratio_at_least : goal::kind::none, 0.9};
    return {microseconds >= (peers <= 16 ? 500 : 2000) ? goal::kind::ratio_at_least : goal::kind::none, 0.85};
}

void measure(const arguments& given, const std::string& shape, const std::string& links, report& out) {
    const auto number_after = [&shape](char mark) { return static_cast<unsigned>(std::stoul(shape.substr(shape.find(mark) + 1))); };
    const auto peers = static_cast<unsigned>(std::stoul(shape));
    const unsigned threads = number_after('x'), workers = peers * threads;
    setenv("COVEY_LINKS", links.c_str(), 1);
    processes mesh(peers - 1, threads, threads);
    job what{.width = shape.find(':') != std::string::npos ? number_after(':') : workers, .peers = mesh.others()};
    what.peers.insert(what.peers.begin(), mesh.self().id());
    for (const std::string& length : given.list("--us", "100,500,2000,10000")) {
        const auto microseconds = static_cast<unsigned>(std::stoul(length));
        const goal wanted = goal_of(peers, microseconds);
        if (wanted.which == goal::kind::none && given.text("--us", "").empty()) continue;
        what.each = {microseconds, workers > covey::available_cpus() ? 1U : 0U};
        what.steps = std::clamp(100'000 / microseconds, 1U, 100U);
        const std::size_t rounds = (what.width + workers - 1) / workers;
        const double ideal = 1e-6 * microseconds * what.steps * static_cast<double>(rounds);
        std::array<samples, way_names.size()> efficiency;
        for (unsigned round = 0; round <= given.number("--repeat", 3); ++round) {
            for (std::size_t i = 0; i < way_names.size(); ++i) {
                what.how = static_cast<way>(i);
                const double took = seconds([&] { mesh.self().run(run_steps(what)); });
                if (round != 0) efficiency[i].add(ideal / took);  // the first opens links
            }
        }
        for (std::size_t i = 1; i < way_names.size(); ++i) {
            std::string name = shape;
            name.append(links == "memory" ? ", " : " over TCP, ").append(way_names[i]).append(": ").append(length).append(" us");
            const figure& f = out.add(compare(name, 1, "efficiency", efficiency[i], efficiency[0], way_names[0], wanted));
            std::printf("%-45s %.2f against %.2f: %.2f %s\n", name.c_str(), f.ours, f.peer, f.ratio(), f.verdict());
        }
        std::fflush(stdout);
    }
}

}  // namespace
}  // namespace bench

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments given(argc, argv, {"--shapes", "--links", "--us", "--repeat", "--csv"});
    bench::report out("steps", given);
    for (const std::string& shape : given.list("--shapes", "2x1,16x1,4x4,48x1:40")) {
        for (const std::string& links : given.list("--links", shape == "2x1" ? "memory,network" : "memory"))
            bench::measure(given, shape, links, out);
    }
    return out.write();
}
