// A durable job on three hosts with networks of their own.
#include <hosts/network.hpp>
#include <peerd/fixture.hpp>

#include <filesystem>
#include <fstream>
#include <sstream>
#include <string_view>

namespace covey_test_job_hosts {

using namespace covey_test;
using namespace std::chrono_literals;
using Catch::Contains;

/// Returns an empty text for a file that has gone.
std::string text_of_file(const std::filesystem::path& path) {
    std::ostringstream text;
    text << std::ifstream(path).rdbuf();
    return text.str();
}

struct main_process {
    std::size_t host = 0;
    pid_t pid = 0;
    std::uint64_t token = 0;
};

/// On a busy machine a lease may expire at any time, so the tests allow for more starts of the job than they cause.
struct three_hosts : state_cluster {
    three_hosts() {
        if (!net) return;
        for (std::size_t i = 0; i < 3; ++i) add({"--job-lease", "8"}, network::address(i) + ":7400", net->on(i));
        REQUIRE(has_three_voters(0));
    }

    /// `publish` prints its line and then waits for the gate, at each start of the job.
    words nightly(const std::string& peers) const {
        return {"--id", "nightly", "--max-restarts", "9", "-n", peers, program("nightly"), "--gate", files.file("gate"), "--trace", trace};
    }
    std::size_t runs_of(const std::string& step) const {
        std::ifstream lines(trace);
        std::size_t count = 0;
        for (std::string line; std::getline(lines, line);) count += line == "ran " + step ? 1 : 0;
        return count;
    }
    /// Returns the main process with the highest token among the children of the daemons. Its token is 0 if there is none.
    main_process newest_main() const {
        constexpr std::string_view token_variable = "COVEY_JOB_TOKEN=";
        main_process newest;
        for (const auto& each : std::filesystem::directory_iterator("/proc")) {
            const std::string status = text_of_file(each.path() / "status");
            for (std::size_t host = 0; host < daemons.size(); ++host) {
                const std::optional<process>& daemon_process = daemons[host].running;
                if (!daemon_process || !has(status, "\nPPid:\t" + std::to_string(daemon_process->pid()) + "\n")) continue;
                const std::string variables = text_of_file(each.path() / "environ");
                if (!has(variables, "COVEY_ROLE=main") || !has(variables, token_variable)) continue;
                const std::uint64_t token = std::stoull(variables.substr(variables.find(token_variable) + token_variable.size()));
                if (token > newest.token) newest = {host, std::stoi(each.path().filename()), token};
            }
        }
        return newest;
    }
    /// Runs `fault`, and waits until a start of the job after `old` has reached its last step.
    template <class Fault>
    main_process survive(const main_process& old, Fault fault) {
        const std::size_t before = runs_of("publish");
        fault();
        main_process next;
        REQUIRE(comes_true([&] {
            if (runs_of("publish") > before) next = newest_main();
            return next.token > old.token;
        }));
        return next;
    }
    main_process start_on_one_host() {
        return survive({}, [&] { REQUIRE(run(0, "submit", words{"-d"} + nightly("1")).code == 0); });
    }
    /// Returns the stored output of the start on this host that has printed `text`, or nothing.
    std::string output_with(std::size_t host, const std::string& text) const {
        for (const auto& each : std::filesystem::directory_iterator(files.file("d" + std::to_string(host) + "/logs/nightly"))) {
            if (std::string output = text_of_file(each.path()); has(output, text)) return output;
        }
        return "";
    }

