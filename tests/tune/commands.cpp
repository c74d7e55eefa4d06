// Studies whose trials run a command.
#include "support.hpp"

#include <covey/task/timeout.hpp>
#include <covey/tune.hpp>
#include <covey/tune/program.hpp>

#include <call/support.hpp>
#include <support/skip.hpp>
#include <train/warnings.hpp>

#include <sstream>

namespace covey_test_tune_commands {

using namespace covey_test_tune;
using namespace std::chrono_literals;
namespace fs = std::filesystem;

/// A peer with two threads and two GPUs, and a study file.
class bench {
public:
    tune::results run(tune::options how, const tune::program& what) { return self.run(start(how, what)); }
    covey::task<tune::results> start(tune::options how, const tune::program& what) const {
        how.study = study_file;
        how.quiet = how.resume = how.accept_changes = true;
        return tune::run(how, what);
    }
    std::string file(std::size_t trial, const std::string& name) const {
        return study_file + ".trials/trial-" + std::to_string(trial) + "/" + name;
    }
    /// Returns the path of one of covey's records, such as ".log".
    std::string record(std::size_t trial, const std::string& suffix) const { return fs::canonical(file(trial, "")).string() + suffix; }
    bool is_alive(std::size_t trial) const { return is_running(std::stoi(read_file(file(trial, "pid")))); }

    static covey::peer_config config() {
        covey::peer_config made;
        made.threads = 2;
        made.gpus = 2;
        return made;
    }

    bench() { fs::current_path(folder.path()); }  // trials get copies of its files
    ~bench() { fs::current_path(home); }
    bench(const bench&) = delete;
    bench& operator=(const bench&) = delete;

