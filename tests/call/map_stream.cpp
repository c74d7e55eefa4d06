// The range functions with a stream of inputs.
#include <covey/call/map.hpp>
#include <covey/place/reduce.hpp>

#include <call/support.hpp>

namespace covey_test_map_stream {

using namespace covey;
using namespace covey_test_call;

counter in_flight;

stream<int> inputs(int count, bool fails) {
    for (int i = 0; i < count; ++i) {
        co_await schedule();
        in_flight.add();
        co_yield i;
    }
    if (fails) throw error(errc::bad_address, "the input failed");
}

int twice(int n) {
    in_flight.add(-1);
    return 2 * n;
}

task<int> sum_as_completed(stream<int> from) {
    int sum = 0;
    auto results = map_as_completed(std::move(from), fn<twice>);
    while (const auto each = co_await results.next()) sum += each->second;
    co_return sum;
}

TEST_CASE("map reads a stream as calls are made, and reports its error", "[call][map]") {
    group peers(2);
    peer& self = peers[0];
    const std::vector<int> results = self.run(covey::map(inputs(100, false), fn<twice>, {.in_flight = 4}));
    REQUIRE(results.size() == 100);
    for (std::size_t i = 0; i < results.size(); ++i) CHECK(results[i] == 2 * static_cast<int>(i));
    CHECK(in_flight.most() <= 4);
    CHECK(self.run(try_map(inputs(0, false), fn<twice>)).empty());
    CHECK(self.run(map_reduce(inputs(10, false), fn<twice>, 0, std::plus{})) == 90);
    CHECK(self.run(covey::reduce(inputs(10, false), 0, std::plus{}, {}, 4)) == 45);
    CHECK(self.run(sum_as_completed(remote(on(peers.id(1)), fn<inputs>, 10, false))) == 90);
    CHECK(outcome_of(self, try_map(inputs(5, true), fn<twice>)).code == errc::bad_address);
    CHECK(outcome_of(self, sum_as_completed(inputs(5, true))).code == errc::bad_address);
}

}  // namespace covey_test_map_stream
