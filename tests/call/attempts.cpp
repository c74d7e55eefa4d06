// Where calls are made, and after which errors again.
#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/channel.hpp>

#include <covey/call/map.hpp>
#include <covey/call/on_every.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/tell.hpp>
#include <covey/task/when_all.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <atomic>
#include <set>
#include <stdexcept>
#include <vector>

namespace covey_test_attempts {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

std::uint64_t where(context& ctx, int) { return ctx.self().value; }

counter begun;
/// Keeps its worker until as many have begun as are wanted. A suspended coroutine would leave the worker free.
std::uint64_t meets(context& ctx, int all) {
    begun.add();
    return begun.reaches(all) ? ctx.self().value : 0;
}

/// The first call to it loses its link, with this code. But others of this program call whatever there is.
std::atomic<bool> may_break{false};
task<int> breaks(context& ctx, std::uint16_t code) {
    begun.add();
    if (may_break.exchange(false)) {
        const task_context& here = co_await get_context();
        const std::shared_ptr<call_channel> channel =
            co_await service_of<call_service>(*here.peer).connect(ctx.caller(), never, expose<where>::entry);
        channel->link().abort(static_cast<errc>(code), "a test");
        co_await schedule_after(24h);
    }
    co_return begun.value();
}

struct busy : std::runtime_error {
    using std::runtime_error::runtime_error;
};
/// Throws until it has begun so often.
int throws_until(context& ctx, int n) {
    begun.add();
    if (begun.value() < n) throw busy("come again");
    return static_cast<int>(ctx.self().value % 1000);
}

}  // namespace covey_test_attempts

template struct covey::expose<covey_test_attempts::throws_until>;
template struct covey::expose<covey_test_attempts::where>;
template struct covey::expose<covey_test_attempts::meets>;
template struct covey::expose<covey_test_attempts::breaks>;

