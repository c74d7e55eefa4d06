// Who asked first goes first, whichever thread each of them runs on.
#pragma once

#include <covey/core/detail/spin_lock.hpp>
#include <covey/task/event.hpp>

#include <cstddef>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

namespace covey::detail {

/// Lets so many through at a time, in the order in which they took their tickets. Coroutines that are started side by side begin in any order, and
/// in another one on each rank; so tickets are taken before. Thread-safe.
class turns : public std::enable_shared_from_this<turns> {
    struct entry {
        event may_go;
    };
    using position = std::optional<std::list<entry>::iterator>;  // none: it did not have to queue

public:
    explicit turns(std::size_t at_a_time) noexcept : m_free(at_a_time) {}

    /// Its end lets the next one through, whether it has had its turn or not. Movable.
    class ticket {
    public:
        ticket() noexcept = default;
        ticket(ticket&& other) noexcept : m_of(std::move(other.m_of)), m_place(other.m_place) {}
        ticket& operator=(ticket&& other) noexcept {
            std::swap(m_of, other.m_of);
            std::swap(m_place, other.m_place);
            return *this;
        }
        ~ticket() {
            if (m_of != nullptr) m_of->leave(m_place);
        }
        /// Returns false for an empty ticket, and for one whose turn it was when it was taken.
        bool may_wait() const noexcept { return m_place.has_value(); }
        /// Throws `stopped` if its caller is asked to stop first. Not for an empty one.
        event::wait_awaiter wait() const noexcept { return m_place ? (*m_place)->may_go.wait() : m_of->m_open.wait(); }

    private:
        friend class turns;
        ticket(std::shared_ptr<turns> of, position place) noexcept : m_of(std::move(of)), m_place(place) {}

        std::shared_ptr<turns> m_of;
        position m_place;
    };

    ticket take() {
        const std::lock_guard lock(m_mutex);
        if (m_free != 0) {
            --m_free;
            return {shared_from_this(), std::nullopt};
        }
        m_all.emplace_back();
        return {shared_from_this(), std::prev(m_all.end())};
    }

private:
    void leave(position place) noexcept {
        const std::lock_guard lock(m_mutex);
        if (!place || (*place)->may_go.is_set()) ++m_free;
        if (place) m_all.erase(*place);
        admit();
    }
    /// With the mutex held. Those that may go are the first ones.
    void admit() noexcept {
        for (entry& each : m_all) {
            if (m_free == 0) return;
            if (each.may_go.is_set()) continue;
            each.may_go.set();
            --m_free;
        }
    }

    spin_lock m_mutex;
    event m_open{true};
    std::list<entry> m_all;
    std::size_t m_free;
};

}  // namespace covey::detail
