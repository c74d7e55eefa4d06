// What the tests of covey::tune share.
#pragma once

#include <covey/tune/detail/database.hpp>
#include <covey/tune/results.hpp>

#include <catch2/catch.hpp>
#include <cluster/process.hpp>

#include <cstdlib>
#include <filesystem>

namespace covey_test_tune {

namespace tune = covey::tune;
using namespace covey_test;
using Catch::Contains;
using tune::distribution;
using tune::trial_record;
using tune::trial_state;
using tune::detail::attempt_id;
using tune::detail::outcome;
using tune::detail::study;

inline std::string variable(const char* name) {
    const char* const value = std::getenv(name);
    return value != nullptr ? value : "";
}

inline std::string sample(const std::string& name) { return program("../corpus/tune/" + name); }

inline distribution real_range(double low = 0, double high = 1) { return {distribution::type::uniform, low, high}; }
inline distribution whole_range(double low, double high) { return {distribution::type::integer, low, high}; }
inline distribution choice_of(std::initializer_list<const char*> texts) {
    distribution range{distribution::type::choice, 0, static_cast<double>(texts.size() - 1)};
    for (const char* each : texts) range.alternatives.push_back({each});
    return range;
}
inline outcome returned(double value) { return {outcome::type::returned, {value}}; }

/// Launches and begins the next trial.
inline attempt_id start(study& of) {
    const attempt_id attempt = of.next().value();
    of.begin(attempt);
    return attempt;
}

/// Returns everything about a trial that must be reproducible.
inline std::string summary(const trial_record& trial) {
    std::string text(to_string(trial.state));
    for (const tune::parameter& each : trial.parameters) text.append(" ").append(each.name).append("=").append(each.text());
    for (const double each : trial.values) text.append(" value ").append(tune::detail::format_number(each));
    for (const tune::measurement& each : trial.reports)
        text.append(" ").append(std::to_string(each.step)).append(":").append(tune::detail::format_number(each.value));
    for (const tune::inheritance& each : trial.donors)
        text.append(" from ").append(std::to_string(each.donor)).append("@").append(std::to_string(each.step));
    return text;
}

inline std::vector<trial_record> records(const study& of) {
    std::vector<trial_record> all;
    all.reserve(of.size());
    for (std::size_t i = 0; i < of.size(); ++i) all.push_back(of[i]);
    return all;
}

inline std::vector<std::string> summaries(const std::vector<trial_record>& trials) {
    std::vector<std::string> all;
    all.reserve(trials.size());
    for (const trial_record& each : trials) all.push_back(summary(each));
    return all;
}

inline std::size_t count_files(const std::string& folder) {
    std::size_t count = 0;
    for (const auto& each : std::filesystem::recursive_directory_iterator(folder)) count += each.is_regular_file() ? 1U : 0U;
    return count;
}

/// A study with its file. Assigning a new one over a destroyed one loses what was not saved, as a kill would.
class saved_study {
public:
    saved_study(const tune::options& how, const std::string& path)
        : m_contents{"abc", "", {how.objectives.directions().begin(), how.objectives.directions().end()}},
          m_file(path, m_contents),
          m_study(how, std::move(m_contents.trials)) {}

    study& operator*() noexcept { return m_study; }
    study* operator->() noexcept { return &m_study; }
    void save() {
        tune::detail::study_changes changes = m_study.take_changes();
        changes.has_checkpoints = false;  // saves the time of syncing
        m_file.write(changes);
    }

private:
    tune::detail::stored_study m_contents;
    tune::detail::database m_file;
    study m_study;
};

}  // namespace covey_test_tune
