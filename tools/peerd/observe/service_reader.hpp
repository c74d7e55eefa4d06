// Reads the apps of a cluster, and the faults of its daemons.
#pragma once

#include <peerd/common/observer.hpp>

#include <nlohmann/json.hpp>

#include <chrono>
#include <map>

namespace peerd {

/// For one thread at a time.
class service_reader {
public:
    /// Returns "apps", "apps_left_out" and "faults", and in "apps_refusal" why there are no apps, if they cannot be read. Blocks.
    nlohmann::json read(observer& client, const std::vector<covey::member>& daemons);

private:
    struct daemon_health {
        std::chrono::steady_clock::time_point next_look{};
        std::string fault;
        std::vector<std::string> limits;
    };

    nlohmann::json faults(covey::peer& self, const std::vector<covey::member>& daemons);

    std::map<covey::peer_id, daemon_health> m_health;
};

}  // namespace peerd
