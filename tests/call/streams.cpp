// Streams between whole peers: items in order, paced by the reader, and every way in which one ends.
#include <covey/call/detail/incoming_stream.hpp>
#include <covey/call/detail/remote_stream.hpp>
#include <covey/task/moved.hpp>

#include <covey/call/build.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/random.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <call/stranger.hpp>
#include <call/support.hpp>

#include <atomic>
#include <numeric>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_streams {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

counter made;
counter gone;
counter got;  // items that end_of has read
counter alive;
/// Counts when it is destroyed.
struct witness {
    witness() { alive.add(); }
    ~witness() {
        alive.add(-1);
        gone.add();
    }
};

stream<int> numbers(int n) {
    for (int i = 0; i < n; ++i) co_yield i;
}
stream<std::string> texts(std::uint32_t n, std::uint32_t bytes) {
    for (std::uint32_t i = 0; i < n; ++i) {
        made.add();
        co_yield std::string(bytes, static_cast<char>('a' + i % 26));
    }
}
/// For ever, as fast as it is asked.
stream<int> endless() {
    const witness w;
    for (int i = 0;; ++i) {
        made.add();
        co_yield i;
    }
}
stream<int> slow(context& ctx) {
    const witness w;
    for (int i = 0;; ++i) {
        if (ctx.stop_token().stop_requested()) co_return;
        co_await schedule_after(1ms);
        co_yield i;
    }
}
stream<int> stuck(int before) {
    const witness w;
    for (int i = 0; i < before; ++i) co_yield i;
    made.add();
    co_await schedule_after(24h);
}
stream<int> fails_after(int n) {
    for (int i = 0; i < n; ++i) co_yield i;
    throw std::out_of_range("there is no item " + std::to_string(n));
}
stream<int> fails_at_once(int) { throw std::domain_error("not even a stream"); }
stream<std::string> grows(std::uint32_t most) {
    for (std::uint32_t n = 1; n <= most; n *= 2) co_yield std::string(n, 'g');
}
struct row {
    int key = 0;
    std::string name;
    std::vector<double> values;
};
stream<row> table(context& ctx, std::string name, const std::vector<double>& values) {
    for (int i = 0; i < 100; ++i) {
        if (i % 10 == 0) co_await schedule();
        row each{i, name + (ctx.caller() == ctx.self() ? "" : "!"), values};
        co_yield moved(each);
    }
}
/// The span that its call is, and the one that it runs in.
stream<std::uint64_t> spans_within(context& ctx) {
    for (int i = 0; i < 3; ++i) {
        co_yield ctx.trace().span;
        const trace_context now = co_await get_trace();
        co_yield now.span;
    }
}
int plain(int n) { return n; }
task<void> waits() {
    made.add();
    co_await schedule_after(24h);
}

}  // namespace covey_test_streams

template struct covey::expose<covey_test_streams::numbers>;
template struct covey::expose<covey_test_streams::texts>;
template struct covey::expose<covey_test_streams::endless>;
template struct covey::expose<covey_test_streams::slow>;
template struct covey::expose<covey_test_streams::stuck>;
template struct covey::expose<covey_test_streams::fails_after>;
template struct covey::expose<covey_test_streams::fails_at_once>;
template struct covey::expose<covey_test_streams::grows>;
template struct covey::expose<covey_test_streams::table>;
template struct covey::expose<covey_test_streams::spans_within>;
template struct covey::expose<covey_test_streams::plain>;
template struct covey::expose<covey_test_streams::waits>;

