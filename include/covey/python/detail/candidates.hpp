// The peers that have not refused a call.
#pragma once

#include <covey/call/options.hpp>
#include <covey/call/service.hpp>

#include <string>
#include <vector>

namespace covey::python::detail {

/// Narrows the options of one call. Whether a peer can import a module is known only when it tries.
class candidates {
public:
    /// Copies what the options refer to.
    explicit candidates(const call_options& options) : m_options(options), m_allowed(options.any_of.begin(), options.any_of.end()) {}

    /// Valid until the next change.
    call_options options() const;
    /// Allows only these peers.
    void restrict_to(std::vector<peer_id> peers) { m_allowed = std::move(peers); }
    /// Leaves a peer out, and warns once of each peer and reason if `warns`. Returns false if no peer is left.
    bool exclude(call_service& calls, peer_id peer, const std::string& reason, bool warns = true);
    /// Returns the names of the peers that have refused, with their reasons; empty if none has.
    const std::string& reasons() const noexcept { return m_reasons; }

private:
    call_options m_options;
    std::vector<peer_id> m_allowed;  // empty: the workers of this build
    std::string m_reasons;
};

/// Logs a warning, unless this peer has logged the same or 256 others.
void warn_once(call_service& calls, const std::string& text);

}  // namespace covey::python::detail
