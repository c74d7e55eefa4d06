// The example `nightly`, killed and paused.
#include <cluster/process.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <map>
#include <sstream>
#include <thread>

namespace covey_test_durable::processes {
namespace {

using covey_test::has;
using covey_test::process;
constexpr std::chrono::seconds patience{100};

/// The job runs as under `peerd submit`.
struct nightly_job {
    process start(std::uint64_t token, std::vector<std::string> flags = {}) const {
        flags.insert(flags.begin(), {covey_test::program("nightly"), "--trace", folder.file("trace"), "--gate", folder.file("gate"),
                                     "--work-ms", "1", "--settle-ms", "1"});
        const std::vector<std::string> variables{"COVEY_JOB_ID=night", "COVEY_JOB_STORAGE=" + folder.file("storage"),
                                                 "COVEY_JOB_TOKEN=" + std::to_string(token)};
        return process(flags, {.environment = variables});
    }
    void open_gate() const { folder.write("gate", ""); }
    std::map<std::string, int> runs() const {
        std::map<std::string, int> counts;
        std::istringstream lines(covey_test::read_file(folder.file("trace")));
        for (std::string line; std::getline(lines, line);) ++counts[line];
        return counts;
    }

    covey_test::temporary_directory folder;
};

void kill_and_reap(process& running) {
    running.signal(SIGKILL);
    running.wait(patience);
}

}  // namespace

TEST_CASE_METHOD(nightly_job, "a killed main skips what it has recorded") {
    process first = start(1);
    const std::string key = first.expect("idempotency key ", patience);
    first.expect("ran publish", patience);
    kill_and_reap(first);
    CHECK(std::filesystem::is_directory(folder.file("storage/jobs/night/steps")));

    process changed = start(2, {"--parts", "9"});
    CHECK(changed.wait(patience) == 75);
    CHECK(has(changed.err(), "the step \"list\""));

    open_gate();
    for (std::uint64_t token = 3; token <= 4; ++token) {
        process next = start(token);
        CHECK(next.wait(patience) == 0);
        CHECK(has(next.out(), "total 31996000\n"));
        CHECK(has(next.out(), key) == (token == 3));
    }
    const std::map<std::string, int> counts = runs();
    CHECK(counts.size() == 10);
    for (const auto& [step, count] : counts) CHECK(count == (step == "ran publish" ? 2 : 1));
}

TEST_CASE_METHOD(nightly_job, "a map finishes although its main is killed again and again") {
    open_gate();
    const std::vector<std::string> flags{"--parts", "3000", "--work-ms", "20"};
    for (std::uint64_t token = 1; token <= 5; ++token) {
        process killed = start(token, flags);
        killed.expect("recorded list", patience);
        std::this_thread::sleep_for(std::chrono::milliseconds(37 * token));  // any moment will do
        kill_and_reap(killed);
    }
    process last = start(6, flags);
    CHECK(last.wait(patience) == 0);
    CHECK(has(last.out(), "total 4499998500000\n"));
    CHECK(runs().size() == 3002);
    CHECK(runs()["ran list"] == 1);
}

TEST_CASE_METHOD(nightly_job, "a stopped main that wakes up after its replacement cannot commit") {
    process zombie = start(1);
    zombie.expect("ran publish", patience);
    zombie.signal(SIGSTOP);
    open_gate();
    process next = start(2);
    CHECK(next.wait(patience) == 0);
    CHECK(has(next.out(), "total 31996000\n"));

    zombie.signal(SIGCONT);
    CHECK(zombie.wait(patience) == 1);
    CHECK(has(zombie.err(), "another process has taken it over"));
    CHECK_FALSE(has(zombie.out(), "recorded publish"));

    process late = start(1);
    CHECK(late.wait(patience) == 1);
    CHECK(has(late.err(), "has seen token 2"));
    CHECK(late.out().empty());
}

}  // namespace covey_test_durable::processes
