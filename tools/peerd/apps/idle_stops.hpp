// The local replicas that are stopping for lack of requests. They have no job record that could say so.
#pragma once

#include <mutex>
#include <set>
#include <string>

namespace peerd {

/// Holds values of replica_report::address. Thread-safe.
class idle_stops {
public:
    static idle_stops& of_daemon() {
        static idle_stops all;
        return all;
    }

    void add(const std::string& address) {
        const std::lock_guard lock(m_mutex);
        m_addresses.insert(address);
    }
    /// Returns true if it had been added.
    bool remove(const std::string& address) {
        const std::lock_guard lock(m_mutex);
        return m_addresses.erase(address) != 0;
    }

private:
    std::mutex m_mutex;  // guards the rest
    std::set<std::string> m_addresses;
};

}  // namespace peerd
