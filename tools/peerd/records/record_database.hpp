// A daemon's identity and its copy of the records, in one SQLite file.
#pragma once

#include <peerd/records/record_replica.hpp>

#include <memory>
#include <string>
#include <vector>

namespace covey::util::sqlite {
class connection;
}

namespace peerd {

/// Locks the file while it is open. Not thread-safe.
class record_database final : public record_disk {
public:
    static constexpr int format_version = 1;

    /// Opens or creates the file, and counts a start. A new file gets `new_id`. `vfs`: SQLite's file system; null: the real one. Throws
    /// std::runtime_error for a file that is in use, damaged, foreign, of a newer format or not writable. `boot` becomes at least `min_boot`.
    record_database(const std::string& path, daemon_id new_id, const char* vfs = nullptr, std::uint64_t min_boot = 0);

    daemon_id id() const noexcept { return m_id; }
    /// Returns a number that grows each time the file is opened.
    std::uint64_t boot() const noexcept { return m_boot; }
    replica_header load_header();
    record_map load_records();
    /// Returns the addresses at which other daemons were last seen.
    std::vector<std::string> load_seeds();

    bool save(const replica_header& header, const std::vector<record_change>& changes, bool replaces_all) override;
    bool save_seeds(const std::vector<std::string>& seeds);
    /// Lets the next daemon open the file. Nothing may be loaded or saved afterwards.
    void close() noexcept { m_database.reset(); }
    /// Returns why the last failed save failed.
    const std::string& last_error() const noexcept { return m_error; }

private:
    template <class Write>
    bool transact(Write write);

    std::shared_ptr<covey::util::sqlite::connection> m_database;
    daemon_id m_id = 0;
    std::uint64_t m_boot = 0;
    std::string m_error;
};

}  // namespace peerd
