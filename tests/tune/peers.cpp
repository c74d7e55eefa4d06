// tune::run on peers in this process.
#include "support.hpp"

#include <covey/storage/error.hpp>
#include <covey/task/when_any.hpp>
#include <covey/tune.hpp>

#include <call/support.hpp>

namespace covey_test_tune_peers {

using namespace covey_test_tune;
using covey::fn;
using covey::task;
using covey_test_call::group;

covey::event is_waiting;

/// Trials avoid a peer that has the main role.
covey::peer_config serving() {
    covey::peer_config config;
    config.role = covey::member_role::serve;
    config.threads = 1;
    return config;
}

// [objectives]
task<std::array<double, 2>> design(tune::trial& t) {
    const std::string model = co_await t.choice("model", "linear", "tree");
    double size = 1;
    if (model == "tree") size = static_cast<double>(co_await t.integer("depth", 2, 5));  // only trees have a depth
    co_return std::array{1 - 1 / (1 + std::min(size, 4.0)), size};                       // accuracy and cost
}
// [/objectives]

task<std::vector<trial_record>> designs() {
    // [front]
    const tune::options options{.objectives = {tune::maximize, tune::minimize}, .sample = tune::grid()};
    const tune::results found = co_await tune::run(options, fn<design>);
    const std::vector<tune::trial_record> front = found.pareto_front();
    // [/front]
    co_return front;
}

TEST_CASE("a conditional grid with two objectives gives its Pareto front", "[tune]") {
    group peers(2, serving(), 2);
    const std::vector<trial_record> front = peers[0].run(designs());
    REQUIRE(front.size() == 4);
    CHECK(front[0].integer("depth") == 4);
    CHECK(front[3].text("model") == "linear");
    CHECK(front[3].find("depth") == nullptr);
    CHECK_THROWS_WITH(front[3].real("depth"), Contains("does not exist"));
    CHECK_THROWS_WITH(front[3].real("model"), Contains("not a number"));
}

task<void> misbehave(tune::trial& t) {
    std::string other_type;
    const std::vector<int> none;
    if (t.number() == 0) throw std::runtime_error("broken");
    if (t.number() == 1) throw 1;
    if (t.number() == 2) co_await t.uniform("x", 1, 0);
    if (t.number() == 3) co_await t.log_uniform("x", 0, 1);
    if (t.number() == 4) co_await t.uniform("x", 0, std::nan(""));
    if (t.number() == 5) co_await t.choice("x", none);
    if (t.number() == 6) co_await t.choice("x", 1, 1);
    if (t.number() == 7) co_await t.integer("x", 0, INT64_MAX);
    if (t.number() == 8) co_await t.uniform("level", 0, 2);
    co_await t.commit(1, 0, 7);
    if (t.number() == 9) co_await t.report(1, 0);
    if (t.number() == 10) co_await t.restore(other_type);
    if (t.number() == 12) throw covey::stopped{};
}

/// The state is the number of the trial followed by the steps that it has taken.
task<double> climb(tune::trial& t, std::string_view mode) {
    const double level = co_await t.uniform("level", 0, 1);
    if (mode == "misbehave") {
        co_await misbehave(t);
        co_return t.number() == 11 ? std::nan("") : level;
    }
    if (mode == "peer") co_return static_cast<double>(t.call().self().value % 1'000'000);
    std::vector<int> state(1, static_cast<int>(t.number()));
    co_await t.restore(state);
    const std::size_t restored = state.size();
    while (state.size() <= 4) {
        state.push_back(static_cast<int>(state.size()));
        co_await t.commit(state.back(), level + 1.0 / state.back(), state);
        if (mode == "wait" && state.back() == 2) {
            is_waiting.set();
            co_await covey::schedule_after(std::chrono::hours(1));
        }
    }
    co_return mode == "restored" ? static_cast<double>(restored) : level;
}

tune::results climb_on(covey::peer& self, tune::options how, std::string_view mode = "") {
    how.quiet = how.resume = true;
    return self.run(tune::run(how, fn<climb>, mode));
}

TEST_CASE("a trial that fails costs only itself", "[tune]") {
    group peers(GENERATE(1U, 2U), serving());
    const tune::results found = climb_on(peers[0], {.trials = 14}, "misbehave");
    const std::array errors{"broken", "not a std::exception", "above its upper",   "logarithmic",  "finite", "at least one", "the same",
                            "2^52",   "defined twice",        "the previous step", "another type", "NaN"};
    for (std::size_t i = 0; i < errors.size(); ++i) CHECK_THAT(found.trials().at(i).error, Contains(errors[i]));
    CHECK(found.count(trial_state::failed) == 12);
    CHECK(found.trials()[12].state == trial_state::pruned);
    CHECK(found.trials()[13].state == trial_state::complete);
    CHECK(found.best().number == 12);  // with its commit
    CHECK_THROWS_WITH(climb_on(peers[0], {.trials = 1}, "misbehave").best(), Contains("trial 0 failed: broken"));
}

TEST_CASE("pruned studies keep one checkpoint per trial, wherever they are stored", "[tune]") {
    group peers(2, serving());
    const temporary_directory folder;
    const std::string location = GENERATE(false, true) ? folder.path() : "";
    const tune::results found = climb_on(peers[0], {.trials = 10, .prune = tune::asha(2), .checkpoints = location});
    CHECK(found.count(trial_state::pruned) >= 3);
    CHECK(found.count(trial_state::failed) == 0);
    if (!location.empty()) CHECK(count_files(location) == 10);

    covey::byte_buffer bytes;
    covey::wire::encode(bytes, found);
    const auto copy = covey::wire::decode<tune::results>(bytes);
    std::vector<int> state;
    CHECK(peers[1].run(copy.restore(copy.best(), state)));
    CHECK(state == std::vector<int>{static_cast<int>(found.best().number), 1, 2, 3, 4});
}

double bumpy(std::uint64_t seed, std::int64_t step) {
    const std::uint64_t level = covey::hash_combine(seed, static_cast<std::uint64_t>(step)) % 6;
    return level == 0 ? std::nan("") : static_cast<double>(level);
}

task<double> wander(tune::trial& t) {
    co_await t.uniform("x", 0, 1);
    for (std::int64_t step = 1; step <= 6; ++step) co_await t.commit(step, bumpy(t.seed(), step), step);
    co_return 0;
}

TEST_CASE("each trial keeps its best and its last checkpoint, also when the study is resumed", "[tune]") {
    group peers(1);
    const temporary_directory folder;
    const std::string path = folder.file("study");
    const tune::direction goal = GENERATE(tune::minimize, tune::maximize);
    for (const std::size_t trials : {4U, 8U})
        peers[0].run(tune::run({.trials = trials, .objectives = goal, .study = path, .quiet = true, .resume = true}, fn<wander>));
    const tune::results found = tune::results::load(path);
    std::size_t files = 0;
    for (const trial_record& each : found.trials()) {
        tune::measurement best = each.reports.at(0);
        for (const tune::measurement& next : each.reports) {
            if (std::isnan(best.value) || (goal == tune::minimize ? next.value <= best.value : next.value >= best.value)) best = next;
        }
        std::int64_t state = 0;
        CHECK((peers[0].run(found.restore_best(each, state)) && state == best.step));
        CHECK((peers[0].run(found.restore(each, state)) && state == 6));
        files += best.step == 6 ? 1 : 2;
    }
    CHECK(count_files(path + ".checkpoints") == files);
}

/// Trial 0 improves steadily. Trial 1 is best at its first step, and then diverges.
task<double> overshoot(tune::trial& t) {
    double loss = 0;
    for (std::int64_t step = 1; step <= 3; ++step) {
        loss = t.number() == 0 ? static_cast<double>(7 - step) : step == 1 ? 1 : 9;
        co_await t.commit(step, loss, loss);
    }
    co_return loss;
}

TEST_CASE("the best commit of a pruned trial competes", "[tune]") {
    group peers(1);
    const temporary_directory folder;
    const std::string path = folder.file("study");
    const tune::options how{.trials = 2, .concurrency = 1, .prune = tune::asha(2, 2), .study = path, .quiet = true};
    const tune::results ran = peers[0].run(tune::run(how, fn<overshoot>));
    for (const tune::results& found : {ran, tune::results::load(path)}) {
        CHECK(summary(found.best()) == "pruned value 1 1:1 2:9");
        double saved = 0;
        CHECK((peers[0].run(found.restore(found.best(), saved)) && saved == 1));
    }
}

task<void> wait_for_trial() { co_await is_waiting.wait(); }

task<void> interrupt(tune::options how) { co_await covey::when_any(tune::run(how, fn<climb>, "wait"), wait_for_trial()); }

TEST_CASE("a cancelled study resumes from its commits, unless they are missing", "[tune]") {
    group peers(2, serving());
    const temporary_directory folder;
    const std::string path = folder.file("study"), report = folder.file("report.html");
    const tune::options how{.trials = 2, .retries = 0, .study = path, .report = report, .quiet = true};
    is_waiting.reset();
    peers[0].run(interrupt(how));
    CHECK(tune::results::load(path).count(trial_state::waiting) == 1);

    std::filesystem::rename(path + ".checkpoints", folder.file("moved"));
    CHECK_THROWS_WITH(climb_on(peers[0], how), Contains("is missing from"));
    std::filesystem::rename(folder.file("moved"), path + ".checkpoints");
    const tune::results found = climb_on(peers[0], how, "restored");
    CHECK(found.trials().at(0).value() == 3);
    CHECK(found.trials().at(1).value() == 1);
    CHECK(read_file(report) == found.html());
}

TEST_CASE("a storage outage ends the study and costs no trial", "[tune]") {
    group peers(2, serving());
    const temporary_directory folder;
    const std::string path = folder.file("study"), states = folder.file("states");
    tune::options how{.trials = 1, .study = path, .checkpoints = states, .quiet = true};
    climb_on(peers[0], how);
    const std::filesystem::path inner = std::filesystem::directory_iterator(states)->path();
    std::filesystem::rename(inner, folder.file("moved"));
    folder.write("states/" + inner.filename().string(), "a file where the folder belongs");
    how.trials = 6;
    CHECK_THROWS_AS(climb_on(peers[0], how), covey::storage::storage_error);

    std::filesystem::remove(inner);
    std::filesystem::rename(folder.file("moved"), inner);
    CHECK(climb_on(peers[0], how).count(trial_state::complete) == 6);
    how.report = path;
    CHECK_THROWS_WITH(climb_on(peers[0], how), Contains("would replace the study"));
}

std::atomic<int> trainings{0};

task<double> rectangle(tune::trial& t, std::int64_t widest, bool has_depth) {
    const std::int64_t height = co_await t.integer("height", 1, 2);
    const std::int64_t width = co_await t.log_integer("width", 1, widest);
    if (has_depth) co_await t.choice("depth", 1);
    ++trainings;
    co_await t.commit(1, 0, width);
    co_return static_cast<double>(height * width);
}

TEST_CASE("a finished grid continues after its space has grown", "[tune]") {
    group peers(2, serving());
    const temporary_directory folder;
    const std::string path = folder.file("study");
    const std::vector<tune::configuration> known{{{"width", 2}, {"height", 2}}};
    tune::options how{.sample = tune::grid(), .study = path, .quiet = true, .enqueue = &known, .resume = true};
    const auto search = [&](std::int64_t widest, bool has_depth) { return peers[0].run(tune::run(how, fn<rectangle>, widest, has_depth)); };
    CHECK(search(2, false).trials().at(0).value() == 4);
    trainings = 0;
    const std::size_t size = search(2, false).trials().size();
    CHECK(trainings == 0);
    how.find_appended = true;
    CHECK((search(2, false).trials().size() == size && trainings == 4));  // the probes for an appended parameter
    CHECK(search(3, false).trials().size() == size + 2);
    CHECK(search(3, true).count(trial_state::complete) == size + 2 + 6);
    CHECK(count_files(path + ".checkpoints") == size + 2 + 6);
}

TEST_CASE("after its time limit a study starts no trial, and finishes those that run", "[tune]") {
    group peers(2, serving());
    const tune::results found = climb_on(peers[0], {.trials = 1'000'000'000, .time_limit = std::chrono::milliseconds(300)});
    CHECK(found.count(trial_state::complete) == found.trials().size());
    CHECK_THROWS_WITH(climb_on(peers[0], {.time_limit = std::chrono::seconds(-1)}), Contains("`time_limit`"));
}

TEST_CASE("a trial that exceeds its timeout fails", "[tune]") {
    group peers(2, serving());
    const tune::results found = climb_on(peers[0], {.trials = 1, .timeout = std::chrono::seconds(1)}, "wait");
    CHECK(found.trials().at(0).error == "it exceeded its timeout");  // studies store this text
}

TEST_CASE("trials avoid the study's peer unless only that has their resources", "[tune]") {
    covey::peer_config config = serving();
    covey::peer worker(config);
    config.join = {to_string(worker.address())};
    config.resources = {{"licences", 1}};
    config.labels = {{"zone", "a"}};
    covey::peer self(config);
    self.run(self.wait_for_members(2, covey_test_call::patience));
    const auto runs_on = [&self](const covey::peer& expected, const tune::options& how) {
        const tune::results found = climb_on(self, how, "peer");
        for (const trial_record& each : found.trials()) CHECK(each.value() == static_cast<double>(expected.id().value % 1'000'000));
    };
    runs_on(worker, {.trials = 10});
    runs_on(worker, {.trials = 3, .where = "zone!=a", .use_main = true});
    runs_on(self, {.trials = 3, .resources = "licences=1"});
    runs_on(self, {.trials = 3, .where = "zone=a"});

    CHECK_THROWS_WITH(climb_on(self, {.gpus = 1000}), Contains("gpus"));
    CHECK_THROWS_WITH(climb_on(self, {.where = "zone"}), Contains("`where`"));
    CHECK_THROWS_WITH(climb_on(self, {.ranks = 2}), Contains("team&"));
    CHECK_THROWS_WITH(climb_on(self, {.prune = tune::asha(1)}), Contains("asha()"));
    CHECK_THROWS_WITH(climb_on(self, {.report = "/nonexistent/report.html"}), Contains("cannot write the report"));
}

TEST_CASE("the frozen study of format 1 opens and resumes", "[tune]") {
    group peers(1);
    const temporary_directory folder;
    const std::string path = folder.file("study.db");
    std::filesystem::copy(sample("v1"), folder.path(), std::filesystem::copy_options::recursive);
    const tune::results before = tune::results::load(path);
    const std::vector<std::string> expected{
        "complete level=0.08906461375381758 value 0.08906461375381758 1:1.0890646137538176 2:0.5890646137538176 3:0.4223979470871509 "
        "4:0.3390646137538176",
        "pruned level=0.6849665464043079 1:1.6849665464043078",
        "waiting level=0.5823933574253937 1:1.5823933574253937 2:1.0823933574253937"};
    CHECK(summaries(before.trials()) == expected);
    std::vector<int> state;
    CHECK(peers[0].run(before.restore(before.trials().at(2), state)));
    CHECK(state == std::vector<int>{2, 1, 2});

    const tune::results after = climb_on(peers[0], {.trials = 4, .study = path}, "restored");
    CHECK(after.trials().at(2).value() == 3);
    CHECK(after.trials().at(3).state == trial_state::complete);
}

TEST_CASE("the frozen study with logarithmic integers opens and resumes", "[tune]") {
    group peers(1);
    const temporary_directory folder;
    const std::string path = folder.file("study.db");
    std::filesystem::copy(sample("v1-log-integer"), folder.path(), std::filesystem::copy_options::recursive);
    const tune::results before = tune::results::load(path);
    REQUIRE(before.trials().size() == 4);
    for (const trial_record& each : before.trials()) {
        CHECK(each.find("width")->range == distribution{distribution::type::log_integer, 1, 2});
        CHECK(each.value() == static_cast<double>(each.integer("height") * each.integer("width")));
    }
    tune::options how{.sample = tune::grid(), .study = path, .quiet = true};
    const std::string stored = read_file(path);
    CHECK_THROWS_WITH(peers[0].run(tune::run(how, fn<rectangle>, 3, false)), Contains("already exists") && Contains("`resume`"));
    CHECK((read_file(path) == stored));
    how.resume = true;
    CHECK(peers[0].run(tune::run(how, fn<rectangle>, 3, false)).count(trial_state::complete) == 6);
}

}  // namespace covey_test_tune_peers
