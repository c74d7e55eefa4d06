// Normalization, action masks and squashed actions against their definitions.
#include <rl/support.hpp>

#include <cmath>
#include <map>
#include <numeric>

namespace covey_test_rl::inputs {

double mean_of(const std::vector<double>& all) { return std::accumulate(all.begin(), all.end(), 0.0) / static_cast<double>(all.size()); }

double deviation_of(std::vector<double> all) {
    const double mean = mean_of(all);
    for (double& each : all) each = (each - mean) * (each - mean);
    return std::sqrt(mean_of(all));
}

TEST_CASE("a normalizer has the statistics of all rollouts, and follows each environment's episode") {
    for (std::uint64_t seed = 0; seed < 20; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        rl::normalizer statistics{{.normalize_observations = true, .normalize_rewards = true, .limit = 3}};
        std::vector<double> observations, returns;
        std::map<std::uint32_t, std::vector<double>> episodes;
        for (int round = 0; round < 6; ++round) {
            rl::rollout batch = random_rollout(slider::spaces(), 10, random);
            batch.steps = 5;
            batch.environments = {static_cast<std::uint32_t>(random.below(3)), static_cast<std::uint32_t>(random.below(3))};
            for (std::size_t i = 0; i < batch.size(); ++i) {
                observations.push_back(batch.observations[i] += 10'000);
                std::vector<double>& rewards = episodes[batch.environments[i / 5]];
                rewards.push_back(batch.rewards[i]);
                returns.push_back(0);
                for (std::size_t age = 0; age < rewards.size(); ++age)
                    returns.back() += std::pow(0.9, age) * rewards[rewards.size() - 1 - age];
                if (batch.endings[i] != rl::ending::none && batch.endings[i] != rl::ending::cut) rewards.clear();
            }
            statistics.add(batch, slider::spaces(), 0.9);
        }
        const std::vector<float> scaled = statistics.scaler(slider::spaces())(std::array{10'001.0F, 0.0F});
        CHECK(scaled[0] == Approx((10'001 - mean_of(observations)) / deviation_of(observations)).margin(2e-3));
        CHECK(scaled[1] == -3);
        std::array rewards{0.5F, 100.0F};
        statistics.scale_rewards(rewards);
        CHECK((rewards[0] == Approx(0.5 / deviation_of(returns)) && rewards[1] == 3));
    }
}

struct drawn {
    std::vector<float> action;
    float log_probability = 0;
};

drawn draw(const rl::action_sampler& sampler, const rl::spaces& shapes, const std::vector<float>& observation,
           const std::vector<float>& outputs, covey::random_source& random, bool is_greedy = false) {
    drawn result{std::vector<float>(shapes.action_size())};
    const rl::action_batch batch{shapes, observation, {&random, 1}, is_greedy, result.action, {&result.log_probability, 1}};
    if (shapes.is_discrete()) sampler.choose_allowed(outputs, batch);
    if (!shapes.is_discrete()) sampler.choose_squashed(outputs, batch);
    return result;
}

TEST_CASE("a masked sampler takes only allowed actions, as often as it says") {
    const rl::spaces shapes{.observation_size = 5, .discrete_actions = 4};
    const std::vector<float> observation{7, 0, 1, 0, 1}, outputs{50, 0, 9, 1};
    covey::random_source random(1);
    for (const rl::action_sampler& sampler : {rl::action_sampler{}, rl::action_sampler{.has_action_values = true, .epsilon = 0.5}}) {
        const double expected = sampler.has_action_values ? 0.25 : 1 / (1 + std::exp(1));  // for action 1
        double count = 0;
        for (int i = 0; i < 2000; ++i) {
            const drawn each = draw(sampler, shapes, observation, outputs, random);
            REQUIRE((each.action[0] == 1 || each.action[0] == 3));
            REQUIRE(std::exp(each.log_probability) == Approx(each.action[0] == 1 ? expected : 1 - expected));
            count += each.action[0] == 1 ? 1 : 0;
        }
        CHECK(count / 2000 == Approx(expected).margin(0.04));
        CHECK(draw(sampler, shapes, observation, outputs, random, true).action[0] == 3);
        CHECK_THROWS_WITH(draw(sampler, shapes, {1, 0, 0, 0, 0}, outputs, random), Contains("allows no action"));
        CHECK_THROWS_WITH(draw(sampler, shapes, {0, 1, 0, 1, 0.5}, outputs, random), Contains("0 or 1"));
    }
}

TEST_CASE("squashed actions stay within their bounds, and have the density that the sampler says") {
    const rl::spaces shapes{.observation_size = 1, .action_low = {2}, .action_high = {8}};
    covey::random_source random(1);
    for (const float epsilon : {0.0F, 1.0F}) {
        double length = 0;  // of the interval from 4 to 7, by importance sampling
        for (int i = 0; i < 4000; ++i) {
            const drawn each = draw({.epsilon = epsilon}, shapes, {0}, {0.3F, -0.5F}, random);
            REQUIRE((each.action[0] >= 2 && each.action[0] <= 8));
            if (each.action[0] > 4 && each.action[0] < 7) length += std::exp(-each.log_probability) / 4000;
        }
        CHECK(length == Approx(3).margin(0.15));
        CHECK(draw({.epsilon = epsilon}, shapes, {0}, {0.3F, -0.5F}, random, true).action[0] == Approx(5 + 3 * std::tanh(0.3)));
    }
    CHECK(std::isfinite(draw({}, shapes, {0}, {1000, 1000}, random).log_probability));
}

}  // namespace covey_test_rl::inputs
