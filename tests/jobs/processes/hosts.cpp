// A durable job on three hosts with networks of their own.
#include <hosts/network.hpp>
#include <jobs/processes/daemons.hpp>

#include <filesystem>
#include <fstream>
#include <sstream>

namespace covey_test_job_hosts {

using namespace covey_test;
using namespace std::chrono_literals;
using Catch::Contains;

struct three_hosts : state_cluster {
    three_hosts() {
        if (!net) return;
        for (std::size_t i = 0; i < 3; ++i) add({"--job-lease", "8"}, network::address(i) + ":7400", net->on(i));
        REQUIRE(has_three_voters(0));
    }

    /// `publish` prints its line and then waits for the gate, at each start of the job.
    words nightly(const std::string& peers) const {
        return {"--id", "nightly", "--restarts", "3", "-n", peers, program("nightly"), "--gate", files.file("gate"), "--trace", trace};
    }
    std::size_t runs_of(const std::string& step) const {
        std::ifstream lines(trace);
        std::size_t count = 0;
        for (std::string line; std::getline(lines, line);) count += line == "ran " + step ? 1 : 0;
        return count;
    }
    /// Returns the job's main process among the children of a daemon, or 0.
    pid_t main_on(std::size_t host) const {
        const std::string parent = "\nPPid:\t" + std::to_string(daemons[host].running->pid()) + "\n";
        for (const auto& each : std::filesystem::directory_iterator("/proc")) {
            const auto read = [&](const char* name) {
                std::ostringstream text;
                text << std::ifstream(each.path() / name).rdbuf();
                return text.str();
            };
            if (has(read("status"), parent) && has(read("environ"), "COVEY_ROLE=main")) return std::stoi(each.path().filename());
        }
        return 0;
    }
    /// Runs `fault`, and waits until a new start of the job has reached its last step.
    template <class Fault>
    void survive(Fault fault) {
        const std::size_t before = runs_of("publish");
        fault();
        REQUIRE(comes_true([&] { return runs_of("publish") > before; }));
    }

    std::unique_ptr<network> net = network::make(3);
    std::string trace = files.file("trace");
};

TEST_CASE_METHOD(three_hosts, "a durable job survives its submitter, its main peer, its host and all daemons") {
    if (!net) return;
    {
        process submitter = begin(0, "submit", nightly("3"));
        submitter.expect("recorded settle", 120s);
        REQUIRE(comes_true([&] { return runs_of("publish") != 0; }));
    }
    const auto recorded_runs = [&] {
        std::size_t count = runs_of("list");
        for (int i = 0; i < 8; ++i) count += runs_of("sum " + std::to_string(i));
        return count;
    };
    const std::size_t runs = recorded_runs();
    CHECK(runs >= 9);
    process waiter = begin(1, "wait", {"nightly"});

    const pid_t main = main_on(host_of(0, "nightly"));
    REQUIRE(main != 0);
    survive([&] { ::kill(main, SIGKILL); });

    const std::size_t host = host_of(0, "nightly");
    const std::size_t other = (host + 1) % 3;
    net->unplug(host);
    kill(host);
    REQUIRE(comes_true([&] { return main_on(other) != 0 || main_on((host + 2) % 3) != 0; }));
    net->mend();
    start(host);

    for (std::size_t i = 0; i < 3; ++i) kill(i);
    // Without the daemon that the others were told to join.
    survive([&] {
        start(1);
        start(2);
    });
    files.write("gate", "");
    CHECK(waiter.wait(120s) == 0);
    const finished again = run(2, "submit", nightly("3"));
    CHECK(again.code == 0);
    CHECK_THAT(again.out, Contains("total 31996000\n"));
    CHECK(recorded_runs() == runs);
}

TEST_CASE_METHOD(three_hosts, "a replaced main peer that wakes up cannot commit") {
    if (!net) return;
    survive([&] { REQUIRE(run(0, "submit", words{"-d"} + nightly("1")).code == 0); });
    const std::size_t host = host_of(0, "nightly");
    const std::size_t other = (host + 1) % 3;
    const pid_t replaced = main_on(host);
    REQUIRE(replaced != 0);
    // Its daemon stays frozen, and so cannot kill it.
    survive([&] {
        daemons[host].running->signal(SIGSTOP);
        ::kill(replaced, SIGSTOP);
    });
    const pid_t replacement = main_on(host_of(other, "nightly"));
    REQUIRE(replacement != 0);
    ::kill(replacement, SIGSTOP);
    files.write("gate", "");
    ::kill(replaced, SIGCONT);
    REQUIRE(all_gone({replaced}, 90s));
    daemons[host].running->signal(SIGCONT);
    CHECK(comes_true([&] { return has(run(host, "logs", {"nightly"}).err, "taken it over"); }));
    CHECK_THAT(run(host, "logs", {"nightly"}).out, !Contains("recorded publish"));
    ::kill(replacement, SIGCONT);
    CHECK(run(other, "wait", {"nightly"}).code == 0);
    CHECK_THAT(run(other, "logs", {"nightly"}).out, Contains("total 31996000\n"));
}

TEST_CASE_METHOD(three_hosts, "a daemon that is cut off kills its job, and cannot create an id again") {
    if (!net) return;
    survive([&] { REQUIRE(run(0, "submit", words{"-d"} + nightly("1")).code == 0); });
    const std::size_t host = host_of(0, "nightly");
    const std::size_t other = (host + 1) % 3;
    const pid_t isolated = main_on(host);
    REQUIRE(isolated != 0);
    survive([&] { net->unplug(host); });
    CHECK(all_gone({isolated}, 60s));
    CHECK(run(other, "submit", {"--id", "once", "sh", "-c", "exit 5"}).code == 5);
    CHECK_THAT(run(host, "submit", {"--id", "once", "true"}).err, Contains("majority"));
    net->mend();
    CHECK(comes_true([&] { return run(host, "submit", {"--id", "once", "true"}).code == 5; }));
}

}  // namespace covey_test_job_hosts
