#include "process.hpp"

#include <covey/core/config.hpp>

#include <support/skip.hpp>

#include <catch2/catch.hpp>

#include <filesystem>

namespace covey_test_cluster_conjugate_gradients {

using namespace covey_test;
using covey_test::peerd;  // not the namespace

TEST_CASE("recorded conjugate gradients match the serial result after a kill", "[busy]") {
    if (!std::filesystem::exists(program("conjugate_gradients"))) return skip("the example needs Eigen");
    process job =
        peerd({"run", "-n", "3", "--threads", "1", program("conjugate_gradients"), COVEY_SANITIZED != 0 ? "48" : "300", "--kill"});
    const int code = job.wait(std::chrono::seconds(100));
    CAPTURE(job.out(), job.err());
    CHECK(code == 0);
    CHECK(has(job.out(), "killed a peer"));
    CHECK(has(job.out(), "the same bits as the serial one"));
}

}  // namespace covey_test_cluster_conjugate_gradients