namespace covey_test_attempts {

TEST_CASE("a call that may have run is made again only if somebody says so", "[call][retries]") {
    // A link that is closed for want of room says errc::overloaded, after which a call surely has not run: but these have.
    const errc code = GENERATE(errc::link_lost, errc::overloaded, errc::unreachable);
    const auto broken = static_cast<std::uint16_t>(code);
    group peers(2);
    peer& a = peers[0];
    const peer_id b = peers.id(1);
    begun.reset();
    may_break = true;
    const outcome once = outcome_of(a, remote(on(b), breaks, broken));
    CHECK(once.code == errc::link_lost);
    CHECK(begun.value() == 1);

    for (const call_options& again : {call_options{.retries = 1, .target = b}, call_options{.target = b, .idempotent = true}}) {
        begun.reset();
        may_break = true;
        CHECK(a.run(remote(again, breaks, broken)) == 2);
    }
}

TEST_CASE("only the errors named are tried again after", "[call][retries]") {
    group peers(2);
    const peer_id b = peers.id(1);
    begun.reset();
    may_break = true;
    const call_options other{.retries = 3, .retry_on = {errc::overloaded, errc::unreachable}, .target = b};
    CHECK(outcome_of(peers[0], remote(other, breaks, static_cast<std::uint16_t>(errc::link_lost))).code == errc::link_lost);
    CHECK(begun.value() == 1);
    begun.reset();
    may_break = true;
    const call_options this_one{.retries = 3, .retry_on = errc::link_lost, .target = b};
    CHECK(peers[0].run(remote(this_one, breaks, static_cast<std::uint16_t>(errc::link_lost))) == 2);
}

TEST_CASE("what a function throws is tried again after if it is listed", "[call][retries]") {
    group peers(3);
    peer& a = peers[0];
    const auto tries = [&](const call_options& how) {
        begun.reset();
        const outcome o = outcome_of(a, remote(how, throws_until, 4));
        CHECK((o.ended || o.type == "covey_test_attempts::busy"));
        return o.ended ? begun.value() : -begun.value();
    };
    CHECK(tries({}) == -1);
    CHECK(tries({.retry_if = threw<std::logic_error>}) == -1);
    CHECK(tries({.retry_if = threw<std::logic_error, busy>}) == 4);
    CHECK(tries({.retries = 2, .retry_if = threw<busy>}) == -3);
    CHECK(tries({.retries = 3, .retry_if = threw<busy>, .target = peers.id(1)}) == 4);
    CHECK(tries({.retry_if = [](const remote_error& e) { return e.message() == "come again"; }}) == 4);
    begun.reset();
    const auto in_a_coroutine = []() -> task<int> { co_return co_await remote({.retries = 4, .retry_if = threw<busy>}, throws_until, 2); };
    a.run(in_a_coroutine());
    CHECK(begun.value() == 2);
    begun.reset();
    a.run(map(std::vector<int>{3}, throws_until, {.retry_if = threw<busy>}));
    CHECK(begun.value() == 3);
}

/// Calls that choose their peers at the same instant do not see each other's load.
task<std::uint64_t> meet_after(int earlier, std::vector<peer_id> among) {
    while (begun.most() < earlier) co_await schedule_after(1ms);
    co_return co_await remote(on_any_of(among), meets, 2);
}

TEST_CASE("a call runs on one of those named, on the one with the least to do", "[call][retries][waits]") {
    group peers(4);
    peer& a = peers[0];
    const std::vector<peer_id> ids{peers.id(1), peers.id(3)};
    const std::set<std::uint64_t> named{ids[0].value, ids[1].value};
    begun.reset();
    const auto both = [](const std::vector<peer_id>& among) -> task<std::set<std::uint64_t>> {
        std::vector<task<std::uint64_t>> calls;
        for (int i = 0; i < 2; ++i) calls.push_back(meet_after(i, among));
        std::set<std::uint64_t> ran;
        const auto results = co_await when_all(std::move(calls));
        for (const std::uint64_t id : results) ran.insert(id);
        co_return ran;
    };
    CHECK(a.run(both(ids)) == named);

    // The list is needed until `remote` has returned.
    task<std::uint64_t> later = remote(on_any_of(std::vector<peer_id>{peers.id(2)}), where, 1);
    CHECK(a.run(std::move(later)) == peers.id(2).value);
    CHECK(a.run(remote(on_any_of(std::vector<peer_id>{a.id()}), where, 1)) == a.id().value);

    const std::vector<std::uint64_t> all = a.run(map(std::vector<int>(50), where, {.any_of = ids, .priority = priority::low}));
    REQUIRE(all.size() == 50);
    for (const std::uint64_t id : all) CHECK(named.contains(id));  // one of them may take all of these short calls

    // Who is no member, or has gone, is passed over.
    const peer_id nobody{42};
    const std::vector<peer_id> with_nobody{nobody, peers.id(2)};
    CHECK(a.run(remote(on_any_of(with_nobody), where, 1)) == peers.id(2).value);
    CHECK(outcome_of(a, remote(on_any_of({&nobody, 1}), where, 1)).code == errc::unknown_peer);
    peers[3].close();
    for (int i = 0; i < 5; ++i) CHECK(a.run(remote(on_any_of(ids, {.retries = 3}), where, 1)) == ids[0].value);

    const outcome every = outcome_of(a, on_every(on_any_of(ids), ids, where, 1));
    CHECK(every.code == errc::bad_argument);
}

TEST_CASE("options that can have no effect are refused", "[call][attempts]") {
    group peers(2);
    const std::vector<peer_id> ids{peers.id(1)};
    const auto code_with = [&](const call_options& options) { return outcome_of(peers[0], remote(options, where, 1)).code; };
    const auto always = [](const remote_error&) { return true; };
    CHECK(code_with({.target = ids[0], .any_of = ids}) == errc::bad_argument);
    CHECK(code_with({.retries = 0, .retry_if = always}) == errc::bad_argument);
    CHECK(code_with({.retry_if = always, .target = ids[0]}) == errc::bad_argument);
    CHECK(code_with({.retries = 5, .retry_if = always, .at_most_once = true}) == errc::bad_argument);
    CHECK_NOTHROW(peers[0].run(remote({.retries = 1, .retry_if = always}, where, 1)));
}

}  // namespace covey_test_attempts
