// Dataflow calls that have started, and wait for an input without holding a worker.
#include <covey/object/detail/flow_order.hpp>

#include <call/support.hpp>

#include <deque>

namespace covey_test_flow_backlog {

using namespace covey;
using detail::flow_ticket;

constexpr std::size_t count = 256;
constexpr std::uint64_t result_bytes = 64 << 10;

struct course {
    std::size_t most_started = 0;  // at one time
    std::size_t finished = 0;
};

/// Plays workers whose fetches are slow: they start every call that is released, and finish the oldest only when there is no other.
task<course> run_with_slow_fetches(bool is_coroutine) {
    const task_context& here = co_await get_context();
    const detail::flow_traits traits{.function = &count, .may_store = true, .is_coroutine = is_coroutine};
    std::deque<flow_ticket> calls;
    for (std::size_t i = 0; i < count; ++i) calls.emplace_back(here, traits, std::span<flow_ticket* const>(), nullptr);

    course seen;
    for (std::size_t started = 0; seen.finished < count; ++seen.finished) {
        while (started < count && calls[started].on_inputs_ready() && calls[started].try_start()) ++started;
        if (started == seen.finished) break;
        seen.most_started = std::max(seen.most_started, started - seen.finished);
        calls[seen.finished].finish(result_bytes);
    }
    co_return seen;
}

TEST_CASE("dataflow starts few calls while their inputs are fetched", "[dataflow]") {
    const unsigned threads = GENERATE(1U, 4U);
    covey_test_call::group peers(1, {}, threads);
    const course seen = peers[0].run(run_with_slow_fetches(false));
    CHECK(seen.finished == count);
    CHECK(seen.most_started >= std::size_t{4} * threads);
    CHECK(seen.most_started <= std::size_t{6} * threads);
}

TEST_CASE("started dataflow coroutines do not hold back others, for which they may wait", "[dataflow]") {
    covey_test_call::group peers(1);
    const course seen = peers[0].run(run_with_slow_fetches(true));
    CHECK(seen.finished == count);
    CHECK(seen.most_started == count);
}

}  // namespace covey_test_flow_backlog
