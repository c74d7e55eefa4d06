// Numbers the values of a restarted trial that names no steps.
#pragma once

#include <covey/tune/detail/printed_number.hpp>
#include <covey/tune/detail/space.hpp>

#include <cmath>
#include <istream>
#include <map>
#include <utility>

namespace covey::tune::detail {

/// Each attempt counts its values from 1, so that number does not say whether it has started over. It has if it repeats the first earlier
/// value. Otherwise its steps follow the earlier ones, so that no value is lost.
class counted_steps {
public:
    /// covey.tune prints this line before a first report that names no step.
    static constexpr std::string_view mark = "\ncovey.tune counts steps\n";

    /// Takes the `reports.txt` of the earlier attempts. Without `may_continue`, the steps count from 1 in any case.
    counted_steps(std::istream& history, bool may_continue) : m_may_continue(may_continue) {
        bool is_first = true;
        for (std::string line; std::getline(history, line);) {
            is_first = is_first || line == "attempt";
            const std::optional<double> step = number_after(line, "step"), value = number_after(line, "value");
            if (!line.starts_with("step ") || !step || !value || !(std::abs(*step) < max_integer)) continue;
            const auto number = static_cast<std::int64_t>(*step);
            if (std::exchange(is_first, false)) m_earlier.erase(m_earlier.lower_bound(number), m_earlier.end());
            m_earlier.try_emplace(number, *value);
        }
    }

    /// Gives new values of this attempt their steps in the trial.
    void renumber(std::vector<measurement>& values) {
        for (measurement& each : values) {
            const auto earlier = m_earlier.find(each.step);
            const bool is_repeated =
                earlier != m_earlier.end() && (earlier->second == each.value || (std::isnan(earlier->second) && std::isnan(each.value)));
            if (!m_offset) m_offset = is_repeated || m_earlier.empty() || !m_may_continue ? 0 : m_earlier.rbegin()->first;
            if (is_repeated && !is_continued()) m_earlier.erase(earlier);
            each.step += *m_offset;
        }
    }

    /// Returns true if the steps follow the earlier ones. They are then too high if the trial has started over.
    bool is_continued() const noexcept { return m_offset.value_or(0) != 0; }

    /// Returns what was assumed, or nothing if the attempt has repeated all earlier values.
    std::string doubt() const {
        if (!m_offset || m_earlier.empty()) return {};
        return std::string("a trial has restarted, and its values name no step, so they are taken to ") +
               (is_continued() ? "follow" : "replace") + " its earlier ones; if they do not, the wrong trial may win, so name the `step`";
    }

private:
    bool m_may_continue;
    std::map<std::int64_t, double> m_earlier;  // by step, without those that this attempt has repeated
    std::optional<std::int64_t> m_offset;      // none before the first value
};

}  // namespace covey::tune::detail
