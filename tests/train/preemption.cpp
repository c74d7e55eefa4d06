// Runs on real processes that are told to end.
#include <train/support.hpp>

#include <support/skip.hpp>

#include <filesystem>

namespace covey_test_train_preemption {

using namespace covey_test_train;
using namespace covey_test;
using namespace std::chrono_literals;

process start(const temporary_directory& folder, const char* peers, const std::vector<std::string>& variables = {}) {
    return process({program("peerd-run"), "-n", peers, "--threads", "1", program("train_preempted"), folder.path()}, {variables});
}

std::string result_of(process& running) {
    std::string result = running.expect("result ", limit(100s));
    CHECK(running.wait(limit(60s)) == 0);
    return result;
}

TEST_CASE("a preempted run resumes without repeating a step, and equals one that was never stopped", "[train][waits][timeout=300]") {
    if (!std::filesystem::exists(program("peerd-run"))) return skip("the tools are not built");
    const temporary_directory calm;
    calm.write("calm", "");
    process reference = start(calm, "2");
    const std::string expected = result_of(reference);

    for (const std::string victim : {"worker", "worker with a limit", "main", "job", "only process"}) {
        CAPTURE(victim);
        const temporary_directory folder;
        std::vector<std::string> variables;
        if (victim == "worker with a limit") variables.emplace_back("COVEY_DRAIN_TIMEOUT=60s");
        process first = start(folder, victim == "only process" ? "1" : "3", variables);
        first.expect("waiting", limit(100s));
        const bool is_worker = victim.starts_with("worker");
        ::kill(victim == "job" ? first.pid() : std::stoi(read_file(folder.file(is_worker ? "worker" : "main"))), SIGTERM);
        if (is_worker) {
            CHECK(result_of(first) == expected);
        } else {
            CHECK(first.wait(limit(60s)) == 128 + SIGTERM);
            process second = start(folder, "2");
            CHECK(result_of(second) == expected);
        }
        CHECK(read_file(folder.file("steps")) == read_file(calm.file("steps")));
    }
}

}  // namespace covey_test_train_preemption
