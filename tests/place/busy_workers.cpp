// Peers with real threads and sockets, whose workers spin or block until the test releases them. No check depends on timing.
#include <covey/covey.hpp>
#include <covey/place/team.hpp>

#include <call/support.hpp>
#include <catch2/catch.hpp>

#include <atomic>
#include <future>
#include <set>
#include <thread>

namespace covey_test_busy_workers {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

counter holding;
std::atomic<bool> is_released{false};
std::atomic<bool> spins{false};

void pause_once() {
    if (!spins) std::this_thread::sleep_for(1ms);
}
int hold(int value) {
    holding.add();
    while (!is_released) pause_once();
    holding.add(-1);
    return value;
}

/// Runs a task in the background. Releases the workers and waits for the task when destroyed.
class background {
public:
    template <class T>
    background(peer& on, task<T> work) {
        holding.reset();
        is_released = false;
        m_done = std::async(std::launch::async, [&on, moved = std::move(work)]() mutable { return outcome_of(on, std::move(moved)); });
    }
    background(const background&) = delete;
    background& operator=(const background&) = delete;
    ~background() { is_released = true; }

    outcome release() {
        is_released = true;
        return m_done.get();
    }

private:
    std::future<outcome> m_done;
};

task<void> hold_many(call_options options, std::size_t count) {
    std::vector<task<int>> calls(count);
    for (task<int>& each : calls) each = remote(options, fn<hold>, 1);
    co_await when_all(std::move(calls));
}

TEST_CASE("as many calls as workers all run at the same time", "[place][busy]") {
    spins = GENERATE(false, true);
    group peers(3, {}, 2);
    for (const call_options& options : {call_options{}, call_options{.cores = 1}, call_options{.at_most_once = true}}) {
        background work(peers[0], hold_many(options, 6));
        CHECK(holding.reaches(6));
        CHECK(work.release().ended);
    }
}

TEST_CASE("a call on the caller's only worker does not delay its siblings", "[place][busy]") {
    spins = false;
    group peers(3);
    for (int round = 0; round < 2; ++round) {  // without links, then with them
        background work(peers[0], on_every(peers[0].members(), fn<hold>, 1));
        CHECK(holding.reaches(3));
    }
}

struct holder {
    int run() { return hold(1); }
};
stream<int> hold_in_stream() { co_yield hold(1); }
task<int> hold_in_team(team&) { co_return hold(1); }

task<void> hold_worker_of(peer_id target, std::string kind) {
    if (kind == "function") {
        co_await hold_many(on(target), 8);  // more than the link's credit
    } else if (kind == "actor") {
        const actor<holder> busy = co_await spawn_actor<holder>(on(target));
        co_await busy.call<&holder::run>();
    } else if (kind == "stream") {
        stream<int> items = remote(on(target), fn<hold_in_stream>);
        co_await items.next();
    } else if (kind == "team") {
        co_await run_team({.least = 1, .where = "role=busy"}, fn<hold_in_team>);
    } else {
        hold(1);
    }
}

TEST_CASE("a peer serves objects, leases, queries and new members while user code holds it", "[place][busy]") {
    spins = GENERATE(false, true);
    const std::string kind = GENERATE("function", "actor", "stream", "team", "main coroutine");
    CAPTURE(kind, spins.load());
    peer_config config;
    config.threads = 1;
    config.call_credit = 4;
    config.labels = {{"role", "busy"}};
    peer busy(config);
    config.labels = {};
    config.join = {to_string(busy.address())};
    peer caller(config);
    caller.run(caller.wait_for_members(2, patience));
    const auto stored = caller.run(remote_object(on(busy.id()), [] { return std::vector<char>(8 << 20, 7); }));
    {
        background work(kind == "main coroutine" ? busy : caller, hold_worker_of(busy.id(), kind));
        REQUIRE(holding.reaches(1));
        CHECK(caller.run(stored.get())->size() == 8 << 20);
        CHECK_NOTHROW(caller.run(caller.why_at(busy.id())));
        const std::vector<peer_id> voters{busy.id()};
        CHECK_NOTHROW(caller.run(hold_lease("lease", voters)));
        peer newcomer(config);
        CHECK_NOTHROW(newcomer.run(newcomer.wait_for_members(3, patience)));
        newcomer.close();
        CHECK(holding.most() == 1);
        CHECK(work.release().ended);
    }
    caller.close();
    busy.close();
}

void hold_until_stopped(context& ctx) {
    holding.add();
    while (!ctx.stop_token().stop_requested()) pause_once();
    holding.add(-1);
}
task<void> wait_until_held() {
    while (holding.value() == 0) co_await schedule_after(1ms);
}
task<void> call_and_cancel(peer_id target) { co_await when_any(remote(on(target), fn<hold_until_stopped>), wait_until_held()); }

TEST_CASE("cancellation reaches a function that holds the only worker", "[place][busy]") {
    spins = true;
    holding.reset();
    group peers(2);
    peers[0].run(call_and_cancel(peers.id(1)));
    CHECK(holding.sinks_to(0));
}

std::atomic<int> last_element{0};
void hold_and_read(std::span<const int> values) {
    hold(1);
    last_element = values.back();
}

TEST_CASE("a local call times out while its function keeps running with its own arguments", "[place][busy]") {
    spins = false;
    is_released = false;
    holding.reset();
    group peers(1, {}, 2);
    for (duration limit = 20ms; holding.value() == 0; limit *= 2) {  // until one has started before its deadline
        const std::vector<int> values(100, 7);
        REQUIRE(outcome_of(peers[0], remote({.deadline = limit}, fn<hold_and_read>, values)).code == errc::timed_out);
        static_cast<void>(peers[0].drain(200ms));
    }
    is_released = true;
    REQUIRE(peers[0].drain(patience));
    CHECK(last_element == 7);
}

/// Records the threads on which user code runs.
struct thread_log {
    void note() {
        const std::lock_guard lock(mutex);
        threads.insert(std::this_thread::get_id());
    }
    std::mutex mutex;
    std::set<std::thread::id> threads;
};
thread_log user_threads;
std::atomic<int> attempts_made{0};

int slow_and_flaky(int value) {
    user_threads.note();
    std::this_thread::sleep_for(4ms);
    if (++attempts_made % 5 == 0) throw std::runtime_error("flaky");
    return value;
}
bool retry_always(const remote_error&) {
    user_threads.note();
    return true;
}
task<int> call_and_continue() {
    const int value = co_await remote({.deadline = 10min, .retries = 100, .retry_if = retry_always}, fn<slow_and_flaky>, 1);
    user_threads.note();
    co_return value;
}
task<int> run_user_code() {
    const auto progress = [](std::size_t) { user_threads.note(); };
    const auto add = [](int sum, int value) {
        user_threads.note();
        return sum + value;
    };
    std::vector<task<int>> parts(20);
    for (task<int>& each : parts) each = call_and_continue();
    parts.push_back(
        map_reduce(std::vector<int>(60, 1), fn<slow_and_flaky>, 0, add, {.retries = 100, .retry_if = retry_always, .progress = progress}));
    const std::vector<int> results = co_await when_all(std::move(parts));
    co_return results.back();
}

counter destroyed;
struct with_destructor {
    with_destructor() = default;
    with_destructor(const with_destructor&) = delete;
    with_destructor& operator=(const with_destructor&) = delete;
    ~with_destructor() {
        user_threads.note();
        destroyed.add();
    }
};

TEST_CASE("with one thread for each peer all user code runs on that thread", "[place][busy]") {
    spins = false;
    group peers(2);
    CHECK(peers[0].run(run_user_code()) == 60);

    actor<with_destructor> last_handle = peers[0].run(spawn_actor<with_destructor>(on(peers.id(1))));
    background work(peers[0], hold_many(on(peers.id(1)), 1));
    REQUIRE(holding.reaches(1));
    last_handle = {};
    std::this_thread::sleep_for(100ms);  // lets the reference update arrive while the worker is held
    work.release();
    CHECK(destroyed.reaches(1));
    CHECK(user_threads.threads.size() == 2);
}

}  // namespace covey_test_busy_workers
