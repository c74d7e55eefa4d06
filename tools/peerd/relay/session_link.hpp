// A gateway's connection to the session_table of one replica, on this machine or another.
#pragma once

#include <peerd/relay/upstream.hpp>

#include <deque>

namespace peerd::relaying {

/// Returns the payload that answers a hop_frame::session.
std::string answer_session_frame(std::string_view payload, offer_table& offers, clock::time_point now);

/// A table that cannot be reached counts as empty.
class session_link {
public:
    struct answer {
        std::uint64_t key = 0;
        std::uint64_t rank = 0;  ///< as session_table::note returns it
    };

    /// It wakes `owner` when `advance` should be called.
    session_link(activity& owner, offer_table& offers, const upstream& replica) noexcept
        : m_owner(owner), m_offers(offers), m_replica(replica) {}

    /// Returns the rank if that is known at once. Otherwise `advance` returns it.
    std::optional<std::uint64_t> send(std::uint64_t key, session_event event);
    std::vector<answer> advance();
    /// Returns true if an answer is overdue.
    bool is_silent() const noexcept;

private:
    struct question {
        std::uint64_t key;
        session_event event;
        clock::time_point since;
    };

    void connect();
    void transmit(const question& asked);
    clock::time_point now() const noexcept { return m_owner.loop().now(); }

    activity& m_owner;
    offer_table& m_offers;
    const upstream& m_replica;
    std::unique_ptr<hop_channel> m_channel;
    std::deque<question> m_unanswered;
    bool m_is_lost = false;       // an answer has timed out, and none has come since; nobody waits for the next
    bool m_has_answered = false;  // on this channel
};

}  // namespace peerd::relaying
