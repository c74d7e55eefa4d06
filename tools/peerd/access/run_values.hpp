// The values and secrets that the script of `app.run()` has for its replicas. They are never written to a disk.
#pragma once

#include <peerd/access/stored_calls.hpp>

#include <chrono>
#include <map>
#include <mutex>
#include <string>

namespace peerd {

/// Thread-safe. It keeps up to 2 GiB for each owner, and forgets those of a script that has been silent for ten minutes.
class run_values {
public:
    /// Takes a request of the script: `keep` with `key` and `text`, or `retain` with `keys`, which drops all others and returns the missing ones.
    nlohmann::json change(const std::string& run, const function_request& request);
    /// Returns null if there is none.
    nlohmann::json find(const std::string& run, const std::string& key);

private:
    struct kept {
        std::map<std::string, std::string> texts;
        std::size_t bytes = 0;
        std::chrono::steady_clock::time_point used;
    };

    std::mutex m_mutex;
    std::map<std::string, kept> m_runs;
};

}  // namespace peerd
