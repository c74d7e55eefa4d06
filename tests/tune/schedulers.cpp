// Pruning, population-based training and the accounting of attempts, without peers.
#include "support.hpp"

#include <support/skip.hpp>

#include <map>
#include <sstream>

namespace covey_test_tune_schedulers {

using namespace covey_test_tune;

TEST_CASE("pruning decisions equal Optuna's, also after resumption", "[tune]") {
    const temporary_directory folder;
    std::istringstream lines(read_file(sample("optuna_decisions.txt")));
    tune::options how;
    std::optional<saved_study> running;
    std::string path;
    std::size_t trials = 0;
    for (std::string line; std::getline(lines, line);) {
        CAPTURE(line);
        std::istringstream words(line);
        std::string kind, name, word;
        words >> kind >> name;
        if (kind == "study") {
            std::size_t a = 0;
            std::int64_t b = 0;
            words >> word >> a >> b;
            how = {.objectives = word == "maximize" ? tune::maximize : tune::minimize,
                   .prune = name == "asha" ? tune::asha(a, b) : tune::median(a, b)};
            path = folder.file(line);
        }
        if (kind == "study" || ++trials % 17 == 0) running.emplace(how, path);
        if (kind == "study") continue;
        const attempt_id attempt = start(**running);
        for (std::int64_t step = 0; words >> step >> word;)
            CHECK((*running)->report(attempt, {step, std::stod(word)}) == (name == "complete" || !words.eof()));
        (*running)->end(attempt, returned(0));
        CHECK(to_string((**running)[attempt.trial].state) == name);
        running->save();
    }
    CHECK(trials == 400);
}

TEST_CASE("the installed Optuna makes the frozen decisions", "[tune]") {
    if (variable("COVEY_TEST_PYTHON").empty()) return skip("Optuna is not installed; run tools/deps baselines");
    process python({variable("COVEY_TEST_PYTHON"), sample("optuna_decisions.py")});
    REQUIRE(python.wait(limit(std::chrono::seconds(100))) == 0);
    CHECK((python.out() == read_file(sample("optuna_decisions.txt"))));
}

TEST_CASE("a lost trial keeps its parameters and checkpoint until its retries are used up", "[tune]") {
    study running({.trials = 1, .prune = tune::asha(2), .retries = 2});
    const attempt_id first = start(running);
    const double x = running.suggest(first, "x", real_range()).value();
    CHECK(running.report(first, {1, 5}, "one"));
    CHECK(running.report(first, {1, 5}, "one"));
    CHECK(running.report(first, {2, 4}));
    running.end(first, {outcome::type::bystander});

    attempt_id again = start(running);
    CHECK(running.suggest(again, "x", real_range()) == x);
    CHECK(running.checkpoint_of(again) == "one");
    CHECK_FALSE(running.report(first, {3, 0}, "late"));
    CHECK_FALSE(running.suggest(first, "y", real_range()));
    CHECK_FALSE(running.begin(first));
    CHECK(running.report(again, {2, 100}, "two"));  // it does not compete with its own earlier value
    CHECK(running.take_garbage() == std::vector<std::string>{"late", "one"});

    ++again.epoch;
    CHECK(running.begin(again));
    CHECK(running.should_run_alone(0));
    running.end(again, {outcome::type::interrupted});
    running.end(start(running), {outcome::type::lost});
    running.end(start(running), {outcome::type::lost, {}, "gone"});
    CHECK(running.is_done());
    CHECK(running[0].state == trial_state::failed);
    CHECK(running[0].error == "no retries left after 3 restarts: gone");
}

/// Population-based training of a model whose state is the list of rates that it was trained with.
class population {
public:
    struct model {
        double shape = 0;
        std::vector<double> rates;
    };

    population(std::uint64_t seed, bool has_faults)
        : m_how{.trials = 8, .seed = seed, .prune = tune::pbt({.interval = 2, .resample = 0}), .retries = 1000},
          m_has_faults(has_faults),
          m_random(seed) {}

