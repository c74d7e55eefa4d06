// spawn(): calls that begin at once, and what becomes of them.
#include <covey/call/spawn.hpp>

#include <covey/call/context.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/schedule.hpp>

#include <call/support.hpp>

#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test_spawn {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

counter begun;
counter stopped_there;

int next_of(int n) {
    begun.add();
    if (n < 0) throw std::invalid_argument("negative");
    return n + 1;
}
task<void> waits_for_stop() { co_await stay(begun, stopped_there); }
double sum_of(std::span<const double> all) {
    double sum = 0;
    for (const double d : all) sum += d;
    return sum;
}
task<std::string> trace_of() {
    const trace_context mine = co_await get_trace();
    co_return std::to_string(mine.trace_high) + std::to_string(mine.trace_low);
}

}  // namespace covey_test_spawn

template struct covey::expose<covey_test_spawn::next_of>;
template struct covey::expose<covey_test_spawn::waits_for_stop>;
template struct covey::expose<covey_test_spawn::sum_of>;
template struct covey::expose<covey_test_spawn::trace_of>;

namespace covey_test_spawn {

TEST_CASE("a spawned call runs before it is awaited, and gives its result then", "[call][spawn]") {
    group peers(2);
    const std::size_t where = GENERATE(std::size_t{0}, std::size_t{1});
    begun.reset();
    future<int> kept;  // outlives the coroutine that spawned it
    peers[0].run([](peer_id to, future<int>* out) -> task<void> {
        *out = spawn(on(to), next_of, 41);
        co_return;
    }(peers.id(where), &kept));
    CHECK(begun.reaches(1));
    CHECK(peers[0].run([](future<int> f) -> task<int> { co_return co_await std::move(f); }(std::move(kept))) == 42);

    const outcome o = outcome_of(peers[0], [](peer_id to) -> task<int> {
        auto bad = spawn(on(to), next_of, -1);
        co_return co_await std::move(bad);
    }(peers.id(where)));
    CHECK(o.type == "std::invalid_argument");
}

TEST_CASE("destroying the future cancels the call, and so does a deadline", "[call][spawn]") {
    group peers(2);
    begun.reset();
    stopped_there.reset();
    peers[0].run([](peer_id to) -> task<void> {
        const future<void> dropped = spawn(on(to), waits_for_stop);
        while (begun.value() == 0) co_await schedule_after(1ms);
    }(peers.id(1)));
    CHECK(stopped_there.reaches(1));

    const auto spawn_and_wait = [](call_options options) -> task<void> {
        auto call = spawn(options, waits_for_stop);
        co_await std::move(call);
    };
    const peer_id to = peers.id(1);
    for (const bool is_own_deadline : {true, false}) {
        const int before = begun.value();
        for (duration limit = 30ms; begun.value() == before; limit *= 2) {  // until one has started before its deadline
            task<void> late = is_own_deadline ? spawn_and_wait(on(to, {.deadline = limit})) : timeout(spawn_and_wait(on(to)), limit);
            REQUIRE(outcome_of(peers[0], std::move(late)).code == errc::timed_out);
        }
        CHECK(stopped_there.reaches(begun.value()));
    }
    CHECK(peers[0].drain(patience));
}

TEST_CASE("what a spawned call is given may go before it is sent", "[call][spawn]") {
    group peers(2);
    const double sum = peers[0].run([](peer_id to) -> task<double> {
        std::optional<std::vector<double>> all(std::in_place, 100'000, 0.5);
        auto call = spawn(on(to), sum_of, *all);
        all->assign(all->size(), 7.0);
        all.reset();
        co_return co_await std::move(call);
    }(peers.id(1)));
    CHECK(sum == 50'000);
}

TEST_CASE("a spawned call belongs to its caller's trace", "[call][spawn]") {
    group peers(2);
    const auto both = [](peer_id to) -> task<bool> {
        auto call = spawn(on(to), trace_of);
        const std::string mine = co_await trace_of();
        const std::string there = co_await std::move(call);
        co_return mine == there&& mine != "00";
    };
    CHECK(peers[0].run(traced(both(peers.id(1)))));
}

TEST_CASE("without a peer nothing can be spawned", "[call][spawn]") {
    const auto code_of = [](auto tries) {
        try {
            tries();
        } catch (const error& e) {
            return e.code();
        }
        return std::error_code();
    };
    CHECK(code_of([] { static_cast<void>(spawn(next_of, 1)); }) == errc::no_peer);
    pool elsewhere(pool_options{.threads = 1});
    CHECK(code_of([&] {
              sync_wait(elsewhere, []() -> task<void> {
                  auto call = spawn(next_of, 1);
                  co_await std::move(call);
              }());
          }) == errc::no_peer);
}

}  // namespace covey_test_spawn
