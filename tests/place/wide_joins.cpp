// How many calls of a wide when_all are queued at a time.
#include <covey/task/when_all.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <vector>

namespace covey_test_wide_joins {

/// Only the peer's one worker uses it.
struct open_calls {
    int now = 0, most = 0;
};

int successor(int value) { return value + 1; }

covey::task<int> counted(open_calls* open, int value) {
    open->most = std::max(open->most, ++open->now);
    const int result = co_await covey::remote(covey::fn<successor>, value);
    --open->now;
    co_return result;
}

covey::task<std::vector<int>> call_all(open_calls* open, int count) {
    std::vector<covey::task<int>> calls;
    calls.reserve(static_cast<std::size_t>(count));
    for (int i = 0; i < count; ++i) calls.push_back(counted(open, i));
    co_return co_await covey::when_all(std::move(calls));
}

TEST_CASE("short calls of a wide when_all start before all of them are queued", "[place][busy]") {
    constexpr int count = COVEY_SANITIZED ? 20'000 : 400'000;
    covey_test_call::group peers(1);
    // A call during which the worker loses its CPU makes those that are queued next count as long. With a sanitizer, no call is short.
    int most = count;
    for (int attempt = 0; attempt < (COVEY_SANITIZED ? 1 : 8) && most >= count / 2; ++attempt) {
        open_calls open;
        const std::vector<int> results = peers[0].run(call_all(&open, count));
        int wrong = 0;
        for (int i = 0; i < count; ++i) wrong += results.at(static_cast<std::size_t>(i)) != i + 1 ? 1 : 0;
        CHECK(wrong == 0);
        most = open.most;
    }
    if (!COVEY_SANITIZED) CHECK(most < count / 2);
}

}  // namespace covey_test_wide_joins
