// Work that outlives the method that starts it: background tasks, timers, member scopes and one-way calls.
#include <covey/covey.hpp>

#include <simulate/seeded.hpp>

#include <catch2/catch.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test_simulate_background {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Matchers::Contains;

void expect(bool holds, const std::string& what) {
    if (!holds) throw std::logic_error(what);
}

peer_id id_of(const peer& self, const std::string& name) {
    for (const member& each : self.members()) {
        if (each.name() == name) return each.id();
    }
    return self.id();
}

template <sim::job_function F>
void check_calm(F job) {
    const sim::check_options options{.replay = "seed=1,faults=none"};
    const sim::check_result result = sim::check(job, options);
    INFO(result.report);
    CHECK(result);
}

struct tally {
    int count = 0;
    int add() { return ++count; }
    int get() const { return count; }
};

task<void> beat(actor<tally> to) {
    for (int i = 0; i < 5; ++i) {
        co_await schedule_after(600ms);
        co_await to.call<&tally::add>();
    }
}

int sleepers = 0;

task<void> sleep_until_stopped() {
    ++sleepers;
    try {
        co_await schedule_after(duration::max());
    } catch (const stopped&) {}
    co_await shield(schedule_after(10ms));
    --sleepers;
}

// ---- member scopes

enum class made : std::uint8_t { with_actor, in_plain_method, in_place, on_heap };

struct scoped {
    scope first;
    std::optional<scope> in_place;
    std::shared_ptr<scope> on_heap;

    scoped() = default;
    ~scoped() { sleepers += sleepers != 0 ? 1000 : 0; }

    void make_now() { on_heap = std::make_shared<scope>(); }
    task<void> start(made how, actor<tally> to) {
        if (how == made::in_place) in_place.emplace();
        if (how == made::on_heap) on_heap = std::make_shared<scope>();
        scope& tasks = on_heap ? *on_heap : in_place ? *in_place : first;
        tasks.spawn(beat(to));
        tasks.spawn(sleep_until_stopped());
        co_await schedule_after(1ms);
    }
};

task<void> use_member_scope(peer* self, made how, int kind) {
    const actor<tally> beats = co_await spawn_actor<tally>(on(id_of(*self, "peer-2")));
    const actor_options options{.target = id_of(*self, kind == 0 ? "peer-0" : "peer-1"), .name = kind == 2 ? "scoped" : ""};
    actor<scoped> owner = co_await spawn_actor<scoped>(options);
    if (how == made::in_plain_method) co_await owner.call<&scoped::make_now>();
    // Only a scope that a coroutine allocates cannot be told from a local one in time.
    const call_options limited{.deadline = how == made::on_heap ? 0s : 1s};
    co_await traced(owner.call_with<&scoped::start>(limited, how, beats));
    co_await schedule_after(5s);
    const int count = co_await beats.call<&tally::get>();
    expect(count == 5 && sleepers == 1, "the tasks have not outlived the method");
    if (kind == 0) {
        owner.release();
        co_await schedule_after(1s);
    } else {
        co_await owner.stop();
    }
    expect(sleepers == 0, "the tasks have not ended before the instance");
}

TEST_CASE("a member scope outlives the call that first uses it, and ends with its actor", "[actor]") {
    const made how = GENERATE(made::with_actor, made::in_plain_method, made::in_place, made::on_heap);
    const int kind = GENERATE(0, 1, 2);
    sleepers = 0;
    check_calm([how, kind](peer& self) { return use_member_scope(&self, how, kind); });
}

struct local_user {
    task<void> wait() const {
        scope tasks;
        tasks.spawn(sleep_until_stopped());
        co_await tasks.join();
    }
    task<void> wait_for_member() {
        kept.spawn(sleep_until_stopped());
        co_await kept.join();
    }
    task<void> stop_by_own_token() {
        task_context given = co_await get_context();
        given.stop = source.get_token();
        with_token.emplace(given).spawn(sleep_until_stopped());
        source.request_stop();
        co_await with_token->join();
    }
    int get() const { return sleepers; }

    scope kept;
    stop_source source;
    std::optional<scope> with_token;
};

task<void> cancel_local_scope(peer* self) {
    for (const char* const name : {"peer-0", "peer-1"}) {
        const actor<local_user> one = co_await spawn_actor<local_user>(on(id_of(*self, name)));
        co_await when_any(one.call<&local_user::wait>(), schedule_after(1s));
        co_await when_any(one.call<&local_user::wait_for_member>(), schedule_after(1s));
        co_await one.call<&local_user::stop_by_own_token>();
        const int left = co_await one.call<&local_user::get>();
        expect(left == 0, "the scope has not followed its method");
    }
}

TEST_CASE("a scope that a method joins is cancelled with it, or by the token that it was given", "[actor]") {
    sleepers = 0;
    check_calm([](peer& self) { return cancel_local_scope(&self); });
}

// ---- background<T>

struct ticker {
    int ticks = 0;
    int added = 0;

    void on_start(context& about) {
        const background<ticker> work(about);
        work.every<&ticker::tick>(100ms);
        work.spawn(sleep_until_stopped());
    }
    void tick() {
        if (std::exchange(is_to_fail, false)) throw std::runtime_error("planned");
        ++ticks;
    }
    int get() const { return ticks; }
    task<int> add(int amount) {
        co_await schedule_after(1ms);
        co_return added += amount;
    }

