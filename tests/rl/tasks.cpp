// Tasks that need normalization, action masks or many steps. `.ci/full learning` runs them.
#include <covey/rl_libtorch.hpp>

#include <call/support.hpp>
#include <rl/support.hpp>

#include <algorithm>
#include <numbers>

namespace covey_test_rl::tasks {

using covey_test_call::group;

template <class Environment>
covey::task<double> train(rl::learner* learner, std::uint32_t instances, std::uint32_t rollout_steps, std::uint64_t total_steps,
                          std::uint64_t seed = 0) {
    const rl::runners runners = co_await rl::spawn_runners<Environment>({.instances = instances, .seed = seed}, learner->policy());
    covey::stream<rl::rollout> experience = runners.sample({.steps = rollout_steps});
    while (learner->steps() < total_steps) {
        const std::optional<rl::rollout> batch = co_await experience.next();
        learner->update(*batch);
        runners.publish(learner->policy());
    }
    const rl::evaluation result = co_await runners.evaluate({.episodes = 100});
    co_return result.mean_return;
}

/// A slider whose sensor has an offset, and whose rewards are in other units. The return is 5,000 without learning, and 10,000 at best.
class badly_scaled_slider : slider {
public:
    badly_scaled_slider() : slider(10) {}

    using slider::spaces;
    void reset(std::uint64_t seed, std::span<float> observation) {
        slider::reset(seed, observation);
        observation[0] += 3000;
    }
    rl::step_result step(std::span<const float> action, std::span<float> observation) {
        rl::step_result result = slider::step(action, observation);
        observation[0] += 3000;
        result.reward *= 1000;
        return result;
    }
};

constexpr rl::input_options normalizing{.normalize_observations = true, .normalize_rewards = true};
constexpr rl::mlp_options small{.hidden_layers = 1, .hidden_size = 16};
constexpr rl::optimizer_options fast{.learning_rate = 0.01};

TEST_CASE("normalization lets PPO and SAC learn a badly scaled task, the same with any number of runners") {
    group peers(2);
    const auto ppo = [](rl::input_options inputs) {
        return rl::ppo(slider::spaces(), {.discount = 0.5, .epochs = 4, .optimizer = fast, .mlp = small, .inputs = inputs});
    };
    rl::learner plain = ppo({}), first = ppo(normalizing), second = ppo(normalizing);
    CHECK(peers[0].run(train<badly_scaled_slider>(&plain, 1, 32, 4000)) < 6000);
    CHECK(peers[0].run(train<badly_scaled_slider>(&first, 1, 32, 4000)) > 8000);
    peers[0].run(train<badly_scaled_slider>(&second, 3, 32, 4000));
    CHECK((first.save() == second.save()));
    rl::learner sac = rl::sac(
        slider::spaces(), {.discount = 0.5, .batch_size = 64, .train_interval = 2, .optimizer = fast, .mlp = small, .inputs = normalizing});
    CHECK(peers[0].run(train<badly_scaled_slider>(&sac, 1, 8, 1200)) > 8000);
}

// [mask]
/// Offers some of four prizes, of which a later one is better.
class prizes {
public:
    static rl::spaces spaces() { return {.observation_size = 4, .discrete_actions = 4}; }

    void reset(std::uint64_t seed, std::span<float> observation) {
        m_offered = 1 + seed % 15;
        for (std::size_t i = 0; i < 4; ++i) observation[i] = static_cast<float>(m_offered >> i & 1);  // the mask
    }

    rl::step_result step(int action, std::span<float> /*observation*/) const {
        if ((m_offered >> action & 1) == 0) throw std::invalid_argument("that prize is not on offer");
        return {.reward = m_offered >> action == 1 ? 1.0 : 0.0, .terminated = true};
    }

private:
    std::uint64_t m_offered = 0;
};
// [/mask]

TEST_CASE("with an action mask, learners take only allowed actions and find the best") {
    group peers(1);
    constexpr rl::input_options masked{.normalize_observations = true, .has_action_mask = true};
    std::vector<rl::learner> learners;
    learners.push_back(rl::ppo(prizes::spaces(), {.epochs = 2, .entropy_weight = 0.01, .optimizer = fast, .mlp = small, .inputs = masked}));
    learners.push_back(rl::impala(prizes::spaces(), {.optimizer = fast, .mlp = small, .inputs = masked}));
    learners.push_back(
        rl::dqn(prizes::spaces(), {.warmup_steps = 64, .train_interval = 16, .optimizer = fast, .mlp = small, .inputs = masked}));
    for (rl::learner& each : learners) CHECK(peers[0].run(train<prizes>(&each, 1, 8, 4000)) == 1);
    rl::learner unmasked = rl::ppo(prizes::spaces());
    CHECK_THROWS_WITH(peers[0].run(train<prizes>(&unmasked, 1, 8, 100)), Contains("not on offer"));
}

/// Pendulum-v1 of Gymnasium. The return is about -1,200 without learning, and -140 at best.
class pendulum {
public:
    static rl::spaces spaces() { return {.observation_size = 3, .action_low = {-2}, .action_high = {2}}; }

