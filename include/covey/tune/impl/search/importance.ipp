// Parameter importance: the variance that each parameter removes in extremely randomized trees (Geurts et al., 2006).
#pragma once

#include <covey/core/error.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/results.hpp>

#include <algorithm>
#include <cmath>
#include <numeric>
#include <tuple>

namespace covey::tune {

namespace {

/// The values of one parameter, by trial. NaN: the trial lacks it.
struct feature {
    std::vector<double> values;
    bool is_unordered = false;
};

feature feature_of(const std::string& name, const std::vector<const trial_record*>& trials) {
    feature made;
    for (const trial_record* trial : trials) {
        const parameter* const used = trial->find(name);
        double value = used != nullptr ? used->value : std::nan("");
        if (used != nullptr && used->range.kind == distribution::type::choice) {
            const alternative& chosen = used->range.alternatives.at(static_cast<std::size_t>(value));
            value = chosen.is_number ? chosen.number : static_cast<double>(fnv1a(chosen.text) >> 11);
            made.is_unordered = made.is_unordered || !chosen.is_number;
        }
        made.values.push_back(value);
    }
    return made;
}

/// Ranks keep a few diverged trials from deciding everything. Equal values get equal ranks.
std::vector<double> ranks_of(std::vector<double> values) {
    std::vector<double> sorted = values;
    std::sort(sorted.begin(), sorted.end());
    for (double& each : values) {
        const auto equal = std::equal_range(sorted.begin(), sorted.end(), each);
        each = static_cast<double>((equal.first - sorted.begin()) + (equal.second - sorted.begin()));
    }
    return values;
}

class importance_forest {
public:
    importance_forest(std::vector<feature> features, std::vector<double> targets)
        : m_features(std::move(features)), m_targets(std::move(targets)), m_gains(m_features.size()) {}

    /// Returns the total gain of each feature.
    std::vector<double> grow() && {
        std::vector<std::size_t> rows(m_targets.size());
        std::iota(rows.begin(), rows.end(), std::size_t{0});
        for (int tree = 0; tree < trees; ++tree) divide(rows, 0);
        return std::move(m_gains);
    }

private:
    static constexpr int trees = 64, max_depth = 12;
    static constexpr std::size_t min_rows = 4;

    struct split {
        std::size_t column = 0;
        double pivot = 0;
        double gain = 0;
    };

    bool is_left(const split& by, std::size_t row) const {
        const feature& tested = m_features[by.column];
        return tested.is_unordered ? tested.values[row] == by.pivot : tested.values[row] <= by.pivot;
    }

    /// Returns the decrease of the sum of squares. Only trials with the parameter count, so it gets no credit for its condition.
    double gain_of(const split& by, std::span<const std::size_t> rows) const {
        std::array<double, 2> sums{}, counts{};
        for (const std::size_t row : rows) {
            if (std::isnan(m_features[by.column].values[row])) continue;
            const std::size_t side = is_left(by, row) ? 0 : 1;
            sums[side] += m_targets[row];
            ++counts[side];
        }
        if (counts[0] == 0 || counts[1] == 0) return 0;
        const double difference = sums[0] / counts[0] - sums[1] / counts[1];
        return difference * difference * counts[0] * counts[1] / (counts[0] + counts[1]);
    }

    void divide(std::span<std::size_t> rows, int depth) {  // NOLINT(misc-no-recursion): at most max_depth deep
        if (rows.size() < min_rows || depth == max_depth) return;
        split best;
        for (std::size_t column = 0; column < m_features.size(); ++column) {
            split tried{column, m_features[column].values[rows[m_random.below(rows.size())]]};
            tried.gain = gain_of(tried, rows);
            if (tried.gain > best.gain) best = tried;
        }
        if (best.gain == 0) return divide(rows, depth + 1);
        m_gains[best.column] += best.gain;
        const auto right = std::partition(rows.begin(), rows.end(), [&](std::size_t row) { return is_left(best, row); });
        divide({rows.begin(), right}, depth + 1);
        divide({right, rows.end()}, depth + 1);
    }

    std::vector<feature> m_features;
    std::vector<double> m_targets;
    std::vector<double> m_gains;
    random_source m_random{0};
};

}  // namespace

std::vector<parameter_importance> results::importance(std::size_t objective) const {
    if (objective >= m_directions.size()) throw error(errc::bad_argument, "tune: the study has no objective " + std::to_string(objective));
    std::vector<const trial_record*> used;
    for (const trial_record& each : m_trials) {
        const bool has_last_report = objective == 0 && each.state == trial_state::pruned && !std::isnan(each.value());
        if (each.state == trial_state::complete || has_last_report) used.push_back(&each);
    }
    constexpr std::size_t max_trials = 2000;
    random_source(0).shuffle(std::span(used));
    used.resize(std::min(used.size(), max_trials));

    std::vector<double> values;
    values.reserve(used.size());
    for (const trial_record* each : used) values.push_back(objective == 0 ? each->value() : each->values[objective]);
    const std::vector<std::string> names = detail::parameter_names(m_trials);
    std::vector<feature> features;
    features.reserve(names.size());
    for (const std::string& name : names) features.push_back(feature_of(name, used));
    const std::vector<double> gains = importance_forest(std::move(features), ranks_of(std::move(values))).grow();

    const double total = std::accumulate(gains.begin(), gains.end(), 0.0);
    std::vector<parameter_importance> found;
    found.reserve(names.size());
    for (std::size_t i = 0; i < names.size(); ++i) found.push_back({names[i], total > 0 ? gains[i] / total : 0});
    std::sort(found.begin(), found.end(),
              [](const auto& a, const auto& b) { return std::tie(b.share, a.name) < std::tie(a.share, b.name); });
    return found;
}

}  // namespace covey::tune
