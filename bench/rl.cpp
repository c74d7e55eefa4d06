// PPO on CartPole against Stable-Baselines3, with the same settings and one thread each. Sampling and learning are both timed.
// The baseline's time leaves out its environments, which are written in Python.
//   bench_rl [--steps 16384] [--repeat 3] [--python build/tools/baselines/bin/python] [--script bench/rl_sb3.py] [--csv FILE]
#include <support/report.hpp>

#include <covey/covey.hpp>
#include <covey/rl_libtorch.hpp>

#include <ctime>
#include <filesystem>

#include <sys/wait.h>
#include <unistd.h>

namespace {

namespace rl = covey::rl;

/// Both sides have the same defaults for everything else.
struct settings {
    const char* name;
    std::uint32_t environments;
    std::uint32_t rollout_steps;
    std::uint32_t batch_size;
    std::uint32_t epochs;
};

struct measurement {
    double steps = 0;
    double seconds = 0;
    double cpu_seconds = 0;
};

covey::task<void> train(rl::learner& learner, rl::runners runners, std::uint32_t rollout_steps, std::uint64_t steps) {
    covey::stream<rl::rollout> experience = runners.sample({.steps = rollout_steps});
    for (const std::uint64_t end = learner.steps() + steps; learner.steps() < end;) {
        const std::optional<rl::rollout> batch = co_await experience.next();
        learner.update(*batch);
        runners.publish(learner.policy());
    }
}

measurement run_covey(covey::peer& self, const settings& with, unsigned steps, unsigned seed) {
    rl::learner learner = rl::ppo(rl::cartpole::spaces(), {.seed = seed, .epochs = with.epochs, .batch_size = with.batch_size});
    const rl::runners runners =
        self.run(rl::spawn_runners<rl::cartpole>({.environments = with.environments, .seed = seed}, learner.policy()));
    self.run(train(learner, runners, with.rollout_steps, 1));  // one rollout and update, to warm up
    const std::uint64_t before = learner.steps();
    const std::clock_t started = std::clock();
    const double seconds = bench::seconds([&] { self.run(train(learner, runners, with.rollout_steps, steps)); });
    const double cpu_seconds = static_cast<double>(std::clock() - started) / CLOCKS_PER_SEC;
    bench::require(self.run(runners.evaluate({.episodes = 10})).mean_return > 30, "the policy is better than a random one");
    return {static_cast<double>(learner.steps() - before), seconds, cpu_seconds};
}

measurement run_baseline(const std::string& python, const std::string& script, const settings& with, unsigned steps, unsigned seed) {
    std::vector<std::string> words{python, script};
    for (const unsigned number : {steps, with.environments, with.rollout_steps, with.batch_size, with.epochs, seed})
        words.push_back(std::to_string(number));
    std::vector<char*> argv(words.size() + 1);
    for (std::size_t i = 0; i < words.size(); ++i) argv[i] = words[i].data();

    int ends[2];
    bench::require(pipe(ends) == 0, "a pipe can be made");
    const pid_t child = fork();
    if (child == 0) {
        dup2(ends[1], STDOUT_FILENO);
        execv(argv[0], argv.data());
        _exit(1);
    }
    close(ends[1]);
    std::FILE* const output = fdopen(ends[0], "r");
    measurement result;
    const int fields = std::fscanf(output, "%lf %lf %lf", &result.steps, &result.seconds, &result.cpu_seconds);
    int status = 1;
    bench::require(waitpid(child, &status, 0) == child && status == 0 && fields == 3, "Stable-Baselines3 runs");
    std::fclose(output);
    return result;
}

}  // namespace

int main(int argc, char** argv) {
    const bench::arguments how(argc, argv, {"--steps", "--repeat", "--python", "--script", "--csv"});
    const std::string python = how.text("--python", "build/tools/baselines/bin/python");
    const std::string script = how.text("--script", "bench/rl_sb3.py");
    if (!std::filesystem::exists(python) || !std::filesystem::exists(script)) {
        std::fputs("this benchmark needs Stable-Baselines3; run tools/deps baselines, and start it in the repository's root\n", stderr);
        return 77;
    }
    const unsigned steps = how.number("--steps", 16'384);
    bench::report figures("rl", how);
    covey::peer_config config;
    config.threads = 1;
    covey::peer self(std::move(config));

    const settings all[] = {{"PPO, 8 environments, as in the example", 8, 256, 64, 10},
                            {"PPO, 1 environment, as by default in SB3", 1, 2048, 64, 10},
                            {"PPO, 8 environments, minibatches of 256", 8, 32, 256, 20}};
    for (const settings& with : all) {
        bench::samples ours;
        bench::samples theirs;
        bench::samples cpu_ratios;
        for (unsigned seed = 0; seed < how.number("--repeat", 3); ++seed) {
            const measurement baseline = run_baseline(python, script, with, steps, seed);
            const measurement own = run_covey(self, with, steps, seed);
            bench::require(own.steps == baseline.steps, "both take the same number of steps");
            ours.add(own.steps / own.seconds);
            theirs.add(baseline.steps / baseline.seconds);
            cpu_ratios.add(baseline.cpu_seconds / own.cpu_seconds);
        }
        const bench::figure& added =
            figures.add(bench::compare(with.name, 1, "steps/s", ours, theirs, "Stable-Baselines3", {bench::goal::kind::ratio_at_least, 5}));
        std::printf("%-42s %6.0f steps/s, Stable-Baselines3 %5.0f: %.1f x (%s) %s; by CPU time %.1f x\n", with.name, added.ours, added.peer,
                    added.ratio(), added.goal_text().c_str(), added.verdict(), cpu_ratios.median());
    }
    return figures.write();
}
