// The wait-for graph of actors, calls and mailboxes, and the search for deadlocks in it, without I/O.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/id.hpp>

#include <compare>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <tuple>
#include <vector>

namespace covey::detail {

/// Something that can wait or be waited for. The peer `at` reports the edges that leave it.
struct wait_node {
    /// Values are part of the wire format.
    enum class kind : std::uint8_t {
        turn,    ///< one run of a method: the actor's address and the turn's number
        actor,   ///< access to an actor: its address
        name,    ///< the same by the hash of its name
        call,    ///< a call that `at` serves: the caller's id, and the slot and generation
        link,    ///< a free slot for calls from `at`: the callee's id
        scope,   ///< the tasks of a scope: its address
        number,  ///< access to an actor, by the number that other peers know it by
        pool,    ///< a free instance of a pool: the pool's address
    };
    peer_id at{};
    kind is = kind::turn;
    std::uint64_t first = 0;
    std::uint64_t second = 0;

    friend auto operator<=>(const wait_node&, const wait_node&) = default;
};

/// How a wait can be ended to break a cycle, the best way first. Values are part of the wire format.
enum class wait_remedy : std::uint8_t {
    fail_send,   ///< the sender gets an error; this comes first so that no accepted message is lost
    admit,       ///< the call runs inside the turn of its reentrant actor
    fail_timed,  ///< the call gets an error, which its deadline would bring anyway
    fail_call,
    none,
};

/// `from` cannot end before `to`. Waits that something else can end, such as their own timeout, are not edges.
struct wait_edge {
    wait_node from;
    wait_node to;
    std::uint64_t id = 0;      ///< tells successive waits apart
    std::uint64_t needed = 1;  ///< `from` is stuck if so many of its edges are
    wait_remedy remedy = wait_remedy::none;
    std::string text;  ///< "calls account::add"; may be empty

    auto key() const noexcept { return std::tuple(from, to, id); }
};

/// The wait to end, and the cycle in words.
struct deadlock {
    wait_edge victim;
    std::string text;
};

/// Follows edges from stalled turns, in rounds. A round's reports are taken at different times, so a deadlock counts only if all of its
/// edges were also in the previous round: then they all existed between the two. A missing report can hide a deadlock, but not invent one.
/// Searches that find the same deadlock choose the same victim.
class deadlock_search {
public:
    /// Starts a round.
    void begin(std::vector<wait_node> stalled);
    /// Returns the peers whose reports are needed next. The round is complete if there are none. No peer is returned twice in a round.
    std::vector<peer_id> next_peers();
    /// Ignores edges that leave the nodes of other peers.
    void add_report(peer_id from, std::vector<wait_edge> edges);
    /// Ends the round, and returns one victim for each of some disjoint deadlocks.
    std::vector<deadlock> finish();

private:
    using graph = std::map<wait_node, std::vector<wait_edge>>;
    using edge_key = std::tuple<wait_node, wait_node, std::uint64_t>;

    std::vector<wait_node> m_stalled;
    std::set<peer_id> m_asked;
    graph m_edges;
    std::set<edge_key> m_previous;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/wait_graph.ipp>
#endif
