// A job whose functions crash, hang, fork and print: `crashing SCENARIO [FAULT]`.
#include <covey/call/detail/records.hpp>
#include <covey/covey.hpp>

#include <array>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <iostream>
#include <numeric>
#include <thread>

#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

using namespace covey;
using namespace std::chrono_literals;

bool is_main_process = false;

[[gnu::noinline, gnu::no_sanitize_address, gnu::no_sanitize_thread]] int read_int(const volatile int* from) { return *from; }

[[gnu::noinline]] int recurse(int depth) {
    const volatile int local = depth;
    return depth < 0 ? 0 : recurse(depth + 1) + read_int(&local);
}

int* map_memory(std::size_t size, int protection) {
    return static_cast<int*>(mmap(nullptr, size, protection, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
}

int fail(const std::string& fault) {
    std::printf("fault in %s\nunfinished line", is_main_process ? "main" : "a worker");
    if (fault == "abort") std::abort();
    if (fault == "exit") _exit(0);
    if (fault == "kill") std::raise(SIGKILL);
    if (fault == "overflow") return recurse(0);
    if (fault == "memory") {
        constexpr std::size_t size = std::size_t{2} << 30;
        std::memset(map_memory(size, PROT_READ | PROT_WRITE), 1, size);
        return 0;
    }
    return read_int(map_memory(1, PROT_NONE)) + 1;
}

task<int> fail_later(std::string fault) {
    co_await schedule_after(1ms);
    const auto step = [&fault] { return fail(fault); };
    co_return co_await blocking(step);
}

int parse(int input, const std::string& fault) {
    std::this_thread::sleep_for(5ms);
    return input == 17 ? fail(fault) : input;
}

int ignore_deadline() {
    std::this_thread::sleep_for(100s);
    return 0;
}
task<int> honour_deadline() {
    co_await schedule_after(100s);
    co_return 0;
}

bool in_main() { return is_main_process; }
stream<bool> stream_in_main() { co_yield in_main(); }
struct probe {
    bool where() const { return in_main(); }
};

int signal_child(int number) {
    const pid_t child = ::fork();
    if (child == 0) {
        ::sleep(20);
        _exit(0);
    }
    kill(child, number);
    int status = 0;
    waitpid(child, &status, 0);
    return WIFSIGNALED(status) ? WTERMSIG(status) : 0;
}

task<int> show(task<int> call) {
    try {
        co_return co_await std::move(call);
    } catch (const crash_error& e) {
        std::printf("crash: signal %d: %s\n", e.signal(), e.what());
    } catch (const error& e) {
        std::printf("error: %s\n", e.what());
    }
    std::fflush(stdout);
    co_return 0;
}

task<int> start_parse(int input, std::string fault, std::atomic<int>* unstarted) {
    --*unstarted;
    co_return co_await show(remote(fn<parse>, input, fault));
}

/// The main process's only thread is busy until a worker has crashed, and is then free for retries.
task<int> wait_for_crash(peer* self, const std::atomic<int>* unstarted) {
    const detail::crash_log& crashes = service_of<call_service>(*self).records().crashes;
    while (*unstarted != 0) co_await schedule_after(1ms);  // its siblings need this thread to be queued
    while (crashes.empty()) std::this_thread::sleep_for(1ms);
    co_return 0;
}

task<int> poison(peer* self, std::string fault) {
    std::vector<task<int>> calls(41);
    std::atomic<int> unstarted{40};
    for (std::size_t i = 0; i < 40; ++i) calls[i] = start_parse(static_cast<int>(i), fault, &unstarted);
    calls.back() = wait_for_crash(self, &unstarted);
    const std::vector<int> results = co_await when_all(std::move(calls));
    std::printf("sum: %d\n", std::accumulate(results.begin(), results.end(), 0));
    co_return 0;
}

task<int> isolated(peer* self) {
    int count = 0;
    for (int round = 0; round < 3; ++round) {
        // Each kind of work is placed while no worker is alive.
        co_await show(remote({.retries = 0}, fn<fail>, "exit"));
        if (round == 0) count += co_await remote(fn<in_main>);
        if (round == 1) {
            stream<bool> items = remote_stream(fn<stream_in_main>);
            const std::optional<bool> first = co_await items.next();
            count += first.value();
        }
        if (round == 2) {
            const actor<probe> one = co_await spawn_actor<probe>();
            count += co_await one.call<&probe::where>();
        }
    }
    const bool named = co_await remote(on(self->id()), fn<in_main>);
    std::printf("in main: %d, when named: %d\n", count, static_cast<int>(named));
    co_return 0;
}

struct tally {
    int sum = 0;
    int add(int input, const std::string& fault) { return sum += parse(input, fault); }
    int slow() const {
        std::this_thread::sleep_for(2s);
        return sum;
    }
    int total() const { return sum; }
};

task<int> poison_actor(peer_id worker, std::string fault) {
    const actor<tally> sums = co_await spawn_actor<tally>({.target = worker, .replicas = 1});
    std::vector<task<int>> calls(40);
    for (std::size_t i = 0; i < calls.size(); ++i) calls[i] = show(sums.call<&tally::add>(static_cast<int>(i), fault));
    co_await when_all(std::move(calls));
    const int sum = co_await sums.call<&tally::total>();
    std::printf("sum: %d\n", sum);
    co_return 0;
}

task<int> isolated_actors() {
    int count = 0;
    for (int round = 0; round < 3; ++round) {
        co_await show(remote({.retries = 0}, fn<fail>, "exit"));
        actor<probe> one;
        if (round == 0) one = co_await spawn_actor<probe>({.name = "probe"});
        if (round == 1) one = co_await get_actor<probe>("key");
        if (round == 2) {
            const actor_mesh<probe> all = co_await spawn_mesh<probe>(1);
            one = all[0];
        }
        count += co_await one.call<&probe::where>();
    }
    std::printf("in main: %d\n", count);
    const actor<tally> fragile = co_await spawn_actor<tally>({.name = "fragile"});
    co_await show(fragile.call_with<&tally::slow>({.deadline = 200ms}));  // it cannot see the deadline, so its worker lives
    co_return co_await show(fragile.call<&tally::add>(17, "abort"));
}

task<void> until_a_call_runs(peer* self, peer_id where) {
    for (;;) {
        const std::vector<running_call> calls = co_await self->running_at(where);
        if (!calls.empty()) co_return;
        co_await schedule_after(1ms);
    }
}

task<int> scenario(peer* self) {
    is_main_process = true;
    const std::string name = self->args()[1];
    const std::string fault = self->args().back();
    const call_options worker = on(self->members().back().id());
    if (name == "poison") co_return co_await poison(self, fault);
    if (name == "isolated") co_return co_await isolated(self);
    if (name == "actor") co_return co_await poison_actor(worker.target, fault);
    if (name == "isolated_actors") co_return co_await isolated_actors();
    if (name == "target") co_await show(remote(worker, fn<fail>, fault));
    if (name == "coroutine") co_await show(remote(worker, fn<fail_later>, fault));
    if (name == "anywhere") {
        co_await show(remote(fn<fail>, fault));
        co_await show(remote(fn<parse>, 1, fault));
    }
    if (name == "deadline") {
        co_await show(remote({.deadline = 200ms}, fn<honour_deadline>));
        co_await show(remote({.deadline = 2s}, fn<ignore_deadline>));
        const int next = co_await remote(fn<parse>, 5, fault);
        std::printf("next: %d\n", next);
    }
    if (name == "fork") {
        const std::array<int, 3> numbers{SIGTERM, SIGINT, SIGABRT};
        for (const int number : numbers) {
            const int there = co_await remote(worker, fn<signal_child>, number);
            if (there != number || signal_child(number) != number) co_return 1;
        }
        std::printf("members: %zu\n", self->members().size());
    }
    if (name == "wait") {
        const future<int> suspended = spawn(worker, fn<honour_deadline>);
        co_await until_a_call_runs(self, worker.target);  // or the blocked call could take the only thread first
        co_await remote(worker, [] { std::cout << "stream\n"; });
        const future<int> blocked = spawn(worker, [] { return std::puts("stdio") + ignore_deadline(); });
        co_await blocking([] { std::getchar(); });
    }
    co_return 0;
}

int main(int argc, char** argv) {
    const rlimit no_core{};
    setrlimit(RLIMIT_CORE, &no_core);
    for (const int number : {SIGSEGV, SIGABRT}) std::signal(number, SIG_DFL);  // not a sanitizer's handler
    std::ios::sync_with_stdio(false);
    return covey::run(argc, argv, [](peer& self) { return scenario(&self); });
}
