// Tells a gateway which replica has a session. It asks the replicas' daemons, and remembers their answers for a moment.
#pragma once

#include <peerd/relay/upstream.hpp>

#include <deque>

namespace peerd::relaying {

/// Returns the payload that answers a hop_frame::session.
std::string answer_session_frame(std::string_view payload, offer_table& offers, clock::time_point now);

/// A gateway's connection to the session_table of one replica, on this machine or another. A table that cannot be reached counts as empty.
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

/// Replicas are named by the route_hash of their id.
class session_directory {
public:
    /// It wakes `owner` when `advance` should be called.
    session_directory(activity& owner, offer_table& offers) noexcept : m_owner(owner), m_offers(offers) {}

    /// The replica must exist until it is removed.
    void add(std::uint64_t name, const upstream& replica) { m_links.try_emplace(name, m_owner, m_offers, replica); }
    void remove(std::uint64_t name) noexcept { m_links.erase(name); }
    void advance();

    /// Returns the replica that has the session, or 0 if none has. Nothing: ask again after `advance`.
    std::optional<std::uint64_t> find(std::uint64_t key);
    /// Records that a replica gets the session's requests from now on.
    void assign(std::uint64_t key, std::uint64_t replica);
    /// Records that a replica's response has the key. Other gateways can know that once `is_awaited` returns false.
    void announce(std::uint64_t key, std::uint64_t replica, session_event event);
    bool is_awaited(std::uint64_t key, std::uint64_t replica) const;

private:
    struct entry {
        std::uint64_t holder = 0;
        std::uint64_t rank = 0;
        std::vector<std::uint64_t> awaited{};  // a replica once for each question
        bool is_searched = false;              // all replicas were asked
        bool is_settled = false;
        clock::time_point expiry{};
    };

    void send(std::uint64_t key, entry& known, std::uint64_t replica, session_event event);
    static void take(entry& known, std::uint64_t replica, std::uint64_t rank) noexcept;
    entry& entry_of(std::uint64_t key);
    clock::time_point now() const noexcept { return m_owner.loop().now(); }

    activity& m_owner;
    offer_table& m_offers;
    std::map<std::uint64_t, session_link> m_links;
    std::unordered_map<std::uint64_t, entry> m_entries;
    clock::time_point m_next_purge;
};

}  // namespace peerd::relaying
