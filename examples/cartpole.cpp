// Learns to balance a pole, and prints the mean return of 100 evaluation episodes, which is at most 500:
//   cartpole --seed 1
//   peerd run -n 3 cartpole --algorithm impala --metrics curves
#include <covey/covey.hpp>
#include <covey/rl_libtorch.hpp>
#include <covey/train.hpp>

#include <charconv>
#include <csignal>
#include <cstdio>

namespace rl = covey::rl;

constexpr const char* usage = R"(usage: cartpole [OPTION VALUE]...
  --seed S                    0 by default
  --algorithm ppo|impala|dqn  ppo by default
  --steps N                   trains for this many steps; by default, until the task is solved
  --lag N                     0 samples synchronously, which is reproducible; the default is 2 for impala, and otherwise 0
  --metrics DIRECTORY         writes the learning curve there as SVG, CSV and TensorBoard events
  --kill-runner STEP          kills the process of a runner at that step; needs `peerd run`
)";

struct settings {
    std::uint64_t seed = 0;
    std::string algorithm = "ppo";
    std::optional<std::uint64_t> steps;
    std::optional<std::uint32_t> lag;
    std::string metrics;
    std::optional<std::uint64_t> kill_step;
};

template <class Number>
Number number(const std::string& text) {
    Number value = 0;
    const auto parsed = std::from_chars(text.data(), text.data() + text.size(), value);
    if (parsed.ec != std::errc() || parsed.ptr != text.data() + text.size()) throw std::invalid_argument(text + " is not a valid count");
    return value;
}

settings parse(std::span<const std::string> args) {
    settings given;
    for (std::size_t i = 1; i < args.size(); i += 2) {
        const std::string& name = args[i];
        const auto value = [&]() -> const std::string& {
            return i + 1 < args.size() ? args[i + 1] : throw std::invalid_argument(name + " needs a value");
        };
        if (name == "--seed") {
            given.seed = number<std::uint64_t>(value());
        } else if (name == "--algorithm") {
            given.algorithm = value();
        } else if (name == "--steps") {
            given.steps = number<std::uint64_t>(value());
        } else if (name == "--lag") {
            given.lag = number<std::uint32_t>(value());
        } else if (name == "--metrics") {
            given.metrics = value();
        } else if (name == "--kill-runner") {
            given.kill_step = number<std::uint64_t>(value());
        } else {
            throw std::invalid_argument("unknown option " + name);
        }
    }
    if (given.algorithm != "ppo" && given.algorithm != "impala" && given.algorithm != "dqn")
        throw std::invalid_argument("unknown algorithm " + given.algorithm);
    return given;
}

/// A learner, and how to sample for it.
struct method {
    rl::learner learner;
    rl::sample_options sampling;
    std::uint64_t usual_steps;  ///< after which it is first checked whether the task is solved
};

method choose_method(const settings& given) {
    const rl::spaces spaces = rl::cartpole::spaces();
    if (given.algorithm == "impala") {
        const rl::impala_options options{.seed = given.seed, .optimizer = {.learning_rate = 1e-3}};
        return {rl::impala(spaces, options), {.steps = 32, .lag_max = given.lag.value_or(2)}, 150'000};
    }
    if (given.algorithm == "dqn") {
        const rl::dqn_options options{.seed = given.seed,
                                      .batch_size = 128,
                                      .train_interval = 8,
                                      .target_interval = 16,
                                      .huber_delta = 100,
                                      .is_double = false,
                                      .optimizer = {.learning_rate = 5e-3, .gradient_norm_max = 10},
                                      .mlp = {.activation = rl::activation::relu}};
        return {rl::dqn(spaces, options), {.steps = 32, .lag_max = given.lag.value_or(0)}, 40'000};
    }
    return {rl::ppo(spaces, {.seed = given.seed}), {.steps = 256, .lag_max = given.lag.value_or(0)}, 40'000};
}

covey::task<void> kill_a_runner(covey::peer& self, rl::runners runners) {
    std::vector<covey::peer_id> others = runners.peers();
    std::erase(others, self.id());
    if (others.empty()) throw std::runtime_error("--kill-runner needs a runner in another process; use peerd run -n 3");
    try {
        co_await covey::remote(covey::on(others.front()), [] { std::raise(SIGKILL); });
    } catch (const covey::error&) {
        std::fputs("killed a runner\n", stderr);
    }
}

/// Tries the policy on other episodes than those of the final evaluation.
covey::task<bool> is_solved(rl::runners runners, std::uint64_t step) {
    for (const std::uint32_t episodes : {5U, 100U}) {
        const rl::evaluation validation = co_await runners.evaluate({.episodes = episodes, .seed = step + episodes});
        if (validation.mean_return < 500) co_return false;
    }
    co_return true;
}

/// Logs the mean return of the training episodes that have ended since the previous point of the curve.
class learning_curve {
public:
    explicit learning_curve(const std::string& directory) : m_metrics({.directory = directory}) {}

    void add(std::uint64_t step, const rl::rollout& batch) {
        for (const rl::episode& each : batch.episodes) m_sum += each.total_reward;
        m_episodes += batch.episodes.size();
        if (m_episodes < 5 || step < m_step + 2000) return;
        m_metrics.log(step, {{"episode_return", std::exchange(m_sum, 0) / static_cast<double>(std::exchange(m_episodes, 0))}});
        m_step = step;
    }
    void flush() { m_metrics.flush(); }

private:
    covey::train::metrics m_metrics;
    double m_sum = 0;
    std::size_t m_episodes = 0;
    std::uint64_t m_step = 0;
};

covey::task<void> train(covey::peer& self, settings given) {
    method chosen = choose_method(given);
    rl::learner& learner = chosen.learner;
    learning_curve curve(given.metrics);
    const rl::runners runners = co_await rl::spawn_runners<rl::cartpole>({.environments = 8, .seed = given.seed}, learner.policy());
    covey::stream<rl::rollout> experience = runners.sample(chosen.sampling);

    std::uint64_t next_check = chosen.usual_steps;
    while (learner.steps() < given.steps.value_or(10 * chosen.usual_steps)) {
        const std::optional<rl::rollout> batch = co_await experience.next();
        learner.update(*batch);
        runners.publish(learner.policy());
        curve.add(learner.steps(), *batch);

        if (given.kill_step && learner.steps() >= *given.kill_step) {
            given.kill_step.reset();
            co_await kill_a_runner(self, runners);
        }
        if (given.steps || learner.steps() < next_check) continue;
        const bool solved = co_await is_solved(runners, learner.steps());
        if (solved) break;
        next_check += 2000;
    }
    curve.flush();

    const rl::evaluation result = co_await runners.evaluate({.episodes = 100});
    std::fprintf(stderr, "%s steps, %s runners lost\n", std::to_string(learner.steps()).c_str(),
                 std::to_string(runners.statistics().losses).c_str());
    std::printf("return %.2f\n", result.mean_return);
    co_await runners.stop();
}

covey::task<int> cartpole(covey::peer& self) {
    settings given;
    try {
        given = parse(self.args());
    } catch (const std::invalid_argument& e) {
        std::fprintf(stderr, "cartpole: %s\n%s", e.what(), usage);
        co_return 2;
    }
    co_await train(self, given);
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, cartpole); }
