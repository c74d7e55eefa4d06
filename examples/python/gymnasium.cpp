// Trains PPO on an environment of Gymnasium (gym_environment.py), and prints the mean return of 100 episodes:
//   cd examples/python && python_gymnasium CartPole-v1 475
#include <covey/covey.hpp>
#include <covey/python.hpp>
#include <covey/rl_libtorch.hpp>

#include <algorithm>
#include <cstdio>

namespace rl = covey::rl;

// [environment]
class gym_environment {
public:
    explicit gym_environment(const std::string& name) : m_python("gym_environment.Environment", name) {}

    rl::spaces spaces() const { return m_python.call<rl::spaces>("spaces"); }
    void reset(std::uint64_t seed, std::span<float> observation) const {
        std::ranges::copy(m_python.call<std::vector<float>>("reset", seed), observation.begin());
    }
    rl::step_result step(int action, std::span<float> observation) const {
        const auto next = m_python.call<transition>("step", action);
        std::ranges::copy(next.observation, observation.begin());
        return {.reward = next.reward, .terminated = next.terminated, .truncated = next.truncated};
    }

private:
    struct transition {  // the fields of the dataclass Step
        std::vector<float> observation;
        double reward = 0;
        bool terminated = false;
        bool truncated = false;
    };

    covey::python::local_object m_python;
};
// [/environment]

covey::task<int> train(covey::peer& self) {
    if (self.args().size() != 3) {
        std::fputs("usage: python_gymnasium ENVIRONMENT RETURN_THAT_SOLVES_IT\n", stderr);
        co_return 2;
    }
    const std::string name = self.args()[1];
    const double goal = std::stod(self.args()[2]);
    rl::learner learner = rl::ppo(gym_environment(name).spaces());
    const rl::runners runners = co_await rl::spawn_runners<gym_environment>({.environments = 8}, learner.policy(), name);
    covey::stream<rl::rollout> experience = runners.sample({.steps = 256});
    for (int round = 1; round <= 200; ++round) {
        const std::optional<rl::rollout> batch = co_await experience.next();
        learner.update(*batch);
        runners.publish(learner.policy());
        if (round % 10 != 0) continue;
        const rl::evaluation trial = co_await runners.evaluate({.episodes = 10, .seed = learner.steps()});
        std::fprintf(stderr, "%s steps: %.1f\n", std::to_string(learner.steps()).c_str(), trial.mean_return);
        if (trial.mean_return >= goal + 0.04 * std::abs(goal)) break;  // a margin, because the trial is short
    }
    const rl::evaluation result = co_await runners.evaluate({.episodes = 100});
    std::printf("return %.2f\n", result.mean_return);
    co_await runners.stop();
    co_return result.mean_return >= goal ? 0 : 1;
}

int main(int argc, char** argv) { return covey::run(argc, argv, train); }
