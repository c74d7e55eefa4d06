// The TensorBoard event file of one run.
#pragma once

#include <covey/train/impl/metrics/csv_row.hpp>
#include <covey/train/impl/metrics/event_records.hpp>
#include <covey/train/impl/metrics/files.hpp>
#include <covey/train/impl/metrics/history.hpp>

#include <algorithm>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <string>

namespace covey::train::detail {

class event_file {
public:
    /// The file is created by the first add().
    event_file(std::string directory, const history& earlier) : m_directory(std::move(directory)) {
        for (const auto& [name, series] : earlier.all()) m_restart_up_to.emplace(name, series.last_step);
    }

    /// A restart marker drops the later values of all names, so a value that arrives late must not cause one.
    void add(std::int64_t step, double time, std::span<const scalar> values, bool may_restart) {
        if (!m_file) m_file.emplace(next_path(time), O_EXCL);
        const bool restarts = may_restart && std::any_of(values.begin(), values.end(), [&](const scalar& each) {
                                  const auto found = m_restart_up_to.find(each.name);
                                  return found != m_restart_up_to.end() && step <= found->second;
                              });
        std::string records = m_has_version ? "" : events::version_record(time);
        // Twice, because one of TensorBoard's readers ignores the first marker that it sees.
        if (restarts) records += events::restart_record(time, step) + events::restart_record(time, step);
        m_file->write(records + events::scalar_record(time, step, values));
        m_has_version = true;
        if (restarts) {
            for (auto& entry : m_restart_up_to) entry.second = std::min(entry.second, step - 1);
        }
        // Logging a step again is no restart, since a marker would also drop the other names' values of that step.
        for (const scalar& each : values) m_restart_up_to.insert_or_assign(std::string(each.name), step - 1);
    }

private:
    /// TensorBoard reads files in the order of their names, so the new one must come last whatever the clock says.
    std::string next_path(double time) const {
        constexpr std::string_view prefix = "events.out.tfevents.";
        auto stamp = std::max<std::int64_t>(static_cast<std::int64_t>(time), 1'000'000'000);
        for (const std::filesystem::directory_entry& entry : std::filesystem::directory_iterator(m_directory)) {
            const std::string name = entry.path().filename();
            std::int64_t taken = 0;
            if (name.starts_with(prefix) && parse_number(name.substr(prefix.size(), 10), taken)) stamp = std::max(stamp, taken + 1);
        }
        return m_directory + "/" + std::string(prefix) + std::to_string(stamp) + ".covey";
    }

    std::string m_directory;
    std::optional<append_file> m_file;
    bool m_has_version = false;
    /// For each name, the highest step that would need a restart marker.
    std::map<std::string, std::int64_t, std::less<>> m_restart_up_to;
};

}  // namespace covey::train::detail
