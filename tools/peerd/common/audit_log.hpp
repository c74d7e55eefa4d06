// The changes that people have asked this daemon for, as lines of JSON in its state directory.
#pragma once

#include <peerd/common/callers.hpp>

#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <vector>

namespace peerd {

/// Sent in calls.
struct audit_entry {
    std::int64_t time_ms = 0;  ///< since 1970
    std::string who;           ///< the name in the certificate; empty with a key
    std::string action;        ///< such as "secret set"
    std::string object;        ///< a stored name
    std::string detail;
    std::string daemon{};  ///< the name of the one that was asked; it may be empty in a stored entry

    friend auto operator<=>(const audit_entry&, const audit_entry&) = default;
};

/// Thread-safe. Its functions block.
class audit_log {
public:
    explicit audit_log(const std::string& directory) : m_path(directory + "/audit.log") {}

    /// A failure is reported on standard error. `is_part`: it is one of many steps of a command, which get one entry.
    void append(const audit_entry& entry, bool is_part);
    /// Returns the latest entries that the reader has caused, or that concern what it owns; the oldest first. `replicated`: more
    /// lines, which may repeat its own.
    std::vector<audit_entry> read(const caller& reader, std::size_t limit, const std::string& replicated) const;

    /// Call it before the first entry. `on_entry` is called after each.
    void connect(std::string daemon, std::function<void()> on_entry);
    /// Returns the oldest lines that the record store lacks, up to about that size.
    std::string unreplicated(std::size_t bytes) const;
    void note_replicated(std::size_t bytes);

private:
    const std::string m_path;
    mutable std::mutex m_mutex;
    audit_entry m_last;
    std::string m_daemon, m_unreplicated;
    std::function<void()> m_on_entry;
};

/// Adds an entry if this daemon has a log. Call it in a remote function, once the change is made.
void audit(const caller& who, std::string action, std::string object, std::string detail = {}, bool is_part = false);

}  // namespace peerd
