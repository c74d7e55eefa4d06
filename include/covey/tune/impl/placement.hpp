// Chooses the peers on which trials run.
#pragma once

#include <covey/call/service.hpp>
#include <covey/mesh/view.hpp>
#include <covey/tune/options.hpp>

#include <optional>
#include <vector>

namespace covey::tune::detail {

/// Keeps trials out of the study's process and the main one while enough other peers can run them. Not thread-safe.
class placement {
public:
    /// How long trials wait for lost workers to be replaced before they run on the remaining peers.
    static constexpr duration replacement_timeout = std::chrono::seconds(30);

    /// Both must outlive it.
    placement(call_service& calls, const options& how) noexcept : m_calls(calls), m_how(how) {}

    /// Looks at the members again.
    void refresh();
    /// Returns how many trials can run at a time, which is 0 while workers are expected.
    std::size_t capacity() const noexcept { return m_capacity; }
    bool avoids_self() const noexcept { return m_avoids_self; }
    /// Returns the options of a trial's call, which are valid until the next `refresh`. With `is_alone`, it takes all cores of a peer.
    call_options options_for(bool is_alone, std::uint64_t launch) const;

private:
    bool suits(const member& candidate) const;

    call_service& m_calls;
    const options& m_how;
    std::shared_ptr<const mesh::view> m_view;
    std::vector<peer_id> m_peers;
    std::optional<time_point> m_workers_seen;
    bool m_avoids_self = false;
    std::size_t m_capacity = 0;
};

}  // namespace covey::tune::detail
