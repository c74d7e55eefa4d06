#pragma once

#include <covey/call/detail/byte_window.hpp>
#include <covey/call/detail/result_order.hpp>

#include <utility>

namespace covey::detail {

COVEY_INLINE result_order::result_order(call_service& calls) : m_peer(calls.services().get<map_memory>()) {}

COVEY_INLINE result_order::~result_order() { release(m_held.load()); }

COVEY_INLINE bool result_order::admits(std::size_t index) const noexcept {
    return m_held.load() < byte_window::ignored_bytes || m_peer->early_results.load() < m_peer->limit / 2 || index == next();
}

COVEY_INLINE task<void> result_order::wait(std::size_t index) {
    for (;;) {
        std::shared_ptr<event> advanced;
        {
            const std::lock_guard lock(m_mutex);
            if (m_advanced == nullptr) m_advanced = std::make_shared<event>();
            advanced = m_advanced;
        }
        if (admits(index)) co_return;
        co_await advanced->wait();
    }
}

/// The part of a map's bytes that its peer's counters have, so that small results leave those alone.
inline std::uint64_t published_part(std::uint64_t held) noexcept { return held & ~std::uint64_t{0xffff}; }

COVEY_INLINE void result_order::hold(std::uint64_t bytes) noexcept {
    const std::uint64_t before = m_held.fetch_add(bytes);
    const std::uint64_t change = published_part(before + bytes) - published_part(before);
    if (change == 0) return;
    m_peer->results.fetch_add(change);
    m_peer->early_results.fetch_add(change);
}

COVEY_INLINE void result_order::release(std::uint64_t bytes) noexcept { hold(0 - bytes); }

COVEY_INLINE void result_order::advance(std::uint64_t bytes) noexcept {
    const bool may_have_waiters = m_held.load() >= byte_window::ignored_bytes;
    if (bytes != 0) release(bytes);
    m_next.fetch_add(1);
    if (!may_have_waiters) return;
    std::unique_lock lock(m_mutex);
    const std::shared_ptr<event> advanced = std::exchange(m_advanced, nullptr);
    lock.unlock();
    if (advanced != nullptr) advanced->set();
}

}  // namespace covey::detail
