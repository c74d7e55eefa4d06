// A program with a process for each of its GPUs, two of which have an actor. One of them breaks its GPU for good, and then somebody kills the other one:
// it says what its callers see. The first argument has it do something else: "wait" for its end, only make "calls", or see an actor that "moves".
#include "../fake_cuda.hpp"

#include <covey/actor/names.hpp>
#include <covey/gpu/stream.hpp>
#include <covey/place/gang.hpp>
#include <covey/run.hpp>
#include <covey/task/when_all.hpp>

#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <thread>
#include <vector>

#include <unistd.h>

namespace covey_test_gpu_processes {

using namespace covey;
using namespace std::chrono_literals;

/// What others keep of it has to be read from its GPU.
struct model {
    int steps = 0;

    int snapshot() const {
        const gpu::stream reads;  // throws when the GPU is lost
        return steps;
    }
    static model restore(int kept) { return {kept}; }

    int step() { return ++steps; }
    int process() const { return ::getpid(); }
    int parent() const { return ::getppid(); }
    std::string device() const { return std::getenv("CUDA_VISIBLE_DEVICES"); }
    /// As a kernel does that writes where it may not.
    task<int> spoil() {
        gpu::stream s;
        const gpu::buffer<int> there = s.allocate<int>(4);
        s.fill(there, 1);
        co_await s.idle();
        ++steps;
        fake_cuda::poison(cudaErrorIllegalAddress);
        co_await s.idle();
        co_return steps;
    }
};

int pid_here() { return ::getpid(); }

/// Long enough for whoever has nothing to do to ask for some.
int work() {
    std::this_thread::sleep_for(2ms);
    return ::getpid();
}

/// How many of a hundred calls that take nothing do not run on the peer that makes them.
task<int> count_elsewhere() {
    const std::vector<int> inputs(100);
    const std::vector<int> where = co_await map(inputs, [](int) { return work(); });
    int elsewhere = 0;
    for (const int pid : where) elsewhere += pid != ::getpid();
    co_return elsewhere;
}

/// Without an actor.
task<void> spoil() {
    model here;
    co_await here.spoil();
}

long long ms_since(std::chrono::steady_clock::time_point begin) {
    return std::chrono::duration_cast<std::chrono::milliseconds>(std::chrono::steady_clock::now() - begin).count();
}

/// What the calls of the other actor have come to.
struct usage {
    std::atomic<bool> is_over{false};
    std::atomic<int> answered{0};
};

/// Calls it all the time.
task<void> use(actor<model> a, usage& all) {
    while (!all.is_over) {
        co_await a.call<&model::step>();
        ++all.answered;
        co_await schedule_after(1ms);
    }
}

task<void> break_one(actor<model> a, usage& other) {
    const int before = co_await a.call<&model::process>();
    std::string why;
    try {
        co_await a.call<&model::spoil>();
    } catch (const std::exception& e) {
        why = e.what();
    }
    std::printf("error %s\n", why.c_str());
    const auto begin = std::chrono::steady_clock::now();
    const int answered = other.answered.load();
    int after = before;
    while (after == before) {
        try {
            after = co_await a.call<&model::process>();
        } catch (const std::exception& e) {
            why = e.what();  // from the old process, as long as it is there
        }
    }
    const int steps = co_await a.call<&model::step>();
    std::printf("back %lld ms later with %d steps, while the other one took %d\n", ms_since(begin), steps,
                other.answered.load() - answered);
    other.is_over = true;
}

/// Of the only GPU. When its process is gone no member has one for a moment, which is no reason for a call to fail.
task<int> only_calls() {
    const call_options with_gpu{.gpus = 1};
    for (const bool is_killed : {false, true}) {
        const int before = co_await remote(with_gpu, pid_here);
        std::string why;
        if (is_killed) {
            ::kill(before, SIGKILL);
        } else {
            try {
                co_await remote(with_gpu, spoil);
            } catch (const std::exception& e) {
                why = e.what();
            }
            std::printf("error %s\n", why.c_str());
        }
        const auto begin = std::chrono::steady_clock::now();
        int calls = 0;
        for (int now = before; now == before; ++calls) now = co_await remote(with_gpu, pid_here);
        std::printf("answered by another one after %lld ms and %d calls\n", ms_since(begin), calls);
    }
    const int last = co_await remote(with_gpu, pid_here);
    ::kill(last, SIGKILL);
    int now = last;
    while (now == last) {
        const gang one = co_await make_gang(1, {.gpus = 1});
        try {
            now = co_await remote(one.at(0), pid_here);
        } catch (const error&) {}  // the dead one was still a member
    }
    std::printf("a gang has another one\n");
    co_return 0;
}

/// Another peer, with a GPU process that has an actor without replicas, is asked to leave: the actor moves here with its state. `all`: both processes are asked.
task<int> see_one_move(peer& self, bool all) {
    std::printf("address %s\n", to_string(self.address()).c_str());
    co_await self.wait_for_members(4, 60s);
    peer_id there;
    for (const member& m : self.members()) {
        if (m.gpus() != 0 && m.label("gpu_process_of") != to_string(self.id())) there = m.id();
    }
    const actor_options options{.target = there, .gpus = 1, .name = "a", .restarts = 1};
    const actor<model> a = co_await spawn_actor<model>(options);
    for (int i = 0; i < 3; ++i) co_await a.call<&model::step>();
    const int other = co_await a.call<&model::parent>();
    const int its_process = co_await a.call<&model::process>();
    if (all) ::kill(its_process, SIGTERM);
    ::kill(other, SIGTERM);
    int now = other;
    while (now == other) now = co_await a.call<&model::parent>();
    const int steps = co_await a.call<&model::step>();
    std::printf("moved %s with %d steps\n", now == ::getpid() ? "here" : "away", steps);
    // Otherwise the other peer may outlast the actor, and warn that it cannot restart it.
    while (self.members().size() > 2) co_await schedule_after(10ms);
    co_return 0;
}

task<int> run(peer& self) {
    std::setvbuf(stdout, nullptr, _IOLBF, 0);
    for (const member& m : self.members()) {
        const int pid = co_await remote(on(m.id()), pid_here);
        std::printf("member %s threads=%u gpus=%u pid=%d\n", m.name().c_str(), static_cast<unsigned>(m.threads()),
                    static_cast<unsigned>(m.gpus()), pid);
    }
    if (self.args().size() > 1 && self.args()[1] == "wait") {
        const actor<model> a = co_await spawn_actor<model>({.gpus = 1, .name = "a", .replicas = 1});
        co_await a.call<&model::step>();
        std::printf("waits\n");
        co_await schedule_after(24h);
    }
    if (self.args().size() > 1 && self.args()[1] == "calls") co_return co_await only_calls();
    if (self.args().size() > 1 && self.args()[1] == "moves") co_return co_await see_one_move(self, self.args()[2] == "all");
    const int from_here = co_await count_elsewhere();
    const int from_there = co_await remote({.gpus = 1}, count_elsewhere);
    std::printf("elsewhere %d of those made here, %d of those made at a GPU\n", from_here, from_there);

    const actor<model> a = co_await spawn_actor<model>({.gpus = 1, .name = "a", .replicas = 1});
    const actor<model> b = co_await spawn_actor<model>({.gpus = 1, .name = "b", .replicas = 1});
    const std::string device_a = co_await a.call<&model::device>();
    const std::string device_b = co_await b.call<&model::device>();
    std::printf("devices %s %s\n", device_a.c_str(), device_b.c_str());
    for (int i = 0; i < 3; ++i) co_await a.call<&model::step>();

    usage of_b;
    co_await when_all(use(b, of_b), break_one(a, of_b));

    const int pid = co_await b.call<&model::process>();
    const int steps = co_await b.call<&model::step>();
    ::kill(pid, SIGKILL);
    const auto begin = std::chrono::steady_clock::now();
    const int later = co_await b.call<&model::step>();
    std::printf("after the kill %lld ms and %d steps\n", ms_since(begin), later - steps);
    for (const member& m : self.members()) {
        const int now = co_await remote(on(m.id()), pid_here);
        std::printf("now pid=%d\n", now);
    }
    co_return 0;
}

}  // namespace covey_test_gpu_processes

template struct covey::expose<covey_test_gpu_processes::count_elsewhere>;
template struct covey::expose<covey_test_gpu_processes::pid_here>;
template struct covey::expose<covey_test_gpu_processes::spoil>;

int main(int argc, char** argv) { return covey::run(argc, argv, covey_test_gpu_processes::run); }
