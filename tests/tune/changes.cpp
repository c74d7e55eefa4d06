// Studies that are resumed with another search space, and the options that add, repeat and end trials.
#include "support.hpp"

#include <algorithm>
#include <cmath>
#include <map>

namespace covey_test_tune_changes {

using namespace covey_test_tune;
using tune::parameter;
using tune::detail::stored_trial;
using kind = distribution::type;

std::uint64_t seed_count() {
    const std::string given = variable("COVEY_TEST_LEARNING_SEEDS");
    return given.empty() ? 80 : std::stoull(given);
}

/// A parameter that is asked for always, or only if the first one has this value.
struct dimension {
    std::string name;
    distribution range;
    std::string condition{};
};
using space = std::vector<dimension>;
using values = std::map<std::string, std::string>;

std::string text_of(const parameter& given) {
    return given.range.kind == kind::choice ? given.text() : tune::detail::format_number(given.value, 9);
}

values values_of(const trial_record& trial) {
    values all;
    for (const parameter& each : trial.parameters) all[each.name] = text_of(each);
    return all;
}

bool applies(const space& in, const dimension& each, const values& known) {
    return each.condition.empty() || known.at(in[0].name) == each.condition;
}

/// Lists the configurations by brute force.
std::set<values> enumerate(const space& all, std::size_t points) {
    std::set<values> found{{}};
    for (const dimension& each : all) {
        const distribution& range = each.range;
        double steps = range.kind < kind::integer ? static_cast<double>(points) - 1 : range.high - range.low;
        if (range.step != 0) steps = std::round((range.high - range.low) / range.step);
        std::set<values> longer;
        for (values known : found) {
            for (int i = 0; i <= steps; ++i) {
                double value = steps == 0 ? range.low : range.low + (range.high - range.low) * i / steps;
                if (range.kind == kind::log_uniform) value = range.low * std::pow(range.high / range.low, i / steps);
                if (applies(all, each, known)) known[each.name] = text_of({each.name, range, value});
                longer.insert(known);
            }
        }
        found = std::move(longer);
    }
    return found;
}

distribution random_range(covey::random_source& random, bool has_reals) {
    const auto low = static_cast<double>(1 + random.below(3));
    const auto width = static_cast<double>(random.below(3));
    const std::uint64_t which = random.below(has_reals ? 4 : 3);
    if (which < 2) return {which == 0 ? kind::integer : kind::log_integer, low, low + width};
    if (which == 3 && random.chance(0.5)) return {kind::log_uniform, std::pow(10, -low), std::pow(10, 1 + width - low)};
    if (which == 3 && random.chance(0.5))
        return {kind::uniform, low, low + 0.2 * width, {}, 0.1 * static_cast<double>(1 + random.below(2))};
    if (which == 3) return real_range(low, low + 1 + width);
    std::vector<tune::alternative> offered{{"1", true, 1}, {"2", true, 2}, {"3", true, 3}, {"x"}};
    random.shuffle(std::span(offered));
    offered.resize(static_cast<std::size_t>(width) + 1);
    return {kind::choice, 0, width, offered};
}

/// Changes a range or the order, or adds or removes a parameter.
void change(space& all, covey::random_source& random, bool has_reals) {
    const auto some = all.begin() + static_cast<std::ptrdiff_t>(random.below(all.size()));
    const bool is_conditional = std::any_of(all.begin(), all.end(), [](const dimension& each) { return !each.condition.empty(); });
    const std::uint64_t which = random.below(7);
    if (which == 6 && all.size() < 5) {
        all.push_back({std::to_string(random.next()), random_range(random, has_reals), std::to_string(1 + random.below(3))});
    } else if (which == 0 && all.size() < 4) {
        all.insert(some + (is_conditional || random.chance(0.5) ? 1 : 0), {std::to_string(random.next()), random_range(random, has_reals)});
    } else if (which == 1 && some != all.begin()) {
        all.erase(some);
    } else if (which == 2 && !is_conditional) {
        random.shuffle(std::span(all));
    } else {
        some->range = random_range(random, has_reals);
    }
}

double loss_of(const trial_record& trial) {
    double loss = 0;
    for (const parameter& each : trial.parameters) loss += std::sin(static_cast<double>(covey::fnv1a(each.text()) % 100));
    return loss;
}

/// What the calls of a study have done outside it.
struct side_effects {
    std::map<std::size_t, values> folders;  // by the call's number
    std::map<values, std::size_t> trainings;
    std::size_t unrecorded_trainings = 0;
    bool has_warned = false;
};

/// Resumes a study and interleaves its trials, as the driver does. Returns all trials. Each reports before the dimension `late`.
std::vector<trial_record> resume(const tune::options& how, const space& all, const std::vector<trial_record>& earlier,
                                 std::size_t concurrency = 1, std::size_t late = SIZE_MAX, side_effects* effects = nullptr) {
    std::vector<stored_trial> stored;
    stored.reserve(earlier.size());
    for (const trial_record& each : earlier) stored.push_back({each});
    study running(how, std::move(stored));
    covey::random_source random(how.seed);
    struct call {
        attempt_id attempt;
        trial_record asked{};
        std::size_t next = 0;
    };
    std::vector<call> calls;
    for (int turns = 0; !running.is_done(); ++turns) {
        if (turns == 100'000) FAIL("the study does not end");
        if (const auto next = calls.size() < concurrency ? running.next() : std::nullopt) {
            running.begin(*next);
            calls.push_back({*next});
        }
        if (calls.empty()) continue;
        const auto mine = calls.begin() + static_cast<std::ptrdiff_t>(random.below(calls.size()));
        outcome end = returned(loss_of(mine->asked));
        if (mine->next == late && !running.report(mine->attempt, {1, 0}, "")) {
            end = {outcome::type::stopped};
        } else if (mine->next < all.size()) {
            const dimension& each = all[mine->next++];
            if (!applies(all, each, values_of(mine->asked))) continue;
            mine->asked.parameters.push_back({each.name, each.range, running.suggest(mine->attempt, each.name, each.range).value()});
            if (!running.is_probe(mine->attempt) || !running.stops_probe_at(each.name)) continue;
            end = {outcome::type::stopped};
        }
        if (effects != nullptr && end.kind == outcome::type::returned) {
            effects->folders.try_emplace(mine->attempt.trial, values_of(mine->asked));
            ++effects->trainings[values_of(mine->asked)];
            effects->unrecorded_trainings += running.is_probe(mine->attempt) ? 1U : 0U;
        }
        running.end(mine->attempt, end);
        calls.erase(mine);
    }
    if (effects != nullptr) effects->has_warned = running.has_missed_change();
    return records(running);
}

TEST_CASE("after random changes of a discrete space, every sampler tries exactly the untried configurations", "[tune][busy]") {
    const tune::sampler sampler = GENERATE(tune::tpe(3), tune::random(), tune::grid());
    const bool is_grid = sampler.kind == tune::sampler::method::grid;
    for (std::uint64_t seed = 0; seed < seed_count(); ++seed) {
        covey::random_source random(seed);
        space all{{"a", random_range(random, is_grid)}, {"b", random_range(random, is_grid), random.chance(0.3) ? "2" : ""}};
        if (random.chance(0.5)) all.push_back({"c", random_range(random, is_grid)});
        std::vector<trial_record> trials;
        for (int run = 0; run < 4; ++run) {
            CAPTURE(seed, sampler.kind, run);
            tune::options how{.seed = seed, .sample = is_grid ? tune::grid(2 + random.below(3)) : sampler};
            std::set<values> untried = enumerate(all, how.sample.points);
            for (const trial_record& each : trials) untried.erase(values_of(each));
            const std::size_t before = trials.size(), added = random.chance(0.6) ? untried.size() : random.below(untried.size() + 1);
            const bool runs_out = added == untried.size();
            how.trials = before + added + (is_grid && runs_out ? 5 : 0);
            if (how.trials == 0) continue;  // that would be the default
            const std::size_t late = random.below(2 * all.size());
            how.find_appended = true;
            how.find_appended_late = late < all.size();
            trials = resume(how, all, trials, 1 + random.below(3), late);
            REQUIRE(trials.size() == before + added);
            for (std::size_t i = before; i < trials.size(); ++i) REQUIRE(untried.erase(values_of(trials[i])) == 1);
            for (std::uint64_t changes = random.below(3); changes > 0; --changes) change(all, random, is_grid);
        }
    }
}

TEST_CASE("after random changes, each trial has its own files, and training is only repeated on request", "[tune][busy]") {
    const tune::sampler sampler = GENERATE(tune::tpe(3), tune::random(), tune::grid());
    const bool may_rerun = GENERATE(false, true);
    for (std::uint64_t seed = 0; seed < seed_count(); ++seed) {
        covey::random_source random(seed);
        space all{{"a", random_range(random, false)}, {"b", random_range(random, false), random.chance(0.3) ? "2" : ""}};
        const bool keeps_names = random.chance(0.5);
        if (keeps_names) all[1].condition.clear();
        std::vector<trial_record> trials;
        side_effects effects;
        for (int run = 0; run < 4; ++run) {
            CAPTURE(seed, sampler.kind, may_rerun, run);
            std::set<values> untried = enumerate(all, 0);
            for (const trial_record& each : trials) untried.erase(values_of(each));
            const std::size_t wanted = trials.size() + random.below(untried.size() + 1);
            if (wanted == 0) continue;
            const tune::options how{.trials = wanted, .seed = seed, .sample = sampler, .find_appended = may_rerun};
            effects.unrecorded_trainings = 0;
            trials = resume(how, all, trials, 1 + random.below(3), SIZE_MAX, &effects);
            for (const trial_record& each : trials) REQUIRE(effects.folders.at(each.number) == values_of(each));
            if (may_rerun || keeps_names) REQUIRE(trials.size() == wanted);
            // Only a removed parameter lets a probe get past its requests, and the user is told.
            if (!may_rerun && effects.unrecorded_trainings != 0) REQUIRE((effects.has_warned && !keeps_names));
            if (!may_rerun && keeps_names) REQUIRE(effects.trainings.size() == trials.size());
            if (keeps_names) all[random.below(2)].range = random_range(random, false);
            if (!keeps_names) change(all, random, false);
        }
    }
}

TEST_CASE("a parameter that follows a report is not probed by default", "[tune]") {
    const temporary_directory folder;
    const tune::options how{.sample = tune::grid()};
    std::optional<saved_study> running(std::in_place, how, folder.file("study"));
    while (!(*running)->is_done()) {
        const attempt_id attempt = start(**running);
        (*running)->suggest(attempt, "a", whole_range(1, 2));
        (*running)->report(attempt, {1, 0});
        (*running)->suggest(attempt, "b", whole_range(1, 2));
        (*running)->end(attempt, returned(0));
    }
    running->save();
    running.emplace(how, folder.file("study"));
    const attempt_id probe = start(**running);
    CHECK(probe.trial >= 1'000'000'000);
    (*running)->suggest(probe, "a", whole_range(1, 2));
    CHECK((*running)->stops_probe_at("a"));
    (*running)->end(probe, {outcome::type::stopped});
    CHECK((*running)->is_done());
}

/// Describes the trials as if they had run in this space, without the values that it lacks.
std::vector<trial_record> restated(std::vector<trial_record> trials, const space& all) {
    for (trial_record& trial : trials) {
        std::vector<parameter> kept;
        for (const dimension& each : all) {
            const distribution& range = each.range;
            const std::string text = trial.text(each.name);
            for (std::size_t i = 0; i < range.alternatives.size(); ++i) {
                if (range.alternatives[i].text == text) kept.push_back({each.name, range, static_cast<double>(i)});
            }
            if (range.kind == kind::choice || text == "x") continue;
            const double number = trial.real(each.name);
            const bool is_whole = range.kind == kind::integer || range.kind == kind::log_integer;
            if (range.step != 0 && std::abs(std::remainder(number - range.low, range.step)) > 1e-9) continue;
            if (number >= range.low && number <= range.high && (!is_whole || number == std::round(number)))
                kept.push_back({each.name, range, number});
        }
        trial.parameters = std::move(kept);
    }
    return trials;
}

TEST_CASE("after random changes of its ranges, TPE continues as if the earlier trials had run in the new ones", "[tune][busy]") {
    for (std::uint64_t seed = 0; seed < seed_count(); ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        const auto random_space = [&random] {
            const double low = 0.1 + random.uniform();
            const distribution rate{random.chance(0.5) ? kind::uniform : kind::log_uniform, low, low + 1 + 3 * random.uniform()};
            return space{{"rate", rate}, {"a", random_range(random, true)}, {"b", random_range(random, true)}};
        };
        tune::options how{.trials = 25, .seed = seed, .sample = tune::tpe(5)};
        std::vector<trial_record> trials = resume(how, random_space(), {});
        how.trials += 3 * random.below(2);  // values can leave a range and return to it
        trials = resume(how, random_space(), trials);
        const space changed = random_space();
        ++how.trials;  // only a trial can reveal the new ranges
        trials = resume(how, changed, trials);
        how.trials += 5;
        const std::vector<std::string> found = summaries(resume(how, changed, trials));
        const std::vector<std::string> expected = summaries(resume(how, changed, restated(trials, changed)));
        REQUIRE(std::vector(found.end() - 5, found.end()) == std::vector(expected.end() - 5, expected.end()));
    }
}

TEST_CASE("after random changes of a range, the first new trial is near the best earlier values in it, however old", "[tune]") {
    std::uint64_t near = 0;
    for (std::uint64_t seed = 0; seed < seed_count(); ++seed) {
        covey::random_source random(seed);
        std::vector<trial_record> trials;
        const auto add = [&](int count, const distribution& range, double low, double width, double loss) {
            for (int i = 0; i < count; ++i) {
                const std::vector<parameter> given{{"a", real_range(), random.uniform()}, {"b", range, low + width * random.uniform()}};
                trials.push_back({trials.size(), trial_state::complete, given, {loss + random.uniform()}});
            }
        };
        const double best = 0.7 + 0.2 * random.uniform();
        if (seed % 2 == 0) add(30, real_range(-2, -1), -2, 1, 0);
        add(30, real_range(), best, 0.05, 1);
        add(200, real_range(), 0, 0.3, 2);  // more than the model keeps
        const space changed{{"a", real_range()}, {"b", real_range(0, 2 + random.uniform())}};
        near += std::abs(resume({.trials = trials.size() + 1, .seed = seed}, changed, trials).back().real("b") - best) < 0.2 ? 1U : 0U;
    }
    CHECK(near >= seed_count() * 3 / 4);
}

TEST_CASE("a parameter that was appended for only one value is found", "[tune]") {
    const space before{{"a", choice_of({"x", "y", "z"})}};
    for (const char* value : {"x", "y", "z"}) {
        CAPTURE(value);
        const space after{before[0], {"b", whole_range(1, 2), value}};
        std::vector<trial_record> trials = resume({.sample = tune::grid()}, before, {});
        CHECK(resume({.sample = tune::grid(), .find_appended = true}, after, trials).size() == 5);
        CHECK(resume({.sample = tune::grid()}, before, trials).size() == 3);
        for (trial_record& each : trials) each = {each.number, trial_state::failed, each.parameters};
        CHECK(resume({.sample = tune::grid(), .find_appended = true}, after, trials).size() == 5);
    }

    space endless{before[0], {"rate", real_range(), "x"}};
    const std::vector<trial_record> earlier = resume({.trials = 20, .sample = tune::random()}, endless, {});
    endless.push_back({"decay", real_range(), GENERATE("y", "z")});
    const std::vector<trial_record> later = resume({.trials = 60, .sample = tune::random(), .find_appended = true}, endless, earlier);
    CHECK(std::any_of(later.begin(), later.end(), [](const trial_record& each) { return each.find("decay") != nullptr; }));
}

TEST_CASE("a parameter that was appended after a report is found", "[tune]") {
    const space before{{"a", choice_of({"x", "y", "z"})}};
    const std::vector<trial_record> trials = resume({.sample = tune::grid()}, before, {}, 1, 1);
    const dimension late{"b", whole_range(1, 2)};
    CHECK(resume({.sample = tune::grid(), .find_appended = true}, {before[0], late}, trials, 1, 1).size() == 3 + 6);
    const space wider{{"a", choice_of({"w", "x", "y", "z"})}, late};
    CHECK(resume({.sample = tune::grid(), .find_appended = true}, wider, trials, 1, 1).size() == 3 + 8);
    const space conditional{before[0], {late.name, late.range, GENERATE("x", "y", "z")}};
    CHECK(resume({.sample = tune::grid(), .find_appended_late = true}, conditional, trials, 1, 1).size() == 3 + 2);
}

TEST_CASE("a waiting trial without progress gets its values from the changed space", "[tune]") {
    const tune::options how{.sample = tune::grid()};
    std::vector<trial_record> trials = resume(how, {{"a", choice_of({"x", "y"})}}, {});
    trials[1].state = trial_state::waiting;
    trials[1].values.clear();
    trials = resume(how, {{"a", choice_of({"z", "x"})}}, trials);
    REQUIRE(trials.size() == 2);
    CHECK((trials[1].state == trial_state::complete && trials[1].text("a") == "z"));
}

TEST_CASE("logarithmic integers are spread evenly over the orders of magnitude, and are stored", "[tune]") {
    const temporary_directory folder;
    {
        saved_study running({.trials = 600, .sample = tune::random()}, folder.file("study"));
        while (!running->is_done()) {
            const attempt_id attempt = start(*running);
            running->suggest(attempt, "x", real_range());
            running->end(attempt, returned(running->suggest(attempt, "n", {kind::log_integer, 10, 9999}).value()));
        }
        running.save();
    }
    std::array<int, 3> counts{};
    const tune::results found = tune::results::load(folder.file("study"));
    for (const trial_record& each : found.trials()) ++counts.at(std::to_string(each.integer("n")).size() - 2);
    for (const int count : counts) CHECK(count == Approx(200).margin(45));
    study other({});
    CHECK_THROWS_WITH(other.suggest(start(other), "n", {kind::log_integer, 0, 5}), Contains("above 0"));
}

TEST_CASE("enqueued configurations run first, once, and count as tried", "[tune]") {
    const space all{{"optimizer", choice_of({"sgd", "adam"})}, {"rate", real_range(0, 1)}};
    const std::vector<tune::configuration> known{{{"rate", 1}, {"optimizer", "adam"}}, {{"rate", 0.3}}};
    tune::options how{.trials = 1, .sample = tune::grid(2), .enqueue = &known};
    std::vector<trial_record> trials = resume(how, all, {});
    CHECK(values_of(trials.at(0)) == values{{"optimizer", "adam"}, {"rate", "1"}});
    trials[0] = {0, trial_state::waiting, {trials[0].parameters[0]}};  // as after a kill between the two requests
    how.trials = 100;
    for (int run = 0; run < 2; ++run) trials = resume(how, all, trials);
    REQUIRE(trials.size() == 5);
    CHECK((trials[0].real("rate") == 1 && trials[1].real("rate") == 0.3));

    const std::vector<tune::configuration> wrong{{{"rate", 2}}, {{"rte", 0.5}}}, twice{{{"rate", 0}, {"rate", 1}}};
    study running({.enqueue = &wrong});
    const attempt_id first = start(running);
    CHECK_THROWS_WITH(running.suggest(first, "rate", real_range()), Contains("2 is not in the range of \"rate\""));
    running.end(start(running), returned(1));
    CHECK_THAT(running[1].error, Contains("never asked for the enqueued parameter \"rte\""));
    CHECK_THROWS_WITH(study({.enqueue = &twice}), Contains("twice"));
}

TEST_CASE("options keep their configurations and texts after the originals are gone", "[tune]") {
    using list = std::vector<tune::configuration>;
    const auto make = [](double rate) {
        const list local{{{"rate", rate}}};
        return tune::options{.study = std::string(40, 's'), .enqueue = &local};
    };
    const tune::options first = make(0.25), second = make(0.75), temporary{.enqueue = list{{{"rate", 0.25}}}};
    CHECK(first.study == std::string(40, 's'));
    CHECK((first.enqueue == temporary.enqueue && first.enqueue->size() == 1 && tune::options{.enqueue = nullptr}.enqueue == nullptr));
    CHECK(tune::configuration_list(list{{{"rate", "0.25"}}}) != first.enqueue);
    study running(second);
    CHECK(running.suggest(start(running), "rate", real_range()) == 0.75);
}

TEST_CASE("retry_failed restarts a failed trial with its parameters and checkpoint", "[tune]") {
    study running({.trials = 1, .retries = 0, .retry_failed = 2});
    attempt_id attempt = start(running);
    const std::optional<double> value = running.suggest(attempt, "x", real_range());
    running.report(attempt, {1, 0.5}, "key");
    for (const outcome& failure : {outcome{outcome::type::failed, {}, "first"}, returned(NAN)}) {
        running.end(attempt, failure);
        attempt = start(running);
        CHECK((attempt.trial == 0 && running.suggest(attempt, "x", real_range()) == value && running.checkpoint_of(attempt) == "key"));
    }
    study succeeding = running;
    succeeding.end(attempt, returned(1));
    CHECK((succeeding[0].state == trial_state::complete && succeeding[0].error.empty()));
    running.end(attempt, {outcome::type::failed, {}, "third"});
    CHECK((running.is_done() && running[0].error == "third" && running[0].restarts == 2));
}

}  // namespace covey_test_tune_changes
