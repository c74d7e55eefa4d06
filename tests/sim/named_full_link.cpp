// Calls of named actors when the link has no free slot, or the mailbox is full.
#include <covey/actor/names.hpp>
#include <covey/actor/spawn_actor.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>
#include <support/seeds.hpp>

#include <algorithm>
#include <functional>
#include <numeric>
#include <optional>
#include <random>
#include <string>
#include <vector>

namespace covey_test_sim_named_full_link {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::driven_mesh;
using sim_test::error_of;

template <bool Refuses>
class journal {
public:
    static constexpr bool refuses_when_full = Refuses;

    task<void> append(int number, duration time) {
        m_numbers.push_back(number);
        co_await schedule_after(time);
    }
    stream<int> echo(int number) const { co_yield number; }
    std::vector<int> numbers() const { return m_numbers; }

private:
    std::vector<int> m_numbers;
};
using waiting = journal<false>;
using refusing = journal<true>;

constexpr int slots = 4;

task<void> read_echo(stream<int> items, int expected) {
    const std::optional<int> item = co_await items.next();
    CHECK(item == expected);
}

task<void> read_one(stream<int>* items) { static_cast<void>(co_await items->next()); }

std::vector<int> up_to(int count) {
    std::vector<int> numbers(static_cast<std::size_t>(count));
    std::iota(numbers.begin(), numbers.end(), 0);
    return numbers;
}

/// Peer 0 makes the calls.
struct scene : driven_mesh {
    explicit scene(std::uint64_t seed) : driven_mesh(seed, 3, [](std::size_t, peer_config& config) { config.call_credit = slots; }) {}

    template <class Actor>
    actor<Actor> spawn(const std::string& name, std::uint32_t mailbox = 1000, std::size_t home = 1) {
        actor_options options;
        options.target = id(home);
        options.restarts = 1;
        options.name = name;
        options.mailbox = mailbox;
        return run(0, spawn_actor<Actor>(options));
    }
    void submit(task<void> call, duration pause = 1ms) {
        calls.push_back(&start(0, error_of(std::move(call))));
        sim.run_for(pause);
    }
    void check_all_succeed() {
        for (auto* const each : calls) REQUIRE(finish(*each) == std::error_code());
    }

