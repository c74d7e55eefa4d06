// Runners: the contents of rollouts, reproducibility, versions and failures.
#include <covey/run.hpp>
#include <covey/task/timeout.hpp>

#include <call/support.hpp>
#include <rl/support.hpp>
#include <support/skip.hpp>

#include <atomic>
#include <csignal>
#include <cstdio>
#include <numeric>
#include <thread>

namespace covey_test_rl::runners {

using namespace std::chrono_literals;
using covey_test_call::group;
using covey_test_call::outcome_of;

// [policy]
struct random_walk {
    float width = 3;

    void act(const rl::action_batch& batch) const {
        for (std::size_t i = 0; i < batch.size(); ++i) batch.actions[i] = width * static_cast<float>(batch.random[i].uniform() - 0.5);
    }
};
// [/policy]

/// Reveals its version.
struct constant {
    float action = 0;

    void act(const rl::action_batch& batch) const { std::fill(batch.actions.begin(), batch.actions.end(), action); }
};

covey_test_call::counter blocked;
covey_test_call::counter released;
std::atomic<int> faults_left = 0;

/// A slider with a fault in its third step, for as long as `faults_left` is positive.
class faulty : public slider {
public:
    explicit faulty(std::string fault) : slider(20), m_fault(std::move(fault)) {
        if (m_fault == "constructor") throw std::runtime_error("no licence");
    }

