#pragma once

#include <covey/actor/detail/pool_policy.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>

#include <algorithm>
#include <tuple>
#include <utility>

namespace covey::detail {

COVEY_INLINE pool_policy::pool_policy(const actor_pool_options& options)
    : m_concurrency(options.max_concurrency),
      m_max_queued(options.max_queued),
      m_idle_timeout(options.idle_timeout),
      m_requests(m_concurrency) {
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
    return std::clamp((m_reported_load + m_requests.in_flight() + m_requests.queued() + m_concurrency - 1) / m_concurrency, m_min, m_max);
}

COVEY_INLINE pool_policy::id pool_policy::enqueue() {
    if (!is_closed() && m_requests.in_flight() + m_requests.queued() >= m_max * m_concurrency + m_max_queued)
        throw error(errc::overloaded, "the actor pool's queue is full; retry later, or raise max_queued or max_instances");
    m_requests.enqueue(++m_last_id);
    m_peak = std::max(m_peak, demand());
    return m_last_id;
}

COVEY_INLINE std::optional<pool_policy::assignment> pool_policy::assign() noexcept {
    const id oldest = m_requests.oldest();
    if (oldest == 0) return std::nullopt;
    if (!is_closed() && (!is_failing() || m_requests.has_instances())) return m_requests.assign();
    m_requests.cancel(oldest);
    return assignment{.request = oldest};
}

COVEY_INLINE void pool_policy::set_load(std::size_t total, const std::map<id, std::size_t>& running) {
    m_reported_load = total;
    m_peak = std::max(m_peak, demand());
    for (auto& [number, each] : m_instances) each.reported_load = running.contains(number) ? running.at(number) : 0;
}

COVEY_INLINE pool_policy::id pool_policy::adopt() {
    m_instances.try_emplace(++m_last_id);
    on_started(m_last_id);
    m_peak = std::max(m_peak, m_instances.size());
    return m_last_id;
}

COVEY_INLINE bool pool_policy::replace(id instance) noexcept {
    return is_ready(instance) && !std::exchange(m_instances.at(instance).is_outdated, true);
}

COVEY_INLINE void pool_policy::reset() noexcept {
    for (auto& [number, each] : m_instances) each.is_outdated = each.is_outdated && each.is != state::ready;
    m_failures = 0;
    m_retry_at.reset();
}

COVEY_INLINE void pool_policy::on_loading(id instance) {
    slot& placed = m_instances.at(instance);
    placed.is_loading = placed.is == state::starting;
}

COVEY_INLINE void pool_policy::on_started(id instance) {
    m_failures = 0;
    m_retry_at.reset();
    slot& started = m_instances.at(instance);
    if (started.is != state::starting) return;
    started.is = state::ready;
    m_requests.add(instance);
    const bool was_loading = std::exchange(started.is_loading, false);
    if (instance == m_successor) {
        m_successor = 0;
        drain_one(true);
    } else if (was_loading) {
        m_peak = std::max(m_peak, count(state::ready));  // its idle_timeout begins now
    }
}

COVEY_INLINE void pool_policy::on_lost(id instance) noexcept {
    const auto at = m_instances.find(instance);
    if (at == m_instances.end()) return;
    at->second = {.is = state::stopping, .is_outdated = true};
    m_requests.suspend(instance);
    if (instance == m_successor) m_successor = 0;
}

COVEY_INLINE void pool_policy::on_ended(id instance, time_point now) noexcept {
    const slot ended = m_instances.at(instance);
    m_instances.erase(instance);
    m_requests.erase(instance);
    if (instance == m_successor) m_successor = 0;
    if (ended.is != state::starting || m_retry_at) return;  // concurrent failures count once
    m_failures = std::min(m_failures + 1, 8);
    m_retry_at = after(now, std::chrono::milliseconds(50 << m_failures));
}

COVEY_INLINE bool pool_policy::should_scale() const noexcept { return demand() != m_scaled_for || count(state::draining) != 0; }

COVEY_INLINE bool pool_policy::may_start() const noexcept {
    return !m_retry_at && (m_failures == 0 || count(state::starting) == 0) && m_instances.size() < 4 * m_max;
}

COVEY_INLINE pool_policy::id pool_policy::start(decisions& out) {
    m_instances.try_emplace(++m_last_id);
    return out.start.emplace_back(m_last_id);
}

COVEY_INLINE void pool_policy::grow(std::size_t target, decisions& out) {
    bool needs_successor = false;
    std::size_t superseded = 0;
    for (const auto& [number, each] : m_instances) {
        if (each.is_outdated && each.is == state::ready) needs_successor = true;
        if (each.is_outdated && each.is != state::ready) ++superseded;
    }
    if (!needs_successor || active() < target) m_successor = 0;  // it counts as an ordinary instance now
    std::size_t size = active();
    for (auto& [number, each] : m_instances) {
        if (size >= target || each.is != state::draining || each.is_outdated) continue;
        each.is = state::ready;
        m_requests.add(number);
        ++size;
    }
    for (; size < target && m_instances.size() - superseded < m_max && may_start(); ++size) start(out);
    if (needs_successor && count(state::starting) == 0 && may_start()) m_successor = start(out);
}

COVEY_INLINE void pool_policy::drain_one(bool only_outdated) {
    // Starting instances go first, then outdated ones, then the least busy; of equals the newest.
    id chosen = 0;
    std::tuple<state, bool, bool, std::size_t> lowest;
    const bool keeps_loading = active() <= m_max;
    for (const auto& [number, each] : m_instances) {
        if (each.is > state::ready || number == m_successor || (only_outdated && !each.is_outdated)) continue;
        if (each.is_loading && keeps_loading) continue;
        const std::tuple rank(each.is, each.is_loading, !each.is_outdated, each.reported_load + m_requests.load(number));
        if (chosen != 0 && rank > lowest) continue;
        chosen = number;
        lowest = rank;
    }
    if (chosen == 0) return;
    m_instances.at(chosen).is = state::draining;
    m_requests.suspend(chosen);
}

COVEY_INLINE void pool_policy::shrink(std::size_t target, decisions& out) {
    if (target == 0) m_successor = 0;
    std::size_t kept = std::min(count(state::ready), target);
    for (const auto& [number, each] : m_instances) {
        if (each.is == state::starting && each.is_loading && number != m_successor) ++kept;
    }
    kept = std::max(target, std::min(kept, m_max));
    for (std::size_t size = active(); size > kept; --size) drain_one(false);
    for (auto& [number, each] : m_instances) {
        if (each.is != state::draining || m_requests.load(number) != 0) continue;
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
    return {count(state::starting), count(state::ready), count(state::draining) + count(state::stopping), m_requests.in_flight(),
            m_requests.queued()};
}

}  // namespace covey::detail
