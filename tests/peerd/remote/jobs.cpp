// Jobs across machines: who takes them, what is sent there, and what is left when something ends. Each daemon stands for a machine; those with networks of
// their own are in hosts/jobs.cpp.
#include <peerd/fixture.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <vector>

namespace covey_test_cluster_jobs {  // so that test files can be compiled together

using namespace covey_test;
using namespace std::chrono_literals;

namespace {

/// Two machines under a key.
struct two_machines {
    two_machines() {
        process made = peerd({"keygen", key});
        REQUIRE(made.wait() == 0);
        a.emplace(machine_options{.name = "a", .proof = {"--key-file", key}, .programs = files.file("programs-a")});
        b.emplace(machine_options{.name = "b", .join = a->address(), .proof = {"--key-file", key}, .programs = files.file("programs-b")});
        a->expect("b (");
    }
    std::vector<std::string> options(const std::string& command = "") const {
        std::vector<std::string> all{"--address", a->address(), "--key-file", key};
        if (!command.empty()) all.insert(all.begin(), command);
        return all;
    }

    temporary_directory files;
    std::string key = files.file("cluster.key");
    std::optional<job_machine> a;
    std::optional<job_machine> b;
};

}  // namespace

TEST_CASE("a job runs on the machines of a mesh, which are sent its program once") {
    two_machines all;
    {
        distant_job job(all.options(), 3);
        CHECK(has(job.err(), "peerd: sent cluster_agent"));
        CHECK(has(job.err(), "to a\n"));
        CHECK(has(job.err(), "to b\n"));
        CHECK(has(job.err(), "1 here, 1 on a, 1 on b"));
        for (const std::string& id : job.ids) {
            job.send("print p " + id + " said by " + id);
            job.expect("p reply printed");
        }
        const std::string first = job.expect("[1] said by "), second = job.expect("[2] said by ");
        CHECK(first != second);
        CHECK(job.expect("said by ") == job.ids[0]);
        job.send("exit 7");
        CHECK(job.wait() == 7);
        CHECK(all_gone(job.pids, 0ms));
    }
    {
        distant_job again(all.options(), 3);
        CHECK_FALSE(has(again.err(), "sent"));
        again.send("exit 0");
        CHECK(again.wait() == 0);
    }
    // What is not what its name says is not run.
    for (const auto& each : std::filesystem::directory_iterator(all.files.file("programs-b")))
        std::ofstream(each.path(), std::ios::app) << "something else";
    distant_job mended(all.options(), 3);
    CHECK(has(mended.err(), "to b\n"));
    CHECK_FALSE(has(mended.err(), "to a\n"));
    mended.send("exit 0");
    CHECK(mended.wait() == 0);
}

TEST_CASE("a job outlives the daemons of its machines, also the one that it was started by") {
    two_machines all;
    distant_job job(all.options(), 3);
    all.b->signal(SIGKILL);
    CHECK(has(job.expect_error("peerd: peer 2 (on b) was lost", 20s), "the job goes on with 2 peers"));
    job.send("until v 2 20000");
    CHECK(job.expect("v ", 30s) == "done");
    all.a->signal(SIGKILL);
    CHECK(has(job.expect_error("peerd: peer 1 (on a) was lost", 20s), "the job goes on with 1 peer"));
    job.send("exit 3");
    CHECK(job.wait() == 3);
    CHECK(all_gone(job.pids, 0ms));
}

TEST_CASE("nothing is left of a job on any machine when its launcher is interrupted, or killed") {
    two_machines all;
    distant_job job(all.options(), 3);
    const int number = GENERATE(SIGINT, SIGKILL);
    job.signal(number);
    CHECK(job.wait() == 128 + number);
    CHECK(all_gone(job.pids, number == SIGKILL ? 10s : 0s));
}

TEST_CASE("peerd ps lists a job, logs prints what it said, and stop ends it on all machines") {
    two_machines all;
    distant_job job(all.options(), 3);
    const std::string id = job.expect_error("peerd: job ").substr(0, 8);
    job.send("print p " + job.ids[1] + " something to remember");
    job.expect("p reply printed");
    job.expect("[");

    process list = peerd(all.options("ps"));
    CHECK(list.wait() == 0);
    INFO(list.out() << list.err());
    CHECK(has(list.out(), id));
    CHECK(has(list.out(), "cluster_agent"));

    std::vector<std::string> logs = all.options("logs"), stop = all.options("stop"), unknown = all.options("stop");
    logs.insert(logs.begin() + 1, id);
    stop.insert(stop.begin() + 1, id);
    unknown.insert(unknown.begin() + 1, "00000000");
    process said = peerd(logs);
    CHECK(said.wait() == 0);
    CHECK(has(said.out(), "] something to remember\n"));
    logs.emplace_back("--json");
    process as_json = peerd(logs);
    CHECK(as_json.wait() == 0);
    CHECK(has(as_json.out(), "\"line\":\"something to remember\""));
    process refused = peerd(unknown);
    CHECK(refused.wait() == 1);
    CHECK(has(refused.err(), "no job 00000000"));

    process stopping = peerd(stop);
    CHECK(stopping.wait() == 0);
    CHECK(job.wait() == 128 + SIGTERM);
    CHECK(has(job.err(), "peerd: stopped by "));
    CHECK(all_gone(job.pids, 5s));
    process none = peerd(all.options("ps"));
    CHECK(none.wait() == 0);
    CHECK(has(none.out(), "no jobs are running"));
}

TEST_CASE("programs are taken only where that is asked for, and with certificates only from the role deploy") {
    temporary_directory files;
    const std::string key = files.file("cluster.key"), ca = files.file("ca");
    process open = peerd({"up", "--bind", "127.0.0.1:0", "--deploy"});
    CHECK(open.wait() == 1);
    CHECK(has(open.err(), "--deploy needs a key or certificates"));

    for (const std::vector<std::string>& each : {std::vector<std::string>{"keygen", key},
                                                 {"certs", "authority", ca},
                                                 {"certs", "issue", ca, "node"},
                                                 {"certs", "issue", ca, "other"},
                                                 {"certs", "issue", ca, "viewer", "--role", "call"},
                                                 {"certs", "issue", ca, "builder", "--role", "deploy"}}) {
        process made = peerd(each);
        REQUIRE(made.wait() == 0);
    }
    const auto as = [&ca](const std::string& name) {
        return std::vector<std::string>{"--certificate", ca + "/" + name + ".crt", "--private-key", ca + "/" + name + ".key",
                                        "--authority",   ca + "/authority.crt"};
    };
    std::vector<std::string> proof = as("node");
    for (const std::string& each : {std::string("--key-file"), key}) proof.push_back(each);
    job_machine node({.name = "node", .proof = proof, .programs = files.file("programs")});

    const auto options = [&](const std::string& name) {
        std::vector<std::string> all = as(name);
        for (const std::string& each : {std::string("--address"), node.address()}) all.push_back(each);
        return all;
    };
    for (const std::string name : {"viewer", "other"}) {
        std::vector<std::string> arguments = options(name);
        arguments.insert(arguments.begin(), "run");
        if (name == "other") {
            for (const std::string& each : {std::string("--key-file"), key}) arguments.push_back(each);
        }
        arguments.push_back(program("cluster_agent"));
        process refused = peerd(arguments);
        CHECK(refused.wait() == 1);
        INFO(refused.err());
        CHECK(has(refused.err(), "peerd certs issue AUTHORITY NAME --role deploy"));
    }
    distant_job job(options("builder"), 2);
    const std::string id = job.expect_error("peerd: job ").substr(0, 8);
    for (const char* const command : {"logs", "stop"}) {
        std::vector<std::string> arguments = options("viewer");
        arguments.insert(arguments.begin(), {std::string(command), id});
        process refused = peerd(arguments);
        CHECK(refused.wait() == 1);
        INFO(refused.err());
        CHECK(has(refused.err(), "--role deploy"));
    }
    job.send("exit 0");
    CHECK(job.wait() == 0);
}

}  // namespace covey_test_cluster_jobs
