// The memory that a rank's unfinished sends and receives have borrowed.
#pragma once

#include <covey/core/detail/spin_lock.hpp>
#include <covey/core/error.hpp>
#include <covey/group/detail/message_buffer.hpp>

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <map>
#include <mutex>

namespace covey::detail {

/// Finds a receive that would write what a send still has to read. Thread-safe.
class pending_buffers {
    /// The buffers of one direction. The first few take slots, which costs less than the tree for the others.
    class side {
        using tree = std::multimap<std::uintptr_t, const message_buffer*>;  // by address

    public:
        struct place {
            unsigned slot = 0;
            tree::iterator node;
        };

        bool overlaps(const message_buffer& buffer) const noexcept {
            for (unsigned used = m_used; used != 0; used &= used - 1) {
                if (m_slots[static_cast<std::size_t>(std::countr_zero(used))]->overlaps(buffer)) return true;
            }
            if (m_more.empty()) return false;
            const std::uintptr_t begin = buffer.address();
            return std::any_of(m_more.lower_bound(begin - std::min(begin, m_longest)), m_more.upper_bound(begin + buffer.extent()),
                               [&buffer](const auto& each) { return each.second->overlaps(buffer); });
        }
        place add(const message_buffer& buffer) {
            const auto slot = static_cast<unsigned>(std::countr_one(m_used));
            if (slot == m_slots.size()) {
                m_longest = std::max(m_more.empty() ? 0 : m_longest, buffer.extent());
                return {slot, m_more.emplace(buffer.address(), &buffer)};
            }
            m_used |= 1U << slot;
            m_slots[slot] = &buffer;
            return {slot, {}};
        }
        void remove(const place& at) noexcept {
            if (at.slot == m_slots.size()) m_more.erase(at.node);
            m_used &= ~(1U << at.slot);
        }

    private:
        unsigned m_used = 0;  // a bit for each slot
        std::array<const message_buffer*, 8> m_slots{};
        tree m_more;
        std::size_t m_longest = 0;  // extent in the tree
    };

public:
    /// Lasts until its operation has ended.
    class loan {
    public:
        /// Throws errc::bad_argument if the buffer overlaps one of the other direction.
        loan(pending_buffers& home, const message_buffer& buffer, bool is_sender)
            : m_lock(home.m_lock), m_side(is_sender ? home.m_sends : home.m_receives), m_buffer(buffer) {
            const std::lock_guard lock(m_lock);
            if ((is_sender ? home.m_receives : home.m_sends).overlaps(buffer)) {
                throw error(errc::bad_argument,
                            "a receive and a send that have not ended share a buffer, so the message could change while it is sent; "
                            "use two buffers or exchange(data, to, from), or await the first operation before calling the second");
            }
            m_place = m_side.add(m_buffer);
        }
        loan(const loan&) = delete;
        loan& operator=(const loan&) = delete;
        ~loan() {
            const std::lock_guard lock(m_lock);
            m_side.remove(m_place);
        }

    private:
        spin_lock& m_lock;
        side& m_side;
        const message_buffer m_buffer;
        side::place m_place;
    };

private:
    spin_lock m_lock;  // guards both sides
    side m_sends, m_receives;
};

}  // namespace covey::detail
