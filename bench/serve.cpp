// The cost of a request to a deployment, against a plain remote call, and the first request from zero instances.
//   bench_serve [--calls 20000] [--repeat 9] [--csv FILE]
#include <support/processes.hpp>
#include <support/report.hpp>

#include <covey/serve.hpp>

#include <chrono>
#include <cstdio>
#include <string>

namespace bench {

using namespace std::chrono_literals;

unsigned increment(unsigned x) { return x + 1; }

/// Its constructor takes no time, so a cold start is all overhead.
struct counter {
    unsigned next(unsigned x) const { return increment(x); }
};
using service = covey::serve::service<counter>;

/// Calls the service, or without one the peer.
covey::task<double> microseconds_per_call(service deployed, covey::peer_id peer, unsigned calls) {
    const auto start = std::chrono::steady_clock::now();
    unsigned count = 0;
    for (unsigned i = 0; i < calls; ++i) {
        auto call = deployed ? deployed.call<&counter::next>(count) : covey::remote(covey::on(peer), covey::fn<increment>, count);
        count = co_await std::move(call);
    }
    require(count == calls, "every call ran");
    co_return std::chrono::duration<double, std::micro>(std::chrono::steady_clock::now() - start).count() / calls;
}

covey::task<void> wait_for_zero(service deployed) {
    for (std::size_t instances = 1; instances != 0;) {
        co_await covey::schedule_after(50ms);
        const covey::serve::deployment_status now = co_await deployed.status();
        instances = now.starting + now.ready + now.stopping;
    }
}

void measure(report& out, const arguments& given, bool is_remote) {
    processes mesh(is_remote ? 1 : 0, 1, 2);  // only the other process has two cores
    covey::peer& self = mesh.self();
    const covey::peer_id host = is_remote ? mesh.others()[0] : self.id();
    const service deployed =
        self.run(covey::serve::deploy<counter>({.min_instances = 0, .idle_timeout = 10ms, .cores = is_remote ? 2.0 : 0}));
    const unsigned calls = given.number("--calls", 20'000);
    require(calls != 0, "--calls is at least 1");
    samples cold, served, plain;
    for (unsigned i = 0; i < given.number("--repeat", 9); ++i) {
        self.run(wait_for_zero(deployed));
        cold.add(self.run(microseconds_per_call(deployed, host, 1)) / 1000);
        served.add(self.run(microseconds_per_call(deployed, host, calls)));
        plain.add(self.run(microseconds_per_call({}, host, calls)));
    }
    const std::string where = is_remote ? " in another process" : " in the same process";
    out.add(compare("request to an instance" + where, 1, "us", served, plain, "remote call", {}));
    out.add(compare("first request from zero" + where, 1, "ms", cold, {}, "", {goal::kind::at_most, 10}));
    std::printf("instance%s: request %.2f us, remote call %.2f us; first request from zero %.2f ms, at worst %.2f ms\n", where.c_str(),
                served.median(), plain.median(), cold.median(), cold.quantile(1));
}

}  // namespace bench

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments given(argc, argv, {"--calls", "--repeat", "--csv"});
    bench::report out("serve", given);
    for (const bool is_remote : {false, true}) bench::measure(out, given, is_remote);
    return out.write();
}
