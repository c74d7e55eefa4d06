// Streams that are arguments: written by the caller while the function reads, and every way in which that ends.
#include <covey/call/detail/argument_stream.hpp>

#include <covey/call/build.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/when_all.hpp>

#include <call/stranger.hpp>
#include <call/support.hpp>

#include <algorithm>
#include <memory>
#include <numeric>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_argument_stream {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

counter made;   // items that a caller's stream has given
counter begun;  // functions
counter alive;  // functions and streams that have begun and are not destroyed
struct witness {
    witness() { alive.add(); }
    ~witness() { alive.add(-1); }
};

stream<int> numbers(int n) {
    for (int i = 0; i < n; ++i) {
        made.add();
        co_yield i;
    }
}
stream<int> endless() {
    const witness w;
    for (int i = 0;; ++i) {
        made.add();
        co_yield i;
    }
}
stream<int> stuck(int n) {
    const witness w;
    for (int i = 0; i < n; ++i) co_yield i;
    co_await schedule_after(24h);
}
stream<int> breaks(int n) {
    for (int i = 0; i < n; ++i) co_yield i;
    throw std::domain_error("the source is dry");
}
/// Says by itself that it has been stopped.
stream<int> quits(int n) {
    const witness w;
    for (int i = 0; i < n; ++i) co_yield i;
    throw stopped{};
}
constexpr std::uint32_t block_bytes = 256 * 1024;
stream<std::string> blocks() {
    const witness w;
    for (;;) {
        made.add();
        co_yield std::string(block_bytes, 'b');
    }
}
stream<std::string> growing(std::uint32_t most) {
    for (std::uint32_t n = 1; n <= most; n *= 2) co_yield std::string(n, 'g');
}

task<long> sum(int factor, stream<int> all, std::string unit) {
    long total = 0;
    while (const std::optional<int> each = co_await all.next()) total += *each;
    co_return total* factor + static_cast<long>(unit.size());
}
task<std::vector<std::uint32_t>> sizes(stream<std::string> all) {
    std::vector<std::uint32_t> seen;
    while (const std::optional<std::string> each = co_await all.next()) seen.push_back(static_cast<std::uint32_t>(each->size()));
    co_return seen;
}
/// Reads so many, and then no more.
task<int> first(stream<int> all, int n) {
    int last = -1;
    for (int i = 0; i < n; ++i) last = (co_await all.next()).value();
    co_return last;
}
counter eaten;
task<void> eats(stream<int> all) {
    const witness w;
    while (co_await all.next()) eaten.add();
}
/// Not as a value that is sent from where it lies: it fills the link.
std::vector<std::string> large(std::uint32_t bytes) { return std::vector<std::string>(1, std::string(bytes, 'x')); }
task<void> reads_none(stream<int> all) {
    const witness w;
    begun.add();
    co_await schedule_after(24h);
    co_await all.next();
}
task<int> lets_go(stream<int> all) {
    co_await all.next();
    all = {};
    co_await schedule();
    co_return 5;
}
task<void> counts_all(context& ctx, stream<int> all) {
    const witness w;
    begun.add();
    while (co_await all.next()) {
        if (ctx.stop_token().stop_requested()) co_return;
    }
}
/// Reads under a context that nobody asks to stop.
task<int> count_all(stream<int>& all) {
    int n = 0;
    while (co_await all.next()) ++n;
    co_return n;
}
task<int> counts_elsewhere(stream<int> all) {
    const witness w;
    task_context own = co_await get_context();
    own.stop = {};
    task<int> all_of_them = count_all(all);
    co_return co_await detail::with_context(all_of_them, own);
}
task<int> fails_at(stream<int> all, int n) {
    for (;;) {
        const std::optional<int> each = co_await all.next();
        if (each.value() == n) throw std::out_of_range("I do not like " + std::to_string(n));
    }
}
stream<int> kept;
task<void> keeps(stream<int> all) {
    co_await all.next();
    kept = std::move(all);
}
task<int> kept_left() {
    int n = 0;
    for (;; ++n) {
        try {
            if (!co_await kept.next()) co_return -1;
        } catch (const stopped&) {
            co_return n;
        }
    }
}
stream<long> running_sum(stream<int> all, long from) {
    const witness w;
    while (const std::optional<int> each = co_await all.next()) co_yield from += *each;
}
/// Gives its next item only when the last one has been answered.
struct talk {
    channel<long> answers{4};
};
stream<int> says(std::shared_ptr<talk> t, int n) {
    const witness w;
    for (int i = 0; i < n; ++i) {
        co_yield i;
        if (!co_await t->answers.receive()) co_return;
    }
}
stream<int> then_fails(stream<int> all, int n) {
    for (int i = 0; i < n; ++i) co_yield (co_await all.next()).value();
    throw std::out_of_range("enough");
}
int plain(int n) { return n; }
task<void> waits() {
    begun.add();
    co_await schedule_after(24h);
}

}  // namespace covey_test_argument_stream

