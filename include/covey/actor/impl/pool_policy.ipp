#pragma once

#include <covey/actor/detail/pool_policy.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>

#include <algorithm>
#include <utility>

namespace covey::detail {

COVEY_INLINE pool_policy::pool_policy(const actor_pool_options& options)
    : m_concurrency(options.max_concurrency), m_max_queued(options.max_queued), m_idle_timeout(options.idle_timeout) {
    if (m_concurrency == 0) throw error(errc::bad_argument, "spawn_pool: max_concurrency must be at least 1");
    if (m_idle_timeout < duration::zero()) throw error(errc::bad_argument, "spawn_pool: idle_timeout must not be negative");
    resize(options.min_instances, options.max_instances);
}

COVEY_INLINE void pool_policy::resize(std::uint32_t min_instances, std::uint32_t max_instances) {
    if (max_instances == 0) max_instances = std::max(min_instances, 1U);
    if (min_instances > max_instances || max_instances > instance_limit) {
        throw error(errc::bad_argument, concat({"an actor pool cannot have ", min_instances, " to ", max_instances,
                                                " instances; choose min_instances <= max_instances <= ", instance_limit}));
    }
    if (is_closed()) return;
    m_min = min_instances;
    m_max = max_instances;
}

COVEY_INLINE void pool_policy::close() noexcept { m_min = m_max = 0; }

COVEY_INLINE std::size_t pool_policy::count(state which) const noexcept {
    const auto matches = [which](const auto& each) { return each.second.is == which; };
    return static_cast<std::size_t>(std::count_if(m_instances.begin(), m_instances.end(), matches));
}

COVEY_INLINE std::size_t pool_policy::demand() const noexcept {
    return std::clamp((m_in_flight + m_queue.size() + m_concurrency - 1) / m_concurrency, m_min, m_max);
}

COVEY_INLINE pool_policy::id pool_policy::enqueue() {
    if (!is_closed() && m_in_flight + m_queue.size() >= m_max * m_concurrency + m_max_queued)
        throw error(errc::overloaded, "the actor pool's queue is full; retry later, or raise max_queued or max_instances");
    m_queue.insert(m_queue.end(), ++m_last_id);
    m_peak = std::max(m_peak, demand());
    return m_last_id;
}

COVEY_INLINE std::optional<pool_policy::assignment> pool_policy::assign() noexcept {
    if (m_queue.empty()) return std::nullopt;
    assignment next{.request = *m_queue.begin()};
    slot* best = nullptr;
    for (auto& [number, each] : m_instances) {
        if (is_closed() || each.is != state::ready || (best != nullptr && each.load >= best->load)) continue;
        best = &each;
        next.instance = number;
        if (each.load == 0) break;
    }
    if (best != nullptr) {
        if (best->load == m_concurrency) return std::nullopt;
        ++best->load;
        ++m_in_flight;
    } else if (!is_closed() && !is_failing()) {
        return std::nullopt;
    }
    m_queue.erase(m_queue.begin());
    return next;
}

COVEY_INLINE void pool_policy::release(id instance) noexcept {
    const auto at = m_instances.find(instance);
    if (at == m_instances.end()) return;
    --at->second.load;
    --m_in_flight;
}

COVEY_INLINE void pool_policy::on_started(id instance) noexcept {
    slot& started = m_instances.at(instance);
    if (started.is == state::starting) started.is = state::ready;
    m_failures = 0;
    m_retry_at.reset();
}

COVEY_INLINE void pool_policy::on_lost(id instance) noexcept {
    if (const auto at = m_instances.find(instance); at != m_instances.end()) at->second.is = state::stopping;
}

COVEY_INLINE void pool_policy::on_ended(id instance, time_point now) noexcept {
    const slot ended = m_instances.at(instance);
    m_instances.erase(instance);
    m_in_flight -= ended.load;
    if (ended.is != state::starting || m_retry_at) return;  // concurrent failures count once
    m_failures = std::min(m_failures + 1, 8);
    m_retry_at = after(now, std::chrono::milliseconds(50 << m_failures));
}

COVEY_INLINE bool pool_policy::should_scale() const noexcept { return demand() != m_scaled_for || count(state::draining) != 0; }

COVEY_INLINE void pool_policy::grow(std::size_t target, decisions& out) {
    std::size_t active = count(state::starting) + count(state::ready);
    for (auto& [number, each] : m_instances) {
        if (active >= target || each.is != state::draining) continue;
        each.is = state::ready;
        ++active;
    }
    for (; !m_retry_at && active < target && m_instances.size() < m_max; ++active) {
        if (m_failures != 0 && count(state::starting) != 0) break;
        m_instances.try_emplace(++m_last_id);
        out.start.push_back(m_last_id);
    }
}

COVEY_INLINE void pool_policy::shrink(std::size_t target, decisions& out) {
    // Starting instances go first, then the least busy; of equals the newest.
    for (std::size_t active = count(state::starting) + count(state::ready); active > target; --active) {
        const auto goes_before = [](const auto& a, const auto& b) {
            return std::pair(a.second.is, a.second.load) < std::pair(b.second.is, b.second.load);
        };
        std::min_element(m_instances.rbegin(), m_instances.rend(), goes_before)->second.is = state::draining;
    }
    for (auto& [number, each] : m_instances) {
        if (each.is != state::draining || each.load != 0) continue;
        each.is = state::stopping;
        out.stop.push_back(number);
    }
}

COVEY_INLINE pool_policy::decisions pool_policy::scale(time_point now) {
    m_scaled_for = demand();
    const std::size_t peak = std::max(std::exchange(m_peak, m_scaled_for), m_scaled_for);
    m_needed_until.resize(std::min(std::max(m_needed_until.size(), peak), m_max));
    std::fill_n(m_needed_until.begin(), std::min(peak, m_max), after(now, m_idle_timeout));
    while (m_needed_until.size() > m_scaled_for && m_needed_until.back() <= now) m_needed_until.pop_back();
    if (m_retry_at && *m_retry_at <= now) m_retry_at.reset();

    decisions out;
    grow(m_scaled_for, out);
    shrink(m_needed_until.size(), out);
    out.next = m_retry_at.value_or(never);
    if (m_needed_until.size() > m_scaled_for) out.next = std::min(out.next, m_needed_until.back());
    return out;
}

COVEY_INLINE bool pool_policy::is_ready(id instance) const noexcept {
    const auto at = m_instances.find(instance);
    return at != m_instances.end() && at->second.is == state::ready;
}

COVEY_INLINE actor_pool_statistics pool_policy::statistics() const noexcept {
    return {count(state::starting), count(state::ready), count(state::draining) + count(state::stopping), m_in_flight, m_queue.size()};
}

}  // namespace covey::detail
