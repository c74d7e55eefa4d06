// A CPU-bound job of long, plain functions: finds the longest Collatz sequence on all peers. See --help.
#include <covey/covey.hpp>

#include <charconv>
#include <chrono>
#include <cinttypes>
#include <cstdint>
#include <cstdio>
#include <string>
#include <vector>

#include <unistd.h>

constexpr const char* usage =
    "usage: collatz [LIMIT [CALLS]]\n\n"
    "Finds the number up to LIMIT (80000000, max 4000000000) with the longest Collatz sequence, in CALLS calls (12, max 100000).\n"
    "The job survives the loss of any worker that it lists: peerd run -n 4 --threads 1 collatz\n";

struct range {
    std::uint64_t first = 0, last = 0;
};

struct sequence {
    std::uint64_t start = 1, steps = 0;
};

/// Computes for seconds without yielding. No sequence that starts below 2^32 overflows 64 bits.
sequence longest_in(range r) {
    sequence best;
    for (std::uint64_t start = r.first; start <= r.last; ++start) {
        std::uint64_t steps = 0;
        for (std::uint64_t n = start; n != 1; ++steps) n = n % 2 == 0 ? n / 2 : 3 * n + 1;
        if (steps > best.steps) best = {start, steps};
    }
    return best;
}
template struct covey::expose<longest_in>;

int process_id() { return ::getpid(); }
template struct covey::expose<process_id>;

/// Returns 0 unless `text` is a number up to `max`.
std::uint64_t parse(const std::string& text, std::uint64_t max) {
    std::uint64_t value = 0;
    const char* const end = text.data() + text.size();
    return std::from_chars(text.data(), end, value).ptr == end && value <= max ? value : 0;
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the peer outlives its main coroutine
covey::task<int> run(covey::peer& self) {
    const auto args = self.args();
    const std::uint64_t limit = args.size() > 1 ? parse(args[1], 4'000'000'000) : 80'000'000;
    const std::uint64_t calls = args.size() > 2 ? parse(args[2], 100'000) : 12;
    if (args.size() > 3 || limit == 0 || calls == 0) {
        const bool asked = args[1] == "--help";
        std::fputs(usage, asked ? stdout : stderr);
        co_return asked ? 0 : 2;
    }
    const auto members = self.members();
    for (const covey::member& m : members) {
        if (m.id() == self.id()) continue;
        try {
            const int pid = co_await covey::remote(covey::on(m.id()), process_id);
            std::printf("worker: pid %d\n", pid);
        } catch (const covey::error& e) {
            std::printf("a worker is already gone: %s\n", e.what());
        }
    }
    std::puts("started");
    std::fflush(stdout);

    std::vector<range> ranges;
    ranges.reserve(calls);
    for (std::uint64_t i = 0; i < calls; ++i) ranges.push_back({limit * i / calls + 1, limit * (i + 1) / calls});
    const auto begin = std::chrono::steady_clock::now();
    const std::vector<sequence> found = co_await covey::map(ranges, longest_in, {.show_progress = true, .progress_label = "collatz"});
    const std::chrono::duration<double, std::milli> took = std::chrono::steady_clock::now() - begin;

    sequence best;
    for (const sequence& s : found) {
        if (s.steps > best.steps) best = s;
    }
    std::printf("longest: %" PRIu64 " reaches 1 in %" PRIu64 " steps\n", best.start, best.steps);
    std::printf("time: %.0f ms\n", took.count());
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, run); }