    rl::step_result step(std::span<const float> action, std::span<float> observation) {
        if (++m_steps == 3 && m_fault == "crash") std::abort();
        if (m_steps != 3 || faults_left-- <= 0) return slider::step(action, observation);
        if (m_fault == "throw") throw std::runtime_error("the simulator broke");
        if (m_fault == "nan") return {.reward = NAN};
        blocked.add();
        released.reaches(1);
        return slider::step(action, observation);
    }

private:
    std::string m_fault;
    int m_steps = 0;
};

covey::task<rl::rollout> next_of(covey::stream<rl::rollout>& rollouts) {
    std::optional<rl::rollout> batch = co_await rollouts.next();
    co_return std::move(batch.value());
}

rl::rollout sample_once(covey::peer& self, const rl::runners& runners, std::uint32_t steps = 7) {
    covey::stream<rl::rollout> rollouts = runners.sample({.steps = steps});
    return self.run(next_of(rollouts));
}

rl::runners sliders(covey::peer& self, std::uint32_t instances, std::uint64_t seed = 1) {
    return self.run(rl::spawn_runners<slider>({.instances = instances, .environments = 5, .seed = seed}, random_walk(), 20));
}

TEST_CASE("rollouts follow the environment across episodes and rollouts") {
    group peers(1);
    const rl::runners runners = sliders(peers[0], 2);
    std::vector<rl::episode> current(5);
    std::vector<float> positions(5);
    std::array<int, 4> endings{};
    for (int round = 0; round < 30; ++round) {
        const rl::rollout batch = sample_once(peers[0], runners);
        batch.validate(runners.spaces());
        REQUIRE(batch.environments == std::vector<std::uint32_t>{0, 1, 2, 3, 4});
        const std::vector<float> next = rl::successors(batch.endings, batch.observations, batch.final_observations);
        std::vector<rl::episode> finished;
        for (std::uint32_t i = 0; i < batch.size(); ++i) {
            rl::episode& episode = current[i / 7];
            REQUIRE((episode.length == 0 ? std::abs(batch.observations[i]) <= 1 : batch.observations[i] == positions[i / 7]));
            REQUIRE(next[i] == batch.observations[i] + std::clamp(batch.actions[i], -1.0F, 1.0F));
            positions[i / 7] = next[i];
            episode = {i / 7, episode.length + 1, episode.total_reward + batch.rewards[i]};
            rl::ending expected = i % 7 == 6 ? rl::ending::cut : rl::ending::none;
            if (episode.length == 20) expected = rl::ending::truncated;
            if (std::abs(next[i]) > 3) expected = rl::ending::terminated;
            REQUIRE(batch.endings[i] == expected);
            ++endings.at(static_cast<std::size_t>(expected));
            if (expected == rl::ending::terminated || expected == rl::ending::truncated) finished.push_back(std::exchange(episode, {}));
        }
        REQUIRE((batch.episodes == finished));
    }
    CHECK(*std::min_element(endings.begin(), endings.end()) > 0);
    CHECK(runners.statistics().steps == 1050);
}

TEST_CASE("synchronous rollouts depend on the seed, but not on peers, runners, evaluations or losses") {
    group alone(1);
    group peers(3);
    const rl::runners one = sliders(alone[0], 1);
    const rl::runners many = sliders(peers[0], 0);
    REQUIRE(many.peers().size() == 3);
    CHECK(sample_once(alone[0], sliders(alone[0], 1, 2)) != sample_once(alone[0], sliders(alone[0], 1, 1)));
    for (std::uint32_t round = 0; round < 12; ++round) {
        CAPTURE(round);
        if (round == 3 || round == 8) peers[round == 3 ? 1 : 2].close();
        if (round == 8) peers[0].run(many.evaluate({.episodes = 3}));
        REQUIRE(sample_once(peers[0], many, 1 + round) == sample_once(alone[0], one, 1 + round));
    }
    CHECK(many.statistics().losses >= 2);

    const rl::evaluation result = peers[0].run(many.evaluate({.episodes = 17}));
    CHECK(result.returns == alone[0].run(one.evaluate({.episodes = 17})).returns);
    CHECK(result.returns != alone[0].run(one.evaluate({.episodes = 17, .seed = 1})).returns);
    CHECK(result.mean_return == Approx(std::accumulate(result.returns.begin(), result.returns.end(), 0.0) / 17));
    CHECK(alone[0].run(one.evaluate({.steps_max = 1})).mean_return < 1);
}

TEST_CASE("other runners continue from saved positions") {
    group peers(1);
    const rl::runners first = sliders(peers[0], 2);
    for (int round = 0; round < 4; ++round) sample_once(peers[0], first);
    std::vector<rl::position> saved = peers[0].run(first.positions());
    const rl::runners second = sliders(peers[0], 3);
    peers[0].run(second.seek(saved));
    saved[4].actions.push_back(NAN);
    CHECK_THAT(outcome_of(peers[0], second.seek(saved)).text, Contains("invalid action"));
    CHECK_THAT(outcome_of(peers[0], second.seek({})).text, Contains("one position for each"));
    CHECK(sample_once(peers[0], second) == sample_once(peers[0], first));

    const rl::runners endless = peers[0].run(rl::spawn_runners<slider>({.environments = 1, .replay_steps_max = 7}, constant(), -1));
    sample_once(peers[0], endless);
    CHECK(peers[0].run(endless.positions())[0].actions.size() == 7);
    sample_once(peers[0], endless);
    const rl::position abandoned = peers[0].run(endless.positions())[0];
    CHECK((abandoned.episode == 1 && abandoned.actions.empty()));
}

TEST_CASE("runners load only the latest version, and only once") {
    group peers(2);
    const rl::runners runners = sliders(peers[0], 4);
    for (int version = 1; version <= 50; ++version) runners.publish(constant{static_cast<float>(version)});
    for (int round = 0; round < 3; ++round) {
        const rl::rollout batch = sample_once(peers[0], runners);
        CHECK(batch.version == 50);
        CHECK(batch.actions == std::vector<float>(35, 50));
    }
    CHECK(runners.statistics().policy_loads == 4);
}

TEST_CASE("asynchronous rollouts respect lag_max, also when a runner is lost") {
    group peers(3);
    const rl::runners runners = sliders(peers[0], 3);
    runners.publish(constant{1});
    covey::stream<rl::rollout> rollouts = runners.sample({.steps = 4, .lag_max = 2});
    std::uint64_t latest = 1;
    for (int round = 0; round < 30; ++round) {
        if (round == 10) peers[2].close();
        const rl::rollout batch = peers[0].run(next_of(rollouts));
        batch.validate(runners.spaces());
        REQUIRE(batch.size() == 4 * batch.environments.size());
        REQUIRE(batch.version + 2 >= latest);
        REQUIRE(*std::min_element(batch.actions.begin(), batch.actions.end()) == static_cast<float>(batch.version));
        for (int i = 0; i < round % 5; ++i) latest = runners.publish(constant{static_cast<float>(latest + 1)});
    }
    rollouts = {};
    CHECK(sample_once(peers[0], runners).version == latest);
    peers[0].run(runners.stop());
    rollouts = runners.sample({.lag_max = 1});
    CHECK(outcome_of(peers[0], next_of(rollouts)).code == covey::errc::shut_down);
}

TEST_CASE("a stalled runner does not delay asynchronous rollouts, and its stale result is dropped") {
    group peers(1, {}, 3);
    blocked.reset();
    released.reset();
    faults_left = 1;
    const rl::runners runners = peers[0].run(rl::spawn_runners<faulty>({.instances = 2, .environments = 2}, constant(), "block"));
    covey::stream<rl::rollout> rollouts = runners.sample({.steps = 4, .lag_max = 1});
    for (int round = 0; round < 5; ++round) {
        CHECK(peers[0].run(next_of(rollouts)).size() == 8);
        REQUIRE(blocked.reaches(1));
        runners.publish(constant());
    }
    released.add();
    const auto deadline = std::chrono::steady_clock::now() + covey_test_call::patience;
    while (runners.statistics().dropped_steps == 0 && std::chrono::steady_clock::now() < deadline) peers[0].run(next_of(rollouts));
    CHECK(runners.statistics().dropped_steps == 4);
}

TEST_CASE("a rollout is repeated when the peer of its runner closes in the middle") {
    group peers(2, {}, 2);
    blocked.reset();
    released.reset();
    faults_left = 0;
    const rl::runners runners =
        peers[0].run(rl::spawn_runners<faulty>({.instances = 2, .environments = 5, .seed = 1}, random_walk(), "block"));
    faults_left = 5;  // every environment, so both runners
    std::thread interrupter([&] {
        blocked.reaches(2);
        peers[1].close();
        released.add();
    });
    CHECK(sample_once(peers[0], runners) == sample_once(peers[0], sliders(peers[0], 1)));
    interrupter.join();
}

TEST_CASE("an error of an environment reaches the caller and loses no state") {
    group peers(1);
    const auto spawn = [](const char* fault) { return rl::spawn_runners<faulty>({.environments = 5, .seed = 1}, random_walk(), fault); };
    CHECK(outcome_of(peers[0], spawn("constructor")).message == "no licence");
    for (const auto& [fault, message] : {std::pair("throw", "the simulator broke"), std::pair("nan", "not finite")}) {
        faults_left = 1;
        const rl::runners runners = peers[0].run(spawn(fault));
        CHECK_THROWS_WITH(sample_once(peers[0], runners), Contains(message));
        CHECK(sample_once(peers[0], runners) == sample_once(peers[0], sliders(peers[0], 1)));
    }
}

TEST_CASE("runners refuse invalid options and policies, and can be cancelled") {
    group peers(1, {}, 2);
    CHECK(outcome_of(peers[0], rl::spawn_runners<slider>({.environments = 0}, constant(), 1)).code == covey::errc::bad_argument);
    CHECK(outcome_of(peers[0], rl::spawn_runners<slider>({.instances = 9}, constant(), 1)).code == covey::errc::bad_argument);
    const rl::runners runners = peers[0].run(rl::spawn_runners<rl::cartpole>({}, constant{0.5}));
    CHECK_THROWS_WITH(runners.sample({.steps = 0}), Contains("steps"));
    CHECK_THROWS_WITH(runners.sample({.steps = 4'000'000'000}), Contains("8 GiB"));
    CHECK_THROWS_WITH(runners.evaluate({.episodes = 0}), Contains("episodes"));
    CHECK_THROWS_WITH(sample_once(peers[0], runners), Contains("not one of the discrete actions"));
    runners.publish(rl::mlp_policy{{1, 2}, rl::activation::tanh, {0, 0, 0, 0}});
    CHECK_THROWS_WITH(sample_once(peers[0], runners), Contains("does not fit"));

    const rl::runners endless = peers[0].run(rl::spawn_runners<slider>({.instances = 1}, constant(), -1));
    CHECK(outcome_of(peers[0], covey::timeout(endless.evaluate({.steps_max = 2'000'000'000}), 50ms)).code == covey::errc::timed_out);
    CHECK(sample_once(peers[0], endless).size() == 56);
}

TEST_CASE("the number of runners is limited by their resources") {
    group peers(2, {}, 2);
    CHECK(outcome_of(peers[0], rl::spawn_runners<slider>({.instances = 3, .cores = 2}, constant(), 5)).code ==
          covey::errc::no_such_resources);
    CHECK(sample_once(peers[0], peers[0].run(rl::spawn_runners<slider>({.cores = 2}, constant(), 5))).size() == 56);
}

covey::task<int> sample_until_crash(covey::peer& /*self*/) {
    const rl::runners runners = co_await rl::spawn_runners<faulty>({.instances = 1}, constant(), "crash");
    covey::stream<rl::rollout> rollouts = runners.sample();
    try {
        co_await next_of(rollouts);
    } catch (const covey::crash_error& e) {
        std::printf("crashed with signal %d\n", e.signal());
    }
    co_return 0;
}

TEST_CASE("an environment that always crashes ends the stream, but not the job") {
    if (COVEY_SANITIZED) return covey_test::skip("a sanitizer handles the signal itself");
    std::string self = covey_test::program("test_rl");
    if (!variable("COVEY_TEST_RL_JOB").empty()) {
        std::signal(SIGABRT, SIG_DFL);  // instead of the handler of Catch2
        char* arguments[] = {self.data(), nullptr};
        REQUIRE(covey::run(1, arguments, sample_until_crash) == 0);
        return;
    }
    covey_test::process job =
        covey_test::peerd({"run", "-n", "3", "--isolate", self, "an environment that always crashes*"}, {"COVEY_TEST_RL_JOB=1"});
    CHECK(job.wait(covey_test::limit(100s)) == 0);
    CHECK_THAT(job.out(), Contains("crashed with signal 6"));
}

}  // namespace covey_test_rl::runners
