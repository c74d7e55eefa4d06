#include <peerd/records/simulated_store.hpp>
#include <support/seeds.hpp>

#include <catch2/catch.hpp>

namespace covey_test_records_simulation {

struct no_daemon {};
using counter_store = simulated_store<no_daemon>;

TEST_CASE("simulated faults lose no acknowledged write, and no read misses one") {
    coverage seen;
    unsigned seeds = 0;
    covey_test::run_seeds(20, [&](std::uint64_t seed) {
        INFO("replay with COVEY_SIM_SEED=" << seed);
        REQUIRE_THAT(counter_store(seed, defect::none, seen).run(), Catch::Matchers::Equals(""));
        ++seeds;
    });
    if (seeds < 20) return;
    CHECK(std::min({seen.increments, seen.torn_writes, seen.failed_writes, seen.replaced_voters}) > 0);
}

TEST_CASE("the simulation's checker catches broken stores") {
    const defect flaw = GENERATE(defect::ignores_sync, defect::acknowledges_early, defect::creates_second_store);
    CAPTURE(flaw);
    CHECK_FALSE(find_violation<counter_store>(flaw).empty());
}

}  // namespace covey_test_records_simulation
