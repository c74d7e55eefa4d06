// on_every and map_reduce under faults.
#include <covey/covey.hpp>

#include <simulate/seeded.hpp>
#include <support/map_simulation.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <numeric>

namespace covey_test_simulate_fan_out {

using namespace covey;
using namespace std::chrono_literals;

task<void> wait_a_while() { co_await schedule_after(5s); }

int thrown = 0;

task<int> call_all_peers(peer& self) {
    const std::vector<member> members = self.members();
    const auto outcomes = co_await try_on_every(members, fn<wait_a_while>);
    if (outcomes.size() != members.size()) co_return 1;
    try {
        const auto results = co_await on_every(members, fn<wait_a_while>);
        co_return std::all_of(results.begin(), results.end(), [](const auto& each) { return each.has_value(); }) ? 0 : 1;
    } catch (const error&) {
        ++thrown;
    }
    co_return 0;
}

TEST_CASE("on_every returns only if every call has, and try_on_every always", "[simulate][fan_out]") {
    thrown = 0;
    covey_test::check_seeds(40, call_all_peers, {});
    CHECK(thrown > 0);
}

task<std::string> spell(int input) {
    co_await schedule_after(mix64(static_cast<std::uint64_t>(input)) % 500 * 1ms);
    co_return std::to_string(input) + ' ';
}

std::vector<int> numbers_below(int count) {
    std::vector<int> all(static_cast<std::size_t>(count));
    std::iota(all.begin(), all.end(), 0);
    return all;
}

task<int> concatenate(int count) {
    const std::vector<int> inputs = numbers_below(count);
    std::string expected;
    for (const int each : inputs) expected += std::to_string(each) + ' ';
    const std::string text = co_await map_reduce(inputs, fn<spell>, std::string(), std::plus<>());
    co_return text == expected ? 0 : 1;
}

TEST_CASE("map_reduce combines in the order of its inputs", "[simulate][fan_out]") {
    covey_test::check_seeds(40, [](peer&) { return concatenate(60); }, {});
    covey_test::map_simulation many(34);
    CHECK(many.start(concatenate(3000)).finish() == 0);
}

int finished = 0;

task<int> count_unless_first(int input) {
    co_await schedule_after(input == 0 ? 100s : 10ms);
    co_return ++finished;
}

TEST_CASE("a slow input of map_reduce does not hold up the others", "[simulate][fan_out]") {
    finished = 0;
    covey_test::map_simulation mesh(3);
    const std::vector<int> inputs = numbers_below(5000);
    const auto keep_first = [](int kept, int next) { return kept != 0 ? kept : next; };
    CHECK(mesh.start(map_reduce(inputs, fn<count_unless_first>, 0, keep_first)).finish() == 5000);
}

}  // namespace covey_test_simulate_fan_out
