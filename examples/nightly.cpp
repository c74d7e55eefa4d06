// A job of durable steps. Kill it at any point and start it again: it skips the steps that it has recorded. See --help.
#include <covey/covey.hpp>
#include <covey/durable.hpp>

#include <charconv>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace durable = covey::durable;
using covey::fn;
using std::chrono::milliseconds;

struct settings {
    std::string location, gate, trace;
    unsigned parts = 8, work_ms = 100, settle_ms = 500;
};

struct part {
    std::uint64_t index = 0;
    unsigned work_ms = 0;
    std::string trace;
};

void say(const std::string& line, const std::string& trace = {}) {
    if (!trace.empty()) std::ofstream(trace, std::ios::app) << line + "\n";
    std::puts(line.c_str());
    static_cast<void>(std::fflush(stdout));
}

std::vector<part> list_parts(unsigned count, unsigned work_ms, const std::string& trace) {
    say("ran list", trace);
    std::vector<part> parts;
    parts.reserve(count);
    for (unsigned i = 0; i < count; ++i) parts.push_back({i, work_ms, trace});
    return parts;
}

covey::task<std::uint64_t> sum_part(part p) {
    say("ran sum " + std::to_string(p.index), p.trace);
    co_await covey::schedule_after(milliseconds(p.work_ms));
    std::uint64_t sum = 0;
    for (std::uint64_t n = p.index * 1000; n < (p.index + 1) * 1000; ++n) sum += n;
    co_return sum;
}

// An interrupted step runs again with the same key, which lets another system ignore the repeated request.
covey::task<std::uint64_t> publish(durable::step_context step, std::vector<std::uint64_t> sums, std::string gate, std::string trace) {
    say("idempotency key " + step.key);
    say("ran publish", trace);
    while (!gate.empty() && !std::filesystem::exists(gate)) co_await covey::schedule_after(milliseconds(10));
    co_return std::accumulate(sums.begin(), sums.end(), std::uint64_t{0});
}

// [workflow]
covey::task<void> nightly(durable::workflow w, settings s) {
    const auto parts = co_await w.step("list", fn<list_parts>, s.parts, s.work_ms, s.trace);
    say("recorded list");
    const auto sums = co_await w.map("sum", parts, fn<sum_part>);  // on all peers
    say("recorded sum");
    co_await w.sleep("settle", milliseconds(s.settle_ms));  // a restart waits only for the remainder
    say("recorded settle");
    const auto total = co_await w.step("publish", {.retries = 5}, fn<publish>, sums, s.gate, s.trace);
    say("recorded publish");
    say("total " + std::to_string(total));
}
// [/workflow]

std::optional<settings> parse(std::span<const std::string> args) {
    settings s;
    if (args.size() % 2 == 0) return std::nullopt;
    for (std::size_t i = 1; i < args.size(); i += 2) {
        const std::string &flag = args[i], &value = args[i + 1];
        std::string* const text = flag == "--location" ? &s.location : flag == "--gate" ? &s.gate : flag == "--trace" ? &s.trace : nullptr;
        unsigned* const number = flag == "--parts"       ? &s.parts
                                 : flag == "--work-ms"   ? &s.work_ms
                                 : flag == "--settle-ms" ? &s.settle_ms
                                                         : nullptr;
        if (text != nullptr) {
            *text = value;
            continue;
        }
        if (number == nullptr) return std::nullopt;
        const auto [end, fault] = std::from_chars(value.data(), value.data() + value.size(), *number);
        if (fault != std::errc() || end != value.data() + value.size()) return std::nullopt;
    }
    return s;
}

covey::task<int> run(covey::peer& self) {
    const std::optional<settings> given = parse(self.args());
    if (!given) {
        std::puts(
            "usage: nightly [--location DIR] [--parts N] [--work-ms MS] [--settle-ms MS] [--gate FILE] [--trace FILE]\n\n"
            "Sums N (8) ranges in durable steps, and prints each step that runs. The journal is in DIR, or under\n"
            "`peerd submit` in the job's storage. The last step waits for the gate file; steps also log to the trace file.");
        co_return self.args()[1] == "--help" ? 0 : 2;
    }
    // [run]
    co_return co_await durable::run({.location = given->location}, nightly, *given);
    // [/run]
}

int main(int argc, char** argv) { return covey::run(argc, argv, run); }
