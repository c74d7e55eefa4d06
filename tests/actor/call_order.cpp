// One caller's calls run in the order in which it wrote them, and what cancelling the caller does to them.
#include <covey/actor/spawn_actor.hpp>
#include <covey/task/fork.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/when_all.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <atomic>
#include <numeric>
#include <random>

namespace call_order {

using covey::task;
using covey_test_call::group;
using namespace std::chrono_literals;

std::atomic<bool> is_held{false};
std::atomic<bool> may_continue{false};

class journal {
public:
    void append(int number) { m_numbers.push_back(number); }
    void append_large(int number, const std::vector<double>& /*padding*/) { append(number); }
    task<void> append_later(int number) {
        co_await covey::schedule();
        append(number);
    }
    task<void> hold() {
        is_held = true;
        while (!may_continue) co_await covey::schedule_after(1ms);
        append(0);
    }
    std::vector<int> take() { return std::exchange(m_numbers, {}); }

private:
    std::vector<int> m_numbers;
};
using handle = covey::actor<journal>;

enum class home { local, remote, named_local, named_remote };
bool is_named(home where) { return where == home::named_local || where == home::named_remote; }

handle spawn_at(group& peers, home where) {
    covey::actor_options options;
    options.target = peers.id(where == home::local || where == home::named_local ? 0 : 1);
    options.mailbox = 8;
    if (is_named(where)) options.name = "journal";
    return peers[0].run(covey::spawn_actor<journal>(options));
}

std::vector<int> up_to(int count) {
    std::vector<int> numbers(static_cast<std::size_t>(count));
    std::iota(numbers.begin(), numbers.end(), 0);
    return numbers;
}

/// Any kind of call that appends the number.
task<void> any_call(const handle& to, int number, std::mt19937& random) {
    switch (random() % 16) {
        case 0: return to.call<&journal::append_large>(number, std::vector<double>(100'000));
        case 1: return to.tell<&journal::append_large>(number, std::vector<double>(100'000));
        case 2:
        case 3: return to.call_with<&journal::append>({.deadline = 10min}, number);
        case 4:
        case 5: return to.call<&journal::append_later>(number);
        default: return random() % 2 == 0 ? to.call<&journal::append>(number) : to.tell<&journal::append>(number);
    }
}

/// Hands over `count` calls, and a few more, in random ways. Returns how many there were.
task<int> write_randomly(handle to, int count, unsigned seed) {
    std::mt19937 random(seed);
    covey::scope background;
    std::vector<covey::future<void>> futures;
    int next = 0;
    while (next < count) {
        task<void> third = any_call(to, next + 2, random);  // the order of creation does not count
        task<void> second = any_call(to, next + 1, random);
        task<void> first = any_call(to, next, random);
        next += 3;
        const auto way = random() % 5;
        if (way == 0) {
            co_await covey::when_all(std::move(first), std::move(second), std::move(third));
        } else if (way == 1) {
            background.spawn(std::move(first));
            futures.push_back(background.spawn_future(std::move(second)));
            background.spawn(std::move(third));
        } else if (way == 2) {
            auto older = co_await covey::fork(std::move(first));
            auto younger = co_await covey::fork(std::move(second));
            co_await std::move(third);
            co_await younger.join();
            co_await older.join();
        } else if (way == 3) {
            co_await covey::when_all(covey::timeout(std::move(first), 10min), covey::shield(std::move(second)), std::move(third));
        } else {
            background.spawn(std::move(first));
            co_await std::move(second);
            background.spawn(std::move(third));
        }
    }
    co_await background.join();
    co_return next;
}

task<void> write_at_once(handle to, int count) {
    std::vector<task<void>> calls;
    calls.reserve(static_cast<std::size_t>(count));
    for (int i = 0; i < count; ++i) calls.push_back(i % 7 < 3 ? to.tell<&journal::append>(i) : to.call<&journal::append>(i));
    co_await covey::when_all(std::move(calls));
}

task<void> write_out_of_turn(handle to) {
    const task<void> forgotten = to.call<&journal::append>(-1);
    const auto never_joined = covey::when_all(to.call<&journal::append>(-2), to.tell<&journal::append>(-3));
    task<void> older = to.call<&journal::append>(1);
    task<void> younger = to.call<&journal::append>(0);
    co_await std::move(younger);
    co_await std::move(older);
    co_await covey::when_all(to.call<&journal::append>(2), to.tell<&journal::append>(3), to.call<&journal::append>(4));
}

TEST_CASE("one caller's actor calls run in the order in which it wrote them", "[actor]") {
    const home where = GENERATE(home::local, home::remote, home::named_local, home::named_remote);
    const unsigned threads = GENERATE(1U, 4U);
    CAPTURE(where, threads);
    group peers(2, {}, threads);
    const handle actor = spawn_at(peers, where);

    peers[0].run(write_out_of_turn(actor));
    CHECK(peers[0].run(actor.call<&journal::take>()) == up_to(5));

    peers[0].run(write_at_once(actor, 2500));
    CHECK(peers[0].run(actor.call<&journal::take>()) == up_to(2500));

    for (unsigned seed = 0; seed < 3; ++seed) {
        CAPTURE(seed);
        const int count = peers[0].run(write_randomly(actor, 150, seed));
        CHECK(peers[0].run(actor.call<&journal::take>()) == up_to(count));
    }
}

task<std::vector<int>> write_and_take(handle to) {
    co_await write_at_once(to, 200);
    co_return co_await to.call<&journal::take>();
}

TEST_CASE("actor calls keep their order while the link is being made", "[actor]") {
    const home where = GENERATE(home::remote, home::named_remote);
    group peers(3, {}, 3);
    const handle actor = spawn_at(peers, where);
    CHECK(peers[0].run(covey::remote(covey::on(peers.id(2)), covey::fn<write_and_take>, actor)) == up_to(200));
}

covey::peer_config with_few_slots() {
    covey::peer_config config;
    config.call_credit = 8;
    return config;
}

TEST_CASE("later calls of a named actor leave a slot of the link for earlier one-way messages", "[actor]") {
    const unsigned threads = GENERATE(1U, 4U);
    CAPTURE(threads);
    group peers(2, with_few_slots(), threads);
    const handle actor = spawn_at(peers, home::named_remote);
    peers[0].run(covey::timeout(write_at_once(actor, 2500), 60s));
    CHECK(peers[0].run(actor.call<&journal::take>()) == up_to(2500));
}

class short_queue {
public:
    static constexpr bool refuses_when_full = true;
    task<int> count() {
        co_await covey::schedule_after(1ms);
        co_return m_count++;
    }

private:
    int m_count = 0;
};

task<std::vector<int>> count_at_once(covey::actor<short_queue> at, int count) {
    std::vector<task<int>> calls;
    calls.reserve(static_cast<std::size_t>(count));
    for (int i = 0; i < count; ++i) calls.push_back(at.call<&short_queue::count>());
    co_return co_await covey::when_all(std::move(calls));
}

TEST_CASE("a burst of calls passes through a named actor that refuses when it is full", "[actor]") {
    const std::size_t where = GENERATE(0U, 1U);
    CAPTURE(where);
    group peers(2, {}, 4);
    covey::actor_options options;
    options.target = peers.id(where);
    options.name = "queue";
    options.mailbox = 4;
    const auto actor = peers[0].run(covey::spawn_actor<short_queue>(options));
    CHECK(peers[0].run(count_at_once(actor, 200)) == up_to(200));
}

task<void> tell_behind_hold(handle to, int first, int count) {
    co_await to.tell<&journal::hold>();
    for (int i = 0; i < count; ++i) co_await to.tell<&journal::append>(first + i);
    while (!is_held) co_await covey::schedule_after(1ms);
}

task<std::vector<int>> take_from(handle from) { co_return co_await covey::timeout(from.call<&journal::take>(), 60s); }

TEST_CASE("after a failover, more calls than the link has slots are repeated in order", "[actor]") {
    constexpr int count = 300;
    group peers(3, with_few_slots());
    covey::actor_options options;
    options.target = peers.id(1);
    options.name = "journal";
    options.restarts = 1;
    const handle actor = peers[0].run(covey::spawn_actor<journal>(options));
    is_held = may_continue = false;
    // It restarts on one of the callers, so the other one needs a link.
    for (const int caller : {0, 2}) {
        const covey::peer_id id = peers.id(static_cast<std::size_t>(caller));
        peers[0].run(covey::remote(covey::on(id), covey::fn<tell_behind_hold>, actor, 1 + caller / 2 * count, count));
    }
    peers[1].close();
    may_continue = true;

    std::vector<int> all = peers[0].run(take_from(actor));
    for (const int number : peers[0].run(covey::remote(covey::on(peers.id(2)), covey::fn<take_from>, actor))) all.push_back(number);
    std::erase(all, 0);
    std::vector<int> by_caller{0};
    std::ranges::copy_if(all, std::back_inserter(by_caller), [](int number) { return number <= count; });
    std::ranges::copy_if(all, std::back_inserter(by_caller), [](int number) { return number > count; });
    CHECK(by_caller == up_to(1 + 2 * count));
}

/// Returns true if the call ended with `stopped`.
task<bool> is_cancelled(task<void> call, covey::duration delay) {
    covey::scope background;
    covey::future<void> result = background.spawn_future(std::move(call));
    co_await covey::schedule_after(delay);
    result.request_stop();
    bool has_stopped = false;
    try {
        co_await std::move(result);
    } catch (const covey::stopped&) {
        has_stopped = true;
    }
    co_await background.join();
    co_return has_stopped;
}

task<void> cancel_queued_call(handle to) {
    is_held = may_continue = false;
    co_await to.tell<&journal::hold>();
    while (!is_held) co_await covey::schedule_after(1ms);
    const bool has_stopped = co_await is_cancelled(to.call<&journal::append>(-1), 50ms);
    CHECK(has_stopped);
    co_await covey::schedule_after(500ms);  // the cancellation is not acknowledged
    may_continue = true;
    co_await to.call<&journal::append>(1);
}

task<void> call_after_stop(handle to) {
    covey::scope background(co_await covey::get_context());
    background.request_stop();
    background.spawn(to.call<&journal::append>(-1));
    background.spawn(to.tell<&journal::append>(-2));
    co_await background.join();
    co_await to.call<&journal::append>(0);
}

TEST_CASE("a cancelled actor call that has not begun does not run", "[actor][waits]") {
    const home where = GENERATE(home::local, home::remote, home::named_local, home::named_remote);
    CAPTURE(where);
    group peers(2, {}, 2);
    const handle actor = spawn_at(peers, where);

    peers[0].run(cancel_queued_call(actor));
    CHECK(peers[0].run(actor.call<&journal::take>()) == up_to(2));

    peers[0].run(call_after_stop(actor));
    // A local actor that is free needs no wait, so cleanup code can still use it.
    CHECK(peers[0].run(actor.call<&journal::take>()) == (where == home::local ? std::vector<int>{-1, -2, 0} : up_to(1)));
}

/// Returns the number of messages that were accepted.
task<int> cancel_blocked_tell(handle to) {
    is_held = may_continue = false;
    co_await to.tell<&journal::hold>();
    while (!is_held) co_await covey::schedule_after(1ms);
    int next = 1;
    for (; next < 5000; ++next) {
        try {
            co_await covey::timeout(to.tell<&journal::append>(next), 500ms);
        } catch (const covey::error&) {
            break;
        }
    }
    // A deadline also covers the wait behind a blocked message.
    covey::scope background;
    background.spawn(to.tell<&journal::append>(next));
    covey::errc failure{};
    try {
        co_await to.call_with<&journal::append>({.deadline = 50ms}, -1);
    } catch (const covey::error& e) {
        failure = static_cast<covey::errc>(e.code().value());
    }
    CHECK(failure == covey::errc::timed_out);
    may_continue = true;
    co_await background.join();
    co_return next + 1;
}

TEST_CASE("a cancelled tell that waits for space sends nothing, and the earlier ones run", "[actor][waits]") {
    const home where = GENERATE(home::local, home::remote, home::named_local, home::named_remote);
    CAPTURE(where);
    group peers(2, {}, 2);
    const handle actor = spawn_at(peers, where);
    const int count = peers[0].run(cancel_blocked_tell(actor));
    CHECK(count < 5000);
    CHECK(peers[0].run(actor.call<&journal::take>()) == up_to(count));
}

}  // namespace call_order
