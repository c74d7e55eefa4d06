// Starts the calls of a group in the order of their submission. The scheduler does not: a call that a busy worker returns loses its place.
#pragma once

#include <python/native/call.hpp>

#include <covey/call/service_host.hpp>

#include <map>

namespace pycovey {

/// The ordered calls that may be on their way to a worker: at most one of each group. A peer service. Thread-safe.
class starting_calls {
public:
    void add(const call_ptr& one) {
        const std::lock_guard lock(m_mutex);
        m_all.emplace(one->id, one);
    }
    /// Lets the next call of its group go on. Other calls are ignored.
    void remove(std::uint64_t id) noexcept {
        std::unique_lock lock(m_mutex);
        const auto found = m_all.extract(id);
        lock.unlock();
        if (found) found.mapped()->placed.set();
    }

private:
    std::mutex m_mutex;  // guards the rest
    std::map<std::uint64_t, call_ptr> m_all;
};

/// A call's position in the order of its group. The next call is sent once a worker has started this one, or this is destroyed.
class start_position {
public:
    /// The call must belong to an ordered group, whose calls make their positions one at a time.
    start_position(covey::service_host& host, call_ptr self)
        : m_starting(host.get<starting_calls>()), m_before(self->owner()->append(self)), m_self(std::move(self)) {
        m_self->stops_on_cancel = false;  // or the next call would overtake the earlier ones
    }
    start_position(start_position&&) noexcept = default;
    start_position& operator=(start_position&&) = delete;
    ~start_position() {
        if (m_self == nullptr) return;
        m_starting->remove(m_self->id);
        m_self->placed.set();
    }

    /// Waits until the earlier calls have started. Returns false if this one was cancelled meanwhile.
    covey::task<bool> reach() {
        if (const call_ptr before = std::move(m_before)) co_await before->placed.wait();
        m_starting->add(m_self);
        m_self->stops_on_cancel = true;
        co_return !m_self->is_cancelled();
    }

private:
    std::shared_ptr<starting_calls> m_starting;
    call_ptr m_before;
    call_ptr m_self;
};

}  // namespace pycovey
