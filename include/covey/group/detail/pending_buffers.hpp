// The memory that a rank's unfinished sends and receives have borrowed.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <utility>

namespace covey::detail {

/// Finds a receive that would write what a send still has to read. Thread-safe.
class pending_buffers : public std::enable_shared_from_this<pending_buffers> {
    struct side {
        std::multimap<std::uintptr_t, std::size_t> sizes;  // by address
        std::size_t longest = 0;
    };

public:
    /// Lasts until its operation has ended. Movable.
    class loan {
    public:
        loan() noexcept = default;
        loan(loan&&) noexcept = default;
        loan& operator=(loan&& other) noexcept {
            std::swap(m_home, other.m_home);
            std::swap(m_side, other.m_side);
            std::swap(m_entry, other.m_entry);
            return *this;
        }
        ~loan() {
            if (m_home == nullptr) return;
            const std::lock_guard lock(m_home->m_mutex);
            m_side->sizes.erase(m_entry);
            if (m_side->sizes.empty()) m_side->longest = 0;
        }

    private:
        friend class pending_buffers;
        std::shared_ptr<pending_buffers> m_home;
        side* m_side = nullptr;
        decltype(side::sizes)::iterator m_entry;
    };

    /// Returns nothing if the buffer overlaps one of the other direction.
    std::optional<loan> borrow(std::span<const std::byte> buffer, bool is_sender) {
        loan made;
        if (buffer.empty()) return made;
        const auto begin = reinterpret_cast<std::uintptr_t>(buffer.data());
        side& own = is_sender ? m_sends : m_receives;
        const side& other = is_sender ? m_receives : m_sends;
        const std::lock_guard lock(m_mutex);
        const auto first = other.sizes.upper_bound(begin - std::min<std::uintptr_t>(begin, other.longest));
        const auto reaches_buffer = [begin](const auto& each) { return each.first + each.second > begin; };
        if (std::any_of(first, other.sizes.lower_bound(begin + buffer.size()), reaches_buffer)) return std::nullopt;
        own.longest = std::max(own.longest, buffer.size());
        made.m_entry = own.sizes.emplace(begin, buffer.size());
        made.m_side = &own;
        made.m_home = shared_from_this();
        return made;
    }

private:
    std::mutex m_mutex;  // guards both sides
    side m_sends, m_receives;
};

}  // namespace covey::detail
