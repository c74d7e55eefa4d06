// Keeps device memory allocated while work that could not be cancelled may still use it.
#pragma once

#include <covey/core/bytes.hpp>

#include <algorithm>
#include <atomic>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <vector>

namespace covey::gpu::detail {

class stream_state;

/// Address ranges that must not be freed. Ranges also cover views, which do not know their buffer. Thread-safe.
class memory_holds {
    struct hold {
        std::shared_ptr<stream_state> user;
        std::vector<bytes_view> ranges;
        std::vector<std::shared_ptr<const void>> owners;

        bool overlaps(bytes_view memory) const noexcept {
            return std::ranges::any_of(ranges, [memory](bytes_view range) {
                return std::less()(range.data(), memory.data() + memory.size()) && std::less()(memory.data(), range.data() + range.size());
            });
        }
    };

public:
    using id = std::list<hold>::iterator;

    static memory_holds& of_process() {
        static memory_holds& one = *new memory_holds;  // a hold may outlive static destructors
        return one;
    }

    /// Holds `ranges`, the stream that uses them and the `owners` of memory from other allocators until `release`.
    id add(std::shared_ptr<stream_state> user, std::vector<bytes_view> ranges, std::vector<std::shared_ptr<const void>> owners) {
        const std::lock_guard lock(m_mutex);
        m_is_empty.store(false);
        return m_holds.insert(m_holds.end(), hold{std::move(user), std::move(ranges), std::move(owners)});
    }
    void release(id which) noexcept {
        std::list<hold> released;  // destroyed without the lock
        const std::lock_guard lock(m_mutex);
        released.splice(released.end(), m_holds, which);
        m_is_empty.store(m_holds.empty());
    }

    /// Returns a stream that may still use `memory`, or null if no hold overlaps it.
    std::shared_ptr<stream_state> user_of(bytes_view memory) noexcept {
        if (m_is_empty.load()) return nullptr;
        const std::lock_guard lock(m_mutex);
        const auto found = std::ranges::find_if(m_holds, [memory](const hold& each) { return each.overlaps(memory); });
        return found != m_holds.end() ? found->user : nullptr;
    }
    /// Keeps `owner` until every hold that overlaps `memory` is released.
    void retain(bytes_view memory, const std::shared_ptr<const void>& owner) {
        if (m_is_empty.load()) return;
        const std::lock_guard lock(m_mutex);
        for (hold& each : m_holds) {
            if (each.overlaps(memory)) each.owners.push_back(owner);
        }
    }

private:
    std::atomic<bool> m_is_empty{true};
    std::mutex m_mutex;
    std::list<hold> m_holds;
};

}  // namespace covey::gpu::detail
