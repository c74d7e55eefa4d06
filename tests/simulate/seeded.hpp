#pragma once

#include <covey/sim.hpp>

#include <catch2/catch.hpp>

#include <cstdint>
#include <cstdlib>

namespace covey_test {

/// Checks a job with the usual number of seeds, a quarter of them under a sanitizer, or COVEY_SIM_SEEDS.
template <covey::sim::job_function F>
void check_seeds(std::uint64_t usual, F job, covey::sim::check_options options) {
    const char* const asked = std::getenv("COVEY_SIM_SEEDS");  // NOLINT(concurrency-mt-unsafe): no other thread runs
    options.seeds = asked != nullptr ? std::strtoull(asked, nullptr, 10) : COVEY_SANITIZED != 0 ? usual / 4 : usual;
    const covey::sim::check_result result = covey::sim::check(job, options);
    INFO(result.report);
    CHECK(result);
}

}  // namespace covey_test
