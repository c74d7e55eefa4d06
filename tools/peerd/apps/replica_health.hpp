// Decides how a replica is checked, and what the results mean. No I/O.
#pragma once

#include <peerd/jobs/job_settings.hpp>
#include <peerd/relay/relay.hpp>

namespace peerd {

class replica_health {
public:
    using time = std::chrono::milliseconds;
    enum class verdict : std::uint8_t { healthy, unhealthy, unchanged };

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
    bool is_advisory() const noexcept { return m_mode == mode::once && !(m_is_on_trial && m_has_predecessor && m_last.status == 0); }
    /// Returns how a new build has failed to answer although it counts as healthy, or an empty text.
    const std::string& doubt() const noexcept { return m_doubt; }
    /// Returns true while a new build that has answered is asked for its first page.
    bool asks_root() const noexcept { return m_is_on_trial && m_check.path == m_root; }
    bool has_own_path() const noexcept { return m_mode == mode::path; }
    /// Returns what its gateways are told.
    replica_facts facts() const;
    bool is_opaque() const noexcept { return m_check.protocol >= program_protocol::tls; }

private:
    enum class mode : std::uint8_t {
        listen,    ///< accepting a connection is enough
        once,      ///< the same, after one request that shows its protocol and whether it is loading
        implicit,  ///< the others are repeated
        watched,   ///< implicit, with --health-timeout
        path,
    };

    /// A program may serve its --health path only to requests that have passed no gateway.
    enum class form : std::uint8_t {
        relayed,
        direct,         ///< after a relayed check was refused
        relayed_again,  ///< after a direct check has passed, perhaps only because the program has finished loading
        settled,
    };

    /// Returns true if the result only serves to choose the form.
    bool choose_form(health_result& found);
    bool is_tolerated(const health_result& found) const noexcept;
    bool awaits_answer(const health_result& found);
    verdict judge_root(health_result found);

    mode m_mode = mode::listen;
    health_check m_check;
    health_result m_last;
    bool m_waits_for_loading = true;
    bool m_needs_protocol = false;
    program_protocol m_answered = program_protocol::unknown;
    bool m_lacks_route = false;
    bool m_is_on_trial = false;  // a new build without --health, which has not been healthy yet
    bool m_has_predecessor = false;
    unsigned m_closings = 0;  // checks in a row that were closed without a response
    form m_form = form::relayed;
    std::string m_other_host, m_other_fields;  // of the form that m_check does not have
    std::string m_root;
    std::string m_doubt;
};

}  // namespace peerd
