// Returns, advantages, V-trace and the replay buffer against naive definitions.
#include <rl/support.hpp>

#include <cmath>
#include <deque>

namespace covey_test_rl::returns {

double power(double base, std::size_t exponent) { return std::pow(base, static_cast<double>(exponent)); }

/// Evaluates the sums of the papers term by term.
struct naive {
    rl::trajectory path;
    double discount;

    std::size_t last(std::size_t t) const {
        while (t + 1 < path.rewards.size() && path.endings[t] == rl::ending::none) ++t;
        return t;
    }
    double next_value(std::size_t t) const { return path.endings[t] == rl::ending::terminated ? 0 : path.next_values[t]; }
    /// The return of the transitions from t to `end`, bootstrapped there.
    double n_step(std::size_t t, std::size_t end) const {
        double sum = power(discount, end - t + 1) * next_value(end);
        for (std::size_t k = t; k <= end; ++k) sum += power(discount, k - t) * path.rewards[k];
        return sum;
    }
    double lambda_return(std::size_t t, double lambda) const {
        double sum = power(lambda, last(t) - t) * n_step(t, last(t));
        for (std::size_t k = t; k < last(t); ++k) sum += (1 - lambda) * power(lambda, k - t) * n_step(t, k);
        return sum;
    }
    double vtrace_target(std::size_t t, std::span<const float> ratios, const rl::vtrace_options& options) const {
        double sum = path.values[t];
        for (std::size_t k = t; k <= last(t); ++k) {
            double weight = power(discount, k - t) * std::min<double>(options.rho_max, ratios[k]);
            for (std::size_t i = t; i < k; ++i) weight *= options.lambda * std::min<double>(options.trace_max, ratios[i]);
            sum += weight * (n_step(k, k) - path.values[k]);
        }
        return sum;
    }
};

double fraction(covey::random_source& random) { return random.chance(0.3) ? static_cast<double>(random.below(2)) : random.uniform(); }

TEST_CASE("returns, advantages and V-trace equal their definitions") {
    for (std::uint64_t seed = 0; seed < 300; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        // The observations serve as values.
        const rl::rollout batch = random_rollout(slider::spaces(), 1 + random.below(30), random);
        const std::vector<float> next = rl::successors(batch.endings, batch.observations, batch.final_observations);
        const rl::trajectory path{batch.rewards, batch.endings, batch.observations, next};
        const rl::vtrace_options options{fraction(random), fraction(random), 0.5 + random.uniform(), 0.5 + random.uniform()};
        std::vector<float> ratios = random_values(batch.size(), random);
        for (float& ratio : ratios) ratio = std::exp(ratio);

        const std::vector<float> sums = rl::discounted_returns(path, options.discount);
        const std::vector<float> advantages = rl::generalized_advantages(path, options.discount, options.lambda);
        const rl::vtrace_result corrected = rl::vtrace(path, ratios, options);
        const naive expected{path, options.discount};
        for (std::size_t t = 0; t < batch.size(); ++t) {
            REQUIRE(sums[t] == Approx(expected.n_step(t, expected.last(t))).margin(1e-5));
            REQUIRE(advantages[t] == Approx(expected.lambda_return(t, options.lambda) - path.values[t]).margin(1e-5));
            REQUIRE(corrected.targets[t] == Approx(expected.vtrace_target(t, ratios, options)).margin(1e-5));
            double after = expected.next_value(t);
            if (t != expected.last(t)) after += options.lambda * (expected.vtrace_target(t + 1, ratios, options) - after);
            const double advantage = path.rewards[t] + options.discount * after - path.values[t];
            REQUIRE(corrected.advantages[t] == Approx(std::min<double>(options.rho_max, ratios[t]) * advantage).margin(1e-5));
        }
    }
}

TEST_CASE("truncation bootstraps from the final observation, and termination does not") {
    const std::vector<rl::ending> endings{rl::ending::none, rl::ending::truncated, rl::ending::terminated, rl::ending::cut};
    const std::vector<float> rewards{1, 1, 1, 1};
    const std::vector<float> values{10, 20, 30, 40};
    const std::vector<float> finals{100, 200, 300};
    const std::vector<float> next = rl::successors(endings, values, finals);
    CHECK(next == std::vector<float>{20, 100, 200, 300});
    const rl::trajectory path{rewards, endings, values, next};
    CHECK(rl::discounted_returns(path, 0.5) == std::vector<float>{26.5, 51, 1, 151});
    CHECK(rl::discounted_returns({}, 0.5).empty());

    CHECK_THROWS_WITH(rl::successors(endings, values, values), Contains("each ending a final row"));
    CHECK_THROWS_WITH(rl::discounted_returns({rewards, endings, values, finals}, 0.5), Contains("as many"));
    CHECK_THROWS_WITH(rl::generalized_advantages(path, 0.5, NAN), Contains("lambda"));
    CHECK_THROWS_WITH(rl::vtrace(path, finals), Contains("ratio"));
    CHECK_THROWS_WITH(rl::vtrace(path, rewards, {.rho_max = 0}), Contains("rho_max"));
}

TEST_CASE("a replay buffer keeps the latest transitions") {
    for (std::uint64_t seed = 0; seed < 50; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        const std::size_t capacity = 1 + random.below(40);
        rl::replay_buffer buffer(slider::spaces(), capacity);
        std::deque<std::array<float, 5>> expected;
        for (int round = 0; round < 8; ++round) {
            const rl::rollout batch = random_rollout(slider::spaces(), 1 + random.below(25), random);
            buffer.add(batch);
            for (std::size_t i = 0, finals = 0; i < batch.size(); ++i) {
                const float next = batch.endings[i] == rl::ending::none ? batch.observations[i + 1] : batch.final_observations[finals++];
                const float continues = batch.endings[i] == rl::ending::terminated ? 0 : 1;
                expected.push_back({batch.observations[i], batch.actions[i], batch.rewards[i], next, continues});
                if (expected.size() > capacity) expected.pop_front();
            }
            const rl::transitions held = buffer.contents();
            REQUIRE(held.size() == expected.size());
            for (std::size_t i = 0; i < held.size(); ++i) {
                const std::array row{held.observations[i], held.actions[i], held.rewards[i], held.next_observations[i], held.continues[i]};
                REQUIRE(row == expected[i]);
            }
        }
        rl::replay_buffer copy(slider::spaces(), capacity);
        copy.add(buffer.contents());
        covey::random_source same = random;
        const rl::transitions drawn = buffer.sample(1000, random);
        REQUIRE(drawn == copy.sample(1000, same));
        for (const auto& row : expected) REQUIRE(std::count(drawn.rewards.begin(), drawn.rewards.end(), row[2]) > 0);
    }
}

TEST_CASE("a replay buffer refuses what does not fit") {
    covey::random_source random(1);
    CHECK_THROWS_WITH(rl::replay_buffer(slider::spaces(), 0), Contains("capacity"));
    CHECK_THROWS_WITH(rl::replay_buffer({.observation_size = 1}, 1), Contains("discrete_actions"));
    CHECK_THROWS_WITH(rl::replay_buffer({.observation_size = 1, .action_low = {1}, .action_high = {0}}, 1), Contains("action_high"));
    rl::replay_buffer buffer(rl::cartpole::spaces(), 10);
    CHECK_THROWS_WITH(buffer.sample(1, random), Contains("empty"));
    CHECK_THROWS_WITH(buffer.add(random_rollout(slider::spaces(), 5, random)), Contains("does not fit"));
    rl::rollout batch = random_rollout(rl::cartpole::spaces(), 5, random);
    batch.rewards[4] = NAN;
    CHECK_THROWS_WITH(buffer.add(batch), Contains("not finite"));
    batch.actions[4] = 2;
    CHECK_THROWS_WITH(buffer.add(batch), Contains("invalid action"));
    CHECK(buffer.size() == 0);
}

}  // namespace covey_test_rl::returns
