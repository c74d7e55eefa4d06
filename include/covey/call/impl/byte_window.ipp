#pragma once

#include <covey/call/detail/byte_window.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/mesh/view.hpp>
#include <covey/sched/machine.hpp>

#include <algorithm>
#include <mutex>

namespace covey::detail {

COVEY_INLINE map_memory::map_memory(call_service& calls) {
    static const std::uint32_t machine_mib = machine_memory_mib();
    const std::shared_ptr<const mesh::view> view = calls.members();
    const member* const self = view->find(calls.self());
    for (const std::uint32_t mib : {machine_mib, self != nullptr ? self->memory_mib() : 0}) {
        if (mib != 0) limit = std::min(limit, (std::uint64_t{mib} << 20) / byte_window::memory_divisor);
    }
}

COVEY_INLINE byte_window::byte_window(call_service& calls, contents kind, bool is_width_given)
    : m_calls(calls),
      m_peer(calls.services().get<map_memory>()),
      m_peer_bytes(kind == contents::inputs ? m_peer->inputs : m_peer->results),
      m_is_width_given(is_width_given) {}

COVEY_INLINE byte_window::~byte_window() = default;

COVEY_INLINE bool byte_window::has_room() const noexcept {
    const std::size_t count = m_expected + m_settled;
    const std::uint64_t bytes = m_settled_bytes + (m_expected + 1) * m_estimate;
    if (count == 0 || bytes <= ignored_bytes) return true;
    if (m_peer_bytes.load(std::memory_order_relaxed) - m_published + bytes > m_peer->limit) return false;
    return m_is_width_given || bytes <= ample_bytes || count < m_busy_count;
}

COVEY_INLINE void byte_window::remove(claim& one) noexcept {
    if (one.m_state == claim::state::expected) --m_expected;
    if (one.m_state == claim::state::settled) {
        --m_settled;
        m_settled_bytes -= one.m_bytes;
    }
    one.m_state = claim::state::outside;
}

COVEY_INLINE void byte_window::publish() noexcept {
    constexpr std::uint64_t step = 64 << 10;  // small values then leave the shared counter alone
    const std::uint64_t bytes = (m_settled_bytes + m_expected * m_estimate) / step * step;
    if (bytes != m_published) m_peer_bytes.fetch_add(bytes - std::exchange(m_published, bytes), std::memory_order_relaxed);
}

COVEY_INLINE bool byte_window::admit(claim& one, bool is_first_waiter) noexcept {
    std::unique_lock lock(m_lock);
    const bool was_admitted = one.m_state != claim::state::outside;  // perhaps by an estimate that has grown since
    remove(one);
    const bool fits = (is_first_waiter || was_admitted || m_waiting.load(std::memory_order_relaxed) == 0) && has_room();
    if (fits) {
        ++m_expected;
        one.m_state = claim::state::expected;
    }
    publish();
    lock.unlock();
    if (was_admitted && !fits) m_changed.set();
    return fits;
}

COVEY_INLINE bool byte_window::has_small_values() noexcept {
    constexpr std::uint64_t small_bytes = 4096;
    const std::lock_guard lock(m_lock);
    return m_estimate != 0 && m_estimate <= small_bytes;
}

COVEY_INLINE task<void> byte_window::wait_for_room(claim* one) {
    if (one->m_order != nullptr && !one->m_order->admits(one->m_index)) {
        leave(*one);  // the result that is needed next may need this room
        co_await one->m_order->wait(one->m_index);
    }
    m_waiting.fetch_add(1);
    const at_exit uncount([this] { m_waiting.fetch_sub(1); });
    const async_mutex::guard is_first = co_await m_first_waiter.lock();
    {
        const std::size_t threads = m_calls.threads_in_reach();
        const std::lock_guard lock(m_lock);
        m_busy_count = 2 * threads;
    }
    for (;;) {
        m_changed.reset();
        if (admit(*one, true)) co_return;
        co_await m_changed.wait();
    }
}

COVEY_INLINE void byte_window::settle(claim& one, std::uint64_t bytes) noexcept {
    {
        const std::lock_guard lock(m_lock);
        remove(one);
        one.m_state = claim::state::settled;
        one.m_bytes = bytes;
        ++m_settled;
        m_settled_bytes += bytes;
        m_estimate = std::max(bytes, m_estimate - m_estimate / 16);
        publish();
    }
    if (m_waiting.load() != 0) m_changed.set();
}

COVEY_INLINE void byte_window::leave(claim& one) noexcept {
    {
        const std::lock_guard lock(m_lock);
        remove(one);
        publish();
    }
    if (m_waiting.load() != 0) m_changed.set();
}

}  // namespace covey::detail
