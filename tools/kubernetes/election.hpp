// Leader election through a Lease object.
#pragma once

#include <kubernetes/client.hpp>

namespace kubernetes {

/// Has no thread, and is not thread-safe. Expiry is measured on the local clock, so the candidates' clocks need not agree.
class election {
public:
    using time_point = std::chrono::steady_clock::time_point;

    election(client& api, std::string space, std::string name, std::string identity, std::chrono::seconds duration)
        : m_api(api), m_space(std::move(space)), m_name(std::move(name)), m_identity(std::move(identity)), m_duration(duration) {}

    /// Acquires or renews the lease if it can. Returns the time until which this candidate may act: `now` if another one leads.
    /// Call it several times per duration. Throws api_error.
    time_point campaign(time_point now);
    /// Lets another candidate take over at once. Stop acting first.
    void resign();

private:
    bool is_available(const json& lease, time_point now);

    client& m_api;
    const std::string m_space;
    const std::string m_name;
    const std::string m_identity;
    const std::chrono::seconds m_duration;
    std::string m_seen_version;
    std::optional<time_point> m_seen_since;
};

}  // namespace kubernetes
