// The perceptron, the distributions of actions, and the stored form of learners.
#include <covey/core/bytes.hpp>
#include <covey/rl/detail/learner_state.hpp>

#include <rl/support.hpp>

#include <cmath>
#include <numbers>

namespace covey_test_rl::policies {

std::vector<double> naive_forward(const rl::mlp_policy& network, std::span<const float> input) {
    std::vector<double> values(input.begin(), input.end());
    std::size_t next = 0;
    for (std::size_t layer = 1; layer < network.sizes.size(); ++layer) {
        std::vector<double> sums(network.sizes[layer]);
        values.push_back(1);  // for the biases
        for (const double value : values) {
            for (double& sum : sums) sum += value * network.parameters.at(next++);
        }
        if (layer + 1 < network.sizes.size()) {
            for (double& sum : sums) sum = network.activation == rl::activation::relu ? std::max(sum, 0.0) : std::tanh(sum);
        }
        values = sums;
    }
    return values;
}

TEST_CASE("a perceptron computes each row independently") {
    for (std::uint64_t seed = 0; seed < 40; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        rl::mlp_policy network{std::vector<std::uint32_t>(2 + random.below(3)), static_cast<rl::activation>(seed % 2)};
        for (std::uint32_t& size : network.sizes) size = static_cast<std::uint32_t>(1 + random.below(40));
        std::size_t count = 0;
        for (std::size_t i = 1; i < network.sizes.size(); ++i) count += std::size_t{network.sizes[i - 1] + 1} * network.sizes[i];
        network.parameters = random_values(count, random);

        const std::vector<float> inputs = random_values(std::size_t{3} * network.sizes[0], random);
        const std::vector<float> all = network.forward(inputs);
        const auto last = std::span(inputs).last(network.sizes[0]);
        const std::vector<float> alone = network.forward(last);
        REQUIRE(std::equal(alone.rbegin(), alone.rend(), all.rbegin()));
        const std::vector<double> expected = naive_forward(network, last);
        for (std::size_t i = 0; i < expected.size(); ++i) REQUIRE(alone.at(i) == Approx(expected[i]).margin(1e-4));
        network.parameters.pop_back();
        REQUIRE_THROWS_WITH(network.forward(inputs), Contains("number of parameters"));
    }
}

/// Many draws for the same outputs.
struct draws {
    static constexpr std::size_t count = 20'000;
    std::vector<float> actions = std::vector<float>(count);
    std::vector<float> log_probabilities = std::vector<float>(count);

    draws(const rl::action_sampler& sampler, const rl::spaces& shapes, const std::vector<float>& row, bool is_greedy) {
        std::vector<covey::random_source> random;
        std::vector<float> outputs;
        for (std::size_t i = 0; i < count; ++i) {
            random.emplace_back(i);
            outputs.insert(outputs.end(), row.begin(), row.end());
        }
        sampler.choose(outputs, {shapes, {}, random, is_greedy, actions, log_probabilities});
    }
    double share(float action) const { return static_cast<double>(std::count(actions.begin(), actions.end(), action)) / count; }
};

TEST_CASE("discrete actions occur with the reported probabilities") {
    const rl::spaces shapes{.observation_size = 1, .discrete_actions = 3};
    const std::vector<float> outputs{1000, 1000 + std::log(7.0F), 1000 + std::log(2.0F)};
    const std::pair<rl::action_sampler, std::array<double, 3>> cases[] = {{{}, {0.1, 0.7, 0.2}}, {{true, 0.3F}, {0.1, 0.8, 0.1}}};
    for (const auto& [sampler, expected] : cases) {
        const draws drawn(sampler, shapes, outputs, false);
        for (std::size_t i = 0; i < 3; ++i) CHECK(drawn.share(static_cast<float>(i)) == Approx(expected[i]).margin(0.015));
        for (std::size_t i = 0; i < 100; ++i)
            CHECK(std::exp(drawn.log_probabilities[i]) == Approx(expected.at(static_cast<std::size_t>(drawn.actions[i]))).margin(1e-4));
        CHECK(draws(sampler, shapes, outputs, true).share(1) == 1);
    }
    CHECK_THROWS_WITH(draws({}, shapes, {0, NAN, 0}, false), Contains("not finite"));
    CHECK_THROWS_WITH(draws({}, shapes, {0, 0}, false), Contains("does not fit"));
}

TEST_CASE("continuous actions are normal, with the reported density") {
    const rl::action_sampler sampler{.log_std = {std::log(2.0F)}};
    const draws drawn(sampler, slider::spaces(), {5}, false);
    double sum = 0;
    double squares = 0;
    for (const double action : drawn.actions) {
        sum += action;
        squares += (action - 5) * (action - 5);
    }
    CHECK(sum / draws::count == Approx(5).margin(0.05));
    CHECK(squares / draws::count == Approx(4).margin(0.15));
    const double density = std::exp(-std::pow(drawn.actions[0] - 5.0, 2) / 8) / std::sqrt(8 * std::numbers::pi);
    CHECK(std::exp(drawn.log_probabilities[0]) == Approx(density).margin(1e-5));
    CHECK(draws(sampler, slider::spaces(), {5}, true).share(5) == 1);
}

TEST_CASE("a learner saved in format 1 can be read, and a damaged or newer one cannot") {
    const std::string frozen = sample_file("learner-1.bin");
    const auto decode = [](const std::string& text) { return rl::detail::decode_state(covey::as_bytes_view(text)); };
    const rl::detail::learner_state state = decode(frozen);
    CHECK(state.algorithm == "dqn");
    CHECK(state.spaces == rl::cartpole::spaces());
    CHECK(state.steps == 2);
    CHECK(state.shapes == std::vector<std::int64_t>{2, 4, 2, 1, 2});
    CHECK(state.replay.rewards == std::vector<float>{1, 2});

    const std::string saved(covey::as_text(rl::detail::encode_state(state)));
    CHECK(saved[4] == 2);
    CHECK(decode(saved).parameters == state.parameters);
    CHECK(decode(saved).replay.rewards == state.replay.rewards);
    const std::string with_inputs = sample_file("learner-2.bin");
    CHECK((covey::as_text(rl::detail::encode_state(decode(with_inputs))) == with_inputs));

    for (std::size_t i = 0; i < frozen.size(); ++i) {
        std::string damaged = frozen;
        damaged[i] = static_cast<char>(damaged[i] ^ 0x10);
        REQUIRE_THROWS_AS(decode(damaged), covey::error);
        REQUIRE_THROWS_AS(decode(frozen.substr(0, i)), covey::error);
    }
    std::string newer = frozen;
    newer[4] = 2;
    CHECK_THROWS_WITH(decode(newer), Contains("format 2"));
    newer[4] = 3;
    CHECK_THROWS_WITH(decode(newer), Contains("format 3; use a newer covey"));
}

}  // namespace covey_test_rl::policies
