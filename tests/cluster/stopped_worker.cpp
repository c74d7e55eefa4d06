// A step while one of its processes is stopped.
#include <cluster/agent.hpp>

#include <catch2/catch.hpp>

#include <csignal>
#include <string>
#include <vector>

namespace covey_test_cluster_stopped_worker {

using covey_test::agent;

TEST_CASE("a step does not wait for a worker that has stopped since the last one, and runs each call once") {
    const std::string links = "COVEY_LINKS=" + std::string(GENERATE("memory", "network"));
    CAPTURE(links);
    const std::vector<std::string> environment{links};
    agent caller({.environment = environment});
    agent worker({.join = {caller.address()}, .environment = environment});
    REQUIRE(caller.sees(2));
    const std::string of_caller = std::to_string(caller.pid()) + " ", of_worker = std::to_string(worker.pid()) + " ";
    int steps = 1;
    while (steps < 100 && caller.ask("step", "4").find(of_worker) == std::string::npos) ++steps;
    REQUIRE(steps < 100);

    worker.signal(SIGSTOP);
    CHECK(caller.ask("step", "4") == "reply " + of_caller + of_caller + of_caller + of_caller);
    CHECK(caller.sees(2));  // it has not waited for the worker to be declared dead
    worker.signal(SIGCONT);
    REQUIRE(caller.reaches(worker));
    const auto runs_of = [](agent& each) { return std::stoi(each.ask("runs").substr(std::string("reply ").size())); };
    CHECK(runs_of(caller) + runs_of(worker) == 4 * (steps + 1));
}

}  // namespace covey_test_cluster_stopped_worker
