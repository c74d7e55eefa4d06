// Objects over several cards, through relays, and in ranges.
#include "fake_cards.hpp"

#include <covey/core/random.hpp>
#include <covey/fabric/detail/card_choice.hpp>
#include <covey/object/carrier.hpp>
#include <covey/object/range.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <array>
#include <atomic>
#include <bit>
#include <cstring>
#include <future>
#include <thread>

namespace covey_test_fabric_carrying {

using namespace covey;
using namespace std::chrono_literals;
using covey_test_call::group;
using bytes = std::vector<std::uint8_t>;

constexpr std::size_t mib = std::size_t{1} << 20;

/// Pages differ from each other, and no two offsets in a page look alike.
bytes pattern(std::size_t size) {
    constexpr std::size_t page = 4093;
    random_source random(1);
    bytes first(page), all(size);
    for (std::uint8_t& each : first) each = static_cast<std::uint8_t>(random.below(256));
    for (std::size_t at = 0; at < size; at += page) {
        std::memcpy(first.data(), &at, sizeof at);
        std::memcpy(&all[at], first.data(), std::min(page, size - at));
    }
    return all;
}
task<byte_object> make(std::size_t size) { co_return co_await put(pattern(size)); }
task<bool> is_intact(byte_object data) {
    const auto view = co_await data.get();
    co_return std::memcmp(view->data(), pattern(view->size()).data(), view->size()) == 0;
}
/// Returns the first peer's handle of a new object of the second.
byte_object make_elsewhere(group& peers, std::size_t size) { return peers[0].run(remote(on(peers.id(1)), fn<make>, size)); }

std::atomic<const byte_object*> g_passed{nullptr};
byte_object passed() { return *g_passed.load(); }
/// Returns another peer's handle of the same object.
byte_object handle_at(group& peers, std::size_t index, const byte_object& own) {
    g_passed = &own;
    return peers[index].run(remote(on(own.owner()), fn<passed>));
}

fake_cards::card card(const char* name, std::size_t gigabits = 400) {
    return {.provider = "verbs;ofi_rxm", .device = name, .bits_per_second = gigabits * 1'000'000'000};
}
void check_no_fallback(const peer& reader, std::uint64_t reads) {
    const rdma_statistics counted = reader.rdma_statistics();
    CHECK(counted.reads == reads);
    for (const rdma_fallback& each : counted.fallbacks) FAIL_CHECK(each.reason << ": " << each.message);
}

TEST_CASE("cards are paired by subnet and name, the nearest first", "[fabric]") {
    using pairs = std::vector<detail::card_pair>;
    using others = std::vector<detail::other_card>;
    const detail::subnet loopback("127.0.0.1");
    const std::vector<detail::own_card> own{{"a", loopback, 0}, {"b", loopback, 1}};
    CHECK(detail::pair_cards(own, others{{"b", "127.0.0.3"}, {"a", "127.0.0.2"}}, 0) == pairs{{0, 1}, {1, 0}});
    CHECK(detail::pair_cards(own, others{{"x", "127.0.0.2"}, {"y", "127.0.0.3"}}, 1) == pairs{{1, 0}, {0, 1}});
    CHECK(detail::pair_cards(own, others{{"x", "192.0.2.1"}, {"y", "127.0.0.3"}}, 1) == pairs{{1, 1}});
    CHECK(detail::pair_cards(own, others{{"x", "192.0.2.1"}, {"b", "192.0.2.2"}}, 0) == pairs{{1, 1}});
    CHECK(detail::pair_cards(own, others{{"x", "192.0.2.1"}, {"y", "192.0.2.2"}}, 1) == pairs{{0, 0}});
}

TEST_CASE("a transfer is divided between the fastest cards, or the named ones", "[fabric][object]") {
    const std::string named = GENERATE("", "b, c");
    const fake_cards::host host({card("a", 25), card("b"), card("c"), card("d")});
    group peers(2, {.rdma_device = named});
    CHECK(peers[0].run(is_intact(make_elsewhere(peers, 12 * mib + 5))));
    check_no_fallback(peers[0], 1);
    const std::size_t cards = named.empty() ? 3 : 2;
    for (std::size_t i = 0; i < host.cards.size(); ++i) {
        const std::size_t expected = i >= 1 && i <= cards ? 12 * mib / cards : 0;
        CHECK(host.read_bytes.at(i) + 16 > expected);
        CHECK(host.read_bytes.at(i) < expected + 16);
    }
    CHECK(host.read_bytes[1] + host.read_bytes[2] + host.read_bytes[3] == 12 * mib + 5);
}

TEST_CASE("the other cards finish a transfer once a failed one cannot write any more", "[fabric][object][waits]") {
    fake_cards::host host({card("a"), card("b"), card("c")});
    group peers(2);
    const bool is_silent = GENERATE(false, true);
    (is_silent ? host.silent_card : host.failing_card) = 1;
    CHECK(peers[0].run(is_intact(make_elsewhere(peers, 9 * mib + 1))));
    CHECK(host.pending_writes() == 0);
    check_no_fallback(peers[0], 1);
}

task<std::vector<bool>> all_results(std::vector<task<bool>> all) { co_return co_await when_all(std::move(all)); }

TEST_CASE("a broadcast stays on RDMA, also from disk, and leaves nothing pinned", "[fabric][object]") {
    const fake_cards::host host({card("a")});
    group peers(5);
    const byte_object data = peers[0].run(make(GENERATE(2 * mib, 33 * mib)));
    if (GENERATE(false, true)) REQUIRE(peers[0].run(spill(data)));
    std::vector<task<bool>> readers;
    for (std::size_t i = 1; i < 5; ++i) readers.push_back(remote(on(peers.id(i)), fn<is_intact>, data));
    const std::vector<bool> are_intact = peers[0].run(all_results(std::move(readers)));
    CHECK(are_intact == std::vector<bool>(4, true));
    for (std::size_t i = 1; i < 5; ++i) check_no_fallback(peers[i], 1);
    const auto end = std::chrono::steady_clock::now() + covey_test::limit(30s);
    while (host.regions != 0 && std::chrono::steady_clock::now() < end) std::this_thread::sleep_for(10ms);
    CHECK(host.regions == 0);
}

/// Copies within this process. Of the original, it delivers only the first run until it is opened.
class gated_carrier final : public carrier {
public:
    std::string name() const override { return "gated"; }
    shared share(std::span<std::byte> memory) override {
        const auto where = std::bit_cast<std::array<std::byte, sizeof(std::byte*)>>(memory.data());
        return {{where.begin(), where.end()}, nullptr};
    }
    task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void>) override {
        const std::byte* from = nullptr;
        std::memcpy(static_cast<void*>(&from), where.data(), sizeof from);
        const std::uintptr_t offset = std::bit_cast<std::uintptr_t>(from) - std::bit_cast<std::uintptr_t>(original.data());
        const bool is_relayed = offset >= original.size();
        if (!is_relayed && offset != 0) co_await opened.wait();
        std::memcpy(to.data(), from, to.size());
        (is_relayed ? has_relayed : has_begun).set();
    }

    std::span<const std::uint8_t> original;
    event opened, has_begun, has_relayed;
};
task<void> happening(event* what) { co_await what->wait(); }
task<void> read_until(byte_object data, event* what) { co_await when_any(is_intact(std::move(data)), happening(what)); }

TEST_CASE("a reader serves its first run while the rest arrives, and its own readers survive its end", "[fabric][object]") {
    const auto by = std::make_shared<gated_carrier>();
    carrier::set(by);
    {
        group peers(3);
        const byte_object own = peers[1].run(make(32 * mib));
        const auto view = peers[1].run(own.get());
        by->original = *view;
        const bool is_cancelled = GENERATE(false, true);
        event never;
        const auto run_on = [&](std::size_t i, auto work) {
            return std::async(std::launch::async, [&peers, i, work = std::move(work)]() mutable { return peers[i].run(std::move(work)); });
        };
        const byte_object first = handle_at(peers, 0, own), second = handle_at(peers, 2, own);
        std::future<void> relay = run_on(0, read_until(first, is_cancelled ? &by->has_relayed : &never));
        peers[1].run(happening(&by->has_begun));
        std::future<bool> reader = run_on(2, is_intact(second));
        CHECK_NOTHROW(peers[1].run(timeout(happening(&by->has_relayed), covey_test::limit(30s))));
        if (is_cancelled) relay.wait();
        by->opened.set();
        CHECK(reader.get());
        relay.get();
        check_no_fallback(peers[2], 1);
    }
    carrier::set(nullptr);
}

/// Seeded ranges, which may overlap or be empty, and their buffers. Some buffers are adjacent.
struct scattered {
    scattered(std::size_t object_size, std::uint64_t seed) : memory(24 * mib, 0xee), expected(memory) {
        const bytes all = pattern(object_size);
        random_source random(seed);
        for (std::size_t i = 0, at = 0; i < 400; ++i) {
            const std::size_t size = i == 7 ? 5 * mib : i % 50 == 0 ? 0 : random.below(32768);
            const std::size_t offset = i == 8 ? object_size - size : random.below(object_size - size);
            ranges.push_back({offset, std::as_writable_bytes(std::span(memory).subspan(at, size))});
            std::memcpy(&expected[at], all.data() + offset, size);
            total += size;
            at += size + random.below(3) * 3000;
        }
    }
    bool is_right() const { return memory == expected; }

