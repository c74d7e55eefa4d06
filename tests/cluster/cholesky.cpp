#include "process.hpp"

#include <support/skip.hpp>

#include <catch2/catch.hpp>

#include <filesystem>

namespace covey_test_cluster_cholesky {

using namespace covey_test;
using covey_test::peerd;  // not the namespace

TEST_CASE("the dataflow Cholesky matches the serial result after a kill", "[busy]") {
    if (!std::filesystem::exists(program("cholesky"))) return skip("the example needs Eigen");
    process job = peerd({"run", "-n", "3", "--threads", "1", program("cholesky"), "9", "96", "--kill"});
    const int code = job.wait(std::chrono::seconds(100));
    CAPTURE(job.out(), job.err());
    CHECK(code == 0);
    CHECK(has(job.out(), "matches the serial result"));
    if (!has(job.out(), "killed a peer")) skip("the main peer computed every tile, so no peer was killed");
}

}  // namespace covey_test_cluster_cholesky
