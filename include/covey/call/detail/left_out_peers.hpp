// Warnings about members that get no untargeted work because they run other code.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/mesh/member.hpp>

#include <atomic>
#include <mutex>
#include <string>
#include <vector>

namespace covey::detail {

/// Names each such member once, and at most 16 of them. Thread-safe.
class left_out_peers {
public:
    /// Another build of this program is reported at once. Another program may be there on purpose, so a serving one is reported only
    /// when work is distributed without it.
    void on_member(environment& env, const member& other);
    void on_untargeted_call(environment& env) {
        if (m_has_deferred.load(std::memory_order_relaxed)) report_deferred(env);
    }

private:
    static constexpr std::size_t max_named = 16;

    void report_deferred(environment& env);

    std::atomic<bool> m_has_deferred{false};
    std::mutex m_mutex;
    std::vector<peer_id> m_named;
    std::vector<member> m_deferred;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/left_out_peers.ipp>
#endif