template struct covey::expose<covey_test_argument_stream::sum>;
template struct covey::expose<covey_test_argument_stream::sizes>;
template struct covey::expose<covey_test_argument_stream::first>;
template struct covey::expose<covey_test_argument_stream::eats>;
template struct covey::expose<covey_test_argument_stream::large>;
template struct covey::expose<covey_test_argument_stream::reads_none>;
template struct covey::expose<covey_test_argument_stream::lets_go>;
template struct covey::expose<covey_test_argument_stream::counts_all>;
template struct covey::expose<covey_test_argument_stream::counts_elsewhere>;
template struct covey::expose<covey_test_argument_stream::fails_at>;
template struct covey::expose<covey_test_argument_stream::keeps>;
template struct covey::expose<covey_test_argument_stream::kept_left>;
template struct covey::expose<covey_test_argument_stream::running_sum>;
template struct covey::expose<covey_test_argument_stream::then_fails>;
template struct covey::expose<covey_test_argument_stream::plain>;
template struct covey::expose<covey_test_argument_stream::waits>;

namespace covey_test_argument_stream {

/// Nothing is left of the calls made before, begun or not: the last one of them had been read when this one was.
bool all_gone(peer& from, peer& there) {
    if (from.run(remote(on(there.id()), plain, 1)) != 1) return false;
    return from.drain(patience) && there.drain(patience) && alive.value() == 0;
}

TEST_CASE("a function reads what its caller writes, elsewhere and here", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    const peer_id to = peers.id(which);
    CHECK(a.run(remote(on(to), sum, 2, numbers(1000), "items")) == 2 * 499'500 + 5);
    CHECK(a.run(remote(on(to), sum, 2, numbers(0), "")) == 0);
    CHECK(a.run(remote(on(to), sizes, growing(1u << 20))).size() == 21);
    const auto longest = [](stream<std::string> all) -> task<std::size_t> {
        std::size_t n = 0;
        while (const std::optional<std::string> each = co_await all.next()) n = std::max(n, each->size());
        co_return n;
    };
    CHECK(a.run(remote(on(to), longest, growing(4096))) == 4096);
    CHECK(a.run(remote(sum, 1, numbers(10), "")) == 45);
}

TEST_CASE("many functions read many streams, both ways", "[call][streams]") {
    group peers(2);
    const auto all = [](peer_id to) -> task<long> {
        std::vector<task<long>> calls;
        for (int i = 0; i < 20; ++i) calls.push_back(remote(on(to), sum, 1, numbers(500), ""));
        const std::vector<long> sums = co_await when_all(std::move(calls));
        co_return std::accumulate(sums.begin(), sums.end(), 0L);
    };
    long other = 0;
    std::thread back([&] { other = peers[1].run(all(peers.id(0))); });
    const long mine = peers[0].run(all(peers.id(1)));
    back.join();
    CHECK(mine == 20L * 124'750);
    CHECK(other == 20L * 124'750);
}

TEST_CASE("the writer runs no further ahead of the function than the credit", "[call][streams]") {
    group peers(2);
    made.reset();
    begun.reset();
    alive.reset();
    const outcome late = outcome_of(peers[0], remote(on(peers.id(1), {.deadline = 200ms}), reads_none, endless()));
    CHECK(late.code == errc::timed_out);
    // One more than it may send would be asked for only with credit for it.
    CHECK(made.value() <= static_cast<int>(detail::stream_credit::items_usual));
    CHECK(all_gone(peers[0], peers[1]));
}

TEST_CASE("the end of the function ends the writer, whatever it has read", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    const peer_id to = peers.id(which);
    alive.reset();
    CHECK(a.run(remote(on(to), first, endless(), 200)) == 199);
    CHECK(alive.value() == 0);  // its stream was destroyed before the call had ended
    CHECK(a.run(remote(on(to), first, stuck(3), 3)) == 2);
    CHECK(alive.value() == 0);
    CHECK(a.run(remote(on(to), lets_go, endless())) == 5);
    CHECK(alive.value() == 0);
    const outcome angry = outcome_of(a, remote(on(to), fails_at, endless(), 100));
    CHECK(angry.type == "std::out_of_range");
    CHECK(alive.value() == 0);
    CHECK(all_gone(a, peers[which]));
}

TEST_CASE("what the stream throws ends the call, and is thrown at the caller", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    alive.reset();
    std::string text;
    try {
        peers[0].run(remote(on(peers.id(which)), counts_all, breaks(30)));
    } catch (const std::domain_error& e) {
        text = e.what();
    }
    CHECK(text == "the source is dry");
    CHECK(all_gone(peers[0], peers[which]));
}

TEST_CASE("a stop and the end of a peer end both", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    alive.reset();
    begun.reset();
    const auto impatient = [](peer_id to) -> task<void> { co_await timeout(remote(on(to), counts_all, stuck(3)), 50ms); };
    CHECK(outcome_of(peers[0], impatient(peers.id(which))).code == errc::timed_out);
    CHECK(all_gone(peers[0], peers[which]));
    if (which == 0) return;
    eaten.reset();
    outcome lost;
    std::thread caller([&] { lost = outcome_of(peers[0], remote(on(peers.id(1)), eats, stuck(3))); });
    const bool waits_for_more = eaten.reaches(3);
    peers[1].close();
    caller.join();
    CHECK(waits_for_more);
    CHECK_FALSE(lost.ended);
    CHECK((lost.code == errc::peer_lost || lost.code == errc::link_lost));
    CHECK(peers[1].drain(patience));
    CHECK(alive.value() == 0);
}

TEST_CASE("the end of a call ends what its function reads, wherever that reads it", "[call][streams]") {
    group peers(2);
    alive.reset();
    CHECK(peers[0].run(remote(on(peers.id(1)), counts_elsewhere, numbers(1000))) == 1000);
    CHECK(outcome_of(peers[0], remote(on(peers.id(1), {.deadline = 50ms}), counts_elsewhere, stuck(3))).code == errc::timed_out);
    CHECK(all_gone(peers[0], peers[1]));
    outcome lost;
    std::thread caller([&] { lost = outcome_of(peers[0], remote(on(peers.id(1)), counts_elsewhere, stuck(3))); });
    CHECK(alive.reaches(2));
    peers[0].close();
    caller.join();
    CHECK_FALSE(lost.ended);
    CHECK(alive.sinks_to(0));
    CHECK(peers[1].drain(patience));
}

TEST_CASE("a stream that a function keeps does not keep its link", "[call][streams]") {
    {
        group peers(2);
        peers[0].run(remote(on(peers.id(1)), keeps, endless()));
        peers.destroy(0);
        peers.destroy(1);
    }
    kept = {};
}

TEST_CASE("a stream that a function keeps has ended with its call", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    const peer_id to = peers.id(which);
    alive.reset();
    a.run(remote(on(to), keeps, endless()));
    CHECK(alive.value() == 0);  // the caller's stream, though the function keeps its end of it
    const int left = a.run(remote(on(to), kept_left));
    // What had come, and nothing comes to one's own peer before it is read.
    CHECK(left >= 0);
    CHECK(left < static_cast<int>(which == 0 ? 1 : detail::stream_credit::items_usual));
    kept = {};
    // One that was short has come as a whole, or the end of the call came before its end.
    a.run(remote(on(to), keeps, numbers(10)));
    const int few = a.run(remote(on(to), kept_left));
    CHECK(few >= -1);
    CHECK(few <= 9);
    kept = {};
}

TEST_CASE("a function may end at the moment when items come for it", "[call][streams]") {
    group peers(2, {}, 3);
    const auto some = [](peer_id to, int n) -> task<void> {
        for (int i = 0; i < n; ++i) {
            const int read = 1 + 7 * i % 100;
            if (co_await remote(on(to), first, numbers(1'000'000), read) != read - 1) throw std::logic_error("another item");
        }
    };
    const auto all = [&some](peer_id to) -> task<void> {
        std::vector<task<void>> callers;
        for (int i = 0; i < 4; ++i) callers.push_back(some(to, COVEY_SANITIZED != 0 ? 400 : 4000));
        co_await when_all(std::move(callers));
    };
    CHECK(outcome_of(peers[0], all(peers.id(1))).text == "");
    CHECK(peers[1].call_statistics().rejections == call_statistics{}.rejections);
}

TEST_CASE("a call with a stream is made once, and counted with its items", "[call][streams][statistics]") {
    group peers(2);
    peer& a = peers[0];
    CHECK(outcome_of(a, remote(on(peers.id(1), {.retries = 2}), sum, 1, numbers(3), "")).code == errc::bad_argument);
    CHECK(outcome_of(a, remote(on(peers.id(1), {.at_most_once = true}), sum, 1, numbers(3), "")).code == errc::bad_argument);
    CHECK(a.run(remote(on(peers.id(1)), sum, 1, numbers(3), "")) == 3);
    CHECK(peers[1].drain(patience));
    const call_statistics made_here = a.call_statistics();
    const call_statistics served_there = peers[1].call_statistics();
    const function_statistics* const here = made_here.find(expose<sum>::entry.readable_name());
    const function_statistics* const there = served_there.find(expose<sum>::entry.readable_name());
    REQUIRE(here != nullptr);
    REQUIRE(there != nullptr);
    CHECK(here->made.calls() == 1);
    CHECK(here->made.bytes_out > 5 * wire::frame_header::bytes);  // the call, three items, and their end
    CHECK(here->made.bytes_out == there->served.bytes_in);
}

// ---- both ways

task<long> last_of(stream<long> all) {
    long last = 0;
    while (const std::optional<long> each = co_await all.next()) last = *each;
    co_return last;
}
task<int> count(stream<int> all, int most) {
    int n = 0;
    while (n < most && co_await all.next()) ++n;
    co_return n;
}

TEST_CASE("a function gives a stream while it reads one", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    const peer_id to = peers.id(which);
    CHECK(a.run(last_of(remote(on(to), running_sum, numbers(1000), 10L))) == 10 + 499'500);
    CHECK(a.run(last_of(remote(on(to), running_sum, numbers(0), 10L))) == 0);
    const auto converse = [](peer_id other) -> task<long> {
        const auto t = std::make_shared<talk>();
        stream<long> sums = remote(on(other), running_sum, says(t, 100), 0L);
        long last = 0;
        while (const std::optional<long> each = co_await sums.next()) {
            last = *each;
            co_await t->answers.send(last);
        }
        co_return last;
    };
    CHECK(a.run(converse(to)) == 4950);
    CHECK(a.drain(patience));
    CHECK(peers[which].drain(patience));
}

TEST_CASE("both ways end together", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    const peer_id to = peers.id(which);
    alive.reset();
    // Its reader lets go.
    const auto some = [](peer_id other) -> task<void> {
        stream<long> sums = remote(on(other), running_sum, endless(), 0L);
        for (int i = 0; i < 100; ++i) co_await sums.next();
    };
    a.run(some(to));
    CHECK(all_gone(a, peers[which]));
    const auto one = [](peer_id other) -> task<void> {
        stream<long> sums = remote(on(other), running_sum, stuck(1), 0L);
        co_await sums.next();
    };
    a.run(one(to));
    CHECK(all_gone(a, peers[which]));
    // What is written throws.
    std::string text;
    try {
        a.run(last_of(remote(on(to), running_sum, breaks(30), 0L)));
    } catch (const std::domain_error& e) {
        text = e.what();
    }
    CHECK(text == "the source is dry");
    CHECK(all_gone(a, peers[which]));
    // It says that it was stopped, though nobody has asked it to.
    CHECK(outcome_of(a, last_of(remote(on(to, {.deadline = 10s}), running_sum, quits(3), 0L))).stopped);
    CHECK(all_gone(a, peers[which]));
    // The function does.
    CHECK(outcome_of(a, [](peer_id other) -> task<void> { co_await count(remote(on(other), then_fails, endless(), 20), 1000); }(to)).type ==
          "std::out_of_range");
    CHECK(all_gone(a, peers[which]));
    // The deadline.
    CHECK(
        outcome_of(
            a, [](peer_id other) -> task<void> { co_await last_of(remote(on(other, {.deadline = 50ms}), running_sum, stuck(3), 0L)); }(to))
            .code == errc::timed_out);
    CHECK(all_gone(a, peers[which]));
}

// ---- peers that break the rules

struct hostile_writer : victim_and_stranger {
    /// Calls `counts_all`, and takes the credit that it grants.
    bool call(std::uint32_t slot) {
        if (!other->send(call_header(slot, expose<counts_all>::entry.index))) return false;
        const std::optional<answer> a = other->next();
        if (!a || a->header.kind != frame_kind::credit || a->header.flags != wire::of_argument || a->header.slot != slot) return false;
        byte_reader in(a->body);
        return in.number<std::uint32_t>() == detail::stream_credit::items_usual &&
               in.number<std::uint64_t>() == detail::stream_credit::bytes_usual;
    }
    static byte_buffer item(int n) {
        byte_buffer body;
        wire::encode(body, n);
        return body;
    }
};

TEST_CASE("a writer that breaks the rules is cut off", "[call][streams][hostile]") {
    hostile_writer h;
    REQUIRE(h.connect());
    begun.reset();
    alive.reset();
    std::optional<answer> a;

    SECTION("one that keeps them gets its answer") {
        REQUIRE(h.call(0));
        for (int i = 0; i < 3; ++i) REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument), h.item(i)));
        REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument | wire::last_item)));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::reply);
        // Of calls that are over, or never were: no fault.
        REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument), h.item(1)));
        REQUIRE(h.other->send(h.of(frame_kind::item, 7, wire::of_argument, 99), h.item(1)));
        REQUIRE(h.other->send(h.of(frame_kind::item, UINT32_MAX, wire::of_argument), h.item(1)));
        REQUIRE(h.call(0));
        REQUIRE(h.other->send(h.of(frame_kind::cancel, 0, 0)));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::failure);
        CHECK(h.victim->call_statistics().rejections == call_statistics{}.rejections);
        return;
    }
    SECTION("items beyond the credit") {
        REQUIRE(h.other->send(call_header(0, expose<reads_none>::entry.index)));
        REQUIRE((a = h.other->next()));
        for (std::uint32_t i = 0; i <= detail::stream_credit::items_usual; ++i) {
            REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument), h.item(1)));
        }
        CHECK_THAT(h.other->end(), Catch::Contains("beyond the credit"));
        CHECK(h.rejected(call_rejection::item_over_credit) == 1);
    }
    SECTION("items after the last") {
        REQUIRE(h.other->send(call_header(0, expose<reads_none>::entry.index)));
        REQUIRE((a = h.other->next()));
        REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument | wire::last_item)));
        REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument), h.item(1)));
        CHECK_THAT(h.other->end(), Catch::Contains("has ended"));
        CHECK(h.rejected(call_rejection::stray_item) == 1);
    }
    SECTION("two ends") {
        REQUIRE(h.other->send(call_header(0, expose<reads_none>::entry.index)));
        REQUIRE((a = h.other->next()));
        REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument | wire::last_item)));
        REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument | wire::last_item)));
        CHECK_THAT(h.other->end(), Catch::Contains("has ended"));
        CHECK(h.rejected(call_rejection::stray_item) == 1);
    }
    SECTION("items for a call that reads none") {
        REQUIRE(h.other->send(call_header(0, expose<waits>::entry.index)));
        REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument), h.item(1)));
        CHECK_THAT(h.other->end(), Catch::Contains("without a stream"));
        CHECK(h.rejected(call_rejection::stray_item) == 1);
    }
    SECTION("an item that does not decode fails the call alone") {
        REQUIRE(h.call(0));
        REQUIRE(h.other->send(h.of(frame_kind::item, 0, wire::of_argument), h.item(1).view().first(2)));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::failure);
        CHECK(alive.sinks_to(0));
        CHECK(h.other->is_up());
        return;
    }
    SECTION("told, or at most once: it fails alone") {
        frame_header told = call_header(0, expose<counts_all>::entry.index);
        told.flags = wire::call_told;
        REQUIRE(h.other->send(told));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::reply);
        byte_buffer number;
        detail::once_number{1, 1}.append_to(number);
        told.flags = wire::call_once;
        REQUIRE(h.other->send(told, number));
        REQUIRE((a = h.other->next()));
        CHECK(read_failure(a->body).code == errc::bad_argument);
        CHECK(begun.value() == 0);
        return;
    }
    CHECK(h.victim->drain(patience));
    REQUIRE(h.connect());
}

