// Large arguments and results: apart from their message, both ways, whatever ends the call.
#include <covey/call/on_every.hpp>
#include <covey/call/tell.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/when_any.hpp>

#include <call/stranger.hpp>
#include <call/support.hpp>

#include <catch2/catch.hpp>

#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <filesystem>
#include <numeric>
#include <thread>

namespace covey_test_large_values {

using namespace covey;
using namespace covey_test_call;

struct matrix {
    std::uint32_t width = 0;
    std::vector<double> cells;
    std::string name;
    friend bool operator==(const matrix&, const matrix&) = default;
};

counter begun, told_bytes;

std::vector<double> ramp(std::size_t n) {
    std::vector<double> v(n);
    std::iota(v.begin(), v.end(), 0.25);
    return v;
}
std::vector<double> doubled(std::vector<double> v) {
    for (double& x : v) x *= 2;
    return v;
}
double sum(const std::vector<double>& a, std::string text, std::vector<std::uint8_t> b) {
    return std::accumulate(a.begin(), a.end(), 0.0) + static_cast<double>(text.size()) +
           std::accumulate(b.begin(), b.end(), 0.0, [](double s, std::uint8_t x) { return s + x; });
}
matrix transposed(matrix m) {
    m.width = static_cast<std::uint32_t>(m.cells.size() / m.width);
    m.name += "^T";
    return m;
}
std::vector<double> made(std::size_t n) {
    begun.add();
    return ramp(n);
}
std::size_t counted(const std::vector<double>& v) {
    begun.add();
    return v.size();
}
void told(std::vector<double> v) { told_bytes.add(static_cast<int>(v.size())); }
std::vector<double> fails(std::vector<double>) { throw std::runtime_error("no such matrix"); }
int small(int n) { return n + 1; }

stream<std::size_t> sizes(std::vector<double> v, std::size_t pieces) {
    for (std::size_t i = 0; i < pieces; ++i) co_yield v.size() / pieces;
}

}  // namespace covey_test_large_values

template struct covey::expose<covey_test_large_values::doubled>;
template struct covey::expose<covey_test_large_values::sum>;
template struct covey::expose<covey_test_large_values::transposed>;
template struct covey::expose<covey_test_large_values::made>;
template struct covey::expose<covey_test_large_values::counted>;
template struct covey::expose<covey_test_large_values::told>;
template struct covey::expose<covey_test_large_values::fails>;
template struct covey::expose<covey_test_large_values::small>;
template struct covey::expose<covey_test_large_values::sizes>;

