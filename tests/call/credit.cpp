// The pacing of streams, without any stream: random readers and writers that never stall, never owe more than one item.
#include <covey/call/detail/credit.hpp>
#include <covey/call/detail/credit_gate.hpp>

#include <covey/core/random.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/timeout.hpp>

#include <catch2/catch.hpp>

#include <atomic>
#include <deque>

namespace covey_test_credit {

using namespace covey;
using namespace std::chrono_literals;
using detail::credit_account;
using detail::credit_gate;
using detail::credit_window;
using detail::stream_credit;

TEST_CASE("an account holds what was granted, and owes at most one item", "[call][credit]") {
    credit_account a;
    CHECK_FALSE(a.may_send());
    REQUIRE(a.grant({.items = 2, .bytes = 100}));
    CHECK(a.may_send());
    a.spend(99);
    CHECK(a.may_send());
    a.spend(1'000'000);
    CHECK_FALSE(a.may_send());
    REQUIRE(a.grant({.items = 5, .bytes = 999'999}));
    CHECK_FALSE(a.may_send());  // the debt is paid first: 0 bytes are left
    REQUIRE(a.grant({.items = 0, .bytes = 1}));
    CHECK(a.may_send());
}

TEST_CASE("no account holds more than the bounds", "[call][credit]") {
    credit_account a;
    CHECK_FALSE(a.grant({.items = stream_credit::items_max + 1, .bytes = 1}));
    CHECK_FALSE(a.grant({.items = UINT32_MAX, .bytes = 1}));
    CHECK_FALSE(a.grant({.items = 1, .bytes = stream_credit::bytes_max + 1}));
    CHECK_FALSE(a.grant({.items = 1, .bytes = UINT64_MAX}));
    CHECK_FALSE(a.grant({.items = 1, .bytes = std::uint64_t{1} << 63}));
    CHECK_FALSE(a.may_send());
    REQUIRE(a.grant({.items = stream_credit::items_max, .bytes = stream_credit::bytes_max}));
    CHECK_FALSE(a.grant({.items = 1, .bytes = 0}));
    CHECK_FALSE(a.grant({.items = 0, .bytes = 1}));
    a.spend(1);
    CHECK(a.grant({.items = 1, .bytes = 1}));
}

TEST_CASE("an item of any size is granted again, as a whole", "[call][credit]") {
    const stream_credit usual{stream_credit::items_usual, stream_credit::bytes_usual};
    for (const std::uint64_t bytes : {std::uint64_t{1} << 20, std::uint64_t{1} << 30, (std::uint64_t{1} << 32) - 1}) {
        credit_window reader(usual);
        credit_account writer;
        REQUIRE(writer.grant(usual));
        for (int i = 0; i < 5; ++i) {
            writer.spend(bytes);
            REQUIRE(reader.arrived(bytes));
            CHECK_FALSE(writer.may_send());
            const stream_credit again = reader.consumed(bytes);
            CHECK(again == stream_credit{.items = 1, .bytes = bytes});
            REQUIRE(writer.grant(again));
            REQUIRE(writer.may_send());
        }
    }
}

TEST_CASE("a window takes what it granted, and grants again by halves", "[call][credit]") {
    credit_window w({.items = 4, .bytes = 100});
    for (int i = 0; i < 4; ++i) REQUIRE(w.arrived(10));
    CHECK_FALSE(w.arrived(10));
    CHECK(w.consumed(10) == stream_credit{});
    CHECK(w.consumed(10) == stream_credit{.items = 2, .bytes = 20});
    REQUIRE(w.arrived(70));  // of 80 bytes
    REQUIRE(w.arrived(5));
    CHECK_FALSE(w.arrived(1));
    CHECK(w.consumed(50) == stream_credit{.items = 1, .bytes = 50});
}

TEST_CASE("writer and reader never both wait, and the reader never keeps more than its window and one item", "[call][credit]") {
    random_source random(77);
    for (int round = 0; round < 300; ++round) {
        stream_credit whole{.items = static_cast<std::uint32_t>(1 + random.below(20)), .bytes = 1 + random.below(500)};
        const std::uint64_t size_most = 1 + random.below(random.chance(0.3) ? 2000 : 50);
        credit_account writer;
        credit_window reader(whole);
        REQUIRE(writer.grant(whole));
        std::deque<std::size_t> on_the_way;
        std::deque<std::size_t> kept;
        std::deque<stream_credit> coming_back;
        std::uint64_t kept_bytes = 0;
        std::uint64_t sent = 0;
        for (int step = 0; step < 2000; ++step) {
            switch (random.below(4)) {
                case 0:
                    if (writer.may_send()) {
                        on_the_way.push_back(random.below(size_most + 1));
                        writer.spend(on_the_way.back());
                        ++sent;
                    }
                    break;
                case 1:
                    if (!on_the_way.empty()) {
                        // Only what was owed before this one counts: the last one may be larger.
                        REQUIRE(kept_bytes < whole.bytes + size_most);
                        REQUIRE(reader.arrived(on_the_way.front()));
                        kept.push_back(on_the_way.front());
                        kept_bytes += kept.back();
                        on_the_way.pop_front();
                        REQUIRE(kept.size() <= whole.items);
                        REQUIRE(kept_bytes < whole.bytes + size_most);
                    }
                    break;
                case 2:
                    if (!kept.empty()) {
                        kept_bytes -= kept.front();
                        stream_credit again = reader.consumed(kept.front());
                        if (again.items != 0 && round % 2 == 1 && random.chance(0.1)) again = reader.widen(again, {50, 1500});
                        whole = reader.size();
                        REQUIRE((whole.items <= 50 && whole.bytes <= 1500));
                        kept.pop_front();
                        if (again.items != 0) coming_back.push_back(again);
                    }
                    break;
                default:
                    if (!coming_back.empty()) {
                        REQUIRE(writer.grant(coming_back.front()));
                        coming_back.pop_front();
                    }
            }
            // Nothing under way, nothing to read: then the writer may write.
            if (on_the_way.empty() && kept.empty() && coming_back.empty()) REQUIRE(writer.may_send());
        }
        CHECK(sent > 10);
    }
}

TEST_CASE("a gate lets through as many as were granted", "[call][credit]") {
    pool workers(pool_options{.threads = 2});
    credit_gate gate;
    std::atomic<int> sent{0};
    const auto write = [](credit_gate& g, std::atomic<int>& n, int items) -> task<void> {
        for (int i = 0; i < items; ++i) {
            co_await g.wait();
            g.spend(1);
            ++n;
        }
    };
    const auto all = [&]() -> task<void> {
        scope s;
        s.spawn(write(gate, sent, 5000));
        for (int granted = 0; granted < 5000; granted += 5) {
            // No more than a stream may have, however slow the writer is.
            while (granted - sent.load() > 500) co_await schedule();
            CHECK(gate.grant({.items = 5, .bytes = 5}));
        }
        co_await s.join();
    };
    sync_wait(workers, all());
    CHECK(sent == 5000);

    const auto waits_in_vain = [](credit_gate& g) -> task<void> { co_await g.wait(); };
    try {
        sync_wait(workers, timeout(waits_in_vain(gate), 5ms));
        FAIL("it went through");
    } catch (const error& e) {
        CHECK(e.code() == errc::timed_out);
    }
    CHECK_FALSE(gate.grant({.items = UINT32_MAX, .bytes = 0}));
}

}  // namespace covey_test_credit