TEST_CASE("a function's peer that breaks the rules is cut off", "[call][streams][hostile]") {
    hostile_writer h;
    REQUIRE(h.connect());
    alive.reset();
    made.reset();
    const peer_id to = h.other->id();
    byte_buffer credit;
    byte_writer out(credit);
    outcome o;
    std::optional<answer> call;

    SECTION("credit beyond all bounds") {
        std::thread caller([&] { o = outcome_of(*h.victim, remote(on(to), counts_all, endless())); });
        REQUIRE((call = h.other->next()));
        CHECK(call->header.kind == frame_kind::call);
        CHECK(made.value() == 0);  // nobody has granted anything
        out.number(detail::stream_credit::items_max + 1);
        out.number(std::uint64_t{1});
        REQUIRE(h.other->send(h.of(frame_kind::credit, call->header.slot, wire::of_argument, call->header.generation), credit));
        CHECK_THAT(h.other->end(), Catch::Contains("exceeds the limit of a stream"));
        caller.join();
        CHECK(h.rejected(call_rejection::credit_overflow) == 1);
    }
    SECTION("credit for a call without a stream") {
        std::thread caller([&] { o = outcome_of(*h.victim, remote(on(to), plain, 1)); });
        REQUIRE((call = h.other->next()));
        out.number(std::uint32_t{1});
        out.number(std::uint64_t{1});
        REQUIRE(h.other->send(h.of(frame_kind::credit, call->header.slot, wire::of_argument, call->header.generation), credit));
        CHECK_THAT(h.other->end(), Catch::Contains("without a stream"));
        caller.join();
        CHECK(h.rejected(call_rejection::stray_credit) == 1);
    }
    SECTION("an answer before anything was read") {
        std::thread caller([&] { o = outcome_of(*h.victim, remote(on(to), counts_all, endless())); });
        REQUIRE((call = h.other->next()));
        REQUIRE(h.other->send(h.of(frame_kind::reply, call->header.slot, 0, call->header.generation)));
        caller.join();
        CHECK(o.ended);
        CHECK(made.value() == 0);
        return;
    }
    CHECK_FALSE(o.ended);
}

