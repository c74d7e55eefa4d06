// Brings the metrics of all ranks to rank 0.
#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/train/metrics.hpp>

#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

namespace covey::train::detail {

/// What one rank has logged since the last exchange.
class rank_metrics {
public:
    /// Throws errc::overloaded if there has been no exchange for too long. Thread-safe.
    void add(std::int64_t step, std::span<const scalar> values);
    /// Returns whether enough values wait for an exchange. Thread-safe.
    bool is_due();
    /// Collective. Rank 0 records each name and step that it has not logged itself, from the lowest rank that has.
    task<void> exchange(const cpu_group* group, metrics* recorder);

private:
    using value_map = std::map<std::string, std::vector<std::pair<std::int64_t, double>>, std::less<>>;
    static constexpr std::size_t due_values = 1024, max_values = std::size_t{1} << 24;

    std::mutex m_mutex;  // guards the members below
    value_map m_values;
    std::size_t m_count = 0;
};

/// Collective. Throws storage::storage_error unless all ranks see the same directory. `token` is unique to this start of the team.
task<void> require_shared_directory(const cpu_group* group, std::string directory, std::uint64_t token);

}  // namespace covey::train::detail