    std::vector<trial_record> run() {
        resume();
        while (!(*m_study)->is_done()) {
            if (m_workers.size() < (m_has_faults ? 4U : 1U)) launch();
            if (!m_workers.empty()) step(m_random.below(m_workers.size()));
            if (m_random.chance(0.3)) save();
            if (m_has_faults && m_random.chance(0.02)) resume();
        }
        save();
        for (const trial_record& each : records(**m_study)) {
            CHECK(m_storage.at(each.checkpoint).rates.back() == each.real("rate"));
            CHECK(m_storage.at(each.checkpoint).rates.size() == steps);
        }
        CHECK(m_storage.size() <= m_how.trials);
        return records(**m_study);
    }

private:
    static constexpr std::size_t steps = 12;
    struct worker {
        attempt_id attempt;
        double rate;
        model state;
    };

    static double loss_of(const model& state) {
        double loss = 0;
        for (const double rate : state.rates) loss += std::abs(std::log(rate / 0.05));
        return loss;
    }

    void resume() {
        m_workers.clear();
        m_study.emplace(m_how, m_folder.file("study"));
        std::erase_if(m_storage, [this](const auto& each) { return !(*m_study)->is_referenced(each.first); });
    }

    void save() {
        m_study->save();
        for (const std::string& key : (*m_study)->take_garbage()) m_storage.erase(key);
    }

    void launch() {
        study& now = **m_study;
        const std::optional<attempt_id> attempt = now.next();
        if (!attempt) return;
        now.begin(*attempt);
        const double rate = now.suggest(*attempt, "rate", {distribution::type::log_uniform, 1e-3, 1}).value();
        const double shape = now.suggest(*attempt, "shape", whole_range(0, 1e9)).value();
        const std::string key = now.checkpoint_of(*attempt).value();
        const model state = key.empty() ? model{shape, {}} : m_storage.at(key);
        CHECK(state.shape == shape);
        if (!key.empty()) CHECK(std::abs(std::log(rate / state.rates.back())) <= std::log(1.2001));
        m_workers.push_back({*attempt, rate, state});
    }

    void step(std::size_t index) {
        worker& mine = m_workers[index];
        outcome how = returned(loss_of(mine.state));
        if (m_has_faults && m_random.chance(0.1)) {
            how.kind = outcome::type::lost;
        } else if (mine.state.rates.size() < steps) {
            mine.state.rates.push_back(mine.rate);
            const std::string key = std::to_string(++m_keys);
            m_storage[key] = mine.state;
            if ((*m_study)->report(mine.attempt, {std::ssize(mine.state.rates), loss_of(mine.state)}, key)) return;
            how.kind = m_has_faults && m_random.chance(0.2) ? outcome::type::lost : outcome::type::stopped;
        }
        (*m_study)->end(mine.attempt, how);
        m_workers.erase(m_workers.begin() + static_cast<std::ptrdiff_t>(index));
    }

    tune::options m_how;
    bool m_has_faults;
    covey::random_source m_random;
    temporary_directory m_folder;
    std::optional<saved_study> m_study;
    std::map<std::string, model> m_storage;
    std::size_t m_keys = 0;
    std::vector<worker> m_workers;
};

TEST_CASE("PBT restores a donor's state with its parameters, whatever is lost or killed", "[tune]") {
    for (std::uint64_t seed = 0; seed < (variable("COVEY_TEST_TUNE_LONG").empty() ? 15U : 1000U); ++seed) {
        CAPTURE(seed);
        const std::vector<trial_record> calm = population(seed, false).run();
        CHECK(summaries(population(seed, true).run()) == summaries(calm));
        std::size_t copies = 0;
        double worst_first = 0, worst_last = 0;
        for (const trial_record& each : calm) {
            copies += each.donors.size();
            worst_first = std::max(worst_first, each.reports.front().value);
            worst_last = std::max(worst_last, each.value() / 12);
        }
        CHECK(copies >= 6);
        CHECK(worst_last < worst_first);
    }
}

TEST_CASE("PBT ranks NaN last, and refuses a trial that does not restore", "[tune]") {
    study running({.trials = 2, .objectives = tune::maximize, .prune = tune::pbt()});
    for (const double value : {std::nan(""), -1e300}) {
        const attempt_id attempt = start(running);
        CHECK_FALSE(running.report(attempt, {1, value}, std::to_string(attempt.trial)));
        running.end(attempt, {outcome::type::stopped});
    }
    const attempt_id attempt = start(running);
    CHECK(running.checkpoint_of(attempt) == "1");
    CHECK_THROWS_WITH(running.report(attempt, {1, 0}, "again"), Contains("restore()"));
}

}  // namespace covey_test_tune_schedulers
