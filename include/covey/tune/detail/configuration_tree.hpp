// The configurations that have been tried, in a space that trials reveal as they run.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <unordered_map>
#include <vector>

namespace covey::tune::detail {

/// A node stands for a sequence of values, and knows the parameter that follows once a trial has asked for it. Each node counts the
/// untried configurations that certainly lie below it, and each trial reserves one of them at its position. So concurrent trials
/// cannot end at the same leaf. Every operation takes time proportional to the depth. A state machine without I/O.
class configuration_tree {
public:
    using position = std::size_t;
    /// The position of a trial that needs no reservation, because it has a value from a continuum.
    static constexpr position outside = std::numeric_limits<position>::max();

    /// Returns true if another trial is sure to find an untried configuration.
    bool has_untried() const noexcept { return m_nodes.front().untried > 0; }
    /// Reserves a configuration for a new trial.
    position enter();
    /// Records the parameter that follows a position. `size` is its number of values, or 0 for a continuum. If the parameter differs from
    /// the earlier one there, the program has changed, and what was tried below is forgotten.
    void reveal(position at, std::uint64_t parameter, std::uint64_t size);
    /// Returns true if an untried configuration lies below the value with this index.
    bool is_open(position at, std::uint64_t index) const;
    /// Returns the number of open values, and the n-th of them. @{
    std::uint64_t open_count(position at) const noexcept { return m_nodes[at].size - m_nodes[at].closed; }
    std::uint64_t open_value(position at, std::uint64_t n) const;
    /// @}
    /// Moves a trial's reservation to a value of the revealed parameter, which must be discrete.
    position descend(position at, std::uint64_t index);
    /// Releases the reservation of a trial that leaves the tree.
    void release(position at);
    /// Ends a trial. Its reservation is kept if it may be at a leaf, and is released otherwise.
    void leave(position at, bool has_failed);

    /// Returns the number of nodes visited so far.
    std::uint64_t operations() const noexcept { return m_operations; }

private:
    /// A permutation that stores only the elements that have moved.
    class sparse_permutation {
    public:
        std::uint64_t at(std::uint64_t slot) const { return lookup(m_elements, slot); }
        std::uint64_t slot_of(std::uint64_t element) const { return lookup(m_slots, element); }
        void move(std::uint64_t element, std::uint64_t slot);

    private:
        using map = std::unordered_map<std::uint64_t, std::uint64_t>;
        static std::uint64_t lookup(const map& in, std::uint64_t key);
        map m_elements;
        map m_slots;
    };

    struct node {
        position parent = outside;
        std::uint64_t index = 0;  // in the parent
        bool is_revealed = false;
        std::uint64_t parameter = 0;
        std::uint64_t size = 0;
        std::int64_t reserved = 0;
        std::int64_t untried_in_children = 0;
        std::int64_t untried = 1;
        std::unordered_map<std::uint64_t, position> children{};
        sparse_permutation order{};  // the first `closed` elements are the values that are not open
        std::uint64_t closed = 0;
    };

    /// Recounts a node and its ancestors.
    void update(position at);

    std::vector<node> m_nodes{1};
    std::uint64_t m_operations = 0;
};

}  // namespace covey::tune::detail
