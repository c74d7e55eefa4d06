// Processes whose workers all spin. COVEY_SPIN_SECONDS sets for how long (default 8).
#include "process.hpp"

#include <catch2/catch.hpp>

#include <cstdio>
#include <cstdlib>

namespace covey_test_cluster_spinning {

using namespace covey_test;
using covey_test::peerd;  // not the namespace
using namespace std::chrono_literals;

TEST_CASE("peers whose workers all spin stay members, keep leases and answer", "[serial][timeout=300]") {
    const char* const given = std::getenv("COVEY_SPIN_SECONDS");
    const std::string seconds = given != nullptr ? given : "8";
    const temporary_directory folder;
    process job = peerd({"run", "-n", "3", "--threads", "2", "--max-restarts", "0", program("cluster_spinning"), seconds,
                         folder.file("stop"), "--covey-cluster", own_cluster()});
    CHECK(job.expect("members ", std::stoi(seconds) * 1s + 60s) == "3");
    CHECK(job.expect("suspected ") == "none");
    CHECK(job.expect("lease ") == "held");
    CHECK(job.expect("object ", 60s) == "1000000");

    process why = peerd({"why", "--address", job.expect("address ")});
    CHECK(why.wait(60s) == 0);
    CHECK_THAT(why.out(), Catch::Contains("for a thread"));

    folder.write("stop", "");
    std::printf("noticed %s\n", job.expect("noticed ", 60s).c_str());
    CHECK(job.wait(60s) == 0);
}

}  // namespace covey_test_cluster_spinning