    bytes memory, expected;
    std::vector<object_range> ranges;
    std::size_t total = 0;
};

TEST_CASE("many ranges reach the caller's buffers, and nothing else is transferred", "[fabric][object]") {
    constexpr std::size_t size = 40 * mib + 11;
    const std::string way = GENERATE("rdma", "spilled", "failing", "link");
    CAPTURE(way);
    fake_cards::host host({card("a"), card("b")});
    group peers(2, {.rdma_device = way == "link" ? "none" : way == "failing" ? "a" : ""});
    const byte_object own = peers[1].run(make(size)), data = handle_at(peers, 0, own);
    if (way == "spilled") REQUIRE(peers[1].run(spill(own)));
    if (way == "failing") host.failing_card = 0;
    scattered some(size, way.size());
    peers[0].run(read_ranges(data, some.ranges));
    CHECK(some.is_right());
    CHECK_FALSE(data.is_here());
    const bool uses_rdma = way == "rdma" || way == "spilled";
    CHECK(host.read_bytes[0] + host.read_bytes[1] == (uses_rdma ? some.total : 0));
    CHECK(peers[0].rdma_statistics().fallback_count("read_failed") == (way == "failing" ? 1 : 0));

    scattered local(size, 1);
    peers[1].run(read_ranges(own, local.ranges));
    CHECK(local.is_right());
}

TEST_CASE("a range outside the object is refused before anything is written", "[fabric][object]") {
    group peers(2, {.rdma_device = "none"});
    const byte_object data = make_elsewhere(peers, 100);
    std::vector<std::byte> to(20, std::byte{1});
    const std::vector<object_range> ranges{{0, std::span(to).first(10)}, {GENERATE(std::size_t{91}, SIZE_MAX), std::span(to).last(10)}};
    CHECK_THROWS_WITH(peers[0].run(read_ranges(data, ranges)), Catch::Contains("outside an object of 100 bytes"));
    CHECK(to == std::vector<std::byte>(20, std::byte{1}));
    CHECK_THROWS_AS(peers[0].run(read_ranges(byte_object(), {})), error);
}

TEST_CASE("a cancelled read of ranges ends only when no card can write to the buffers", "[fabric][object][waits]") {
    fake_cards::host host({fake_cards::card{GENERATE("verbs;ofi_rxm", "efa"), "card"}});
    group peers(2);
    const byte_object data = make_elsewhere(peers, 2 * mib);
    std::vector<std::byte> to(2 * mib);
    host.loses_reads = true;
    const auto cancel = [](task<void> reading, const fake_cards::host* cards) -> task<std::size_t> {
        const auto in_flight = [](const fake_cards::host* of) -> task<void> {
            while (of->pending_writes() == 0) co_await schedule_after(5ms);
        };
        const auto first = co_await when_any(std::move(reading), in_flight(cards));
        co_return first.index();
    };
    CHECK(peers[0].run(cancel(read_ranges(data, {{0, to}}), &host)) == 1);
    CHECK(host.pending_writes() == 0);
}

}  // namespace covey_test_fabric_carrying
