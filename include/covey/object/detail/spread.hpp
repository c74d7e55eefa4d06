// Who reads the bytes of an object from whom: a state machine, without calls or clock.
#pragma once

#include <covey/core/id.hpp>

#include <cstdint>
#include <span>
#include <vector>

namespace covey::detail {

/// Each reader can be read from as soon as it begins, part by part. So many readers of one object make a tree in which nobody sends it more than
/// twice at a time, its owner included, and the last of n has it about log n parts after the first.
class spread {
public:
    static constexpr std::uint32_t readers_max = 2;

    explicit spread(peer_id owner) : m_all{{owner, {}, 0}} {}

    /// From whom this peer is to read. `failed`: not from these. None is left: the owner, unless it is among them; then nobody.
    /// Up to `max_chain` readers follow each other in a chain before anybody gets a second one, so that each link carries one copy.
    peer_id source_for(peer_id reader, std::span<const peer_id> failed, std::uint32_t max_chain = 0);
    /// That peer has no more of it, or is gone. Who reads from it asks again.
    void remove(peer_id who);
    /// Those that have it, or some of it; the owner first.
    std::vector<peer_id> who() const;

private:
    struct node {
        peer_id who;
        peer_id source;
        std::uint32_t readers = 0;
        std::uint32_t depth = 0;  // when its source was chosen
        bool is_removed = false;  // kept while others name it as their source
    };
    node* find(peer_id who) noexcept;
    bool is_below(const node& n, peer_id above) noexcept;

    std::vector<node> m_all;  // in the order in which they came; the owner first
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/spread.ipp>
#endif
