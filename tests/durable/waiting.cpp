// Pops that time out or lose a race.
#include <covey/durable.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <array>
#include <string>

namespace covey_test_durable::waiting {

using namespace std::chrono_literals;
using numbers = covey::durable::queue<int>;

/// Returns how many items of each queue came in order, each in its first delivery.
covey::task<std::array<int, 2>> pop_all(numbers a, numbers b, int count) {
    std::array<int, 2> next{};
    for (int wait = 0, misses = 0; misses < 2000 && next[0] + next[1] < count; ++wait, ++misses) {
        // The limit grows until a pop fits into it, however slow the build is.
        const std::chrono::microseconds limit(wait % 20 * 20 * (1 + misses / 10));
        try {
            const auto first = co_await covey::timeout(covey::when_any(a.pop(24h), b.pop(24h)), limit);
            const auto& got = first.index() == 0 ? std::get<0>(first) : std::get<1>(first);
            if (got.value != next[first.index()] || got.delivery != 1) break;
            ++next[first.index()];
            misses = 0;
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::timed_out) throw;
        }
    }
    co_return next;
}

TEST_CASE("a pop that times out or loses a race hides no item", "[waits]") {
    const covey_test::temporary_directory folder;
    covey_test_call::group peers(2);
    const std::string& location = folder.path();
    const numbers a = peers[0].run(numbers::open("a", {.location = location, .token = 1}));
    const numbers b = peers[1].run(numbers::open("b", {.location = location, .token = 1}));
    for (int i = 0; i < 20; ++i) {
        peers[0].run(a.push(i));
        peers[1].run(b.push(i));
    }
    CHECK(peers[0].run(pop_all(a, b, 40)) == std::array{20, 20});
}

}  // namespace covey_test_durable::waiting
