// Programs that keep their own main thread, and the start hook, in real processes. The program exits with 14 per initialized peer.
#include "process.hpp"

#include <catch2/catch.hpp>

namespace embedded {

using covey_test::process;
using covey_test::program;

constexpr std::chrono::seconds timeout{60};

TEST_CASE("peerd runs a program with an ordinary main function or its own peer", "[cluster]") {
    for (const char* const mode : {"now", "own-peer"}) {
        process job = covey_test::peerd({"run", "-n", "3", "--threads", "1", program("cluster_embedded"), mode});
        const int code = job.wait(timeout);
        INFO(mode << ": " << job.err());
        CHECK(code == 42);
    }
}

TEST_CASE("peerd replaces an embedded worker that crashes, and not one that leaves", "[cluster]") {
    process job = covey_test::peerd({"run", "--isolate", "-n", "2", program("cluster_embedded"), "own-peer-crash"});
    CHECK(job.wait(timeout) == 42);
    const std::string errors = job.err();
    CHECK_THAT(errors, Catch::Contains("was lost: exit code 3") && Catch::Contains("restarting peer 1"));
    CHECK(errors.find("restarting") == errors.rfind("restarting"));
}

TEST_CASE("late joiners run the start hook before their first call", "[cluster]") {
    process first({program("cluster_embedded"), "wait"});
    const covey_test::start_options worker{.environment = {"COVEY_ROLE=serve", "COVEY_JOIN=" + first.expect("listening ", timeout)}};
    const process second({program("cluster_embedded")}, worker);
    const process third({program("cluster_embedded")}, worker);
    CHECK(first.wait(timeout) == 42);
}

TEST_CASE("a failed start hook ends the job with its message", "[cluster]") {
    process job = covey_test::peerd({"run", "-n", "2", program("cluster_embedded"), "no-model"});
    CHECK(job.wait(timeout) == 2);
    CHECK(covey_test::has(job.err(), "cannot open the model"));
}

TEST_CASE("a worker whose first start hook fails is not restarted", "[cluster][waits]") {
    process job({"/bin/sh", "-c", R"(exec "$0" run -n 2 "$1" bad-worker 2>&1)", program("peerd"), program("cluster_embedded")});
    CHECK(covey_test::has(job.expect("peerd: peer 1 ", timeout), "exit code 2"));
    job.signal(SIGTERM);
    job.wait(timeout);
    CHECK_THAT(job.out(), Catch::Contains("no model here") && !Catch::Contains("restarting"));
}

TEST_CASE("a signal reaches an ordinary main function through the stop token", "[cluster]") {
    process idle({program("cluster_embedded"), "idle"});
    idle.expect("listening ", timeout);
    idle.signal(SIGTERM);
    CHECK(idle.wait(timeout) == 128 + SIGTERM);
}

TEST_CASE("the two signals of one Ctrl-C let the main function clean up", "[cluster]") {
    process idle({program("cluster_embedded"), "idle"});
    idle.expect("listening ", timeout);
    idle.signal(SIGINT);
    idle.signal(SIGTERM);
    CHECK(idle.wait(timeout) > 128);
    CHECK(covey_test::has(idle.out(), "cleaned up"));
}

}  // namespace embedded
