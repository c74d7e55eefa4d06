#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/store.hpp>

#include <algorithm>
#include <iterator>

namespace covey::detail {

COVEY_INLINE const std::shared_ptr<store>& store::of_process() {
    static const std::shared_ptr<store> all = std::make_shared<store>(std::nullopt);
    return all;
}

COVEY_INLINE std::size_t store::budget() const { return m_fixed_budget ? *m_fixed_budget : object_budget::memory_max(); }

COVEY_INLINE std::shared_ptr<const block> store::take(std::size_t bytes) {
    std::shared_ptr<const block> taken = place(bytes);
    taken->back(bytes);
    return taken;
}

COVEY_INLINE std::shared_ptr<const block> store::place(std::size_t bytes) {
    if (std::shared_ptr<const block> found = find(bytes)) return found;
    throw error(errc::out_of_memory, concat({"cannot store an object of ", bytes, " bytes: the budget is ", budget(), " bytes and ",
                                             count().used, " are in use; release objects or raise COVEY_OBJECT_MEMORY"}));
}

COVEY_INLINE std::shared_ptr<const block> store::find(std::size_t bytes) {
    const std::size_t limit = budget();
    if (bytes > limit) return nullptr;
    const std::size_t needed = std::max<std::size_t>(1, (bytes + block::page - 1) / block::page) * block::page;
    auto found = std::make_unique<block>();
    {
        const std::lock_guard lock(m_mutex);
        const auto find_in_any = [&] {
            return std::any_of(m_pieces.begin(), m_pieces.end(), [&](piece& each) { return find_in(each, needed, limit, *found); });
        };
        if (!find_in_any()) {
            if (!make_room(needed, limit)) return nullptr;
            if (!find_in_any()) {
                m_pieces.emplace_back(std::max(needed, segment_bytes));
                if (!find_in(m_pieces.back(), needed, limit, *found)) return nullptr;
            }
        }
        m_used += needed;
        ++m_blocks;
    }
    return {found.release(), [self = shared_from_this()](const block* b) {
                self->give_back(*b);
                delete b;
            }};
}

/// With the mutex held, as the next one.
COVEY_INLINE bool store::find_in(piece& in, std::size_t bytes, std::size_t limit, block& found) {
    const auto at = std::find_if(in.free.begin(), in.free.end(), [bytes](const auto& each) { return each.second >= bytes; });
    if (at == in.free.end()) return false;
    const std::size_t first = at->first, rest = at->second - bytes, end = first + bytes;
    if (end > in.charged) {
        if (m_charged + end - in.charged > limit) return false;
        m_charged += end - in.charged;
        in.charged = end;
    }
    if (rest != 0) in.free.emplace_hint(std::next(at), end, rest);
    in.free.erase(at);
    found = {&in.memory, first, bytes};
    return true;
}

/// Gives the pages of segments that nobody uses back to the system, until there is room for so many more.
COVEY_INLINE bool store::make_room(std::size_t bytes, std::size_t limit) {
    for (auto at = m_pieces.begin(); m_charged + bytes > limit && at != m_pieces.end();) {
        const auto next = std::next(at);
        if (at->free.size() == 1 && at->free.begin()->second == at->memory.size()) {
            m_charged -= at->charged;
            m_pieces.erase(at);
        }
        at = next;
    }
    return m_charged + bytes <= limit;
}

COVEY_INLINE void store::give_back(const block& b) noexcept {
    const std::lock_guard lock(m_mutex);
    m_used -= b.bytes;
    --m_blocks;
    const auto in = std::find_if(m_pieces.begin(), m_pieces.end(), [&b](const piece& each) { return &each.memory == b.in; });
    auto at = in->free.emplace(b.first, b.bytes).first;
    if (const auto next = std::next(at); next != in->free.end() && at->first + at->second == next->first) {
        at->second += next->second;
        in->free.erase(next);
    }
    if (at != in->free.begin()) {
        const auto before = std::prev(at);
        if (before->first + before->second == at->first) {
            before->second += at->second;
            in->free.erase(at);
        }
    }
}

COVEY_INLINE store::statistics store::count() const {
    const std::lock_guard lock(m_mutex);
    return {budget(), m_charged, m_used, m_blocks};
}

}  // namespace covey::detail
