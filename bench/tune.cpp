// Sequential TPE searches of Hartmann-6 against Optuna's, and the cost of a trial as a study grows. Run it in the repository's root.
//   bench_tune [--trials 300] [--seeds 10] [--python build/tools/baselines/bin/python] [--script bench/tune_optuna.py] [--csv FILE]
#include "../examples/tune_hartmann.hpp"

#include <support/processes.hpp>

#include <covey/tune.hpp>

#include <filesystem>
#include <fstream>

namespace {

namespace tune = covey::tune;
using clock_type = std::chrono::steady_clock;

/// When each trial began, in a sequential study in this process.
std::vector<clock_type::time_point> starts;

covey::task<double> evaluate(tune::trial& t) {
    if (t.number() < starts.size()) starts[t.number()] = clock_type::now();
    std::array<double, 6> x{};
    for (std::size_t i = 0; i < x.size(); ++i) x[i] = co_await t.uniform("x" + std::to_string(i), 0, 1);
    co_return hartmann(x);
}

struct searches {
    bench::samples best;
    bench::samples rates;

    void add_covey(covey::peer& on, const tune::options& how) {
        const double time = bench::seconds([&] { best.add(on.run(tune::run(how, covey::fn<evaluate>)).best().value()); });
        rates.add(static_cast<double>(how.trials) / time);
    }

    /// Optuna's time leaves out the start of Python.
    void add_optuna(const std::string& python, const std::string& script, const tune::options& how, const std::string& output) {
        const std::string trials = std::to_string(how.trials), seed = std::to_string(how.seed);
        std::fflush(stdout);
        const pid_t child = fork();
        if (child == 0) {
            if (std::freopen(output.c_str(), "w", stdout) != nullptr)
                execl(python.c_str(), python.c_str(), script.c_str(), trials.c_str(), seed.c_str(), nullptr);
            _exit(1);
        }
        int status = 1;
        bench::require(waitpid(child, &status, 0) == child && status == 0, "Optuna runs");
        double value = 0, time = 0;
        bench::require(static_cast<bool>(std::ifstream(output) >> value >> time), "Optuna prints its result");
        best.add(value);
        rates.add(static_cast<double>(how.trials) / time);
    }
};

/// Returns the microseconds of each of the 200 trials before this one.
bench::samples trial_times(std::size_t end) {
    bench::samples times;
    for (std::size_t i = end - 200; i < end; ++i) times.add(std::chrono::duration<double, std::micro>(starts[i + 1] - starts[i]).count());
    return times;
}

void print(const bench::figure& f) {
    std::printf("%-44s %10.4f %-9s %-12s %10.4f %8.2f x  %s %s\n", f.benchmark.c_str(), f.ours, f.unit, f.peer_name, f.peer, f.ratio(),
                f.goal_text().c_str(), f.verdict());
}

}  // namespace

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments how(argc, argv, {"--trials", "--seeds", "--python", "--script", "--csv"});
    const std::string python = how.text("--python", "build/tools/baselines/bin/python");
    if (!std::filesystem::exists(python)) {
        std::fprintf(stderr, "this benchmark needs Optuna; run tools/deps baselines\n");
        return 77;
    }
    std::string folder = std::filesystem::temp_directory_path() / "covey-bench-XXXXXX";
    bench::require(mkdtemp(folder.data()) != nullptr, "a temporary folder can be made");
    bench::processes alone(0), pair(1);

    searches optuna, in_memory, in_file, on_worker;
    for (unsigned seed = 0; seed < how.number("--seeds", 10); ++seed) {
        tune::options options{.trials = how.number("--trials", 300), .concurrency = 1, .seed = seed, .quiet = true};
        optuna.add_optuna(python, how.text("--script", "bench/tune_optuna.py"), options, folder + "/optuna.txt");
        in_memory.add_covey(alone.self(), options);
        on_worker.add_covey(pair.self(), options);
        const std::string study = folder + "/study-" + std::to_string(seed);
        options.study = study;
        in_file.add_covey(alone.self(), options);
    }
    bench::require(in_file.best.median() == in_memory.best.median() && on_worker.best.median() == in_memory.best.median(),
                   "searches repeat");
    starts.resize(10'001);
    alone.self().run(tune::run({.trials = starts.size(), .concurrency = 1, .quiet = true}, covey::fn<evaluate>));

    using enum bench::goal::kind;
    bench::report figures("tune", how);
    print(figures.add(bench::compare("Hartmann-6, best value", 1, "", in_memory.best, optuna.best, "Optuna", {at_most, -3.2})));
    print(
        figures.add(bench::compare("trials in one process", 1, "trials/s", in_memory.rates, optuna.rates, "Optuna", {ratio_at_least, 20})));
    print(figures.add(bench::compare("trials stored in SQLite", 1, "trials/s", in_file.rates, optuna.rates, "Optuna", {})));
    print(figures.add(bench::compare("trials on a worker", 2, "trials/s", on_worker.rates, optuna.rates, "Optuna", {})));
    print(figures.add(bench::compare("trial 10,000", 1, "us", trial_times(10'000), trial_times(1'000), "trial 1000", {ratio_at_most, 2})));
    std::filesystem::remove_all(folder);
    return figures.write();
}
