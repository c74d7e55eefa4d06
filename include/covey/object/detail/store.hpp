// Where the objects of a process lie: segments, parted into blocks that are used again.
#pragma once

#include <covey/object/detail/segment.hpp>

#include <algorithm>
#include <cstddef>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <optional>

namespace covey::detail {

/// A place in a segment. Whoever holds it may write there; others read it while it is held.
struct block {
    segment* in = nullptr;
    std::size_t first = 0;
    std::size_t bytes = 0;

    std::byte* data() const noexcept { return in->data() + first; }
    /// Sees to it that its first n bytes have pages. Throws errc::out_of_memory.
    void back(std::size_t n) const { in->back(first + std::min(bytes, (n + page - 1) / page * page)); }

    static constexpr std::size_t page = 4096;  ///< the unit of allocation; the system's pages may be larger
};

/// Bounded by its budget, which counts pages that are there, in use or not. Thread-safe; it lives as long as its blocks.
class store : public std::enable_shared_from_this<store> {
public:
    static constexpr std::size_t segment_bytes = std::size_t{256} << 20;  // larger blocks have segments of their own

    /// Without a budget, it follows object_budget.
    explicit store(std::optional<std::size_t> budget) noexcept : m_fixed_budget(budget) {}

    static const std::shared_ptr<store>& of_process();

    /// It goes back with its last owner. Not initialised. Throws errc::out_of_memory where the budget or the system has no room for it.
    std::shared_ptr<const block> take(std::size_t bytes);
    /// The same without pages: each must be asked for with `block::back` before it is written. New ones take a second for each GiB.
    std::shared_ptr<const block> place(std::size_t bytes);
    /// As `place`, but null where the budget has no room for it.
    std::shared_ptr<const block> find(std::size_t bytes);

    struct statistics {
        std::size_t budget = 0;  ///< bytes, as the others
        std::size_t backed = 0;  ///< of pages that are there
        std::size_t used = 0;    ///< of blocks that somebody holds
        std::size_t blocks = 0;
    };
    statistics count() const;

private:
    struct piece {
        explicit piece(std::size_t bytes) : memory(bytes), free{{0, bytes}} {}

        segment memory;
        std::map<std::size_t, std::size_t> free;  // bytes by offset; what lies first is taken first, for it has pages
        std::size_t charged = 0;                  // to the budget: up to there it has, or will have, pages
    };

    std::size_t budget() const;
    bool find_in(piece& in, std::size_t bytes, std::size_t limit, block& found);
    bool make_room(std::size_t bytes, std::size_t limit);
    void give_back(const block& b) noexcept;

    const std::optional<std::size_t> m_fixed_budget;
    mutable std::mutex m_mutex;
    std::list<piece> m_pieces;
    std::size_t m_charged = 0, m_used = 0, m_blocks = 0;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/store.ipp>
#endif