    static task<void> feed(background<ticker> work, actor<tally> to) {
        co_await beat(to);
        const int sum = co_await work.call<&ticker::add>(7);
        if (sum == 7) co_await to.call<&tally::add>();
    }
    task<void> start(context& about, actor<tally> to) const {
        const background<ticker> work(about);
        work.spawn(feed(work, std::move(to)));
        co_return;
    }
    static task<void> stop_soon(actor<ticker> me) { co_await me.stop(); }
    void quit(context& about, actor<ticker> me) const { background<ticker>(about).spawn(stop_soon(std::move(me))); }

    static inline bool is_to_fail = false;
};

task<void> use_background(peer* self, std::uint32_t replicas, bool fails_on_exception) {
    const actor<tally> beats = co_await spawn_actor<tally>(on(self->id()));
    actor_options options{.target = id_of(*self, "peer-1"), .replicas = replicas, .fails_on_exception = fails_on_exception};
    if (replicas != 0) options.rests_after = 1s;
    const actor<ticker> one = co_await spawn_actor<ticker>(options);
    co_await one.call_with<&ticker::start>({.deadline = 1s}, beats);
    co_await schedule_after(10s);
    const int count = co_await beats.call<&tally::get>();
    expect(count == 6, "the task has not reached the actors");
    const int before = co_await one.call<&ticker::get>();
    expect(before > 90 && before <= 101, "the timer has run " + std::to_string(before) + " times");

    ticker::is_to_fail = true;
    co_await schedule_after(2s);
    const int after = co_await one.call<&ticker::get>();
    expect(after > before + 10 && sleepers == 1, "the work has not continued once after an exception");

    co_await one.call<&ticker::quit>(one);
    co_await one.terminated();
    co_await schedule_after(1s);
    expect(sleepers == 0, "the work has outlived the actor");
}

TEST_CASE("background work reaches its actor, survives an exception, and ends with the actor", "[actor]") {
    sleepers = 0;
    check_calm([](peer& self) { return use_background(&self, 0, false); });
    check_calm([](peer& self) { return use_background(&self, 1, false); });
    check_calm([](peer& self) { return use_background(&self, 1, true); });
}

task<void> release_ticker() {
    actor<ticker> one = co_await spawn_actor<ticker>();
    co_await schedule_after(1s);
    one.release();
    co_await schedule_after(5s);
    expect(sleepers == 0, "the work has kept the actor alive");
}

TEST_CASE("background work does not keep its actor alive", "[actor]") {
    sleepers = 0;
    check_calm([](peer&) { return release_ticker(); });
}

task<void> watch_ticks() {
    const actor<ticker> one = co_await spawn_actor<ticker>({.name = "ticker", .replicas = 1});
    int last = -1;
    for (int round = 0; round < 3; ++round) {
        co_await schedule_after(500ms);
        const int ticks = co_await one.call<&ticker::get>();
        expect(ticks >= last, "ticks that a caller has seen are lost");
        last = ticks;
    }
    while (co_await one.call<&ticker::get>() == last) co_await schedule_after(1s);
}

TEST_CASE("a timer's changes are replicated, and it starts again on another peer", "[actor]") {
    sim::check_options options{.faults = {.kills = 1, .lost_hosts = 1, .leaves = 1}, .max_faults = 1, .time_limit = 1min};
    options.aim = sim::peer_role::owner;
    covey_test::check_seeds(20, [](peer&) { return watch_ticks(); }, options);
}

struct mistaken {
    void wrong_class(context& about) const { const background<ticker> work(about); }
    void no_period(context& about) { background<mistaken>(about).every<&mistaken::nothing>(0s); }
    void nothing() {}
};

template <auto M>
task<void> call_mistaken() {
    const actor<mistaken> one = co_await spawn_actor<mistaken>();
    co_await one.call<M>();
}

TEST_CASE("background work refuses another actor's context, and a timer without a period", "[actor]") {
    CHECK_THAT(sim::check([](peer&) { return call_mistaken<&mistaken::wrong_class>(); }).report, Contains("needs the context"));
    CHECK_THAT(sim::check([](peer&) { return call_mistaken<&mistaken::no_period>(); }).report, Contains("must be positive"));
}

// ---- one-way calls

task<void> tell_with_limits(peer* self) {
    for (const char* const name : {"peer-0", "peer-1"}) {
        const actor<tally> beats = co_await spawn_actor<tally>(on(id_of(*self, "peer-2")));
        co_await timeout(tell(on(id_of(*self, name)), fn<beat>, beats), 1s);
        co_await tell(on(id_of(*self, name), {.deadline = 1s}), fn<beat>, beats);
        co_await schedule_after(5s);
        const int count = co_await beats.call<&tally::get>();
        expect(count == 5 + 1, std::to_string(count) + " beats have arrived");
    }
}

TEST_CASE("a one-way call has the deadline of its options, and not that of its sender", "[call]") {
    check_calm([](peer& self) { return tell_with_limits(&self); });
}

}  // namespace covey_test_simulate_background
