#pragma once

#include <covey/actor/detail/send_order.hpp>
#include <covey/task/detail/ordered_task.hpp>

#include <utility>

namespace covey::detail {

inline bool has_number_below(const std::set<std::uint64_t>& numbers, std::uint64_t limit) noexcept {
    return !numbers.empty() && *numbers.begin() < limit;
}

COVEY_INLINE void send_order::add(std::uint64_t number) {
    const std::lock_guard lock(m_mutex);
    m_unsent.insert(number);
}

COVEY_INLINE void send_order::add_failed(std::uint64_t number) {
    decltype(m_waiters) woken;
    {
        const std::lock_guard lock(m_mutex);
        m_unsent.insert(number);
        m_unsent.merge(m_backlog);
        m_backlog.clear();
        ++m_failures;
        woken.swap(m_waiters);
    }
    for (const auto& each : woken) each.second->set();
}

COVEY_INLINE void send_order::add_refused(std::uint64_t number) {
    const std::lock_guard lock(m_mutex);
    m_backlog.insert(number);
}

COVEY_INLINE void send_order::remove(std::uint64_t number) noexcept {
    std::unique_lock lock(m_mutex);
    m_waiters.erase(number);
    if (m_unsent.erase(number) + m_backlog.erase(number) != 0) wake_first(std::move(lock));
}

COVEY_INLINE void send_order::wake_first(std::unique_lock<std::mutex> lock) noexcept {
    const auto waiter_of = [this](const std::set<std::uint64_t>& queue) {
        return queue.empty() ? decltype(m_waiters)::node_type() : m_waiters.extract(*queue.begin());
    };
    const auto unsent = waiter_of(m_unsent);
    const auto refused = waiter_of(m_backlog);
    lock.unlock();
    if (unsent) unsent.mapped()->set();
    if (refused) refused.mapped()->set();
}

COVEY_INLINE std::uint64_t send_order::failures() const {
    const std::lock_guard lock(m_mutex);
    return m_failures;
}

COVEY_INLINE task<bool> send_order::wait(std::uint64_t number, std::uint64_t known_failures, bool joins_backlog) {
    for (bool is_link_ready = false;;) {
        std::shared_ptr<event> change;
        {
            std::unique_lock lock(m_mutex);
            if (m_failures != known_failures) co_return false;
            const bool is_behind_backlog = joins_backlog && has_number_below(m_backlog, number);
            if (is_behind_backlog && m_unsent.contains(number)) {
                m_backlog.insert(number);
                m_unsent.erase(number);
                wake_first(std::move(lock));
                co_return false;
            }
            if (!is_behind_backlog) m_unsent.insert(number);
            if (is_behind_backlog || has_number_below(m_unsent, number)) {
                change = m_waiters[number] = std::make_shared<event>();
            } else if (is_link_ready) {
                m_last_started = number;
                co_return true;
            }
        }
        is_link_ready = change == nullptr;
        if (change != nullptr) {
            co_await change->wait();
        } else {
            order_ticket behind_earlier;
            behind_earlier.set_target(this);
            if (!behind_earlier.try_start(nullptr)) co_await behind_earlier.wait();
        }
    }
}

COVEY_INLINE send_order::backlog send_order::position(std::uint64_t number) const {
    const std::lock_guard lock(m_mutex);
    if (!m_backlog.contains(number)) return backlog::outside;
    return has_number_below(m_backlog, number) ? backlog::behind : backlog::first;
}

COVEY_INLINE time_point send_order::stalled_since(time_point now) {
    const std::lock_guard lock(m_mutex);
    if (m_has_answer.exchange(false, std::memory_order_relaxed)) m_stalled_since = now;
    return m_stalled_since;
}

COVEY_INLINE bool send_order::is_blocked_before(std::uint64_t number) const {
    order_ticket probe;
    probe.set_target(this);
    if (probe.try_start(nullptr)) return false;
    const std::lock_guard lock(m_mutex);
    return m_last_started < number || has_number_below(m_unsent, number);
}

}  // namespace covey::detail