/// Waits until a count has stood still for a while.
int settled(const counter& c) {
    int seen = c.value();
    auto since = std::chrono::steady_clock::now();
    while (std::chrono::steady_clock::now() < since + 200ms) {
        std::this_thread::sleep_for(1ms);
        if (c.value() == seen) continue;
        seen = c.value();
        since = std::chrono::steady_clock::now();
    }
    return seen;
}

TEST_CASE("a function's peer that grants and does not read gets no more than the link takes", "[call][streams][hostile][waits]") {
    hostile_writer h;
    REQUIRE(h.connect());
    alive.reset();
    made.reset();
    const peer_id to = h.other->id();
    outcome o;
    std::thread caller([&] { o = outcome_of(*h.victim, remote(on(to), sizes, blocks())); });
    const std::optional<answer> call = h.other->next();
    REQUIRE(call);
    h.other->stop_reading();
    // As much as the other side may have, and again what has been used up, as if all had been read.
    const auto grant = [&](int n) {
        byte_buffer credit;
        byte_writer out(credit);
        out.number(static_cast<std::uint32_t>(n));
        out.number(std::uint64_t{block_bytes} * static_cast<std::uint64_t>(n));
        return h.other->send(h.of(frame_kind::credit, call->header.slot, wire::of_argument, call->header.generation), credit);
    };
    REQUIRE(grant(12));
    int seen = 0;
    for (;;) {
        const int now = settled(made) > seen ? made.value() : seen;
        if (now == seen || now > 1000) break;
        REQUIRE(grant(now - seen));
        seen = now;
    }
    // 50 MiB: what the link keeps, which is 8 MiB and an item, and what the network does.
    CHECK(made.value() < 200);
    SECTION("until it reads") {
        h.other->read_on();
        CHECK(made.reaches(seen + 1));
    }
    SECTION("and the call ends nevertheless") {}
    byte_buffer result;
    wire::encode(result, std::vector<std::uint32_t>{7});
    REQUIRE(h.other->send(h.of(frame_kind::reply, call->header.slot, 0, call->header.generation), result));
    caller.join();
    CHECK(o.ended);
    CHECK(alive.value() == 0);
}

