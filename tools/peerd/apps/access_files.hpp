// The access logs of this gateway: access-logs/APP.log in its state directory, and the lines before those in APP.log.1.
#pragma once

#include <peerd/jobs/job_log.hpp>

#include <filesystem>
#include <map>
#include <mutex>
#include <set>

namespace peerd {

/// Thread-safe. Only `flush` and `read_end` block.
class access_files {
public:
    explicit access_files(const std::filesystem::path& state) : m_folder(state / "access-logs") {}

    /// Returns false while many of the app's lines wait for `flush`.
    bool has_room(const std::string& app) const;
    void add(const std::string& app, const std::string& lines);
    void remove(const std::string& app);
    bool has_changes() const;
    /// Carries out `add` and `remove`. Lines that cannot be written are lost, and standard error says so.
    void flush();
    /// Returns about the last 64 KiB, a piece for each line.
    std::vector<log_piece> read_end(const std::string& app) const;

private:
    std::filesystem::path file_of(const std::string& app, const char* suffix = "") const { return m_folder / (app + ".log" + suffix); }
    bool append(const std::string& app, const std::string& lines) const;

    const std::filesystem::path m_folder;
    std::mutex m_flushing;  // guards the next
    bool m_has_failed = false;
    mutable std::mutex m_mutex;  // guards the rest
    std::map<std::string, std::string> m_unwritten;
    std::set<std::string> m_removed;
};

}  // namespace peerd
