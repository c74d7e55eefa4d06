// What a peer knows about scaling: the nodes that could be added, and the requests that wait outside its queue.
#pragma once

#include <covey/call/demand.hpp>
#include <covey/call/detail/resource_request.hpp>

#include <atomic>
#include <list>
#include <mutex>
#include <optional>

namespace covey::detail {

/// Returns the demand of one such request.
demand demand_for(const resource_request& request, std::string function);
/// Returns what `peerd why` shows for a request that waits for a node of these types.
std::string describe_node_wait(const quantities& needs, const std::string& types);

/// Thread-safe.
class demand_board {
    struct entry {
        demand what;
        time_point since;
    };

public:
    /// Lists demand from `set` until it is destroyed. Not thread-safe.
    class note {
    public:
        note(demand_board& board, time_point since) noexcept : m_board(board), m_since(since) {}
        note(const note&) = delete;
        note& operator=(const note&) = delete;
        ~note();

        void set(demand what);

    private:
        demand_board& m_board;
        const time_point m_since;
        std::optional<std::list<entry>::iterator> m_entry;
    };
    void append_notes(std::vector<demand>& out, time_point now) const;

    void set_node_types(std::vector<node_type> types);
    std::vector<node_type> node_types() const;
    bool has_node_types() const noexcept { return m_has_types.load(std::memory_order_acquire); }

    /// Returns the names of the types on which the request fits, as "a or b"; empty if there is none.
    std::string suitable_types(const demand& request) const;
    /// Returns how often the request fits on each node that could still be added, for at most `max_nodes` nodes of each type.
    std::vector<std::size_t> capacity_to_come(const demand& request, std::size_t max_nodes, const mesh::view& members) const;

    std::atomic<bool> has_actors{false};  ///< they keep this peer from being idle

private:
    mutable std::mutex m_mutex;
    std::vector<node_type> m_types;
    std::list<entry> m_notes;  // bounded by the coroutine frames that hold the notes
    std::atomic<bool> m_has_types{false};
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/demand_board.ipp>
#endif
