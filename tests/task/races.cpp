// timeout and when_any over awaitables: only the winner has an effect.
#include <covey/sched/default_pool.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/claim.hpp>
#include <covey/task/event.hpp>
#include <covey/task/fork.hpp>
#include <covey/task/latch.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/wait_some.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <task/stage.hpp>

#include <array>
#include <memory>
#include <numeric>
#include <vector>

namespace covey_test_task_races {

using namespace covey;
using namespace covey_test;
using namespace std::chrono_literals;
using item = std::optional<int>;
using indices = std::vector<std::size_t>;

template <class T>
task<bool> times_out(task<T> wait) {
    try {
        static_cast<void>(co_await std::move(wait));
    } catch (const error& e) {
        co_return e.code() == errc::timed_out;
    }
    co_return false;
}
task<int> value_after(duration pause, int value) {
    co_await schedule_after(pause);
    if (value < 0) throw std::out_of_range("negative");
    co_return value;
}
task<item> receive(channel<int>* from) { co_return co_await from->receive(); }
stream<int> count_from(int first, duration pause) {
    for (int i = first;; ++i) {
        if (pause != 0s) co_await schedule_after(pause);
        co_yield i;
    }
}

TEST_CASE("timeout takes any awaitable, and a wait that times out has no effect", "[task]") {
    step_scheduler s;
    channel<int> queue(0);
    semaphore permits(0);
    async_mutex mutex;
    event flag;
    latch count(1);
    const int named = 1;
    REQUIRE(mutex.try_lock());
    CHECK(run(s, times_out(timeout(queue.receive(), 1ms))));
    CHECK(run(s, times_out(timeout(queue.send(1), 1ms))));
    CHECK(run(s, times_out(timeout(queue.send(named), 1ms))));
    CHECK(run(s, times_out(timeout(permits.acquire(), 1ms))));
    CHECK(run(s, times_out(timeout(mutex.lock(), 1ms))));
    CHECK(run(s, times_out(timeout(flag.wait(), 1ms))));
    CHECK(run(s, times_out(timeout(count.wait(), 1ms))));
    CHECK(run(s, times_out(timeout(schedule_after(1h), 1ms))));
    CHECK(run(s, times_out(timeout(when_all(value_after(1h, 1), value_after(0s, 2)), 1ms))));
    CHECK(run(s, times_out(timeout(when_any(queue.receive(), flag.wait()), 1ms))));
    CHECK(s.elapsed() == 10ms);
    CHECK_FALSE(queue.try_receive());
    mutex.unlock();
    CHECK(run(s, timeout(mutex.lock(), 1ms)).owns_lock());
}

TEST_CASE("a timeout around a join stops the children", "[task]") {
    struct joins {
        static task<bool> of_scope() {
            scope children;
            children.spawn(value_after(1h, 1));
            co_return co_await times_out(timeout(children.join(), 1ms));
        }
        static task<bool> of_fork(duration pause) {
            auto child = co_await covey::fork(value_after(pause, 1));
            co_return co_await times_out(timeout(child.join(), 1ms));
        }
    };
    step_scheduler s;
    CHECK(run(s, joins::of_scope()));
    CHECK(run(s, joins::of_fork(1h)));
    CHECK_FALSE(run(s, joins::of_fork(0s)));
    CHECK(s.elapsed() == 2ms);
}

TEST_CASE("of two receives that could both complete, one takes a value", "[task]") {
    stage s;
    const std::size_t capacity = GENERATE(0U, 1U);
    const bool is_wrapped = GENERATE(false, true);
    channel<int> a(capacity), b(capacity);
    task<std::variant<item, item>> race = when_any(a.receive(), b.receive());
    if (is_wrapped) race = when_any(receive(&a), receive(&b));
    const auto first = s.start(std::move(race));
    CHECK(b.try_send(2));
    CHECK(a.try_send(1) == (capacity != 0));
    s.settle();
    CHECK(std::get<1>(first->value.value()) == 2);
    CHECK(a.size() == capacity);
}

TEST_CASE("a receive wins although another alternative ended just before it", "[task]") {
    stage s;
    channel<int> queue(1);
    event flag;
    const auto first = s.start(when_any(flag.wait(), queue.receive()));
    flag.set();
    CHECK(queue.try_send(1));
    s.settle();
    CHECK(std::get<1>(first->value.value()) == 1);
}

TEST_CASE("a send or acquire that loses has no effect", "[task]") {
    stage s;
    channel<std::unique_ptr<int>> a(0), b(0);
    semaphore permits(0);
    auto one = std::make_unique<int>(1), two = std::make_unique<int>(2);
    const auto first = s.start(when_any(a.send(std::move(one)), b.send(std::move(two)), permits.acquire()));
    CHECK(*b.try_receive().value() == 2);
    CHECK_FALSE(a.try_receive());
    permits.release();
    s.settle();
    CHECK(first->value.value().index() == 1);
    CHECK(one != nullptr);  // NOLINT(bugprone-use-after-move): it was not sent
    CHECK(permits.available() == 1);

    channel<int> both(0);
    CHECK(std::get<1>(s.start(when_any(both.send(3), both.receive()))->value.value()) == 3);
}

TEST_CASE("an alternative that waits again after a receive lets the others receive", "[task]") {
    struct steps {
        static task<int> relay(channel<int>* from, channel<int>* reply) {
            const item asked = co_await from->receive();
            const item answer = co_await reply->receive();
            co_return asked.value() + answer.value();
        }
        static task<int> answer(channel<int>* from, channel<int>* reply) {
            const item value = co_await from->receive();
            co_await reply->send(value.value());
            co_return co_await value_after(1h, 0);
        }
        static task<int> shielded(channel<int>* from) {
            const item value = co_await from->receive();
            co_return co_await shield(value_after(1s, value.value()), 1h);
        }
    };
    stage s;
    channel<int> a(1), b(1), reply(0);
    const auto first = s.start(when_any(steps::relay(&a, &reply), receive(&b)));
    CHECK((a.try_send(1) && b.try_send(2)));
    s.settle();
    CHECK(std::get<1>(first->value.value()) == 2);

    CHECK((a.try_send(1) && b.try_send(2)));
    CHECK(std::get<0>(s.start(when_any(steps::relay(&a, &reply), steps::answer(&b, &reply)))->value.value()) == 3);

    CHECK((a.try_send(1) && b.try_send(2)));
    CHECK(std::get<0>(s.start(when_any(steps::shielded(&a), b.receive(), schedule_after(1ms)))->value.value()) == 1);
    CHECK(b.size() == 1);
}

TEST_CASE("an operation can withdraw its claim and claim again", "[task]") {
    struct store {
        int items = 0;
        event arrival;
        task<int> take() {
            for (;;) {
                co_await claim_result();
                co_await shield(schedule_after(1ms));
                if (items != 0) co_return items--;
                co_await withdraw_claim();
                co_await arrival.wait();
            }
        }
    };
    stage s;
    store a, b;
    const auto first = s.start(when_any(a.take(), b.take()));
    CHECK(first->waiting());
    a.items = b.items = 1;
    a.arrival.set();
    b.arrival.set();
    s.settle();
    CHECK(first->value);
    CHECK(a.items + b.items == 1);
}

TEST_CASE("an item that comes for a losing next is kept", "[task]") {
    struct gated {
        static stream<int> numbers(event* gate, int first) {
            co_await gate->wait();
            co_yield first;
        }
    };
    stage s;
    event gate;
    stream<int> a = gated::numbers(&gate, 1), b = gated::numbers(&gate, 2);
    const auto first = s.start(when_any(a.next(), b.next()));
    gate.set();
    s.settle();
    CHECK(std::get<0>(first->value.value()) == 1);
    CHECK(s.start(timeout(b.next(), 1s))->value.value() == 2);
    CHECK_FALSE(s.start(timeout(b.next(), 1s))->value.value());
}

TEST_CASE("a generator that was cancelled never looks as if it had ended", "[task]") {
    step_scheduler s;
    stream<int> slow = count_from(0, 1s);
    SECTION("by a timeout") { CHECK(run(s, times_out(timeout(slow.next(), 1ms)))); }
    SECTION("by a race") {
        stream<int> fast = count_from(0, 1ms);
        CHECK(run(s, task<std::variant<item, item>>(when_any(slow.next(), fast.next()))).index() == 1);
    }
    for (int i = 0; i < 3; ++i) CHECK_THROWS_WITH(run(s, timeout(slow.next(), 1h)), Catch::Contains("producer was cancelled"));
}

task<void> fill(channel<int>* to, int count) {
    for (int i = 0; i < count;) {
        const auto first = co_await when_any(to->send(i), schedule_after(20us));
        if (first.index() == 0) ++i;
    }
}
task<std::vector<int>> drain(std::array<channel<int>*, 3> from, int count) {
    std::vector<int> next(from.size());
    for (int received = 0; received < count;) {
        const auto first = co_await when_any(from[0]->receive(), when_any(receive(from[1]), from[2]->receive()), schedule_after(5us));
        if (first.index() == 2) continue;
        const auto* const nested = std::get_if<1>(&first);
        const std::size_t index = nested == nullptr ? 0 : 1 + nested->index();
        const item value = index == 0 ? std::get<0>(first) : index == 1 ? std::get<0>(*nested) : std::get<1>(*nested);
        if (value != next[index]++) throw std::logic_error("an item was lost or repeated");
        ++received;
    }
    co_return next;
}

TEST_CASE("races on many threads lose no item", "[task]") {
    const int count = static_cast<int>(repeats(10'000, 2'000));
    channel<int> a(0), b(1), c(8);
    const std::array<channel<int>*, 3> all{&a, &b, &c};
    const auto results = sync_wait(timeout(when_all(drain(all, 3 * count), fill(&a, count), fill(&b, count), fill(&c, count)), patience));
    CHECK(std::get<0>(results) == std::vector<int>(3, count));
}

TEST_CASE("a named future survives timeouts and races", "[task]") {
    step_scheduler s;
    scope tasks(s);
    std::vector<future<int>> all;
    all.reserve(3);
    for (const int value : {1, 2, 3}) all.push_back(tasks.spawn_future(value_after(1s, value)));
    CHECK(run(s, times_out(timeout(all[0], 1ms))));
    const auto first = run(s, timeout(when_any(all), 1h));
    CHECK(first.second == static_cast<int>(first.first) + 1);
    int sum = first.second;
    for (future<int>& each : all) sum += each ? run(s, timeout(each, 1h)) : 0;
    CHECK(sum == 6);
    CHECK_THROWS_WITH(run(s, timeout(all[0], 1h)), Catch::Contains("awaited before"));
}

/// The futures finish after 3, 1, 2 and 4 seconds, and the second one fails.
task<void> wait_for_some(const step_scheduler* clock, std::vector<future<int>>* futures) {
    std::vector<future<int>>& all = *futures;
    indices ready = co_await wait_some(all, 0);
    CHECK(ready.empty());
    ready = co_await wait_some(all, 1, 0s);
    CHECK(ready.empty());
    const bool is_late = co_await times_out(timeout(wait_some(all, 1), 1ms));
    CHECK(is_late);
    ready = co_await wait_some(all, 3, 1500ms);
    CHECK(ready == indices{1});
    ready = co_await wait_some(all, 2);
    CHECK(ready == indices{1, 2});
    CHECK(clock->elapsed() == 2s);
    bool has_thrown = false;
    try {
        co_await all[1];
    } catch (const std::out_of_range&) {
        has_thrown = true;
    }
    CHECK(has_thrown);
    ready = co_await wait_some(all, 2);
    CHECK(ready == indices{0, 2});
    ready = co_await wait_some(all, 9);
    CHECK(ready == indices{0, 2, 3});
}

TEST_CASE("wait_some waits for k of n, and cancels none", "[task]") {
    step_scheduler s;
    scope tasks(s);
    std::vector<future<int>> all;
    all.reserve(4);
    for (const int value : {3, -1, 2, 4}) all.push_back(tasks.spawn_future(value_after(std::abs(value) * 1s, value)));
    run(s, wait_for_some(&s, &all));
    CHECK(run(s, timeout(all[3], 1h)) == 4);
    const std::vector<future<int>> none;
    CHECK(run(s, wait_some(none, 1)).empty());
}

TEST_CASE("shield lets a section finish, or stops it after the grace period", "[task]") {
    struct sections {
        static task<bool> has_no_deadline() {
            const task_context& context = co_await get_context();
            co_return context.deadline == never;
        }
        static task<void> then_wait(int* done) {
            *done = co_await shield(value_after(1s, 1));
            co_await schedule_after(1h);
        }
    };
    step_scheduler s;
    int done = 0;
    CHECK(run(s, times_out(timeout(sections::then_wait(&done), 1ms))));
    CHECK((done == 1 && s.elapsed() == 1s));
    CHECK(run(s, timeout(shield(sections::has_no_deadline()), 1ms)));
    CHECK(run(s, timeout(shield(value_after(1s, 2), 2s), 1ms)) == 2);
    CHECK(run(s, times_out(timeout(shield(value_after(1h, 2), 2s), 1s))));
    CHECK(s.elapsed() == 5s);
    CHECK(run(s, times_out(shield(timeout(value_after(1h, 2), 1s)))));
    CHECK_THROWS_AS(run(s, shield(value_after(0s, -1), 1s)), std::out_of_range);
    CHECK(s.timers() == 0);
}

TEST_CASE("a shielded alternative wins or never starts", "[task]") {
    using winner = std::variant<item, item>;
    stage s;
    stream<int> slow = count_from(0, 1s);
    CHECK(run(s.scheduler, timeout(when_any(schedule_after(1ms), shield(slow.next())), 1h)).index() == 1);
    CHECK(run(s.scheduler, timeout(slow.next(), 1h)) == 1);

    channel<int> a(1), b(1);
    run(s.scheduler, timeout(when_all(a.send(1), b.send(2)), 1h));
    CHECK(run(s.scheduler, task<winner>(when_any(a.receive(), shield(b.receive())))) == winner(std::in_place_index<0>, 1));
    CHECK(run(s.scheduler, timeout(b.receive(), 1h)) == 2);
}

}  // namespace covey_test_task_races
