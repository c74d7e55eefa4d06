// Studies whose trials kill their processes: tune_job SCENARIO FOLDER. The tests read FOLDER/study afterwards.
#include <covey/core/config.hpp>
#include <covey/run.hpp>
#include <covey/tune.hpp>

#include <unistd.h>

#include <cmath>
#include <csignal>
#include <cstdio>
#include <filesystem>

namespace {

namespace tune = covey::tune;
using covey::task;

struct job {
    std::string scenario;
    std::string folder;
    pid_t main_process = 0;

    /// Returns true only for the first call with this name, in any process and run.
    bool is_first(const std::string& name) const { return std::filesystem::create_directory(folder + "/" + name); }
};

void require(bool holds, const char* what) {
    if (!holds) throw std::logic_error(what);
}

void crash() { std::raise(COVEY_SANITIZED ? SIGKILL : SIGSEGV); }  // a sanitizer would report the signal

task<double> faulty(tune::trial& t, job in) {
    const std::int64_t a = co_await t.integer("a", 0, 3);
    const int b = co_await t.choice("b", 0, 4, 8, 12);
    const std::int64_t index = a + b;
    if (in.scenario == "alone" && index == 5) std::raise(SIGKILL);
    if (in.scenario == "hold" && in.is_first("held")) {
        std::puts("holding");
        std::fflush(stdout);
        co_await covey::schedule_after(std::chrono::hours(1));
    }
    if (in.scenario != "faults") co_return static_cast<double>(index);

    require(getpid() != in.main_process, "it runs in the main process");
    std::int64_t step = 0;
    co_await t.restore(step);
    require(index != 3 || step >= 2 || !std::filesystem::exists(in.folder + "/killed"), "it has lost a commit");
    while (step < 3) {
        ++step;
        co_await t.commit(step, 0, step);
        if (index == 3 && step == 2 && in.is_first("killed")) std::raise(SIGKILL);
    }
    if (index == 5) crash();
    if (index == 6) throw std::runtime_error("thrown");
    if (index == 9) _exit(3);
    co_return index == 12 ? std::nan("") : static_cast<double>(index);
}

struct model {
    std::int64_t shape = 0;
    std::int64_t steps = 0;
    double rate = 0;
    double loss = 0;
};

task<double> evolve(tune::trial& t, job in) {
    const double rate = co_await t.log_uniform("rate", 1e-3, 1);
    const std::int64_t shape = co_await t.integer("shape", 0, 1'000'000);
    model state{shape, 0, rate};
    co_await t.restore(state);
    require(state.shape == shape && std::abs(std::log(rate / state.rate)) < std::log(1.21), "the state belongs to other parameters");
    while (state.steps < 7) {
        state = {shape, state.steps + 1, rate, state.loss + std::abs(std::log(rate / 0.05))};
        if (in.scenario == "pbt-kills" && state.steps == 3 && in.is_first("worker")) std::raise(SIGKILL);
        if (in.scenario == "pbt-kills" && state.steps == 6 && in.is_first("all")) {
            kill(in.main_process, SIGKILL);
            std::raise(SIGKILL);
        }
        co_await t.commit(state.steps, state.loss, state);
    }
    co_return state.loss;
}

task<double> together(tune::trial& t, covey::team& ranks, job in) {
    require(getpid() != in.main_process, "it runs in the main process");
    const covey::cpu_group group = co_await ranks.join();
    const auto level = static_cast<double>(co_await t.choice("level", 3, 2, 1, 0, 9));
    std::vector<double> levels(1, level);
    co_await group.all_reduce(levels, covey::sum);
    require(levels[0] == 2 * level, "the ranks have different parameters");

    const bool is_second = group.rank() == 1;
    std::int64_t step = 0;
    co_await t.restore(step);
    require(level != 0 || step == 1 || !std::filesystem::exists(in.folder + "/rank"), "it has lost a commit");
    if (level == 2 && is_second) throw std::runtime_error("thrown by one rank");
    if (level == 1 && is_second) crash();
    while (step < 2) {
        ++step;
        co_await t.commit(step, is_second ? -level : level, is_second ? -step : step);
        if (level == 0 && is_second && in.is_first("rank")) std::raise(SIGKILL);
    }
    co_return is_second ? -1 : level;
}

/// tests/python/test_tune.py has the same as a command and in Python.
task<double> same_everywhere(tune::trial& t) {
    const double rate = co_await t.log_uniform("rate", 1e-3, 1);
    const std::int64_t depth = co_await t.integer("depth", 1, 9);
    const std::string kind = co_await t.choice("kind", "a", "bb", "ccc");
    const std::string flag = co_await t.choice("flag", "off", "on");
    co_return std::abs(rate - 0.1) + static_cast<double>(depth) + static_cast<double>(kind.size()) + (flag == "on" ? 1 : 0);
}

task<void> run_job(covey::peer& self) {
    const job in{self.args()[1], self.args()[2], getpid()};
    const std::string study = in.folder + "/study";
    tune::options how{.trials = 16, .sample = tune::tpe(4), .study = study, .resume = true};
    if (in.scenario.starts_with("pbt")) {
        how = {.trials = 6, .prune = tune::pbt({.interval = 2, .resample = 0}), .study = study, .resume = true};
        co_await tune::run(how, covey::fn<evolve>, in);
    } else if (in.scenario == "same") {
        how.concurrency = 1;
        how.seed = 7;
        co_await tune::run(how, covey::fn<same_everywhere>);
    } else if (in.scenario == "team") {
        how = {.concurrency = 1, .ranks = 2, .sample = tune::grid(), .prune = tune::asha(2), .retries = 2, .study = study};
        co_await tune::run(how, covey::fn<together>, in);
    } else {
        co_await tune::run(how, covey::fn<faulty>, in);
    }
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, run_job); }
