// The samplers, driven through a study without peers.
#include "../../examples/tune_hartmann.hpp"
#include "support.hpp"

#include <covey/core/config.hpp>

#include <support/skip.hpp>

#include <algorithm>
#include <map>
#include <numeric>
#include <sstream>

namespace covey_test_tune_samplers {

using namespace covey_test_tune;

/// Runs one trial to its end. `objective` gets a function that asks for a parameter.
template <class Objective>
void run_trial(study& in, const Objective& objective) {
    const attempt_id attempt = start(in);
    const auto ask = [&](const std::string& name, const distribution& range) { return in.suggest(attempt, name, range).value(); };
    in.end(attempt, {outcome::type::returned, {objective(ask)}});
}

template <class Objective>
tune::results search(const tune::options& how, const Objective& objective) {
    study running(how);
    while (!running.is_done()) run_trial(running, objective);
    return {{how.objectives.directions().begin(), how.objectives.directions().end()}, records(running)};
}

const auto hartmann_objective = [](const auto& ask) {
    std::array<double, 6> x{};
    for (std::size_t i = 0; i < x.size(); ++i) x[i] = ask("x" + std::to_string(i), real_range());
    return hartmann(x);
};

TEST_CASE("TPE reaches -3.2 on Hartmann-6 in 300 trials, as the median of each set of ten seeds", "[tune][busy]") {
    CHECK(hartmann({0.20169, 0.150011, 0.476874, 0.275332, 0.311652, 0.6573}) == Approx(-3.32237).epsilon(1e-5));
    const std::uint64_t sets = COVEY_SANITIZED ? 1 : variable("COVEY_TEST_TUNE_LONG").empty() ? 5 : 100;
    for (std::uint64_t set = 0; set < sets; ++set) {
        std::vector<double> best;
        best.reserve(10);
        for (std::uint64_t i = 0; i < 10; ++i)
            best.push_back(search({.trials = 300, .seed = set * 10 + i}, hartmann_objective).best().value());
        std::sort(best.begin(), best.end());
        CAPTURE(set, best);
        CHECK(best[5] <= -3.2);  // the worse of the two middle values
    }
}

TEST_CASE("TPE beats random search on a conditional, mixed space that it maximizes", "[tune]") {
    const auto objective = [](const auto& ask) {
        const double rate = ask("rate", {distribution::type::log_uniform, 1e-6, 1});
        double loss = std::abs(std::log10(rate) + 4);
        if (ask("model", choice_of({"a", "b", "c", "d"})) != 2) return -loss - 1 - ask("other", real_range());
        loss += std::abs(ask("depth", whole_range(0, 30)) - 21) / 30;
        return -loss - std::abs(ask("x", real_range(-1, 1)) - 0.5) / 2;
    };
    int wins = 0;
    for (std::uint64_t seed = 0; seed < 20; ++seed) {
        tune::options how{.trials = 120, .seed = seed, .objectives = tune::maximize};
        const double modelled = search(how, objective).best().value();
        how.sample = tune::random();
        wins += modelled > search(how, objective).best().value() ? 1 : 0;
    }
    CHECK(wins >= 15);
}

TEST_CASE("TPE works with hundreds of parameters and infinite values", "[tune]") {
    const tune::results found = search({.trials = 40}, [](const auto& ask) {
        double sum = 0;
        for (int i = 0; i < 300; ++i) sum += ask("x" + std::to_string(i), real_range(-1e300, 1e300)) / 1e300;
        return sum > 10 ? std::numeric_limits<double>::infinity() : sum;
    });
    CHECK(found.count(trial_state::complete) + found.count(trial_state::failed) == 40);
    CHECK(found.best().number >= 10);
}

TEST_CASE("TPE approaches a Pareto front, which is exactly the undominated trials", "[tune][busy]") {
    // ZDT1, with its second objective negated.
    const auto objective = [](const auto& ask) {
        const double x = ask("x", real_range());
        double g = 1;
        for (int i = 0; i < 4; ++i) g += ask("y" + std::to_string(i), real_range()) * 9 / 4;
        return std::vector<double>{x, -g * (1 - std::sqrt(x / g))};
    };
    const auto covered_area = [](const tune::results& found) {
        double area = 0, ceiling = 2;
        for (const trial_record& each : found.pareto_front()) {
            area += (1 - each.values[0]) * std::max(0.0, ceiling + each.values[1]);
            ceiling = std::min(ceiling, -each.values[1]);
        }
        return area;  // at most 5/3
    };
    tune::options how{.trials = 250, .objectives = {tune::minimize, tune::maximize}};
    const tune::results found = search(how, objective);
    double gain = covered_area(found);
    if (!COVEY_SANITIZED) {
        for (how.seed = 1; how.seed < 5; ++how.seed) gain += covered_area(search(how, objective));
        how.sample = tune::random();
        for (how.seed = 0; how.seed < 5; ++how.seed) gain -= covered_area(search(how, objective));
        CHECK(gain / 5 > 0.3);
    }

    std::set<std::size_t> expected, front;
    for (const trial_record& each : found.trials()) {
        const auto beats = [&each](const trial_record& other) {
            return other.values[0] <= each.values[0] && other.values[1] >= each.values[1] && other.values != each.values;
        };
        if (std::none_of(found.trials().begin(), found.trials().end(), beats)) expected.insert(each.number);
    }
    for (const trial_record& each : found.pareto_front()) front.insert(each.number);
    CHECK(front == expected);
    CHECK(found.best(1).number == found.pareto_front().back().number);
}

/// Returns how much of ZDT1's best hypervolume these objectives leave uncovered.
double zdt1_gap(std::vector<std::vector<double>> points) {
    std::sort(points.begin(), points.end());
    double gap = 10 - 1.0 / 3, ceiling = 10;  // the reference point is (1, 10)
    for (const std::vector<double>& each : points) {
        if (each[1] < ceiling) gap -= (1 - each[0]) * (std::exchange(ceiling, each[1]) - each[1]);
    }
    return gap;
}

double search_zdt1(std::uint64_t seed) {
    const tune::results found = search({.seed = seed, .objectives = {tune::minimize, tune::minimize}}, [](const auto& ask) {
        const double x = ask("x0", real_range());
        double g = 1;
        for (int i = 1; i < 5; ++i) g += ask("x" + std::to_string(i), real_range()) * 9 / 4;
        return std::vector<double>{x, g * (1 - std::sqrt(x / g))};
    });
    std::vector<std::vector<double>> points;
    for (const trial_record& each : found.pareto_front()) points.push_back(each.values);
    return zdt1_gap(std::move(points));
}

TEST_CASE("TPE leaves a mean hypervolume gap below 0.6 on ZDT1 after 100 trials", "[tune][busy]") {
    const std::uint64_t seeds = COVEY_SANITIZED ? 5 : 30;
    double gap = 0;
    for (std::uint64_t seed = 0; seed < seeds; ++seed) gap += search_zdt1(seed);
    CHECK(gap / static_cast<double>(seeds) < 0.6);
}

TEST_CASE("over 30 seeds, TPE is at least as good as Optuna's on Hartmann-6 and ZDT1", "[tune][busy][timeout=1800]") {
    if (variable("COVEY_TEST_TUNE_LONG").empty()) return skip("it takes minutes; set COVEY_TEST_TUNE_LONG=1");
    if (variable("COVEY_TEST_PYTHON").empty()) return skip("Optuna is not installed; run tools/deps baselines");
    constexpr std::size_t seeds = 30;
    process python({variable("COVEY_TEST_PYTHON"), "-B", sample("optuna_searches.py"), std::to_string(seeds)});
    REQUIRE(python.wait(std::chrono::seconds(1700)) == 0);
    std::istringstream printed(python.out());
    std::array<std::vector<double>, 2> ours, theirs;
    for (std::uint64_t seed = 0; seed < seeds; ++seed) {
        printed >> theirs[0].emplace_back();
        std::vector<std::vector<double>> points(100, std::vector<double>(2));
        for (std::vector<double>& each : points) printed >> each[0] >> each[1];
        REQUIRE(printed.good());
        theirs[1].push_back(zdt1_gap(std::move(points)));
        ours[0].push_back(search({.trials = 300, .seed = seed}, hartmann_objective).best().value());
        ours[1].push_back(search_zdt1(seed));
    }
    const auto mean = [](const std::vector<double>& all) { return std::accumulate(all.begin(), all.end(), 0.0) / seeds; };
    const auto median = [](std::vector<double> all) {
        std::sort(all.begin(), all.end());
        return (all[seeds / 2 - 1] + all[seeds / 2]) / 2;
    };
    for (std::size_t i = 0; i < 2; ++i) {
        WARN((i == 0 ? "Hartmann-6" : "ZDT1") << ": mean " << mean(ours[i]) << " against " << mean(theirs[i]) << ", median "
                                              << median(ours[i]) << " against " << median(theirs[i]));
        CHECK(mean(ours[i]) <= mean(theirs[i]));
        CHECK(median(ours[i]) <= median(theirs[i]));
    }
}

TEST_CASE("concurrent TPE trials keep away from each other", "[tune]") {
    double spread[2]{};  // without and with other trials running
    for (std::uint64_t seed = 0; seed < 10; ++seed) {
        study learned({.trials = 1000, .seed = seed});
        for (int i = 0; i < 20; ++i) run_trial(learned, [](const auto& ask) { return std::abs(ask("x", real_range()) - 0.5); });
        for (const bool are_visible : {false, true}) {
            // Hidden trials finish without a parameter, so that both kinds of trial have the same numbers and the same history.
            study shared = learned;
            std::vector<double> values;
            for (int i = 0; i < 32; ++i) {
                study mine = shared;
                values.push_back(mine.suggest(start(mine), "x", real_range()).value());
                if (are_visible) shared = mine;
                if (!are_visible) shared.end(start(shared), {outcome::type::failed});
            }
            std::sort(values.begin(), values.end());
            spread[are_visible ? 1 : 0] += values[24] - values[8];
        }
    }
    CHECK(spread[1] > 1.5 * spread[0]);
}

TEST_CASE("suggestion 10,000 costs at most twice suggestion 1,000", "[tune][busy]") {
    const tune::sampler sampler = GENERATE(tune::tpe(), tune::random(), tune::grid());
    const bool is_discrete = GENERATE(false, true);
    const std::size_t last = COVEY_SANITIZED ? 1100 : 10'000;
    study running({.trials = last, .sample = sampler});
    std::vector<std::uint64_t> costs;
    while (!running.is_done()) {
        const std::uint64_t before = running.operations();
        // The discrete space is full at the end, which is the worst case for finding an untried configuration.
        if (is_discrete) run_trial(running, [](const auto& ask) { return ask("a", whole_range(1, 100)) + ask("b", whole_range(1, 100)); });
        if (!is_discrete) run_trial(running, hartmann_objective);
        costs.push_back(running.operations() - before);
    }
    REQUIRE(costs.size() == last);
    CHECK(costs[999] > 0);
    CHECK(*std::max_element(costs.begin() + 1000, costs.end()) <= 2 * costs[999]);
}

/// A random conditional space. The values so far determine the next parameter, if there is one.
std::optional<distribution> next_range(std::uint64_t space, const std::vector<double>& values) {
    for (const double each : values) space = covey::hash_combine(space, static_cast<std::uint64_t>(each));
    if (values.size() == 4 || (!values.empty() && space % 3 == 0)) return std::nullopt;
    if (space % 5 == 0) return choice_of({"x", "y", "z"});
    return whole_range(1, static_cast<double>(1 + space / 16 % 4));
}

std::size_t count_configurations(std::uint64_t space, std::vector<double> values = {}) {
    const std::optional<distribution> range = next_range(space, values);
    if (!range) return 1;
    std::size_t count = 0;
    for (values.push_back(range->low); values.back() <= range->high; ++values.back()) count += count_configurations(space, values);
    return count;
}

/// Interleaves trials at random, loses some, and sometimes kills and resumes the study.
std::vector<trial_record> run_interleaved(const tune::options& how, const std::string& path) {
    covey::random_source random(how.seed);
    std::optional<saved_study> running(std::in_place, how, path);
    std::vector<std::pair<attempt_id, std::vector<double>>> attempts;
    while (!(*running)->is_done()) {
        study& now = **running;
        if (const auto next = attempts.size() < 8 && random.chance(0.5) ? now.next() : std::nullopt) {
            now.begin(*next);
            attempts.emplace_back(*next, std::vector<double>());
        }
        if (attempts.empty()) continue;
        const auto mine = attempts.begin() + static_cast<std::ptrdiff_t>(random.below(attempts.size()));
        const std::optional<distribution> range = next_range(covey::mix64(how.seed), mine->second);
        if (range && random.chance(0.95)) {
            mine->second.push_back(now.suggest(mine->first, "p" + std::to_string(mine->second.size()), *range).value());
        } else {
            now.end(mine->first, range ? outcome{outcome::type::lost} : returned(random.uniform()));
            attempts.erase(mine);
        }
        if (random.chance(0.05)) running->save();
        if (!random.chance(0.005)) continue;
        running.emplace(how, path);
        attempts.clear();
    }
    return records(**running);
}

TEST_CASE("no configuration is repeated while untried ones remain, despite concurrency, losses and resumption", "[tune]") {
    const tune::sampler sampler = GENERATE(tune::tpe(3), tune::random(), tune::grid());
    const temporary_directory folder;
    for (std::uint64_t seed = 0; seed < (variable("COVEY_TEST_TUNE_LONG").empty() ? 25U : 1000U); ++seed) {
        CAPTURE(seed, sampler.kind);
        const std::size_t size = count_configurations(covey::mix64(seed));
        const tune::options how{.trials = 2 * size, .seed = seed, .sample = sampler, .retries = 100};
        const std::vector<trial_record> trials = run_interleaved(how, folder.file(std::to_string(seed)));
        REQUIRE(trials.size() == (sampler.kind == tune::sampler::method::grid ? size : 2 * size));
        std::set<std::string> seen;
        for (trial_record each : trials) {
            if (each.number == size) seen.clear();
            each.values.clear();
            CHECK((each.state == trial_state::complete && seen.insert(summary(each)).second));
        }
    }
}

TEST_CASE("a grid spaces real ranges evenly, and survives failures before the first parameter", "[tune]") {
    study running({.sample = tune::grid(3)});
    running.end(start(running), {outcome::type::failed});
    while (!running.is_done())
        run_trial(running,
                  [](const auto& ask) { return ask("a", {distribution::type::log_uniform, 0.01, 1}) + 0 * ask("b", real_range(2, 2)); });
    REQUIRE(running.size() == 4);
    CHECK(running[1].value() == 0.01);
    CHECK(running[2].value() == Approx(0.1));
    CHECK(running[3].value() == 1);
}

TEST_CASE("a TPE trial that is resumed between two parameters gets the same values", "[tune]") {
    const tune::options how{.trials = 41};
    const temporary_directory folder;
    std::optional<saved_study> running(std::in_place, how, folder.file("study"));
    for (int i = 0; i < 40; ++i) run_trial(**running, hartmann_objective);
    (*running)->suggest(start(**running), "x0", real_range());
    running->save();
    running.emplace(how, folder.file("study"));
    run_trial(**running, hartmann_objective);
    CHECK(summaries(records(**running)) == summaries(search(how, hartmann_objective).trials()));
}

TEST_CASE("a sequential study depends only on its seed, also if it is resumed", "[tune]") {
    const auto objective = [](const auto& ask) {
        const double n = ask("n", whole_range(0, 40));
        return n < 30 ? n + ask("c", choice_of({"a", "b"})) : n * ask("x", real_range());
    };
    tune::options how{.trials = 250, .seed = 7, .sample = GENERATE(tune::tpe(), tune::random())};
    const std::vector<std::string> expected = summaries(search(how, objective).trials());
    const temporary_directory folder;
    for (const std::size_t trials : {5U, 60U, 220U, 250U}) {
        how.trials = trials;
        saved_study part(how, folder.file("study"));
        while (!part->is_done()) run_trial(*part, objective);
        part.save();
    }
    CHECK(summaries(tune::results::load(folder.file("study")).trials()) == expected);
    ++how.seed;
    CHECK(summaries(search(how, objective).trials()) != expected);
}

}  // namespace covey_test_tune_samplers
