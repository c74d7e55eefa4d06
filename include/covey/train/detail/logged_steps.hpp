// Finds the metrics that are lost because rank 0 does not log them.
#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/train/metrics.hpp>

#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

namespace covey::train::detail {

/// The steps at which one rank has logged each name since the last comparison.
class logged_steps {
public:
    /// Thread-safe.
    void add(std::int64_t step, std::span<const scalar> values);
    /// Collective. Rank 0 warns once of each name that another rank has logged at a step at which it has not.
    task<void> compare(const cpu_group* group);

private:
    using step_map = std::map<std::string, std::set<std::int64_t>, std::less<>>;
    static constexpr std::size_t max_names = 1000, max_steps = 1024;  ///< later ones are not compared

    static std::vector<std::string> missing_names(const step_map& own, const step_map& recorded);

    std::mutex m_mutex;
    step_map m_steps;
    std::set<std::string> m_warned;
};

}  // namespace covey::train::detail
