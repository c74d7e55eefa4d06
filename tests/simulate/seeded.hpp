#pragma once

#include <covey/sim.hpp>

#include <catch2/catch.hpp>

#include <cstdint>
#include <cstdlib>

namespace covey_test {

/// Returns the usual number of seeds, a quarter of them under a sanitizer, or COVEY_SIM_SEEDS.
inline std::uint64_t seed_count(std::uint64_t usual) {
    const char* const asked = std::getenv("COVEY_SIM_SEEDS");  // NOLINT(concurrency-mt-unsafe): no other thread runs
    return asked != nullptr ? std::strtoull(asked, nullptr, 10) : COVEY_SANITIZED != 0 ? usual / 4 : usual;
}

/// Checks a job with that many seeds.
template <covey::sim::job_function F>
void check_seeds(std::uint64_t usual, F job, covey::sim::check_options options) {
    options.seeds = seed_count(usual);
    const covey::sim::check_result result = covey::sim::check(job, options);
    INFO(result.report);
    CHECK(result);
}

}  // namespace covey_test
