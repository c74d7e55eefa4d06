// Jobs under `peerd run` whose processes are stopped and continued.
#include <peerd/fixture.hpp>

#include <covey/core/detail/pause_file.hpp>

#include <catch2/catch.hpp>
#include <support/skip.hpp>

#include <algorithm>
#include <list>
#include <thread>

#include <sys/ptrace.h>
#include <sys/wait.h>

namespace covey_test_cluster_pauses {

using namespace covey_test;
using covey_test::peerd;  // not the namespace
using namespace std::chrono_literals;

/// Three peers, with the workers on this host or under a daemon.
struct test_job {
    explicit test_job(bool has_daemon) {
        std::vector<std::string> options{"-n", "3"};
        if (has_daemon) {
            const std::string key = files.file("cluster.key");
            REQUIRE(peerd({"keygen", key}).wait() == 0);
            daemon.emplace(machine_options{.name = "a", .proof = {"--key-file", key}, .programs = files.file("programs")});
            options.insert(options.end(), {"--address", daemon->address(), "--key-file", key});
        }
        run.emplace(options, 3);
    }
    /// Starts a call on a worker, and returns when it has arrived there.
    void start_call() {
        run->send("sleep slow " + run->ids[1] + " 2000");
        run->send("pids sync");
        run->expect("sync reply ");
    }
    void check_intact() {
        CHECK(run->expect("slow ") == "reply awake");
        run->send("pids after");
        CHECK(run->expect("after ").starts_with("reply "));
        run->send("members");
        const std::string members = run->expect("members ");
        for (const std::string& id : run->ids) CHECK_THAT(members, Catch::Contains(id + "@1="));
        run->send("exit 0");
        CHECK(run->wait() == 0);
        CHECK_THAT(run->err(), !Catch::Contains("lost") && !Catch::Contains("dead"));
    }

    temporary_directory files;
    std::optional<job_machine> daemon;
    std::optional<distant_job> run;
};

bool becomes_stopped(pid_t pid) {
    for (int i = 0; i < 1000 && !covey::detail::is_process_stopped(pid); ++i) std::this_thread::sleep_for(10ms);
    return covey::detail::is_process_stopped(pid);
}

TEST_CASE("jobs resume intact after their main process was stopped or they were suspended", "[waits]") {
    std::list<test_job> stopped;
    std::list<test_job> suspended;
    for (const bool has_daemon : {false, true}) {
        test_job& first = stopped.emplace_back(has_daemon);
        first.start_call();
        REQUIRE(kill(first.run->pids[0], SIGSTOP) == 0);

        test_job& second = suspended.emplace_back(has_daemon);
        second.start_call();
        second.run->signal(SIGTSTP);
        CHECK(becomes_stopped(second.run->pid()));
        CHECK(std::ranges::all_of(second.run->pids, becomes_stopped));
    }
    stopped.front().run->signal(SIGSTOP);  // local workers do not depend on the launcher

    std::this_thread::sleep_for(22s);  // longer than a link may be silent

    for (test_job& job : stopped) {
        CAPTURE(job.daemon.has_value());
        job.run->signal(SIGCONT);
        REQUIRE(kill(job.run->pids[0], SIGCONT) == 0);
        job.check_intact();
    }
    for (test_job& job : suspended) {
        CAPTURE(job.daemon.has_value());
        job.run->signal(SIGCONT);
        job.check_intact();
    }
}

TEST_CASE("a process at a debugger's stop counts as stopped") {
    process traced({"/bin/cat"});
    traced.send("running");
    traced.expect("running");
    if (ptrace(PTRACE_SEIZE, traced.pid(), nullptr, nullptr) != 0) return skip("ptrace is not permitted");
    CHECK_FALSE(covey::detail::is_process_stopped(traced.pid()));
    REQUIRE(ptrace(PTRACE_INTERRUPT, traced.pid(), nullptr, nullptr) == 0);
    REQUIRE(waitpid(traced.pid(), nullptr, 0) == traced.pid());
    CHECK(covey::detail::is_process_stopped(traced.pid()));
}

TEST_CASE("a job gives up a stopped worker, which rejoins when it continues", "[waits]") {
    test_job job(false);
    distant_job& run = *job.run;
    REQUIRE(kill(run.pids[1], SIGSTOP) == 0);
    run.send("until fewer 2 30000");
    CHECK(run.expect("fewer ", 40s) == "done");
    REQUIRE(kill(run.pids[1], SIGCONT) == 0);
    run.send("until back 3 30000");
    CHECK(run.expect("back ", 40s) == "done");
    CHECK(std::ranges::all_of(run.pids, is_running));
}

TEST_CASE("killing a stopped main process or a suspended launcher ends the workers", "[waits]") {
    test_job job(GENERATE(false, true));
    const bool is_launcher = GENERATE(false, true);
    const pid_t victim = is_launcher ? job.run->pid() : job.run->pids[0];
    REQUIRE(kill(victim, is_launcher ? SIGTSTP : SIGSTOP) == 0);
    REQUIRE(becomes_stopped(victim));
    if (!is_launcher) std::this_thread::sleep_for(1s);  // for the workers to notice
    REQUIRE(kill(victim, SIGKILL) == 0);
    CHECK(all_gone(job.run->pids, 10s));
}

}  // namespace covey_test_cluster_pauses
