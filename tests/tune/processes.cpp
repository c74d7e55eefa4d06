// Studies on real processes that are killed, and the examples. COVEY_TEST_TUNE_LONG=1 runs the whole Fashion-MNIST comparison.
#include "support.hpp"

#include <covey/core/config.hpp>

#include <support/skip.hpp>

#include <cstdio>
#include <map>
#include <sstream>

namespace covey_test_tune_processes {

using namespace covey_test_tune;
using namespace std::chrono_literals;

process job(const std::string& scenario, const temporary_directory& folder, const char* threads = "1") {
    return peerd({"run", "-n", "3", "--threads", threads, program("tune_job"), scenario, folder.path()});
}

std::string output_of(process running, std::chrono::seconds at_most = 280s) {
    const int status = running.wait(limit(at_most));
    INFO(running.err());
    REQUIRE(status == 0);
    return running.out();
}

TEST_CASE("with workers that crash and are killed, exactly N different trials finish", "[tune][waits][timeout=300]") {
    const temporary_directory folder;
    output_of(job("faults", folder, "2"));
    const tune::results found = tune::results::load(folder.file("study"));
    std::map<std::int64_t, trial_record> by_index;
    for (const trial_record& each : found.trials()) by_index[each.integer("a") + each.integer("b")] = each;
    REQUIRE(found.trials().size() == 16);
    REQUIRE(by_index.size() == 16);
    for (const auto& each : by_index) {
        CAPTURE(each.first, each.second.error);
        const bool is_faulty = each.first == 5 || each.first == 6 || each.first == 9 || each.first == 12;
        CHECK(each.second.state == (is_faulty ? trial_state::failed : trial_state::complete));
    }
    CHECK(by_index[3].restarts >= 1);
    if (!COVEY_SANITIZED) CHECK_THAT(by_index[5].error, Contains("signal 11"));
    CHECK_THAT(by_index[9].error, Contains("no retries left"));
    CHECK(count_files(folder.file("study.checkpoints")) == 16);
}

TEST_CASE("PBT gives the same result after a worker and then the main process are killed", "[tune][waits][timeout=300]") {
    const temporary_directory calm, killed;
    output_of(process({program("tune_job"), "pbt", calm.path()}));
    CHECK(job("pbt-kills", killed).wait(limit(100s)) != 0);
    const tune::results partial = tune::results::load(killed.file("study"));
    CHECK(partial.count(trial_state::complete) == 0);
    for (const trial_record& each : partial.trials()) CHECK(each.reports.size() >= 4);

    output_of(job("pbt-kills", killed));
    const tune::results found = tune::results::load(killed.file("study"));
    CHECK(found.count(trial_state::complete) == 6);
    CHECK(std::any_of(found.trials().begin(), found.trials().end(), [](const trial_record& each) { return !each.donors.empty(); }));
    CHECK(summaries(found.trials()) == summaries(tune::results::load(calm.file("study")).trials()));
    CHECK(count_files(killed.file("study.checkpoints")) <= 6);
}

TEST_CASE("the ranks of a team share parameters, commits and pruning, and survive a lost rank", "[tune][waits][timeout=300]") {
    const temporary_directory folder;
    output_of(job("team", folder));
    const tune::results found = tune::results::load(folder.file("study"));
    const std::vector<std::string> expected{"complete level=3 value 3 1:3 2:3", "failed level=2", "failed level=1",
                                            "complete level=0 value 0 1:0 2:0", "pruned level=9 value 9 1:9"};
    REQUIRE(summaries(found.trials()) == expected);
    CHECK(found.trials()[1].error == "thrown by one rank");
    CHECK_THAT(found.trials()[2].error, Contains("no retries left after 2 restarts"));
    CHECK(found.trials()[3].restarts >= 1);
}

TEST_CASE("a trial that kills the only process does not block its study for ever", "[tune]") {
    const temporary_directory folder;
    int runs = 1;
    while (runs < 12 && process({program("tune_job"), "alone", folder.path()}, {{"COVEY_THREADS=1"}}).wait(limit(60s)) != 0) ++runs;
    CHECK(runs >= 5);
    const tune::results found = tune::results::load(folder.file("study"));
    CHECK(found.count(trial_state::complete) == 15);
    CHECK(found.count(trial_state::failed) == 1);
}

TEST_CASE("a second process cannot open a running study, until the first is killed", "[tune]") {
    const temporary_directory folder;
    const std::vector<std::string> command{program("tune_job"), "hold", folder.path()};
    process first(command);
    first.expect("holding", limit(60s));
    process second(command);
    CHECK(second.wait(limit(60s)) == 1);
    CHECK_THAT(second.err(), Contains("is in use by another run"));
    CHECK(tune::results::load(folder.file("study")).directions().size() == 1);
    first.signal(SIGKILL);
    first.wait(limit(60s));
    output_of(process(command));
    CHECK(tune::results::load(folder.file("study")).count(trial_state::complete) == 16);
}

TEST_CASE("tune_hartmann prints the same result alone and under peerd", "[tune]") {
    if (!std::filesystem::exists(program("tune_hartmann"))) return skip("the examples are not built");
    process alone({program("tune_hartmann"), "--trials", "300", "--seed", "1"});
    REQUIRE(alone.wait(limit(100s)) == 0);
    CHECK(alone.out().starts_with("best -3."));
    CHECK_THAT(alone.err(), Contains("300 complete") && !Contains("\x1b"));
    CHECK(output_of(peerd({"run", "-n", "2", program("tune_hartmann"), "--trials", "300", "--seed", "1"})) == alone.out());
    CHECK(process({program("tune_hartmann"), "--trials", "-1"}).wait(limit(60s)) == 2);
}

TEST_CASE("ASHA comes close to a full search on Fashion-MNIST with fewer epochs", "[tune][long][busy][timeout=3000]") {
    if (!std::filesystem::exists(program("tune_fashion_mnist"))) return skip("libtorch is not installed; run tools/deps torch");
    if (variable("FASHION_MNIST").empty() && !std::filesystem::exists("/usr/share/datasets/fashion-mnist"))
        return skip("Fashion-MNIST is not installed (Debian: dataset-fashion-mnist)");
    const temporary_directory folder;
    const bool is_long = !variable("COVEY_TEST_TUNE_LONG").empty();
    // Means over seeds, because the CPU's rounding decides close rungs, and one run can lose the best trial that way.
    const int seeds = is_long ? 5 : 1;
    double epochs[2]{}, validation[2]{}, test[2]{};
    for (int seed = 0; seed < seeds; ++seed) {
        const std::string number = std::to_string(seed);
        std::vector<std::string> command{program("tune_fashion_mnist"), "--seed", number, "--output", folder.file(number)};
        if (!is_long) command.insert(command.end(), {"--trials", "9", "--epochs", "4", "--images", "4000"});
        std::istringstream output(output_of(process(command), is_long ? 580s : 280s));
        for (int i = 0; i < 2; ++i) {
            std::string word;
            output >> word;  // the name of the search
            for (double* const mean : {&epochs[i], &validation[i], &test[i]}) {
                double value = 0;
                REQUIRE(output >> word >> value);
                *mean += value / seeds;
            }
        }
    }
    for (int i = 0; i < 2; ++i) std::printf("mean epochs %.0f validation %.2f test %.2f\n", epochs[i], validation[i], test[i]);
    CHECK(epochs[0] <= epochs[1] * (is_long ? 1.0 / 3 : 0.9));
    CHECK(validation[0] >= validation[1] - (is_long ? 0.5 : 3));
    CHECK(test[0] >= test[1] - (is_long ? 0.5 : 3));
    CHECK(test[0] >= (is_long ? 86 : 72));
    CHECK_THAT(read_file(folder.file("0/curves.svg")), Contains("best trial"));
}

}  // namespace covey_test_tune_processes
