// A job on two machines with networks of their own.
#include <hosts/network.hpp>
#include <peerd/fixture.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <csignal>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_hosts_jobs {  // so that test files can be compiled together

using namespace covey_test;
using namespace std::chrono_literals;

/// Two machines that take programs, and what `peerd run` has to be told on the first.
struct two_hosts {
    explicit two_hosts(const network& net) {
        process made = peerd({"keygen", key});
        REQUIRE(made.wait() == 0);
        const std::vector<std::string> proof{"--key-file", key};
        const std::string here = network::address(0) + ":7400", there = network::address(1) + ":7400";
        first.emplace(
            machine_options{.name = "first", .bind = here, .proof = proof, .programs = files.file("programs-1"), .in_front = net.on(0)});
        second.emplace(machine_options{
            .name = "second", .bind = there, .join = here, .proof = proof, .programs = files.file("programs-2"), .in_front = net.on(1)});
        first->expect("second (", 20s);
        options = {"--address", here, "--key-file", key};
    }

    temporary_directory files;
    std::string key = files.file("cluster.key");
    std::optional<job_machine> first;
    std::optional<job_machine> second;
    std::vector<std::string> options;
};

TEST_CASE("peerd run starts a job on two machines, sends the program to the one that lacks it, and outlives both daemons") {
    const std::unique_ptr<network> net = network::make(2);
    if (!net) return;
    two_hosts hosts(*net);
    {
        distant_job job(hosts.options, 2, net->on(0));
        INFO(job.err());
        CHECK(has(job.err(), "to second\n"));
        CHECK_FALSE(has(job.err(), "to first\n"));
        CHECK(has(job.err(), "1 here, 1 on second"));
        job.send("print p " + job.ids[1] + " said elsewhere");
        CHECK(job.expect("[1] ") == "said elsewhere");
        job.send("exit 7");
        CHECK(job.wait() == 7);
        CHECK(all_gone(job.pids, 0ms));
    }
    // Four: two on each machine.
    std::vector<std::string> four = hosts.options;
    for (const char* const each : {"-n", "4"}) four.emplace_back(each);
    distant_job job(four, 4, net->on(0));
    CHECK_FALSE(has(job.err(), "sent"));
    CHECK(has(job.err(), "2 here, 2 on second"));
    hosts.first->signal(SIGKILL);
    CHECK(hosts.first->wait() == 128 + SIGKILL);
    job.send("until v 4 5000");
    CHECK(job.expect("v ", 15s) == "done");
    hosts.second->signal(SIGKILL);
    CHECK(has(job.expect_error("peerd: peer 2 (on second) was lost", 20s), "the job goes on"));
    job.send("until w 2 30000");
    CHECK(job.expect("w ", 40s) == "done");
    job.send("exit 0");
    CHECK(job.wait() == 0);
    CHECK(all_gone(job.pids, 0ms));
}

TEST_CASE("a machine that is cut off from a job ends its peers, and the job goes on without them") {
    const std::unique_ptr<network> net = network::make(2);
    if (!net) return;
    two_hosts hosts(*net);
    distant_job job(hosts.options, 2, net->on(0));
    net->unplug(1);
    CHECK(has(job.expect_error("peerd: peer 1 (on second) was lost", 60s), "the job goes on with 1 peer"));
    CHECK(all_gone({job.pids[1]}, 60s));
    job.send("exit 0");
    CHECK(job.wait() == 0);
}

TEST_CASE("a worker that has lost a live main process stays under its launcher, and rejoins") {
    const std::unique_ptr<network> net = network::make(2);
    if (!net) return;
    const temporary_directory files;
    const std::string key = files.file("cluster.key");
    REQUIRE(peerd({"keygen", key}).wait() == 0);
    // The main peer tells the worker only when it declares it dead, so it waits longer: by then its packets arrive again.
    const std::string script = "[ $COVEY_ROLE = main ] && exec \"$0\" --covey-membership suspicion_floor=8s --covey-bind " +
                               network::address(0) + ":0; exec " + net->on(1)[0] + " -n -t " + std::to_string(net->pid_on(1)) +
                               " \"$0\" --covey-bind " + network::address(1) + ":0";
    std::vector<std::string> argv = net->on(0);
    argv.insert(argv.end(), {program("peerd"), "run", "-n", "2", "--key-file", key, "sh", "-c", script, program("cluster_agent")});
    process job(argv, {{"COVEY_PROFILE=local", "COVEY_LOG=info"}, false});
    const std::string main_id = job.expect("ready ", 40s).substr(0, 16);
    const std::string worker_id = job.expect_error("[1] covey: info: peer ", 40s).substr(0, 16);

    net->silence(0, 1);
    net->silence(1, 0);
    job.expect_error("[1] covey: info: member " + main_id + " (sh-0) dead", 40s);
    net->hear_again(0, 1);  // the worker learns of its own death first, and forgets the main peer
    job.expect_error("covey: info: member " + worker_id + " (sh-1) dead", 40s);
    std::this_thread::sleep_for(6s);  // without a launcher it gives up after five
    net->hear_again(1, 0);
    job.send("until back 2 40000");
    CHECK(job.expect("back ", 50s) == "done");
    CHECK_THAT(job.err(), !Catch::Contains("lost"));
}

}  // namespace covey_test_hosts_jobs
