// CartPole against Gymnasium, and the example. COVEY_TEST_RL_SEEDS=5 trains every algorithm to the end on that many seeds.
#include <rl/support.hpp>
#include <support/skip.hpp>

#include <filesystem>
#include <set>
#include <sstream>

namespace covey_test_rl::cartpole {

using namespace covey_test;
using namespace std::chrono_literals;
using words = std::vector<std::string>;

/// Plays the episodes that gymnasium_cartpole.py has printed.
void compare_episodes(const std::string& text) {
    std::istringstream in(text);
    rl::cartpole simulator;
    std::array<float, 4> seen{};
    std::string actions;
    std::size_t time = 0;
    std::set<std::pair<bool, bool>> outcomes;
    for (std::string kind; in >> kind;) {
        if (kind == "start") {
            rl::cartpole::state start{};
            in >> start[0] >> start[1] >> start[2] >> start[3] >> kind >> actions;
            simulator.reset_to(start, seen);
            time = 0;
            continue;
        }
        std::size_t until = 0;
        std::array<float, 4> expected{};
        rl::step_result wanted;
        REQUIRE(in >> until >> expected[0] >> expected[1] >> expected[2] >> expected[3] >> wanted.reward >> wanted.terminated >>
                wanted.truncated);
        rl::step_result result;
        while (time < until && !result.terminated && !result.truncated) result = simulator.step(actions.at(time++) - '0', seen);
        REQUIRE(time == until);
        REQUIRE(seen == expected);
        REQUIRE((result.reward == wanted.reward && result.terminated == wanted.terminated && result.truncated == wanted.truncated));
        outcomes.emplace(result.terminated, result.truncated);
    }
    CHECK(outcomes.size() == 3);
}

std::string output_of(process& running) {
    const int status = running.wait(limit(1200s));
    INFO(running.err());
    REQUIRE(status == 0);
    return running.out();
}

TEST_CASE("cartpole repeats recorded episodes of Gymnasium") { compare_episodes(sample_file("cartpole.txt")); }

TEST_CASE("cartpole repeats episodes of the installed Gymnasium") {
    if (variable("COVEY_TEST_PYTHON").empty()) return skip("Gymnasium is not installed; run tools/deps baselines");
    process python({variable("COVEY_TEST_PYTHON"), variable("COVEY_TEST_RL_DIR") + "/gymnasium_cartpole.py", "30", "1"});
    compare_episodes(output_of(python));
}

TEST_CASE("cartpole starts anywhere within 0.05 of zero") {
    rl::cartpole simulator;
    std::array<float, 4> seen{};
    std::set<float> values;
    for (std::uint64_t seed = 0; seed < 500; ++seed) {
        simulator.reset(seed, seen);
        values.insert(seen.begin(), seen.end());
    }
    CHECK(*values.begin() == Approx(-0.0495).margin(0.0005));
    CHECK(*values.rbegin() == Approx(0.0495).margin(0.0005));
    CHECK_THROWS_WITH(simulator.step(2, seen), Contains("0 or 1"));
}

bool has_example() {
    if (std::filesystem::exists(program("cartpole"))) return true;
    skip("the example needs `tools/deps torch`, and a build without sanitizers");
    return false;
}

/// Runs the example and returns its result. With several peers, it kills a runner.
double train(bool on_peers, words arguments) {
    arguments.insert(arguments.begin(), program("cartpole"));
    if (on_peers) {
        arguments.insert(arguments.begin(), {program("peerd"), "run", "-n", "3", "--threads", "1"});
        arguments.insert(arguments.end(), {"--kill-runner", "4000"});
    }
    process running(arguments);
    const std::string output = output_of(running);
    CHECK(has(running.err(), "killed a runner") == on_peers);
    REQUIRE_THAT(output, Catch::StartsWith("return "));
    return std::stod(output.substr(7));
}

TEST_CASE("the example learns the same alone and on three peers with a runner killed", "[busy][timeout=400]") {
    if (!has_example()) return;
    const temporary_directory folder;
    const double alone = train(false, {"--steps", "12000", "--metrics", folder.file("alone")});
    CHECK(alone > 100);  // a random policy has 22
    CHECK(train(true, {"--steps", "12000", "--metrics", folder.file("peers")}) == alone);
    const std::string curve = read_file(folder.file("alone/metrics.svg"));
    CHECK_THAT(curve, Contains("episode_return"));
    CHECK(read_file(folder.file("peers/metrics.svg")) == curve);
}

TEST_CASE("the example runs IMPALA and DQN, and refuses wrong options", "[busy][timeout=400]") {
    if (!has_example()) return;
    CHECK(train(false, {"--algorithm", "impala", "--lag", "0", "--steps", "30000"}) > 60);
    CHECK(train(false, {"--algorithm", "dqn", "--steps", "10000"}) > 60);
    process wrong({program("cartpole"), "--seed", "-1"});
    CHECK(wrong.wait(limit(120s)) == 2);
    CHECK_THAT(wrong.err(), Contains("usage"));
}

TEST_CASE("every algorithm solves cartpole, also with a runner killed", "[busy][timeout=3600]") {
    if (variable("COVEY_TEST_RL_SEEDS").empty()) return skip("set COVEY_TEST_RL_SEEDS to the number of seeds");
    if (!has_example()) return;
    for (int seed = 0; seed < std::stoi(variable("COVEY_TEST_RL_SEEDS")); ++seed) {
        for (const char* algorithm : {"ppo", "impala", "dqn"}) {
            for (const bool on_peers : {false, true}) {
                CAPTURE(seed, algorithm, on_peers);
                CHECK(train(on_peers, {"--algorithm", algorithm, "--seed", std::to_string(seed)}) >= 475);
            }
        }
    }
}

}  // namespace covey_test_rl::cartpole
