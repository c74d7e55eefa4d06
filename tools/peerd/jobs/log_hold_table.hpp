// The readers for which jobs wait on this daemon, and how far each has read. No I/O.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>

namespace peerd {

/// Thread-safe.
class log_hold_table {
    struct reader {
        std::uint64_t number = 0, segment = 0;
    };
    using readers = std::multimap<std::string, reader>;

public:
    /// A reader holds the log for as long as this exists.
    class entry {
    public:
        entry(log_hold_table& table, const std::string& job, std::uint64_t number) : m_table(table) {
            const std::lock_guard lock(m_table.m_mutex);
            m_at = m_table.m_readers.emplace(job, reader{number, 0});
        }
        entry(const entry&) = delete;
        entry& operator=(const entry&) = delete;
        ~entry() {
            const std::lock_guard lock(m_table.m_mutex);
            m_table.m_readers.erase(m_at);
        }

    private:
        log_hold_table& m_table;
        readers::iterator m_at;
    };

    /// That reader has had all segments before this one.
    void advance(const std::string& job, std::uint64_t number, std::uint64_t segment) {
        const std::lock_guard lock(m_mutex);
        for (auto [each, end] = m_readers.equal_range(job); each != end; ++each) {
            if (each->second.number == number) each->second.segment = segment;
        }
    }

    /// Returns the segment of the job's slowest reader, if it has any.
    std::optional<std::uint64_t> slowest(const std::string& job) const {
        std::optional<std::uint64_t> lowest;
        const std::lock_guard lock(m_mutex);
        for (auto [each, end] = m_readers.equal_range(job); each != end; ++each)
            lowest = std::min(lowest.value_or(UINT64_MAX), each->second.segment);
        return lowest;
    }

private:
    mutable std::mutex m_mutex;  // guards the next
    readers m_readers;
};

}  // namespace peerd
