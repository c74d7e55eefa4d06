// The single-host rows of Ray's published scalability envelope, on two processes of one thread. Each row also runs at a tenth of its size.
//   bench_scale [--run calls,arguments,objects,actors] [--repeat 3] [--csv FILE]
#include <support/processes.hpp>
#include <support/report.hpp>

#include <covey/actor/spawn_actor.hpp>
#include <covey/covey.hpp>
#include <covey/object/wait.hpp>

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <fstream>
#include <numeric>
#include <string>
#include <utility>
#include <vector>

namespace bench {
namespace {

using numbers = std::vector<std::uint64_t>;
using objects = std::vector<covey::object<numbers>>;
constexpr std::size_t numbers_per_object = 10'000;

// ---- what the peers do

std::size_t successor(std::size_t value) { return value + 1; }

covey::task<objects> make_objects(std::size_t count) {
    objects all;
    for (std::size_t i = 0; i < count; ++i) {
        numbers values(numbers_per_object, i);
        covey::object<numbers> made = co_await covey::put(covey::moved(values));
        all.push_back(std::move(made));
    }
    co_return all;
}

/// Holds all values at once, and reads every number.
covey::task<std::uint64_t> sum_objects(objects all) {
    const auto values = co_await covey::get_all(all);
    std::uint64_t total = 0;
    for (const auto& each : values) total = std::accumulate(each->begin(), each->end(), total);
    co_return total;
}

class cell {
public:
    explicit cell(std::size_t value) : m_value(value) {}
    std::size_t read() const { return m_value; }

private:
    std::size_t m_value;
};

// ---- the rows

std::uint64_t sum_below(std::size_t count) { return count * (count - 1) / 2; }

/// All calls exist before the first one ends, and none has a target.
covey::task<void> queue_calls(covey::peer_id, std::size_t count) {
    std::vector<covey::task<std::size_t>> calls;
    calls.reserve(count);
    for (std::size_t i = 0; i < count; ++i) calls.push_back(covey::remote(covey::fn<successor>, i));
    const std::vector<std::size_t> results = co_await covey::when_all(std::move(calls));
    for (std::size_t i = 0; i < count; ++i) require(results[i] == i + 1, "each call has its own result");
}

covey::task<void> pass_objects(covey::peer_id other, std::size_t count) {
    const objects all = co_await make_objects(count);
    const std::uint64_t total = co_await covey::remote(covey::on(other), covey::fn<sum_objects>, all);
    require(total == numbers_per_object * sum_below(count), "the function reads all arguments");
}

covey::task<void> fetch_objects(covey::peer_id other, std::size_t count) {
    objects all = co_await covey::remote(covey::on(other), covey::fn<make_objects>, count);
    const std::uint64_t total = co_await sum_objects(std::move(all));
    require(total == numbers_per_object * sum_below(count), "all objects arrive");
}

/// All actors live in the other process at once, and each answers a call.
covey::task<void> call_actors(covey::peer_id other, std::size_t count) {
    std::vector<covey::task<covey::actor<cell>>> spawns;
    spawns.reserve(count);
    for (std::size_t i = 0; i < count; ++i) spawns.push_back(covey::spawn_actor<cell>(covey::on(other), i));
    const std::vector<covey::actor<cell>> actors = co_await covey::when_all(std::move(spawns));
    std::vector<covey::task<std::size_t>> calls;
    calls.reserve(count);
    for (const covey::actor<cell>& each : actors) calls.push_back(each.call<&cell::read>());
    const std::vector<std::size_t> results = co_await covey::when_all(std::move(calls));
    for (std::size_t i = 0; i < count; ++i) require(results[i] == i, "each actor has its own state");
}

struct row {
    const char* flag;
    const char* name;
    std::size_t size;
    covey::task<void> (*work)(covey::peer_id other, std::size_t count);
};

constexpr std::array rows{
    row{"calls", "1,000,000 queued calls", 1'000'000, queue_calls}, row{"arguments", "10,000 object arguments", 10'000, pass_objects},
    row{"objects", "10,000 objects fetched at once", 10'000, fetch_objects}, row{"actors", "40,000 actors", 40'000, call_actors}};

// ---- measuring them

struct cost {
    double milliseconds = 0, mib = 0;
};

double peak_mib(pid_t process) {
    std::ifstream status("/proc/" + std::to_string(process) + "/status");
    for (std::string line; std::getline(status, line);) {
        if (line.starts_with("VmHWM:")) return std::stod(line.substr(6)) / 1024;
    }
    return 0;
}

/// The memory is the growth of both processes' peaks, so shared pages count twice.
cost measure_here(const row& what, std::size_t count) {
    processes two(1);
    const covey::peer_id other = two.others()[0];
    two.self().run(what.work(other, 1));  // makes the link
    const auto peaks = [&two] { return peak_mib(::getpid()) + peak_mib(two.pid_of(0)); };
    const double before = peaks();
    const double time = seconds([&] { two.self().run(what.work(other, count)); });
    return {1e3 * time, peaks() - before};
}

/// Measures in new processes, which have no memory left from earlier runs.
cost measure(const row& what, std::size_t count) {
    std::array<int, 2> ends{};
    require(::pipe(ends.data()) == 0, "a pipe opens");
    cost result;
    const pid_t child = ::fork();
    if (child == 0) {
        result = measure_here(what, count);
        ::_exit(::write(ends[1], &result, sizeof result) == sizeof result ? 0 : 1);
    }
    ::close(ends[1]);
    require(::read(ends[0], &result, sizeof result) == sizeof result, "the row finishes");
    ::close(ends[0]);
    ::waitpid(child, nullptr, 0);
    return result;
}

int run(const arguments& given) {
    report out("scale", given);
    const std::vector<std::string> chosen = given.list("--run", "calls,arguments,objects,actors");
    for (const row& each : rows) {
        if (std::find(chosen.begin(), chosen.end(), each.flag) == chosen.end()) continue;
        samples time, memory, tenth_time, tenth_memory;
        for (unsigned i = 0; i < given.number("--repeat", 3); ++i) {
            const cost tenth = measure(each, each.size / 10);
            const cost whole = measure(each, each.size);
            time.add(whole.milliseconds);
            memory.add(whole.mib);
            tenth_time.add(tenth.milliseconds);
            tenth_memory.add(tenth.mib);
        }
        const auto print = [&](const char* what, const char* unit, const samples& whole, const samples& tenth) {
            const figure& f = out.add(
                compare(std::string(each.name) + what, 1, unit, whole, tenth, "a tenth of the size", {goal::kind::ratio_at_most, 12}));
            std::printf("%-40s %9.1f %-3s  a tenth %8.1f  %5.1fx  %s %s\n", f.benchmark.c_str(), f.ours, unit, f.peer, f.ratio(),
                        f.goal_text().c_str(), f.verdict());
            std::fflush(stdout);
        };
        print(": time", "ms", time, tenth_time);
        print(": memory", "MiB", memory, tenth_memory);
    }
    return out.write();
}

}  // namespace
}  // namespace bench

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    return bench::run(bench::arguments(argc, argv, {"--run", "--repeat", "--csv"}));
}
