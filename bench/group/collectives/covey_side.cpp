// The ranks of covey, as child processes.
#include "cases.hpp"

#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>

#include <sched.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <span>

namespace bench {

namespace {

covey::task<void> call(const covey::cpu_group& g, buffers& b) {
    switch (b.what) {
        case operation::all_reduce: return g.all_reduce(b.data, covey::sum);
        case operation::reduce: return g.reduce(b.data, covey::sum);
        case operation::reduce_scatter: return g.reduce_scatter(b.data, covey::sum);
        case operation::scan: return g.scan(b.data, covey::sum);
        case operation::broadcast: return g.broadcast(b.data);
        case operation::all_gather: return g.all_gather(b.data);
        case operation::gather: return g.gather(std::span(b.data).first(b.part), b.other);
        case operation::scatter: return g.scatter(b.data, std::span(b.other).first(b.part));
        case operation::all_to_all: return g.all_to_all(b.data, b.other);
        case operation::all_to_all_counts: return g.all_to_all(b.data, b.out_counts, b.other, b.in_counts);
        case operation::send_receive: return g.exchange(b.data, (b.rank + 1) % b.ranks, b.other, (b.rank + b.ranks - 1) % b.ranks);
        case operation::barrier: break;
    }
    return g.barrier();
}

covey::task<void> measure(std::size_t ranks, std::vector<test_case> cases) {
    const covey::cpu_group g = co_await covey::cpu_group::join("bench", ranks);
    for (const test_case& each : cases) {
        buffers b(each, g.rank(), ranks);
        b.scattered_at = g.rank() * b.part;
        co_await call(g, b);
        b.check();
        batches timer(&each == cases.data());
        while (timer.has_more()) {
            co_await g.barrier();
            for (std::size_t i = timer.begin(); i != 0; --i) co_await call(g, b);
            std::array<double, 1> slowest{timer.elapsed()};
            co_await g.all_reduce(slowest, covey::maximum);
            timer.end(slowest[0]);
        }
        timer.print(g.rank());
    }
}

void pin_to_nth_cpu(std::size_t index) {
    cpu_set_t allowed;
    require(sched_getaffinity(0, sizeof allowed, &allowed) == 0, "the affinity is known");
    for (std::size_t cpu = 0, seen = 0; cpu < CPU_SETSIZE; ++cpu) {
        if (CPU_ISSET(cpu, &allowed) && seen++ != index) CPU_CLR(cpu, &allowed);
    }
    require(sched_setaffinity(0, sizeof allowed, &allowed) == 0, "the rank is pinned");
}

}  // namespace

int run_covey_ranks(std::size_t ranks, bool polls, std::string_view only) {
    std::array<int, 2> ready{};
    require(pipe(ready.data()) == 0, "there is a pipe");
    std::uint16_t first_port = 0;
    for (std::size_t i = 0; i < ranks; ++i) {
        const pid_t child = fork();
        require(child >= 0, "a rank starts");
        if (child != 0) {
            if (i == 0) require(read(ready[0], &first_port, sizeof first_port) == sizeof first_port, "the first rank listens");
            continue;
        }
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        covey::peer_config config;
        if (polls) {
            pin_to_nth_cpu(i);
            config.threads = 1;
            config.busy_poll = true;
        }
        if (i != 0) config.join = {"127.0.0.1:" + std::to_string(first_port)};
        covey::peer self(std::move(config));
        const std::uint16_t port = self.address().port;
        if (i == 0) require(write(ready[1], &port, sizeof port) == sizeof port, "the port is passed on");
        self.run(measure(ranks, cases_of(only)));
        self.drain(std::chrono::seconds(5));
        _exit(0);
    }
    int failures = 0;
    for (int status = 0; wait(&status) > 0;) failures += status != 0 ? 1 : 0;
    return failures;
}

}  // namespace bench