    fs::path home = fs::current_path();
    temporary_directory folder;
    std::string study_file = folder.file("study");
    covey::peer self{config()};
};

tune::program shell(const std::string& script) { return tune::program("sh", "-c", script).metric("loss"); }

TEST_CASE("each command gets its parameters, its folder and its GPU", "[tune]") {
    bench on;
    // The first two wait for each other, so they hold different GPUs.
    const auto command =
        covey::command("sh", "-c",
                       "echo {trial} {n} ${n} {other} >mine; echo $CUDA_VISIBLE_DEVICES >gpu; test {folder} = \"$(pwd -P)\" &&"
                       "until test -s ../trial-0/gpu -a -s ../trial-1/gpu; do sleep 0.05; done; echo loss={n} size=2 >&2")
            .variable("n", "{word}");
    const auto what = tune::program(command).choice("n", 1, 100'000).choice("word", "a  {n}", "b").metric("loss").metric("size");
    const tune::results found =
        on.run({.objectives = {tune::minimize, tune::minimize}, .gpus = 1, .sample = tune::grid(), .timeout = 60s}, what);
    REQUIRE(found.count(trial_state::complete) == 4);
    for (const trial_record& each : found.trials()) {
        CHECK(each.values == std::vector<double>{each.real("n"), 2});
        const std::string word = each.text("word") == "b" ? " b" : " a {n}";
        CHECK(read_file(on.file(each.number, "mine")) == std::to_string(each.number) + " " + each.text("n") + word + " {other}\n");
        CHECK(read_file(on.record(each.number, ".log")) == "loss=" + each.text("n") + " size=2\n");
        CHECK_THAT(read_file(on.file(each.number, "gpu")), !Contains(",") && !Catch::Equals("\n"));
    }
    CHECK(read_file(on.file(0, "gpu")) != read_file(on.file(1, "gpu")));
}

TEST_CASE("a command is stopped when its trial is pruned, times out or is cancelled", "[tune]") {
    bench on;
    const auto what = shell("test {trial} = 0 || { sleep 300 & echo $! >pid; }; test {trial} -ge 2 || echo loss={trial}; wait");
    const tune::results found = on.run({.trials = 3, .concurrency = 1, .prune = tune::asha(2), .timeout = limit(2s)}, what);
    CHECK(summaries(found.trials()) == std::vector<std::string>{"complete value 0 1:0", "pruned 1:1", "failed"});
    CHECK_THAT(found.trials()[2].error, Contains("timeout"));
    CHECK_THROWS(on.self.run(covey::timeout(on.start({.trials = 4}, what), limit(2s))));
    CHECK(tune::results::load(on.study_file).trials().at(3).state == trial_state::waiting);
    for (const std::size_t trial : {1U, 2U}) CHECK_FALSE(on.is_alive(trial));
    const std::vector<pid_t> cancelled{std::stoi(read_file(on.file(3, "pid")))};  // its call is asked to stop, and not awaited
    CHECK(covey_test::all_gone(cancelled, std::chrono::duration_cast<std::chrono::milliseconds>(limit(10s))));
}

TEST_CASE("a command that fails costs its trial, and one that cannot start costs none", "[tune]") {
    bench on;
    CHECK_THROWS_WITH(on.run({}, tune::program("/nonexistent/train").metric("loss")), Contains("cannot start /nonexistent/train"));
    const auto what =
        shell("case {trial} in 0) echo loss=1; echo broken >&2; exit 3;; 1) echo los=1;; 2) echo loss=1;; *) echo it 1 loss=nan;; esac");
    const tune::results found = on.run({.trials = 4}, what.step("it"));
    CHECK_THAT(found.trials().at(0).error, Contains("exit code 3") && Contains("broken") && Contains("trial-0.2.log"));
    CHECK_THAT(found.trials().at(1).error, Contains("no number after \"loss\""));
    CHECK_THAT(found.trials().at(2).error, Contains("no step after \"it\""));
    CHECK_THAT(found.trials().at(3).error, Contains("NaN"));
}

TEST_CASE("a program that cannot be meant is refused", "[tune]") {
    bench on;
    CHECK_THROWS_WITH(on.run({}, shell("echo {rte}").uniform("rate", 0, 1)), Contains("put {rate} into"));
    CHECK_THROWS_WITH(on.run({}, tune::program("true")), Contains("metric()"));
    CHECK_THROWS_WITH(on.run({.prune = tune::pbt()}, shell("")), Contains("pbt()"));
    CHECK_THROWS_WITH(on.run({.ranks = 2}, shell("")), Contains("`ranks`"));
    CHECK_THROWS_WITH(on.run({}, shell("").checkpoints("{step}")), Contains("step()"));
    CHECK_THROWS_WITH(shell("").checkpoints("../{step}"), Contains("within the trial's folder"));
    CHECK_THROWS_WITH(shell("").integer("seed", 0, 1), Contains("another name"));
    CHECK_THROWS_WITH(shell("").log_uniform("rate", 0, 1), Contains("above 0"));
}

TEST_CASE("a changed study runs each command once, and never in the folder of another trial", "[tune]") {
    bench on;
    const auto run = [&on](const std::string& more, std::int64_t high) {
        auto what =
            shell("echo {a} " + more + " >>{origin}/runs; test -f done || echo {a} >done; echo loss $(cat done)").integer("a", 1, high);
        if (!more.empty()) what = what.choice("b", "x", "y");
        const tune::results found = on.run({.concurrency = 1, .sample = tune::grid()}, what);
        for (const trial_record& each : found.trials()) CHECK(each.value() == each.real("a"));
        const std::string runs = read_file(on.folder.file("runs"));
        return std::pair(found.trials().size(), static_cast<std::size_t>(std::count(runs.begin(), runs.end(), '\n')));
    };
    using counts = std::pair<std::size_t, std::size_t>;
    CHECK(run("{b}", 1) == counts(2, 2));
    CHECK(run("{b}", 1) == counts(2, 2));
    CHECK(run("", 2) == counts(4, 4));
    CHECK(run("{b}", 2) == counts(6, 6));
    const fs::path earlier = fs::canonical(on.file(5, "done"));
    fs::remove(on.study_file);
    CHECK(run("", 2) == counts(2, 8));
    CHECK((fs::exists(earlier) && !fs::exists(on.file(5, "done"))));
}

TEST_CASE("the best checkpoint of a command is kept, whether it saves or prints first, and across a restart", "[tune]") {
    bench on;
    const std::string save = "mkdir -p out/at-0$i; echo $i >out/at-0$i/state;", print = "echo epoch $i loss $loss;";
    const std::string both = GENERATE(false, true) ? save + print : print + save;
    const auto what = shell("i=0; for loss in 5 nan 1 4 3 2; do i=$((i + 1)); test -e seen-$i && continue; touch seen-$i;" + both +
                            "test $i != 4 || exit 1; done");
    const tune::results found =
        on.run({.trials = 1, .retry_failed = 1}, what.step("epoch").checkpoints("out/at-{step}").keep_checkpoints(2));
    CHECK(summary(found.trials().at(0)) == "complete value 1 1:5 2:nan 3:1 4:4 5:3 6:2");
    CHECK(read_file(on.record(0, ".best/state")) == "3\n");
    CHECK((count_files(on.file(0, "out")) == 2 && fs::exists(on.file(0, "out/at-06"))));
}

TEST_CASE("a command with checkpoints has the value of its best one, unless its last step is chosen", "[tune]") {
    bench on;
    const bool takes_last = GENERATE(false, true);
    const auto what = shell("for i in 1 2; do touch at-$i; echo epoch $i loss $i; done").step("epoch").checkpoints("at-{step}");
    CHECK(on.run({.trials = 1}, takes_last ? what.result_of_last_step() : what).best().value() == (takes_last ? 2 : 1));
}

TEST_CASE("a checkpoint that a restarted command has replaced loses its earlier value", "[tune]") {
    bench on;
    const auto failing = shell(
        "test -e again && losses='4 5 3 6' || losses='2 1 3'; i=0; for loss in $losses; do i=$((i + 1));"
        "echo $loss >at-$i; echo epoch $i loss $loss; done; sleep 0.1; ! mkdir again");
    const tune::results again = on.run({.trials = 1, .retry_failed = 1}, failing.step("epoch").checkpoints("at-{step}").result_of_best());
    CHECK((again.best().value() == 3 && read_file(on.record(0, ".best")) == "3\n"));
    CHECK(fs::exists(on.file(0, "at-2")));
}

TEST_CASE("a command that has run to its end keeps its result, although a report would have pruned it", "[tune]") {
    bench on;
    const std::string lines = "printf 'epoch 1 loss %d\\nepoch 2 loss {x}\\n' $((10 - {x}))";
    const bool has_file = GENERATE(false, true);
    auto what = shell(lines).choice("x", 3, 2, 1).step("epoch");
    if (has_file)
        what = shell("printf 'epoch,loss\\n1,%d\\n2,{x}' $((10 - {x})) >m.csv").choice("x", 3, 2, 1).step("epoch").metrics_file("m.csv");
    const tune::results found = on.run({.concurrency = 1, .sample = tune::grid(), .prune = tune::asha(2)}, what);
    CHECK(summary(found.best()) == "complete x=1 value 1 1:9 2:1");
    CHECK(summaries(tune::results::load(on.study_file).trials()) == summaries(found.trials()));
}

TEST_CASE("a command that is pruned at its last step may end by itself", "[tune]") {
    study running({.trials = 3, .prune = tune::asha(2)}, {}, true);
    for (const double loss : {1.0, 2.0, 3.0}) {
        const attempt_id attempt = start(running);
        CHECK(running.report(attempt, {1, loss}) == (loss == 1));
        running.end(attempt, loss == 3 ? outcome{outcome::type::failed} : returned(loss));
    }
    CHECK(summaries(records(running)) == std::vector<std::string>{"complete value 1 1:1", "complete value 2 1:2", "pruned 1:3"});
    CHECK(running.earliest_end() == 1);
}

TEST_CASE("a study stops when its first trials fail alike, and runs them again", "[tune]") {
    bench on;
    const auto what = shell("cat data || { echo no file for {x} at $$; false; }").uniform("x", 0, 1);
    CHECK_THROWS_WITH(on.run({.concurrency = 1, .max_initial_failures = 5}, what),
                      Contains("all failed in the same way") && Contains("no file for"));
    CHECK(tune::results::load(on.study_file).trials().size() == 5);
    CHECK(on.run({.trials = 7}, what).count(trial_state::failed) == 7);
    on.folder.write("data", "loss 1\n");
    CHECK(on.run({.trials = 8}, what).count(trial_state::complete) == 8);
}

TEST_CASE("by default, a study warns when its first trials fail alike, and goes on", "[tune]") {
    bench on;
    const auto what = shell("test {trial} -ge 7 && echo loss 1");
    const std::string said =
        covey_test_train::warnings_of([&] { CHECK(on.run({.trials = 8, .concurrency = 1}, what).best().number == 7); });
    CHECK_THAT(said, Contains("all failed in the same way") && Contains("exit code 1"));
}

TEST_CASE("outputs that trials share are refused in an input", "[tune]") {
    bench on;
    CHECK_THROWS_WITH(on.run({}, shell("").input("out/").checkpoints("./out/model")), Contains("all trials share the input out"));
    CHECK_THROWS_WITH(on.run({}, shell("").input("log.csv").metrics_file("log.csv")), Contains("all trials share"));
}

TEST_CASE("a choice among real numbers reaches a command as one", "[tune]") {
    bench on;
    const tune::results found =
        on.run({.trials = 1}, shell("echo {x} {n} {y} loss 1").choice("x", 1.0).choice("n", 1).uniform("y", 2, 3, 5));
    CHECK(read_file(found.best().folder + ".log") == "1.0 1 2.0 loss 1\n");
}

TEST_CASE("failed trials run again after a correction or with retry_failed, and complete ones do not", "[tune]") {
    bench on;
    const auto run = [&on](const std::string& limit, std::uint32_t retry_failed) {
        const auto what = shell("echo >>{origin}/runs; echo loss " + limit + "; test {trial} -lt " + limit);
        const tune::results found = on.run({.trials = 3, .retry_failed = retry_failed}, what);
        CHECK(summaries(tune::results::load(on.study_file).trials()) == summaries(found.trials()));
        return summary(found.trials().at(1)) + ", " + std::to_string(read_file(on.folder.file("runs")).size());
    };
    CHECK(run("1", 0) == "failed 1:1, 3");
    CHECK(run("1", 0) == "failed 1:1, 3");
    CHECK(run("1", 1) == "failed 1:1, 5");
    CHECK(run("1", 1) == "failed 1:1, 5");
    CHECK(run("2", 0) == "complete value 2 1:2, 7");
}

TEST_CASE("a command that is told to end from outside restarts", "[tune]") {
    bench on;
    CHECK(on.run({.trials = 1}, shell("mkdir once && kill $$; echo loss 1")).best().restarts == 1);
}

TEST_CASE("the frozen study of a command opens, and runs its failed trial again", "[tune]") {
    bench on;
    fs::copy(sample("v1-command/study.db"), on.study_file);
    CHECK(summaries(tune::results::load(on.study_file).trials()) == std::vector<std::string>{"complete value 0 1:0", "failed 1:1"});
    CHECK(on.run({.trials = 2}, shell("echo loss {trial}; exit {trial}")).count(trial_state::failed) == 1);
    CHECK_FALSE(fs::exists(on.file(1, "")));
    CHECK(on.run({.trials = 2}, shell("echo loss {trial}")).count(trial_state::complete) == 2);
}

TEST_CASE("the end of the study's process costs a command no retry", "[tune]") {
    const temporary_directory folder;
    for (int run = 0; run < 3; ++run) {
        tune::detail::stored_study contents{"abc", "", {tune::minimize}};
        tune::detail::database file(folder.file("study"), contents);
        study running({.trials = 1, .retries = 0}, std::move(contents.trials), true);
        CHECK(running.begin(running.next().value(), true));
        file.write(running.take_changes());
    }
}

TEST_CASE("tune_script tunes a Python script on three peers with at most half of its epochs", "[tune][busy][timeout=300]") {
    if (!fs::exists(program("tune_script"))) return skip("the examples are not built");
    if (process({"/bin/sh", "-c", "python3 -c 'import sqlite3'"}).wait(limit(60s)) != 0) return skip("Python is not installed");
    const temporary_directory folder;
    const std::string path = folder.file("study"), script = fs::absolute(sample("lockstep_script.py")).string();
    // A trial that is pruned at its last epoch races to its end, so that epoch is not one at which ASHA decides.
    process job =
        peerd({"run", "-n", "3", "--threads", "1", program("tune_script"), "--script", script, "--study", path, "--epochs", "26"});
    const int status = job.wait(limit(280s));
    INFO(job.err());
    REQUIRE(status == 0);
    const tune::results found = tune::results::load(path);
    std::size_t epochs = 0;  // all that the scripts have printed, also while they were being stopped
    for (const trial_record& each : found.trials()) {
        std::istringstream log(read_file(each.folder + ".log"));
        for (std::string line; std::getline(log, line);) epochs += line.starts_with("epoch ") ? 1U : 0U;
    }
    CHECK(found.count(trial_state::complete) + found.count(trial_state::pruned) == 27);
    CHECK(epochs <= 27 * 26 / 2);
    CHECK(found.best().value() < 0.2);
    CHECK(has(read_file(found.best().folder + ".best"), "units"));
}

}  // namespace covey_test_tune_commands