namespace covey_test_large_values {

TEST_CASE("large arguments and results come as they were", "[call][large]") {
    group peers(2);
    const std::size_t to = GENERATE(0u, 1u);
    const peer_id id = peers.id(to);
    for (const std::size_t n : {std::size_t{0}, std::size_t{8191}, std::size_t{8192}, std::size_t{100'003}, std::size_t{3'000'000}}) {
        std::vector<double> expected = ramp(n);
        CHECK(peers[0].run(remote(on(id), made, n)) == expected);
        CHECK(peers[0].run(remote(on(id), counted, expected)) == n);
        const std::vector<double> twice = peers[0].run(remote(on(id), doubled, expected));
        for (double& x : expected) x *= 2;
        CHECK(twice == expected);
    }
    const std::vector<double> a = ramp(50'000);
    const std::vector<std::uint8_t> b(200'001, 3);
    const double expected = sum(a, std::string(70'000, 'x'), b);
    CHECK(peers[0].run(remote(on(id), sum, a, std::string(70'000, 'x'), b)) == expected);
    const matrix m{100, ramp(20'000), std::string(100'000, 'm')};
    const matrix t = peers[0].run(remote(on(id), transposed, m));
    CHECK(t.width == 200);
    CHECK(t.cells == m.cells);
    CHECK(t.name == m.name + "^T");
}

TEST_CASE("under a cluster key, too", "[call][large]") {
    peer_config config;
    const std::string directory = std::filesystem::temp_directory_path() / ("covey_large." + std::to_string(::getpid()));
    std::filesystem::create_directory(directory);
    config.key_file = directory + "/key";
    net::cluster_key::generate().save(config.key_file);
    group peers(2, config);
    std::filesystem::remove_all(directory);
    const std::vector<double> v = ramp(300'000);
    std::vector<double> expected = v;
    for (double& x : expected) x *= 2;
    CHECK(peers[0].run(remote(on(peers.id(1)), doubled, v)) == expected);
}

TEST_CASE("a message above the receiver's memory share is refused by name", "[call][large]") {
    peer_config config;
    config.memory_mib = 128;
    if (COVEY_SANITIZED) config.profile = "wan";  // there it keeps a thread busy for seconds, which is not to count as a death
    group peers(2, config);
    const std::vector<double> v(std::size_t{8} << 20, 1.0);
    CHECK(peers[0].run(remote(on(peers.id(1)), counted, v)) == v.size());
    const outcome o = outcome_of(peers[0], remote(on(peers.id(1)), counted, std::vector<double>(std::size_t{16} << 20)));
    CHECK(o.code == errc::message_too_large);
    CHECK_THAT(o.text, Catch::Contains("raise message_bytes_max"));
    const outcome r = outcome_of(peers[0], remote(on(peers.id(1)), made, std::size_t{16} << 20));
    CHECK(r.code == errc::message_too_large);
    CHECK(peers[0].run(remote(on(peers.id(1)), small, 1)) == 2);
}

TEST_CASE("many large calls at once, with small ones between", "[call][large]") {
    group peers(3);
    std::atomic<int> right{0};  // not CHECK: these run on several threads
    const auto work = [](peer_id to, int salt, std::atomic<int>* good) -> task<void> {
        std::vector<double> v = ramp(20'000 + static_cast<std::size_t>(salt) * 1000);
        std::vector<double> expected = v;
        for (double& x : expected) x *= 2;
        for (int i = 0; i < 10; ++i) {
            const std::vector<double> got = co_await remote(on(to), doubled, v);
            if (got == expected) ++*good;
            const int n = co_await remote(on(to), small, i);
            if (n == i + 1) ++*good;
        }
    };
    const auto all = [&right](auto* each, peer_id a, peer_id b) -> task<void> {
        scope running;
        for (int i = 0; i < 16; ++i) running.spawn((*each)(i % 2 == 0 ? a : b, i, &right));
        co_await running.join();
    };
    std::thread back([&] { peers[1].run(all(&work, peers.id(0), peers.id(2))); });
    peers[0].run(all(&work, peers.id(1), peers.id(2)));
    back.join();
    CHECK(right == 2 * 16 * 10 * 2);
}

TEST_CASE("a large call that is given up at any moment harms no other", "[call][large]") {
    group peers(2);
    const peer_id to = peers.id(1);
    const bool asks = GENERATE(false, true);
    int in_time = 0, late = 0;
    for (int i = 0; i < 120; ++i) {
        const auto patience_us = std::chrono::microseconds(100 + i * i * 2);
        outcome o;
        if (asks) {
            o = outcome_of(peers[0], remote(on(to, {.deadline = patience_us}), made, std::size_t{400'000}));
        } else {
            o = outcome_of(peers[0], remote(on(to, {.deadline = patience_us}), counted, ramp(400'000)));
        }
        CHECK((o.ended || o.code == errc::timed_out));
        ++(o.ended ? in_time : late);
        CHECK(peers[0].run(remote(on(to), small, i)) == i + 1);
    }
    CHECK(late > 0);
    CHECK(peers[0].run(remote(on(to), counted, ramp(100'000))) == 100'000);
    const call_statistics all = peers[1].call_statistics();
    CHECK(all.rejected(call_rejection::bad_parts) == 0);
    CHECK(peers[0].call_statistics().rejected(call_rejection::bad_parts) == 0);
}

TEST_CASE("a large call that is stopped ends, and others go on", "[call][large]") {
    group peers(2);
    const peer_id to = peers.id(1);
    for (int i = 0; i < 30; ++i) {
        peers[0].run([](peer_id id, int n) -> task<void> {
            auto large = remote(on(id), doubled, ramp(1'000'000));
            const auto sleep = [](std::chrono::microseconds d) -> task<void> { co_await schedule_after(d); };
            task<void> short_sleep = sleep(std::chrono::microseconds(n * 300));
            static_cast<void>(co_await when_any(std::move(large), std::move(short_sleep)));
        }(to, i));
        CHECK(peers[0].run(remote(on(to), small, i)) == i + 1);
    }
}

TEST_CASE("what the function throws ends a large call, and so does a refusal before all of it was sent", "[call][large]") {
    group peers(2);
    const outcome o = outcome_of(peers[0], remote(on(peers.id(1)), fails, ramp(500'000)));
    CHECK(o.message == "no such matrix");
    CHECK(peers[0].run(remote(on(peers.id(1)), small, 1)) == 2);
}

TEST_CASE("large calls end with their link", "[call][large]") {
    const bool asks = GENERATE(false, true);
    for (int i = 0; i < 6; ++i) {
        group peers(2);
        begun.reset();
        std::vector<outcome> ends(4);
        std::vector<std::thread> callers;
        for (std::size_t k = 0; k < ends.size(); ++k) {
            callers.emplace_back([&, k] {
                const auto loop = [](peer_id to, bool results) -> task<void> {
                    for (;;) {
                        if (results) {
                            static_cast<void>(co_await remote(on(to), made, std::size_t{700'000}));
                        } else {
                            static_cast<void>(co_await remote(on(to), counted, ramp(700'000)));
                        }
                    }
                };
                ends[k] = outcome_of(peers[0], loop(peers.id(1), asks));
            });
        }
        CHECK(begun.reaches(4 + i));
        peers.destroy(1);
        for (std::thread& t : callers) t.join();
        for (const outcome& o : ends) {
            CHECK_FALSE(o.ended);
            INFO(o.text);
            CHECK((o.code == errc::peer_lost || o.code == errc::link_lost || o.code == errc::unreachable || o.code == errc::unknown_peer));
        }
    }
}

TEST_CASE("large values with other ways to call", "[call][large]") {
    group peers(3);
    const peer_id to = peers.id(1);
    SECTION("at most once") {
        const call_options once{.retries = 2, .target = to, .at_most_once = true};
        CHECK(peers[0].run(remote(once, doubled, std::vector<double>(100'000, 1.5))) == std::vector<double>(100'000, 3.0));
    }
    SECTION("told") {
        told_bytes.reset();
        peers[0].run(tell(on(to), told, ramp(100'000)));
        CHECK(told_bytes.reaches(100'000));
    }
    SECTION("on every peer") {
        const std::vector<peer_id> ids{peers.id(0), peers.id(1), peers.id(2)};
        const auto each = peers[0].run(on_every(ids, counted, ramp(200'000)));
        REQUIRE(each.size() == 3);
        for (const auto& r : each) CHECK(r.value() == 200'000);
    }
    SECTION("with a stream for a result") {
        const std::size_t total = peers[0].run([](peer_id id) -> task<std::size_t> {
            stream<std::size_t> all = remote(on(id), sizes, ramp(100'000), std::size_t{10});
            std::size_t n = 0;
            while (const std::optional<std::size_t> each = co_await all.next()) {
                n += *each;
            }
            co_return n;
        }(to));
        CHECK(total == 100'000);
    }
    SECTION("statistics count all of it") {
        CHECK(peers[0].run(remote(on(to), counted, ramp(100'000))) == 100'000);
        CHECK(peers[1].drain(patience));
        const call_statistics served = peers[1].call_statistics();
        const function_statistics* const f = served.find(expose<counted>::entry.readable_name());
        REQUIRE(f != nullptr);
        CHECK(f->served.bytes_in >= 800'000);
        const call_statistics here = peers[0].call_statistics();
        REQUIRE(here.find(expose<counted>::entry.readable_name()) != nullptr);
        CHECK(here.find(expose<counted>::entry.readable_name())->made.bytes_out >= 800'000);
    }
}

namespace {

struct sender_of_parts : victim_and_stranger {
    sender_of_parts() {
        REQUIRE(connect());
        begun.reset();
    }
    static frame_header parted(std::uint32_t slot) {
        frame_header h = call_header(slot, expose<counted>::entry.index);
        h.flags = wire::in_parts;
        return h;
    }
    static frame_header part(std::uint32_t slot) { return of(frame_kind::part, slot, wire::of_argument); }
    /// Says that a vector of so many numbers follows, in so many bytes.
    static byte_buffer announced(std::uint64_t numbers, std::uint64_t bytes) {
        byte_buffer body;
        byte_writer writer(body);
        writer.varint(numbers);
        writer.number(bytes);
        return body;
    }
};

}  // namespace

TEST_CASE("a stranger's large values are taken as announced, or not at all", "[call][large][hostile]") {
    sender_of_parts h;
    const std::string bytes(80'000, 'a');
    SECTION("as they should be") {
        REQUIRE(h.other->send(h.parted(0), h.announced(20'000, 160'000)));
        REQUIRE(h.other->send(h.part(0), as_bytes_view(bytes)));
        REQUIRE(h.other->send(h.part(0), as_bytes_view(bytes)));
        const std::optional<answer> a = h.other->next();
        REQUIRE(a);
        CHECK(a->header.kind == frame_kind::reply);
        CHECK(wire::decode<std::size_t>(a->body) == 20'000);
    }
    SECTION("for a slot that was never granted, and a function that nobody has") {
        frame_header call = h.parted(1'000'000);
        call.function = UINT32_MAX;
        REQUIRE(h.other->send(call, h.announced(10'000, 80'000)));
        CHECK_THAT(h.other->end(), Catch::Contains("slot 1000000"));
        CHECK(h.rejected(call_rejection::bad_slot) == 1);
    }
    SECTION("a part of nothing") {
        REQUIRE(h.other->send(h.part(0), as_bytes_view(bytes)));
        CHECK_THAT(h.other->end(), Catch::Contains("a chunk of an unknown large value"));
        CHECK(h.rejected(call_rejection::bad_parts) == 1);
    }
    SECTION("more than announced") {
        REQUIRE(h.other->send(h.parted(0), h.announced(10'000, 80'000)));
        REQUIRE(h.other->send(h.part(0), as_bytes_view(bytes.substr(1))));
        REQUIRE(h.other->send(h.part(0), as_bytes_view("xx")));
        CHECK_THAT(h.other->end(), Catch::Contains("beyond the end"));
        CHECK(h.rejected(call_rejection::bad_parts) == 1);
        CHECK(begun.value() == 0);
    }
    SECTION("a part across the end of a value") {
        frame_header call = h.parted(0);
        call.function = expose<sum>::entry.index;
        byte_buffer body;
        byte_writer writer(body);
        writer.varint(10'000);
        writer.varint(0);
        writer.varint(80'000);
        writer.number(std::uint64_t{160'000});
        REQUIRE(h.other->send(call, body));
        REQUIRE(h.other->send(h.part(0), as_bytes_view(std::string(160'000, 'a'))));
        CHECK_THAT(h.other->end(), Catch::Contains("a part of 160000 bytes of a large value that wants 80000"));
    }
    SECTION("more than anybody takes") {
        const std::uint64_t much = GENERATE(std::uint64_t{0}, std::uint64_t{1} << 40, UINT64_MAX);
        REQUIRE(h.other->send(h.parted(0), h.announced(much / 8, much)));
        CHECK_THAT(h.other->end(), Catch::Contains("bytes of large values"));
        CHECK(h.rejected(call_rejection::bad_parts) == 1);
    }
    SECTION("without saying how much") {
        REQUIRE(h.other->send(h.parted(0), as_bytes_view("abc")));
        CHECK_THAT(h.other->end(), Catch::Contains("bytes of large values"));
    }
    SECTION("told, or not to run twice") {
        frame_header call = h.parted(0);
        call.flags = static_cast<std::uint8_t>(call.flags | GENERATE(wire::call_told, wire::call_once));
        REQUIRE(h.other->send(call, h.announced(10'000, 80'000)));
        CHECK_THAT(h.other->end(), Catch::Contains("one-way or at-most-once"));
    }
    SECTION("fewer than its arguments want: that call fails, its parts are dropped, and the link goes on") {
        REQUIRE(h.other->send(h.parted(0), h.announced(20'000, 80'000)));
        std::optional<answer> a = h.other->next();
        REQUIRE(a);
        CHECK(read_failure(a->body).code == errc::bad_message);
        REQUIRE(h.other->send(h.part(0), as_bytes_view(bytes)));
        frame_header call = call_header(1, expose<small>::entry.index);
        byte_buffer seven;
        wire::encode(seven, 7);
        REQUIRE(h.other->send(call, seven));
        REQUIRE((a = h.other->next()));
        CHECK(wire::decode<int>(a->body) == 8);
        CHECK(begun.value() == 0);
    }
    SECTION("for a function without large arguments") {
        frame_header call = h.parted(0);
        call.function = expose<small>::entry.index;
        byte_buffer body;
        wire::encode(body, 7);
        byte_writer(body).number(std::uint64_t{80'000});
        REQUIRE(h.other->send(call, body));
        const std::optional<answer> a = h.other->next();
        REQUIRE(a);
        CHECK(read_failure(a->body).code == errc::bad_message);
        REQUIRE(h.other->send(h.part(0), as_bytes_view(bytes)));
        CHECK(h.other->is_up());
    }
    SECTION("announced, and cancelled: the slot can be used again") {
        for (int i = 0; i < 3; ++i) {
            REQUIRE(h.other->send(h.parted(0), h.announced(20'000, 160'000)));
            REQUIRE(h.other->send(h.part(0), as_bytes_view(bytes)));
            REQUIRE(h.other->send(h.of(frame_kind::cancel, 0)));
            const std::optional<answer> a = h.other->next();
            REQUIRE(a);
            CHECK(a->header.kind == frame_kind::failure);
            CHECK(read_failure(a->body).kind == failure_kind::stopped);
        }
        CHECK(begun.value() == 0);
    }
    SECTION("announced, and never sent: nothing hangs when the link ends, or the peer") {
        REQUIRE(h.other->send(h.parted(0), h.announced(20'000, 160'000)));
        REQUIRE(h.other->send(h.part(0), as_bytes_view(bytes)));
        REQUIRE(h.other->send(call_header(1, expose<small>::entry.index), as_bytes_view(std::string(4, 'a'))));
        REQUIRE(h.other->next());
        if (GENERATE(false, true)) h.other.reset();
        h.victim.reset();
        CHECK(begun.value() == 0);
    }
}

TEST_CASE("a stranger's large results are taken as announced, or not at all", "[call][large][hostile]") {
    sender_of_parts h;
    const peer_id to = h.other->id();
    const std::string bytes(80'000, 'a');
    outcome o;
    std::thread caller([&] { o = outcome_of(*h.victim, remote(on(to), made, std::size_t{10'000})); });
    const std::optional<answer> call = h.other->next();
    REQUIRE(call);
    frame_header reply = call->header;
    reply.kind = frame_kind::reply;
    reply.flags = wire::in_parts;
    frame_header part = reply;
    part.kind = frame_kind::part;
    part.flags = 0;
    const auto announce = [&](std::uint64_t numbers, std::uint64_t size) {
        return h.other->send(reply, sender_of_parts::announced(numbers, size));
    };
    SECTION("as they should be") {
        REQUIRE(announce(10'000, 80'000));
        REQUIRE(h.other->send(part, as_bytes_view(bytes)));
        caller.join();
        CHECK(o.ended);
    }
    SECTION("one that does not decode fails the call, and its parts are dropped") {
        REQUIRE(announce(9'999, 80'000));
        caller.join();
        CHECK(o.code == errc::bad_message);
        REQUIRE(h.other->send(part, as_bytes_view(bytes)));
        CHECK(h.other->is_up());
    }
    SECTION("a part without its reply") {
        REQUIRE(h.other->send(part, as_bytes_view(bytes)));
        CHECK_THAT(h.other->end(), Catch::Contains("a chunk of an unknown large value"));
        caller.join();
        CHECK_FALSE(o.ended);
    }
    SECTION("a second reply while the first one's parts come") {
        REQUIRE(announce(10'000, 80'000));
        frame_header again = reply;
        again.flags = 0;
        REQUIRE(h.other->send(again));
        CHECK_THAT(h.other->end(), Catch::Contains("still arriving"));
        caller.join();
        CHECK_FALSE(o.ended);
    }
    SECTION("half of it, and then the end of the link") {
        REQUIRE(announce(10'000, 80'000));
        REQUIRE(h.other->send(part, as_bytes_view(bytes.substr(0, 40'000))));
        h.other.reset();
        caller.join();
        CHECK_FALSE(o.ended);
    }
}

}  // namespace covey_test_large_values
