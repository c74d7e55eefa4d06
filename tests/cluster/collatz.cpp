// The CPU-bound job of tools/demo gives the known results, also when a worker is killed.
#include <cluster/process.hpp>

#include <catch2/catch.hpp>

#include <csignal>
#include <string>

namespace covey_test_cluster_collatz {

using namespace covey_test;
using covey_test::peerd;  // not the namespace
using namespace std::chrono_literals;

TEST_CASE("collatz finds the same sequence for any number of calls") {
    for (const char* calls : {"1", "7", "200"}) {
        process alone({program("collatz"), "97", calls});
        CHECK(alone.wait() == 0);
        CHECK(has(alone.out(), "longest: 97 reaches 1 in 118 steps\n"));
    }
}

TEST_CASE("collatz completes every call when a worker is killed") {
    process job = peerd({"run", "-n", "3", "--threads", "1", program("collatz"), "10000000", "12"});
    const std::string pid = job.expect("worker: pid ", 60s);
    job.expect("started", 60s);
    REQUIRE(::kill(std::stoi(pid), SIGKILL) == 0);
    const int code = job.wait(120s);
    INFO(job.out() << job.err());
    CHECK(code == 0);
    CHECK(has(job.out(), "longest: 8400511 reaches 1 in 685 steps\n"));
    CHECK(has(job.err(), "collatz: 100% 12/12"));
    CHECK(has(job.err(), "(pid " + pid + ") was lost: signal 9"));
}

TEST_CASE("collatz rejects an invalid limit") {
    for (const char* text : {"0", "-1", "12x", "4000000001", "99999999999999999999999"}) {
        process wrong({program("collatz"), text});
        CHECK(wrong.wait() == 2);
        CHECK(has(wrong.err(), "usage: collatz"));
    }
}

}  // namespace covey_test_cluster_collatz
