#pragma once

#include <covey/call/detail/effect_table.hpp>

#include <new>
#include <utility>

namespace covey::detail {

COVEY_INLINE void attempt_guard::begin(effect_table& table, std::uint64_t number, attempt_id enclosing) noexcept {
    end(false);
    m_table = &table;
    m_number = number;
    m_enclosing = enclosing;
    m_state.store(state::open, std::memory_order_relaxed);
    effect_table::bucket& home = table.bucket_of(number);
    const std::lock_guard lock(home.lock);
    m_previous = nullptr;
    m_next = std::exchange(home.first, this);
    if (m_next != nullptr) m_next->m_previous = this;
}

COVEY_INLINE void attempt_guard::unlist(bool has_returned) noexcept {
    effect_table& table = *std::exchange(m_table, nullptr);
    const bool is_revoked = m_state.load() == state::revoked;
    // First, so that a question finds the attempt in one place or the other.
    if (is_revoked || (!has_returned && m_enclosing)) table.remember_failed(m_number, {!is_revoked, m_enclosing});
    effect_table::bucket& home = table.bucket_of(m_number);
    const std::lock_guard lock(home.lock);
    (m_previous != nullptr ? m_previous->m_next : home.first) = m_next;
    if (m_next != nullptr) m_next->m_previous = m_previous;
}

COVEY_INLINE void effect_table::remember_failed(std::uint64_t number, effect_verdict verdict) noexcept {
    const std::lock_guard lock(m_mutex);
    if (m_failed_order.size() == max_failed) {
        m_failed.erase(m_failed_order.front());
        m_failed_order.pop_front();
    }
    try {
        m_failed_order.push_back(number);
        m_failed.emplace(number, verdict);
    } catch (const std::bad_alloc&) {  // NOLINT(bugprone-empty-catch): the attempt is still stopped by its cancellation
    }
}

COVEY_INLINE effect_verdict effect_table::decide(std::uint64_t number) {
    {
        bucket& home = bucket_of(number);
        const std::lock_guard lock(home.lock);
        for (attempt_guard* each = home.first; each != nullptr; each = each->m_next) {
            if (each->m_number == number) return {each->settle(attempt_guard::state::permitted), each->m_enclosing};
        }
    }
    const std::lock_guard lock(m_mutex);
    const auto found = m_failed.find(number);
    return found != m_failed.end() ? found->second : effect_verdict{};
}

}  // namespace covey::detail