    std::unique_ptr<network> net = network::make(3);
    std::string trace = files.file("trace");
};

TEST_CASE_METHOD(three_hosts, "a durable job survives its submitter, its main peer, its host and all daemons", "[timeout=400]") {
    if (!net) return;
    main_process current = survive({}, [&] {
        process submitter = begin(0, "submit", nightly("3"));
        submitter.expect("recorded settle", 120s);
        submitter.signal(SIGKILL);
    });
    const auto recorded_runs = [&] {
        std::size_t count = runs_of("list");
        for (int i = 0; i < 8; ++i) count += runs_of("sum " + std::to_string(i));
        return count;
    };
    const std::size_t runs = recorded_runs();
    CHECK(runs >= 9);
    process attached = begin(1, "submit", words{"--all-starts"} + nightly("3"));
    attached.expect("recorded settle", 120s);

    current = survive(current, [&] { ::kill(current.pid, SIGKILL); });

    const std::size_t lost = current.host;
    current = survive(current, [&] {
        net->unplug(lost);
        kill(lost);
    });
    net->mend();
    start(lost);

    for (const daemon& each : daemons) each.running->signal(SIGKILL);
    for (std::size_t i = 0; i < 3; ++i) kill(i);
    // Without the daemon that the others were told to join.
    survive(current, [&] {
        start(1);
        start(2);
    });
    files.write("gate", "");
    CHECK(run(2, "wait", {"nightly"}).code == 0);
    CHECK(attached.wait(120s) == 0);
    CHECK(comes_true([&] { return has(run(2, "logs", {"nightly"}).out, "total 31996000\n"); }));
    CHECK(recorded_runs() == runs);
}

TEST_CASE_METHOD(three_hosts, "a replaced main peer that wakes up cannot commit", "[timeout=400]") {
    if (!net) return;
    const main_process replaced = start_on_one_host();
    process& frozen = *daemons[replaced.host].running;
    // Its daemon stays frozen, and so cannot kill it.
    const main_process replacement = survive(replaced, [&] {
        frozen.signal(SIGSTOP);
        ::kill(replaced.pid, SIGSTOP);
    });
    ::kill(replacement.pid, SIGSTOP);
    files.write("gate", "");
    ::kill(replaced.pid, SIGCONT);
    REQUIRE(all_gone({replaced.pid}, 90s));
    frozen.signal(SIGCONT);
    REQUIRE(comes_true([&] { return !output_with(replaced.host, "taken it over").empty(); }));
    CHECK_THAT(output_with(replaced.host, "taken it over"), !Contains("recorded publish"));
    ::kill(replacement.pid, SIGCONT);
    CHECK(run(replacement.host, "wait", {"nightly"}).code == 0);
    CHECK(comes_true([&] { return has(run(replacement.host, "logs", {"nightly"}).out, "total 31996000\n"); }));
}

TEST_CASE_METHOD(three_hosts, "a daemon that is cut off kills its job, and cannot create an id again", "[timeout=400]") {
    if (!net) return;
    const main_process isolated = start_on_one_host();
    const main_process next = survive(isolated, [&] { net->unplug(isolated.host); });
    CHECK(all_gone({isolated.pid}, 60s));
    CHECK(run(next.host, "submit", {"--id", "once", "sh", "-c", "exit 5"}).code == 5);
    CHECK_THAT(run(isolated.host, "submit", {"--id", "once", "true"}).err, Contains("majority"));
    net->mend();
    CHECK(comes_true([&] { return run(isolated.host, "submit", {"--id", "once", "sh", "-c", "exit 5"}).code == 5; }));
}

TEST_CASE_METHOD(state_cluster, "a daemon without a link to the leader runs jobs and takes commands", "[timeout=400]") {
    const std::unique_ptr<network> net = network::make(3);
    if (!net) return;
    for (std::size_t i = 0; i < 3; ++i) add({"--label", "number=" + std::to_string(i)}, network::address(i) + ":7400", net->on(i));
    REQUIRE(has_three_voters(0));
    const std::size_t leading = leader(0), cut_off = (leading + 1) % 3, between = (leading + 2) % 3;
    net->silence(leading, cut_off);
    CHECK(run(between, "submit", {"--id", "a", "--where", "number=" + std::to_string(cut_off), "echo", "ran"}).out == "ran\n");
    CHECK(is_listed(cut_off, "a", "succeeded"));
}

TEST_CASE_METHOD(state_cluster, "a durable job that has left its storage repeats no step, and continues in a copy", "[timeout=400]") {
    storage.clear();
    add({"--job-lease", "120"});
    const words job{"--id", "a", program("nightly"), "--parts", "2", "--gate", files.file("gate"), "--trace", files.file("trace")};
    begin(0, "submit", job).expect("ran publish", 120s);
    kill(0);
    files.write("gate", "");
    start(0, {"--storage", files.file("shared")});
    CHECK(run(0, "wait", {"a"}).code == 1);
    CHECK_THAT(run(0, "logs", {"a"}).err, Contains("no durable location") && Contains("is-on-daemon-d0"));

    std::filesystem::copy(files.file("d0/storage"), files.file("shared"), std::filesystem::copy_options::recursive);
    CHECK(run(0, "submit", words{"--resume"} + job).code == 0);
    const std::string trace = text_of_file(files.file("trace"));
    CHECK(trace.rfind("ran list") == 0);
}

TEST_CASE_METHOD(state_cluster, "workers that outlast a successful job are not logged as crashed", "[timeout=400]") {
    add({"--job-lease", "120"});
    // The shell of a worker stays until the daemon kills it.
    const std::string script = R"("$0" --parts 2; status=$?; [ -z "$COVEY_JOIN" ] || sleep 600; exit $status)";
    CHECK(run(0, "submit", {"--id", "a", "-n", "2", "sh", "-c", script, program("nightly")}).code == 0);
    CHECK(run(0, "submit", {"--id", "b", "true"}).code == 0);
    CHECK_THAT(run(0, "logs", {"a"}).err, !Contains("was ended by"));
}

}  // namespace covey_test_job_hosts
