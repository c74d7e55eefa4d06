// Who asked first goes first, whichever thread each of them runs on.
#pragma once

#include <covey/task/event.hpp>

#include <cstddef>
#include <list>
#include <memory>
#include <mutex>
#include <utility>

namespace covey::detail {

/// Lets so many through at a time, in the order in which they took their tickets. Coroutines that are started side by side begin in any order, and
/// in another one on each rank; so tickets are taken before. Thread-safe.
class turns : public std::enable_shared_from_this<turns> {
    struct entry {
        event may_go;
    };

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
        explicit operator bool() const noexcept { return m_of != nullptr; }
        /// Throws `stopped` if its caller is asked to stop first. Not for an empty one.
        event::wait_awaiter wait() const noexcept { return m_place->may_go.wait(); }

    private:
        friend class turns;
        ticket(std::shared_ptr<turns> of, std::list<entry>::iterator place) noexcept : m_of(std::move(of)), m_place(place) {}

        std::shared_ptr<turns> m_of;
        std::list<entry>::iterator m_place;
    };

    ticket take() {
        const std::lock_guard lock(m_mutex);
        m_all.emplace_back();
        admit();
        return {shared_from_this(), std::prev(m_all.end())};
    }

private:
    void leave(std::list<entry>::iterator place) noexcept {
        const std::lock_guard lock(m_mutex);
        if (place->may_go.is_set()) ++m_free;
        m_all.erase(place);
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

    std::mutex m_mutex;
    std::list<entry> m_all;
    std::size_t m_free;
};

}  // namespace covey::detail
