// Functions that crash, exit, run out of memory or ignore their deadline, in real processes.
#include <cluster/process.hpp>
#include <peerd/fixture.hpp>
#include <peerd/launch/oom_kills.hpp>
#include <support/skip.hpp>

#include <covey/core/config.hpp>

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include <csignal>
#include <fstream>
#include <string>

#include <sys/stat.h>
#include <unistd.h>

namespace covey_test_cluster_crashes {

using namespace covey_test;
using namespace std::chrono_literals;
using Catch::Contains;
using words = std::vector<std::string>;

std::size_t occurrences(const std::string& text, const std::string& part) {
    std::size_t count = 0;
    for (std::size_t at = text.find(part); at != std::string::npos; at = text.find(part, at + 1)) ++count;
    return count;
}

words launch(const words& options, const words& arguments, words command = {}) {
    command.insert(command.end(), {program("peerd"), "run", "--threads", "1"});
    command.insert(command.end(), options.begin(), options.end());
    command.push_back(program("cluster_crashing"));
    command.insert(command.end(), arguments.begin(), arguments.end());
    return command;
}

/// Returns all output of a job.
std::string output_of(const words& command, int expected_code = 0) {
    process job(command);
    const int code = job.wait(100s);
    INFO(job.out() << job.err());
    CHECK(code == expected_code);
    return job.out() + job.err();
}

/// Input 17 of 0 to 39 fails, after one retry on a worker.
void check_contained(const std::string& output, const std::string& failure) {
    INFO(output);
    CHECK(has(output, "sum: 763\n"));
    CHECK(occurrences(output, "crash: ") == 1);
    CHECK(has(output, failure));
    CHECK(occurrences(output, "fault in a worker") == 2);
    CHECK_FALSE(has(output, "fault in main"));
}

TEST_CASE("an input that crashes fails by itself and never reaches the main process") {
    check_contained(output_of(launch({"-n", "2"}, {"poison", "segv"})), "crash: signal 11: link lost");
    check_contained(output_of(launch({"-n", "3"}, {"poison", "exit"})), "the process ended: exit code 0");
    check_contained(output_of(launch({"-n", "3", "--max-restarts", "0"}, {"poison", "abort"})), "crash: signal 6:");
}

TEST_CASE("an input that crashes an actor fails by itself, and the actor restarts on a worker", "[waits]") {
    check_contained(output_of(launch({"-n", "2"}, {"actor", "segv"})), "crash: signal 11:");
    check_contained(output_of(launch({"--isolate"}, {"actor", "exit"})), "the process ended: exit code 0");
}

TEST_CASE("named actors stay out of an isolated main process, and their loss names the signal", "[waits]") {
    CHECK_THAT(output_of(launch({"--isolate"}, {"isolated_actors"})),
               Contains("in main: 0\n") && Contains("it has no restarts left, and the process ended: signal 6"));
}

TEST_CASE("an input that crashes is contained without a launcher") {
    const std::string address = "127.0.0.1:" + std::to_string(free_port());
    const words command{program("cluster_crashing"), "poison", "segv", "--covey-threads=1"};
    process job(command, {{"COVEY_BIND=" + address, "COVEY_PEERS=3"}});
    process first(command, {{"COVEY_JOIN=" + address, "COVEY_ROLE=serve"}});
    process second(command, {{"COVEY_JOIN=" + address, "COVEY_ROLE=serve"}});
    CHECK(job.wait(100s) == 0);
    CHECK(first.wait() == 128 + SIGSEGV);
    CHECK(second.wait() == 128 + SIGSEGV);
    check_contained(job.out() + first.out() + second.out(), "crash: signal 11:");
}

TEST_CASE("a daemon replaces a crashed worker and reports the cause") {
    const temporary_directory files;
    REQUIRE(covey_test::peerd({"keygen", files.file("key")}).wait() == 0);
    const job_machine daemon({.name = "a", .proof = {"--key-file", files.file("key")}, .programs = files.file("programs")});
    const std::string output = output_of(launch({"--address", daemon.address(), "--key-file", files.file("key")}, {"poison", "segv"}));
    check_contained(output, "crash: signal 11:");
    CHECK_THAT(output, Contains("peer 1 (on a) was lost: signal 11 (Segmentation fault) in parse("));
}

TEST_CASE("a crash prints the signal, the function, a stack and pending output") {
    const std::string plain = output_of(launch({"-n", "2"}, {"target", "segv"}));
    CHECK_THAT(plain,
               Contains("crashed: signal 11 (Segmentation fault) in fail(") && Contains(" read_int") && Contains("[1] unfinished line\n"));
    CHECK_THAT(plain, Contains("crash: signal 11:"));
    CHECK_THAT(output_of(launch({"-n", "2"}, {"coroutine", "abort"})), Contains("crashed: signal 6 (Aborted) in fail_later("));

    CHECK_THAT(output_of(launch({"-n", "2"}, {"target", "kill"})), Contains("crash: signal 9:"));
    CHECK_THAT(output_of(launch({}, {"target", "segv"}), 128 + SIGSEGV), Contains("fault in main") && Contains("peerd run --isolate"));
}

TEST_CASE("a crash is reported in a program that has loaded libfabric") {
    if (COVEY_SANITIZED) return skip("a sanitizer must be loaded first");
    const std::string output = output_of(launch({"-n", "2"}, {"target", "segv"}, {"/usr/bin/env", "LD_PRELOAD=libfabric.so.1"}));
    if (has(output, "cannot be preloaded")) return skip("libfabric is not installed");
    CHECK_THAT(output, Contains("crashed: signal 11 (Segmentation fault) in fail(") && Contains("crash: signal 11:"));
}

TEST_CASE("a stack names its functions without addr2line") {
    CHECK_THAT(output_of(launch({"-n", "2"}, {"target", "segv"}, {"/usr/bin/env", "PATH=/nonexistent"})),
               Contains(" read_int(") && Contains("source lines need addr2line"));
}

TEST_CASE("a stack overflow is reported like any other crash") {
    if (COVEY_TSAN) return skip("ThreadSanitizer's own stack overflows first");
    CHECK_THAT(output_of(launch({"-n", "2"}, {"target", "overflow"})), Contains("#30 recurse"));
}

TEST_CASE("a worker is restarted up to the limit, and isolated calls then fail") {
    const std::string output = output_of(launch({"--isolate", "--max-restarts", "1"}, {"anywhere", "exit"}));
    CHECK(occurrences(output, "peerd: restarting peer 1") == 1);
    CHECK_THAT(output,
               Contains("not restarting peer 1: it has reached --max-restarts 1") && Contains("needs a worker process, and none is left"));
}

TEST_CASE("a killed worker is replaced, and its call is retried there a bounded number of times", "[waits]") {
    const std::string output = output_of(launch({"-n", "2"}, {"poison", "kill"}));
    CHECK_THAT(output, Contains("crash: signal 9:") && !Contains("fault in main"));
    CHECK(occurrences(output, "fault in a worker") == 4);
}

TEST_CASE("isolated calls, streams and actors wait for a replacement") {
    CHECK_THAT(output_of(launch({"--isolate"}, {"isolated"})), Contains("in main: 0, when named: 1\n") && !Contains("fault in main"));
    CHECK_THAT(output_of(launch({"--isolate", "-n", "1"}, {"isolated"}), 2), Contains("use -n 2 or more"));
}

TEST_CASE("an isolated worker ends when a function ignores its deadline", "[waits]") {
    const std::string output = output_of(launch({"--isolate"}, {"deadline"}));
    CHECK_THAT(output, Contains("was lost: ignore_deadline") && Contains("ignored its deadline") && Contains("next: 5\n"));
    CHECK(occurrences(output, "was lost") == 1);
}

TEST_CASE("signals to a forked child end the child and not the peer") {
    if (COVEY_TSAN) return skip("ThreadSanitizer does not support the child of a fork with threads");
    CHECK_THAT(output_of(launch({"-n", "2"}, {"fork"})), Contains("members: 2\n") && !Contains("was lost") && !Contains("crashed"));
}

TEST_CASE("a job under nohup survives a hang-up, and prints its workers' lines at once", "[waits]") {
    process job(launch({"-n", "2"}, {"wait"}, {"/usr/bin/nohup"}));
    job.expect("[1] stream", 60s);
    job.expect("[1] stdio");
    job.signal(SIGHUP);
    job.send("");
    CHECK(job.wait() == 0);
}

TEST_CASE("peerd stack finds a local job and shows its running calls", "[waits]") {
    const temporary_directory runtime;
    const words environment{"XDG_RUNTIME_DIR=" + runtime.path()};
    REQUIRE(covey_test::peerd({"keygen", runtime.file("key")}).wait() == 0);
    process job(launch({"-n", "2", "--key-file", runtime.file("key")}, {"wait", "--covey-cluster", "named"}), {environment});
    job.expect("[1] stdio", 60s);
    const std::string pid = std::to_string(job.pid());

    process table = covey_test::peerd({"stack"}, environment);
    CHECK(table.wait() == 0);
    CHECK_THAT(table.out(), Contains("the main coroutine") && Contains("cluster_crashing-1  running"));
    process json = covey_test::peerd({"stack", "--json", "--pid", pid}, environment);
    REQUIRE(json.wait() == 0);
    const nlohmann::json calls = nlohmann::json::parse(json.out()).at(1).at("calls");
    REQUIRE(calls.size() == 2);
    CHECK(calls[0].at("state") == "running");
    CHECK(calls[0].at("elapsed_ns") > 0);
    CHECK(calls[0].at("caller") == "cluster_crashing-0");
    CHECK(calls[1].at("state") == "suspended");
    CHECK_THAT(calls[1].at("function").get<std::string>(), Contains("honour_deadline"));

    job.signal(SIGKILL);
    job.wait();
    process stale = covey_test::peerd({"stack", "--pid", pid}, environment);
    CHECK(stale.wait() == 1);
    CHECK_THAT(stale.err(), Contains("is not a `peerd run`"));
}

TEST_CASE("out-of-memory kills are counted in cgroup v1, v2 and on the machine") {
    const temporary_directory root;
    CHECK(::peerd::count_oom_kills(root.path()) == 0);
    root.write("proc/vmstat", "pgfault 12\noom_kill 7\n");
    root.write("proc/self/cgroup", "0::/slurm/job\n");
    CHECK(::peerd::count_oom_kills(root.path()) == 7);
    root.write("sys/fs/cgroup/slurm/memory.events", "oom 9\noom_kill 5\n");
    root.write("sys/fs/cgroup/slurm/job/memory.events", "low 0\noom 4\noom_kill 3\n");
    CHECK(::peerd::count_oom_kills(root.path()) == 3);
    root.write("proc/self/cgroup", "4:memory:/pod\n");
    root.write("sys/fs/cgroup/memory/pod/memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 2\n");
    CHECK(::peerd::count_oom_kills(root.path()) == 2);
}

/// A child of this process's memory cgroup. Version 2 allows no limit below a group that has processes.
struct limited_cgroup {
    limited_cgroup() {
        std::ifstream groups("/proc/self/cgroup");
        for (std::string line; std::getline(groups, line);) {
            if (has(line, ":memory:"))
                path = "/sys/fs/cgroup/memory" + line.substr(line.rfind(':') + 1) + "/covey-test-" + std::to_string(getpid());
        }
        is_ready = mkdir(path.c_str(), S_IRWXU) == 0 && std::ofstream(path + "/memory.limit_in_bytes") << "512M" << std::flush &&
                   std::ofstream(path + "/memory.swappiness") << "0" << std::flush;
    }
    limited_cgroup(const limited_cgroup&) = delete;
    limited_cgroup& operator=(const limited_cgroup&) = delete;
    ~limited_cgroup() { rmdir(path.c_str()); }

    std::string path;
    bool is_ready = false;
};

TEST_CASE("an out-of-memory kill is named as one") {
    const limited_cgroup group;
    if (!group.is_ready) return skip("this user cannot create a version 1 memory cgroup");
    const words enter{"/bin/sh", "-c", R"(echo $$ > "$0/cgroup.procs" && exec "$@")", group.path};
    check_contained(output_of(launch({"-n", "2"}, {"poison", "memory"}, enter)), "the process ended: signal 9 (Killed), out of memory");
    CHECK_THAT(output_of(launch({"-n", "2"}, {"target", "kill"}, enter)), !Contains("out of memory"));
}

}  // namespace covey_test_cluster_crashes