namespace covey_test_streams {

template <class T>
task<std::vector<T>> all_of(stream<T> s) {
    std::vector<T> all;
    while (std::optional<T> each = co_await s.next()) all.push_back(std::move(*each));
    // Once ended it stays so.
    if (co_await s.next()) throw std::logic_error("it goes on after its end");
    co_return all;
}
/// How a stream ends, and how many items came before.
struct stream_end {
    int items = 0;
    outcome how;
};
template <class T>
stream_end end_of(peer& on, stream<T> s) {
    stream_end result;
    result.how = outcome_of(on, [](stream<T> all, int* n) -> task<void> {
        while (co_await all.next()) {
            ++*n;
            got.add();
        }
    }(std::move(s), &result.items));
    return result;
}
/// Nothing is left of the calls made before, begun or not: the last one of them had been read when this one was.
bool all_gone(peer& from, peer& there) {
    if (from.run(remote(on(there.id()), plain, 1)) != 1) return false;
    return from.drain(patience) && there.drain(patience) && alive.value() == 0;
}
/// Reads so many items, and then lets go of the stream.
template <class T>
task<void> read_some(stream<T> s, int n) {
    for (int i = 0; i < n; ++i) {
        if (!co_await s.next()) throw std::logic_error("it has ended");
    }
}

TEST_CASE("items come in order, from elsewhere and from here", "[call][streams]") {
    group peers(2);
    peer& a = peers[0];
    const peer_id target = peers.id(GENERATE(0u, 1u));
    for (const int n : {0, 1, 31, 32, 33, 63, 64, 65, 128, 1000, 20'000}) {
        const std::vector<int> all = a.run(all_of(remote(on(target), numbers, n)));
        REQUIRE(all.size() == static_cast<std::size_t>(n));
        for (int i = 0; i < n; ++i) REQUIRE(all[static_cast<std::size_t>(i)] == i);
    }
    CHECK(a.run(all_of(remote_stream(on(target), numbers, 3))) == std::vector<int>{0, 1, 2});
    CHECK(a.run(all_of(remote(fn<numbers>, 2))) == std::vector<int>{0, 1});
    CHECK(a.run(all_of(remote_stream(fn<numbers>, 2))) == std::vector<int>{0, 1});
    const std::vector<row> rows = a.run(all_of(remote(on(target), table, "hits", std::vector<double>{0.5, 2})));
    REQUIRE(rows.size() == 100);
    CHECK(rows[99].key == 99);
    CHECK(rows[99].name == (target == a.id() ? "hits" : "hits!"));
    CHECK(rows[99].values == std::vector<double>{0.5, 2});
    int factor = 3;
    const std::vector<int> threes = a.run(all_of(remote(
        on(target),
        [factor](int n) -> stream<int> {
            const int by = factor;
            for (int i = 0; i < n; ++i) co_yield i* by;
        },
        4)));
    CHECK(threes == std::vector<int>{0, 3, 6, 9});
}

TEST_CASE("items of all sizes pass, also those larger than the credit", "[call][streams]") {
    group peers(2);
    for (const std::uint32_t bytes : {0u, 1u, 1000u, 100'000u, 300'000u, 3'000'000u}) {
        const std::uint32_t n = bytes > 200'000 ? 5 : 200;
        const std::vector<std::string> all = peers[0].run(all_of(remote(on(peers.id(1)), texts, n, bytes)));
        REQUIRE(all.size() == n);
        for (std::uint32_t i = 0; i < n; ++i) REQUIRE(all[i] == std::string(bytes, static_cast<char>('a' + i % 26)));
    }
}

TEST_CASE("the function runs no further ahead of the reader than the credit", "[call][streams]") {
    group peers(2);
    peer& a = peers[0];
    made.reset();
    gone.reset();
    const auto ahead = [](stream<int> s, int* most) -> task<void> {
        for (int i = 0; i < 2000; ++i) {
            if (!co_await s.next()) throw std::logic_error("it has ended");
            *most = std::max(*most, made.value() - i);
            if (i % 100 == 0) co_await schedule_after(1ms);
        }
    };
    int most = 0;
    a.run(ahead(remote(on(peers.id(1)), endless), &most));
    CHECK(most <= 65);
    CHECK(most > 1);
    CHECK(gone.reaches(1));

    // And by bytes: 256 KiB are four of these, and one may be too large.
    made.reset();
    const auto unread = [](stream<std::string> s) -> task<void> {
        if (!co_await s.next()) throw std::logic_error("it has ended");
        while (made.value() < 4) co_await schedule_after(1ms);
        co_await schedule_after(20ms);
    };
    a.run(unread(remote(on(peers.id(1)), texts, 1000u, 64u * 1024)));
    CHECK(made.value() <= 6);
}

TEST_CASE("nothing happens before the first next, and a stream let go is cancelled", "[call][streams]") {
    peer_config config;
    config.call_credit = 1;
    group peers(2, config);
    peer& a = peers[0];
    const std::size_t which = GENERATE(0u, 1u);
    const peer_id target = peers.id(which);
    made.reset();
    gone.reset();
    { const stream<int> never_read = remote(on(target), endless); }
    CHECK(made.value() == 0);
    for (const int n : {1, 10, 100}) {
        gone.reset();
        a.run(read_some(remote(on(target), endless), n));
        CHECK(gone.reaches(1));
        // Its slot, the only one, comes back.
        CHECK(a.run(remote(on(target), plain, n)) == n);
    }
    // One that waits in its own code.
    gone.reset();
    made.reset();
    a.run(read_some(remote(on(target), stuck, 3), 3));
    CHECK(gone.reaches(1));
    CHECK(peers[which].drain(patience));
}

TEST_CASE("an exception comes after the items before it", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    const peer_id target = peers.id(which);
    for (const int n : {0, 1, 64, 65, 500}) {
        const stream_end end = end_of(peers[0], remote(on(target), fails_after, n));
        CHECK(end.items == n);
        CHECK(end.how.type == "std::out_of_range");
        CHECK(end.how.message == "there is no item " + std::to_string(n));
        CHECK(end.how.peer == target);
    }
    const stream_end none = end_of(peers[0], remote(on(target), fails_at_once, 1));
    CHECK(none.items == 0);
    CHECK(none.how.type == "std::domain_error");
    CHECK(peers[0].run(remote(on(target), plain, 4)) == 4);
}

TEST_CASE("an item that does not travel ends its stream and nothing else", "[call][streams][waits]") {
    peer_config config;
    config.links.body_bytes_max = 64 * 1024;
    group peers(2, config);
    const stream_end end = end_of(peers[0], remote(on(peers.id(1)), grows, 1u << 20));
    CHECK(end.items == 16);  // 2^0 to 2^15, for 2^16 bytes and their length are too many
    CHECK(end.how.code == errc::message_too_large);
    CHECK(peers[0].run(remote(on(peers.id(1)), plain, 4)) == 4);
    const stream_end unsent =
        end_of(peers[0], remote(on(peers.id(1)), [](std::string s) -> stream<std::string> { co_yield s; }, std::string(70'000, 'x')));
    CHECK(unsent.how.code == errc::message_too_large);
    const stream_end unknown = end_of(peers[0], remote(on(peer_id{0x77}), numbers, 3));
    CHECK(unknown.how.code == errc::unknown_peer);
}

TEST_CASE("the deadline is that of the whole stream", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    const peer_id target = peers.id(which);
    alive.reset();
    const auto begin = std::chrono::steady_clock::now();
    const stream_end end = end_of(a, remote(on(target, {.deadline = 100ms}), slow));
    CHECK(end.how.code == errc::timed_out);
    CHECK(std::chrono::steady_clock::now() - begin >= 100ms);
    CHECK(all_gone(a, peers[which]));
    const stream_end waiting = end_of(a, remote(on(target, {.deadline = 300ms}), stuck, 7));
    CHECK(waiting.items <= 7);
    CHECK(waiting.how.code == errc::timed_out);
    CHECK(all_gone(a, peers[which]));
    // The reader's own.
    const auto limited = [](peer_id to) -> task<void> { co_await timeout(read_some(remote(on(to), stuck, 7), 8), 30ms); };
    CHECK(outcome_of(a, limited(target)).code == errc::timed_out);
    CHECK(all_gone(a, peers[which]));
    CHECK(end_of(a, remote(on(target, {.deadline = 60s}), numbers, 100)).how.ended);
}

TEST_CASE("the end of a peer ends the streams from it, after what had come", "[call][streams]") {
    group peers(2);
    got.reset();
    gone.reset();
    stream_end end;
    std::thread reader([&] { end = end_of(peers[0], remote(on(peers.id(1)), stuck, 40)); });
    CHECK(got.reaches(40));
    SECTION("closed without a word") { peers[1].close(); }
    SECTION("left and destroyed") { peers.destroy(1); }
    reader.join();
    CHECK(end.items == 40);
    CHECK_FALSE(end.how.ended);
    CHECK((end.how.code == errc::peer_lost || end.how.code == errc::link_lost));
    CHECK(gone.reaches(1));
}

TEST_CASE("the end of the reader's peer ends the function", "[call][streams]") {
    group peers(2);
    made.reset();
    gone.reset();
    stream_end end;
    std::thread reader([&] { end = end_of(peers[0], remote(on(peers.id(1)), stuck, 3)); });
    CHECK(made.reaches(1));
    peers[0].close();
    reader.join();
    CHECK_FALSE(end.how.ended);
    CHECK(gone.reaches(1));
    CHECK(peers[1].drain(patience));
}

TEST_CASE("many streams side by side, both ways", "[call][streams]") {
    peer_config config;
    config.call_credit = 16;
    group peers(2, config);
    const auto sum = [](peer_id to, int n) -> task<std::int64_t> {
        std::int64_t total = 0;
        stream<int> all = remote(on(to), numbers, n);
        while (const std::optional<int> each = co_await all.next()) total += *each;
        co_return total;
    };
    const auto sums = [&sum](peer_id to) -> task<std::vector<std::int64_t>> {
        std::vector<task<std::int64_t>> all;
        for (int i = 0; i < 60; ++i) all.push_back(sum(to, 20 * i));
        co_return co_await when_all(std::move(all));
    };
    std::vector<std::int64_t> there;
    std::vector<std::int64_t> back;
    std::thread other([&] { back = peers[1].run(sums(peers.id(0))); });
    there = peers[0].run(sums(peers.id(1)));
    other.join();
    REQUIRE(there.size() == 60);
    for (std::int64_t i = 0; i < 60; ++i) {
        const std::int64_t n = 20 * i;
        CHECK(there[static_cast<std::size_t>(i)] == (n == 0 ? 0 : n * (n - 1) / 2));
    }
    CHECK(back == there);
}

TEST_CASE("streams are let go at any moment", "[call][streams]") {
    peer_config config;
    config.call_credit = 8;
    group peers(2, config);
    const auto reader = [](peer_id to, std::uint64_t seed, int rounds) -> task<int> {
        random_source random(seed);
        int read = 0;
        for (int i = 0; i < rounds; ++i) {
            const auto n = static_cast<int>(random.below(100));
            const duration limit = random.chance(0.3) ? duration(std::chrono::microseconds(1 + random.below(2000))) : duration(1min);
            stream<int> s = remote(on(to, {.deadline = limit}), endless);
            try {
                for (int k = 0; k < n; ++k) {
                    const std::optional<int> each = co_await s.next();
                    if (!each || *each != k) throw std::logic_error("a wrong item");
                    ++read;
                }
            } catch (const error& e) {
                if (e.code() != errc::timed_out) throw;
            }
        }
        co_return read;
    };
    const auto readers = [&reader](peer_id to) -> task<int> {
        std::vector<task<int>> all;
        for (std::uint64_t i = 0; i < 24; ++i) all.push_back(reader(to, i, COVEY_SANITIZED != 0 ? 20 : 60));
        const std::vector<int> read = co_await when_all(std::move(all));
        co_return std::accumulate(read.begin(), read.end(), 0);
    };
    CHECK(peers[0].run(readers(peers.id(1))) > 1000);
    CHECK(peers[0].run(remote(on(peers.id(1)), plain, 1)) == 1);
    CHECK(peers[1].drain(patience));
}

TEST_CASE("a stream counts once, when it has ended, with the bytes of its items", "[call][streams][statistics]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    const peer_id to = peers.id(which);
    alive.reset();
    CHECK(a.run(all_of(remote(on(to), texts, 100u, 1000u))).size() == 100);
    CHECK(end_of(a, remote(on(to), fails_after, 3)).how.type == "std::out_of_range");
    a.run(read_some(remote(on(to), endless), 3));
    CHECK(end_of(a, remote(on(to, {.deadline = 20ms}), stuck, 2)).how.code == errc::timed_out);
    CHECK(all_gone(a, peers[which]));
    // What a reader has left is over there before it is here.
    const auto limit = std::chrono::steady_clock::now() + patience;
    call_statistics made_here;
    const function_statistics* left = nullptr;
    do {
        made_here = a.call_statistics();
        left = made_here.find(expose<endless>::entry.readable_name());
    } while ((left == nullptr || left->made.calls() == 0) && std::chrono::steady_clock::now() < limit);
    const call_statistics served_there = peers[which].call_statistics();
    const auto made_of = [&](const function_entry& e) { return made_here.find(e.readable_name())->made; };
    const auto served_of = [&](const function_entry& e) { return served_there.find(e.readable_name())->served; };
    const call_counts whole = made_of(expose<texts>::entry);
    CHECK(whole.calls() == 1);
    CHECK(whole.values() == 1);
    CHECK(whole.latency.count() == 1);
    CHECK(served_of(expose<texts>::entry).values() == 1);
    if (which == 1) {
        CHECK(whole.bytes_in > 100 * (wire::frame_header::bytes + 1000));
        CHECK(whole.bytes_in == served_of(expose<texts>::entry).bytes_out);
        CHECK(whole.bytes_out == served_of(expose<texts>::entry).bytes_in);
    } else {
        CHECK(whole.bytes_in == 0);
    }
    CHECK(made_of(expose<fails_after>::entry).exceptions() == 1);
    CHECK(served_of(expose<fails_after>::entry).exceptions() == 1);
    CHECK(made_of(expose<endless>::entry).stops() == 1);
    CHECK(served_of(expose<endless>::entry).stops() == 1);
    CHECK(made_of(expose<stuck>::entry).errors(errc::timed_out) == 1);
}

TEST_CASE("what a stream calls is a span within it", "[call][streams][trace]") {
    peer_config config;
    config.spans_max = 100;
    group peers(2, config);
    const std::size_t which = GENERATE(0u, 1u);
    const auto read = [](peer_id to) -> task<std::vector<std::uint64_t>> { co_return co_await all_of(remote(on(to), spans_within)); };
    const std::vector<std::uint64_t> seen = peers[0].run(traced(read(peers.id(which))));
    CHECK(peers[which].drain(patience));
    const span_list there = peers[which].spans();
    REQUIRE(there.spans.size() == 1);
    CHECK(there.spans[0].kind == (which == 0 ? span_kind::local : span_kind::served));
    REQUIRE(seen.size() == 6);
    for (std::size_t i = 0; i < seen.size(); i += 2) {
        CHECK(seen[i] == there.spans[0].context.span);
        CHECK(seen[i + 1] == there.spans[0].context.span);
    }
    if (which == 0) return;
    const span_list here = peers[0].spans();
    REQUIRE(here.spans.size() == 1);
    CHECK(there.spans[0].parent == here.spans[0].context.span);
    CHECK(here.spans[0].parent != 0);
}

TEST_CASE("a stream is not made again", "[call][streams]") {
    group peers(2);
    const std::size_t which = GENERATE(0u, 1u);
    const stream_end again = end_of(peers[0], remote(on(peers.id(which), {.retries = 1}), numbers, 3));
    CHECK(again.items == 0);
    CHECK(again.how.code == errc::bad_argument);
    CHECK_THAT(again.how.text, Catch::Contains("retries"));
    CHECK(end_of(peers[0], remote(on(peers.id(which), {.at_most_once = true}), numbers, 3)).how.code == errc::bad_argument);
}

// ---- peers that break the rules

struct hostile : victim_and_stranger {
    static byte_buffer credit(std::uint32_t items, std::uint64_t bytes) {
        byte_buffer body;
        byte_writer out(body);
        out.number(items);
        out.number(bytes);
        return body;
    }
    /// Calls a function that gives a stream.
    bool call(std::uint32_t slot, const function_entry& entry, std::uint32_t items, std::uint64_t bytes, std::uint8_t flags = 0) {
        frame_header h = call_header(slot, entry.index);
        h.flags = flags;
        return other->send(h, credit(items, bytes));
    }
};

TEST_CASE("a reader that grants too much is cut off, others are not", "[call][streams][hostile]") {
    hostile h;
    REQUIRE(h.connect());
    gone.reset();
    made.reset();
    const function_entry& entry = expose<endless>::entry;
    std::optional<answer> a;

    SECTION("it sends what was granted, and no more") {
        REQUIRE(h.call(0, entry, 5, 1000));
        for (int i = 0; i < 5; ++i) {
            REQUIRE((a = h.other->next()));
            CHECK(a->header.kind == frame_kind::item);
            CHECK(wire::decode<int>(a->body) == i);
        }
        // Credit for nothing, for what is over, and for an earlier use of the slot: no fault.
        REQUIRE(h.other->send(h.of(frame_kind::credit, 7), h.credit(1, 1)));
        REQUIRE(h.other->send(h.of(frame_kind::credit, UINT32_MAX), h.credit(1, 1)));
        REQUIRE(h.other->send(h.of(frame_kind::credit, 0, 0, 99), h.credit(1, 1)));
        byte_buffer arguments;
        wire::encode(arguments, 3);
        REQUIRE(h.other->send(call_header(1, expose<plain>::entry.index), arguments));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::reply);
        CHECK(a->header.slot == 1);
        CHECK(made.value() == 5);
        REQUIRE(h.other->send(h.of(frame_kind::credit, 0), h.credit(1, 1)));
        REQUIRE((a = h.other->next()));
        CHECK(wire::decode<int>(a->body) == 5);
        REQUIRE(h.other->send(h.of(frame_kind::cancel, 0)));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::failure);
        CHECK(gone.reaches(1));
        CHECK(h.victim->call_statistics().rejections == call_statistics{}.rejections);
    }
    SECTION("more credit than a stream may have") {
        REQUIRE(h.call(0, expose<stuck>::entry, 5, 1000));  // without its argument
        REQUIRE((a = h.other->next()));
        CHECK(read_failure(a->body).code == errc::bad_message);
        REQUIRE(h.call(0, entry, 1, 1));
        REQUIRE((a = h.other->next()));  // so the function has begun
        REQUIRE(h.other->send(h.of(frame_kind::credit, 0), h.credit(detail::stream_credit::items_max + 1, 1)));
        CHECK_THAT(h.other->end(), Catch::Contains("exceeds the limit of a stream"));
        CHECK(h.other->end_code() == errc::protocol_error);
        CHECK(gone.reaches(1));
        CHECK(h.rejected(call_rejection::credit_overflow) == 1);
    }
    SECTION("too many bytes") {
        REQUIRE(h.call(0, entry, 1, 1));
        REQUIRE(h.other->send(h.of(frame_kind::credit, 0), h.credit(1, UINT64_MAX)));
        CHECK_THAT(h.other->end(), Catch::Contains("exceeds the limit of a stream"));
        CHECK(h.rejected(call_rejection::credit_overflow) == 1);
    }
    SECTION("credit for a call that gives one value") {
        REQUIRE(h.other->send(call_header(2, expose<waits>::entry.index)));
        REQUIRE(made.reaches(1));
        REQUIRE(h.other->send(h.of(frame_kind::credit, 2), h.credit(1, 1)));
        CHECK_THAT(h.other->end(), Catch::Contains("non-streaming call"));
        CHECK(h.rejected(call_rejection::stray_credit) == 1);
    }
    SECTION("credit that is cut short") {
        REQUIRE(h.call(0, entry, 1, 1));
        REQUIRE(h.other->send(h.of(frame_kind::credit, 0), h.credit(1, 1).view().first(7)));
        CHECK_THAT(h.other->end(), Catch::Contains("truncated"));
        CHECK(h.rejected(call_rejection::malformed) == 1);
    }
    SECTION("a call that asks for too much at once, or says too little, fails alone") {
        REQUIRE(h.call(0, entry, UINT32_MAX, 1));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::failure);
        CHECK(read_failure(a->body).code == errc::bad_message);
        REQUIRE(h.other->send(call_header(0, entry.index), h.credit(1, 1).view().first(5)));
        REQUIRE((a = h.other->next()));
        CHECK(read_failure(a->body).code == errc::bad_message);
        REQUIRE(h.call(0, entry, 1, 1, wire::call_told));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::reply);
        byte_buffer once;
        detail::once_number{1, 1}.append_to(once);
        once.append(h.credit(1, 1));
        frame_header twice = call_header(0, entry.index);
        twice.flags = wire::call_once;
        REQUIRE(h.other->send(twice, once));
        REQUIRE((a = h.other->next()));
        CHECK(a->header.kind == frame_kind::failure);
        CHECK(read_failure(a->body).code == errc::bad_argument);
        CHECK(h.victim->drain(patience));
        const call_statistics all = h.victim->call_statistics();
        const function_statistics* const f = all.find(entry.readable_name());
        REQUIRE(f != nullptr);
        CHECK(f->served.errors(errc::bad_message) == 2);
        CHECK(f->served.errors(errc::bad_argument) == 2);
        CHECK(h.other->is_up());
    }
    CHECK(made.value() <= 6);
    REQUIRE(h.connect());
}

TEST_CASE("a writer that sends what nobody asked for is cut off", "[call][streams][hostile]") {
    hostile h;
    REQUIRE(h.connect());
    const peer_id to = h.other->id();
    byte_buffer seven;
    wire::encode(seven, 7);
    std::optional<answer> call;

    SECTION("an item of no stream") {
        REQUIRE(h.other->send(h.of(frame_kind::item, 0), seven));
        CHECK_THAT(h.other->end(), Catch::Contains("unknown stream"));
        CHECK(h.other->end_code() == errc::protocol_error);
        CHECK(h.rejected(call_rejection::stray_item) == 1);
    }
    SECTION("an item in answer to a call") {
        outcome o;
        std::thread caller([&] { o = outcome_of(*h.victim, remote(on(to), plain, 1)); });
        REQUIRE((call = h.other->next()));
        REQUIRE(call->header.kind == frame_kind::call);
        REQUIRE(h.other->send(h.of(frame_kind::item, call->header.slot, 0, call->header.generation), seven));
        CHECK_THAT(h.other->end(), Catch::Contains("non-streaming call"));
        caller.join();
        CHECK_FALSE(o.ended);
        CHECK(h.rejected(call_rejection::stray_item) == 1);
    }
    SECTION("items beyond the credit") {
        stream_end end;
        // It reads one, and then no more until the link has ended.
        std::thread reader([&] {
            end.how = outcome_of(*h.victim, [](peer_id from, stranger* s, int* n) -> task<void> {
                stream<int> all = remote(on(from), numbers, 1000);
                while (co_await all.next()) {
                    if (++*n != 1) continue;
                    while (s->is_up()) co_await schedule_after(1ms);
                }
            }(to, &*h.other, &end.items));
        });
        REQUIRE((call = h.other->next()));
        byte_reader in(call->body);
        const auto items = in.number<std::uint32_t>();
        CHECK(items == detail::stream_credit::items_usual);
        CHECK(in.number<std::uint64_t>() == detail::stream_credit::bytes_usual);
        for (std::uint32_t i = 0; i <= items; ++i) {
            REQUIRE(h.other->send(h.of(frame_kind::item, call->header.slot, 0, call->header.generation), seven));
        }
        CHECK_THAT(h.other->end(), Catch::Contains("beyond the credit"));
        reader.join();
        CHECK(end.items == static_cast<int>(items));
        CHECK_FALSE(end.how.ended);
        CHECK(h.rejected(call_rejection::item_over_credit) == 1);
    }
    SECTION("an item that does not decode") {
        stream_end end;
        std::thread reader([&] { end = end_of(*h.victim, remote(on(to), numbers, 3)); });
        REQUIRE((call = h.other->next()));
        REQUIRE(h.other->send(h.of(frame_kind::item, call->header.slot, 0, call->header.generation), seven));
        REQUIRE(h.other->send(h.of(frame_kind::item, call->header.slot, 0, call->header.generation), seven.view().first(2)));
        reader.join();
        CHECK(end.items == 1);
        CHECK(end.how.code == errc::bad_message);
        CHECK(h.other->is_up());
        // Nobody reads any more: what comes now is dropped.
        REQUIRE(h.other->send(h.of(frame_kind::item, call->header.slot, 0, call->header.generation), seven));
        REQUIRE(h.other->send(h.of(frame_kind::reply, call->header.slot, 0, call->header.generation)));
        byte_buffer arguments;
        wire::encode(arguments, 3);
        REQUIRE(h.other->send(call_header(5, expose<plain>::entry.index), arguments));
        REQUIRE((call = h.other->next()));
        CHECK(call->header.kind == frame_kind::reply);
    }
}

}  // namespace covey_test_streams
