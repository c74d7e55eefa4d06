// What a peer believes about the workers of the others.
#include <covey/place/detail/push_ledger.hpp>

#include <catch2/catch.hpp>

namespace covey_test_push_ledger {

using namespace std::chrono_literals;
using covey::detail::push_ledger;
using covey::detail::push_source;
using covey::detail::push_state;

constexpr covey::peer_id one{1}, other{2};
constexpr covey::time_point start = covey::time_point{} + 1000s;
constexpr push_state taken{covey::wire::push_kind::prompt}, declined{covey::wire::push_kind::prompt, true};

TEST_CASE("a worker is free until it has a call, and again when that ends", "[place][steps]") {
    push_ledger ledger;
    CHECK(ledger.free_workers(one, 4, 1, start) == 4);
    ledger.on_pushed(one, 3, 3, start);
    CHECK(ledger.free_workers(one, 4, 1, start) == 1);
    ledger.on_end(one, &taken, {1s, 1s}, start + 1s);
    CHECK(ledger.free_workers(one, 4, 1, start + 1s) == 2);
}

TEST_CASE("a peer that declines some of its calls gets fewer for a while", "[place][steps]") {
    push_ledger ledger;
    ledger.on_pushed(one, 4, 4, start);
    for (const push_state& how : {declined, declined, declined, taken}) ledger.on_end(one, &how, {5ms, 5ms}, start + 5ms);
    CHECK(ledger.free_workers(one, 4, 1, start + 5ms) == 1);
    CHECK(ledger.free_workers(one, 4, 1, start + 1s) == 4);
}

TEST_CASE("a request that has crossed a push gets no second call for the same worker", "[place][steps]") {
    push_ledger ledger;
    ledger.on_pushed(one, 2, 2, start);
    CHECK(ledger.on_request(one, 3, start + 5ms).workers == 2);
    CHECK(ledger.on_request(one, 3, start + 6ms).workers == 0);  // now those calls are suspended
    ledger.on_stolen(one, 1, true, 7);
    CHECK(ledger.free_workers(one, 8, 7, start) == 0);
    CHECK(ledger.free_workers(one, 8, 8, start) == 5);
}

TEST_CASE("peers that always decline cost a bounded part of the time, and are tried again", "[place][steps]") {
    constexpr covey::duration delay = 3ms;
    push_ledger ledger;
    covey::duration lost{};
    covey::time_point now = start, last_try = start;
    for (; now < start + 60s; now += 1ms) {
        for (const covey::peer_id peer : {one, other}) {
            if (ledger.free_workers(peer, 1, 1, now) == 0) continue;
            ledger.on_pushed(peer, 1, 1, now);
            ledger.on_end(peer, &declined, {1s, delay}, now + delay);
            last_try = now += delay;
            lost += delay;
            CHECK(lost <= (now - start) / push_ledger::delay_factor + 2 * delay);
        }
    }
    CHECK(lost < 200ms);
    CHECK(now - last_try < push_ledger::max_avoidance + 100ms);
}

TEST_CASE("only calls that would wait longer than their way are surplus", "[place][steps]") {
    const push_source calls{.calls = 9, .mean = 100us, .local_workers = 2, .local_free = 1, .next_free = 100us};
    CHECK(calls.surplus(100us) == 8);
    CHECK(calls.surplus(101us) == 6);
    CHECK(calls.surplus(1ms) == 0);
    CHECK(calls.calls_ahead(3) == 1);  // ten calls for five workers
    CHECK(calls.calls_ahead(8) == 0);
    CHECK(push_source{.calls = 9, .mean = 9ms, .local_workers = 2, .local_free = 1}.calls_ahead(3) == 0);
}

}  // namespace covey_test_push_ledger