    void reset(std::uint64_t seed, std::span<float> observation) {
        covey::random_source random(seed);
        m_angle = std::numbers::pi * (2 * random.uniform() - 1);
        m_speed = 2 * random.uniform() - 1;
        m_time = 0;
        observe(observation);
    }

    rl::step_result step(std::span<const float> action, std::span<float> observation) {
        const double torque = action[0], tilt = std::remainder(m_angle, 2 * std::numbers::pi);
        const double cost = tilt * tilt + 0.1 * m_speed * m_speed + 0.001 * torque * torque;
        m_speed = std::clamp(m_speed + (15 * std::sin(m_angle) + 3 * torque) * 0.05, -8.0, 8.0);
        m_angle += m_speed * 0.05;
        observe(observation);
        return {.reward = -cost, .truncated = ++m_time == 200};
    }

private:
    void observe(std::span<float> observation) const {
        observation[0] = static_cast<float>(std::cos(m_angle));
        observation[1] = static_cast<float>(std::sin(m_angle));
        observation[2] = static_cast<float>(m_speed);
    }

    double m_angle = 0, m_speed = 0;
    int m_time = 0;
};

covey::task<double> swing_up(const std::string& algorithm, std::uint64_t seed, std::optional<rl::learner>& learner) {
    constexpr rl::optimizer_options rate{.learning_rate = 1e-3};
    if (algorithm == "SAC") {
        const rl::mlp_options mlp{.hidden_size = 64, .activation = rl::activation::relu};
        learner = rl::sac(pendulum::spaces(), {.seed = seed, .batch_size = 128, .optimizer = rate, .mlp = mlp});
        return train<pendulum>(&*learner, 1, 8, 12'000, seed);
    }
    if (algorithm == "PPO") {
        learner =
            rl::ppo(pendulum::spaces(), {.seed = seed, .discount = 0.95, .batch_size = 128, .optimizer = rate, .inputs = normalizing});
        return train<pendulum>(&*learner, 1, 256, 120'000, seed);
    }
    const rl::optimizer_options decaying{.learning_rate = 2e-3, .decay_steps = 600'000};
    learner =
        rl::impala(pendulum::spaces(),
                   {.seed = seed, .discount = 0.95, .lambda = 0.9, .entropy_weight = 0, .optimizer = decaying, .inputs = normalizing});
    return train<pendulum>(&*learner, 1, 16, 600'000, seed);
}

/// Returns the mean returns in ascending order.
std::vector<double> returns_of_five_seeds(const std::string& algorithm) {
    group peers(1);
    std::vector<double> returns;
    for (std::uint64_t seed = 0; seed < 5; ++seed) {
        std::optional<rl::learner> learner;
        const double mean_return = peers[0].run(swing_up(algorithm, seed, learner));
        WARN(algorithm << " with seed " << seed << ": " << mean_return);
        returns.push_back(mean_return);
    }
    std::sort(returns.begin(), returns.end());
    return returns;
}

TEST_CASE("SAC reaches -250 on Pendulum with each of five seeds") { CHECK(returns_of_five_seeds("SAC").front() >= -250); }
TEST_CASE("PPO reaches -250 on Pendulum with each of five seeds") { CHECK(returns_of_five_seeds("PPO").front() >= -250); }

// Its results vary more than the others'. Without the penalty on actions beyond their bounds, it stays near -1,000.
TEST_CASE("IMPALA learns Pendulum with each of five seeds, and reaches -250 with most") {
    const std::vector<double> returns = returns_of_five_seeds("IMPALA");
    CHECK(returns.front() >= -500);
    CHECK(returns[2] >= -250);
}

}  // namespace covey_test_rl::tasks