    std::vector<sim_test::started<std::error_code>*> calls;
};

TEST_CASE("later calls of a named actor do not overtake a stream that waits for a slot", "[sim][actor]") {
    scene s(1);
    const auto to = s.spawn<waiting>("journal");
    for (int i = 0; i < 40; ++i) {
        if (i == slots) s.submit(read_echo(to.call_with<&waiting::echo>({.priority = priority::low}, 7), 7));
        s.submit(to.call_with<&waiting::append>({.priority = priority::high}, i, i == 0 ? 100ms : 0ms));
    }
    s.sim.run_for(200ms);
    CHECK(s.calls.back()->done());
    s.check_all_succeed();
    CHECK(s.run(0, to.call<&waiting::numbers>()) == up_to(40));
}

TEST_CASE("a named actor's stream that failed to open holds back no call while its reader keeps it", "[sim][actor]") {
    scene s(1);
    const auto to = s.spawn<waiting>("journal");
    const int earlier = GENERATE(1, +slots, 2 * slots);  // the stream waits at the actor, at the link, or behind other calls
    for (int i = 0; i < earlier; ++i) s.submit(to.call<&waiting::append>(i, 1s));
    stream<int> items = to.call_with<&waiting::echo>({.deadline = 100ms}, 7);
    CHECK(s.run(0, error_of(read_one(&items))) == errc::timed_out);
    CHECK(s.run(0, to.call<&waiting::numbers>()) == up_to(earlier));
}

TEST_CASE("calls that a named actor's full mailbox has refused are repeated in order", "[sim][actor]") {
    const std::uint32_t mailbox = GENERATE(1U, 3U);
    const std::size_t home = GENERATE(0U, 1U);
    covey_test::run_seeds(3, [&](std::uint64_t seed) {
        CAPTURE(mailbox, home, seed);
        scene s(seed);
        const auto to = s.spawn<refusing>("journal", mailbox, home);
        const time_point begin = s.sim.now();
        for (int i = 0; i < 40; ++i) s.submit(to.call<&refusing::append>(i, 5ms));
        s.check_all_succeed();
        CHECK(s.sim.now() - begin < 5s);
        CHECK(s.run(0, to.call<&refusing::numbers>()) == up_to(40));
    });
}

TEST_CASE("early calls of a named actor return their slots if an earlier call must be repeated", "[sim][actor]") {
    scene s(1);
    const auto to = s.spawn<refusing>("journal", 1);
    const auto local = s.run(1, find<refusing>("journal"));
    REQUIRE(local);
    s.sim.net().set_faults({.delay_min = 10ms});
    // The first remote call is refused. Its successors find the mailbox empty, and take every slot before it is repeated.
    s.start(1, local->call<&refusing::append>(0, 10500us));
    for (int i = 1; i < 3 * slots; ++i) s.submit(to.call<&refusing::append>(i, 0s));
    const time_point begin = s.sim.now();
    s.check_all_succeed();
    CHECK(s.sim.now() - begin > 500ms);  // otherwise the link was never blocked
    CHECK(s.run(0, to.call<&refusing::numbers>()) == up_to(3 * slots));
}

TEST_CASE("a named actor that stays full refuses calls as their options say", "[sim][actor]") {
    scene s(1);
    const auto to = s.spawn<refusing>("journal", 1, GENERATE(0U, 1U));
    s.submit(to.call<&refusing::append>(0, 40s));
    s.submit(to.call_with<&refusing::append>({.deadline = 1min}, 1, 0s));
    const int count = GENERATE(2, 3 * slots);
    for (int i = 0; i < count; ++i) s.submit(to.call<&refusing::append>(-1, 0s));
    const std::vector without_deadline(s.calls.begin() + 2, s.calls.end());
    s.calls.resize(2);
    s.submit(to.call_with<&refusing::append>({.deadline = 1min}, 2, 0s));

    const time_point begin = s.sim.now();
    for (int i = 0; i < 3 * slots; ++i)
        CHECK(s.run(0, error_of(to.call_with<&refusing::append>({.retry_on = {}}, -2, 0s))) == errc::overloaded);
    CHECK(s.sim.now() - begin < 100ms);
    CHECK(s.run(0, error_of(to.call_with<&refusing::append>({.deadline = 1s}, -3, 0s))) == errc::timed_out);
    for (auto* const each : without_deadline) CHECK(s.finish(*each) == errc::overloaded);
    s.check_all_succeed();
    CHECK(s.run(0, to.call<&refusing::numbers>()) == up_to(3));
}

TEST_CASE("refused calls wait for as long as a named actor makes progress", "[sim][actor]") {
    scene s(1);
    const auto to = s.spawn<refusing>("journal", 1);
    for (int i = 0; i < 3 * slots; ++i) s.submit(to.call<&refusing::append>(i, 3s));
    s.check_all_succeed();
    CHECK(s.run(0, to.call<&refusing::numbers>()) == up_to(3 * slots));
}

TEST_CASE("calls that a full mailbox has refused follow a named actor to another peer", "[sim][actor]") {
    covey_test::run_seeds(3, [](std::uint64_t seed) {
        CAPTURE(seed);
        scene s(seed);
        const auto to = s.spawn<refusing>("journal", 2);
        for (int i = 0; i < 30; ++i) s.submit(to.call<&refusing::append>(i, i == 0 ? 1s : 5ms));
        s.kill(1);
        s.check_all_succeed();
        CHECK(s.run(0, to.call<&refusing::numbers>()) == up_to(30));
    });
}

/// Sends calls and streams with random priorities to three actors, and cancels some of them.
template <class Actor>
void check_random_calls(std::uint64_t seed) {
    CAPTURE(seed, Actor::refuses_when_full);
    std::mt19937_64 random(seed);
    scene s(seed);
    const std::vector actors{s.spawn<Actor>("a", 2), s.spawn<Actor>("b", 2), s.spawn<Actor>("c", 2)};
    if (seed % 2 == 0) s.sim.net().set_faults({.delay_min = 5ms, .delay_mean = 8ms});
    struct request {
        std::size_t target;
        bool is_stream;
        bool is_cancelled;
    };
    std::vector<request> requests;
    const time_point begin = s.sim.now();
    for (int i = 0; i < 60; ++i) {
        const request next{random() % actors.size(), random() % 4 == 0, random() % 5 == 0};
        const actor<Actor>& to = actors[next.target];
        const call_options options{.priority = static_cast<priority>(random() % 3)};
        const duration time = 1ms * static_cast<int>(random() % 20);
        task<void> call = next.is_stream ? read_echo(to.template call_with<&Actor::echo>(options, i), i)
                                         : to.template call_with<&Actor::append>(options, i, time);
        if (next.is_cancelled) call = timeout(std::move(call), 50us * (1 << (random() % 12)));
        requests.push_back(next);
        s.submit(std::move(call));
    }
    std::vector<std::vector<int>> answered(actors.size());
    for (std::size_t i = 0; i < requests.size(); ++i) {
        const std::error_code failure = s.finish(*s.calls[i]);
        if (requests[i].is_cancelled && failure == errc::timed_out) continue;
        REQUIRE(failure == std::error_code());
        if (!requests[i].is_stream) answered[requests[i].target].push_back(static_cast<int>(i));
    }
    CHECK(s.sim.now() - begin < 20s);  // no call has waited for another to give up
    for (std::size_t i = 0; i < actors.size(); ++i) {
        const std::vector<int> ran = s.run(0, actors[i].template call<&Actor::numbers>());
        CHECK(std::ranges::adjacent_find(ran, std::greater_equal()) == ran.end());
        CHECK(std::ranges::includes(ran, answered[i]));
    }
}

TEST_CASE("named actors that share a full link run each call once and in order", "[sim][actor]") {
    covey_test::run_seeds(5, check_random_calls<waiting>);
    covey_test::run_seeds(5, check_random_calls<refusing>);
}

}  // namespace covey_test_sim_named_full_link
