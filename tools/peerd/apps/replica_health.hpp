// Decides how a replica is checked, and what the results mean. No I/O.
#pragma once

#include <peerd/jobs/job_settings.hpp>
#include <peerd/relay/relay.hpp>

namespace peerd {

class replica_health {
public:
    using time = std::chrono::milliseconds;
    enum class verdict : std::uint8_t {
        healthy,
        unhealthy,
        wrong,  ///< a new build has answered improperly, which more time is unlikely to change
        unchanged,
    };

    replica_health() = default;
    /// Its checks have the host name and the fields with which a request would come from that gateway.
    explicit replica_health(const replica_settings& settings, const gateway_settings& gateway = {});

    /// The caller fills in the port and the token.
    health_check& check() noexcept { return m_check; }
    verdict judge(health_result found);
    /// Returns the time between the checks of a replica that has been healthy, or nothing if it needs no more.
    std::optional<time> period() const noexcept;

    const health_result& last() const noexcept { return m_last; }
    /// Returns true if the user has asked that a replica which fails its checks be replaced.
    bool is_asked_for() const noexcept { return m_mode == mode::path || m_mode == mode::watched; }
    /// Returns true if a replica that listens is started once its ready limit is over.
    bool is_advisory() const noexcept { return m_mode == mode::once && !m_is_on_trial; }
    bool has_own_path() const noexcept { return m_mode == mode::path; }
    /// Returns what its gateways are told.
    replica_facts facts() const;

private:
    enum class mode : std::uint8_t {
        listen,    ///< accepting a connection is enough
        greeting,  ///< the same for a new build, unless it rejects HTTP
        once,      ///< the same, after one request that shows whether it is loading
        implicit,  ///< the others are repeated
        watched,   ///< implicit, with --health-timeout
        path,
    };

    bool is_tolerated(const health_result& found) const noexcept;
    verdict judge_new_build(const health_result& found);

    mode m_mode = mode::listen;
    health_check m_check;
    time m_usual_timeout{};  // a new build's grows
    health_result m_last;
    program_protocol m_answered = program_protocol::unknown;
    bool m_lacks_route = false;
    bool m_is_on_trial = false;  // a new build, which has not been healthy yet
    bool m_is_tcp = false;
    bool m_is_mixed = false;
    std::string m_root;
};

}  // namespace peerd