TEST_CASE("a function grants no more to a caller that writes and does not read", "[call][streams][hostile]") {
    hostile_writer h;
    REQUIRE(h.connect());
    alive.reset();
    eaten.reset();
    // One answer that it still reads, and one that is more than the network takes: so the link is congested.
    h.other->stop_reading();
    byte_buffer arguments;
    wire::encode(arguments, std::uint32_t{60} << 20);
    REQUIRE(h.other->send(call_header(0, expose<large>::entry.index), arguments));
    REQUIRE(h.other->send(call_header(2, expose<large>::entry.index), arguments));
    const auto limit = std::chrono::steady_clock::now() + patience;
    const auto is_sent = [&] {
        const call_statistics all = h.victim->call_statistics();
        const function_statistics* const f = all.find(expose<large>::entry.readable_name());
        return f != nullptr && f->served.values() == 2;
    };
    while (!is_sent() && std::chrono::steady_clock::now() < limit) std::this_thread::sleep_for(1ms);
    REQUIRE(h.other->send(call_header(1, expose<eats>::entry.index)));
    const int half = static_cast<int>(detail::stream_credit::items_usual) / 2;
    for (int i = 0; i < 2 * half; ++i) REQUIRE(h.other->send(h.of(frame_kind::item, 1, wire::of_argument), h.item(i)));
    // With the last of these it would grant again.
    CHECK(eaten.reaches(half - 1));
    CHECK(settled(eaten) == half - 1);
    SECTION("until it reads") {
        h.other->read_on();
        CHECK(eaten.reaches(2 * half));
    }
    SECTION("and a stop ends the wait") { REQUIRE(h.other->send(h.of(frame_kind::cancel, 1, 0))); }
    SECTION("and the end of the link ends the wait") { h.other.reset(); }
    if (h.other) {
        h.other->read_on();
        REQUIRE(h.other->send(h.of(frame_kind::cancel, 1, 0)));
    }
    CHECK(alive.sinks_to(0));
    CHECK(h.victim->drain(patience));
    CHECK(h.victim->call_statistics().rejections == call_statistics{}.rejections);
}

}  // namespace covey_test_argument_stream
