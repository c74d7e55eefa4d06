#pragma once

#include <covey/actor/load_balancer.hpp>
#include <covey/core/hash.hpp>

#include <utility>

namespace covey {

COVEY_INLINE void load_balancer::add(id instance) {
    if (std::exchange(m_instances[instance].is_suspended, false)) redistribute_keys();
}

COVEY_INLINE void load_balancer::suspend(id instance) {
    const auto at = m_instances.find(instance);
    if (at != m_instances.end() && !std::exchange(at->second.is_suspended, true)) redistribute_keys();
}

COVEY_INLINE void load_balancer::erase(id instance) {
    suspend(instance);
    m_in_flight -= load(instance);
    m_instances.erase(instance);
}

// Rendezvous hashing: adding or removing an instance moves only that instance's keys.
COVEY_INLINE load_balancer::id load_balancer::owner(std::uint64_t key) const noexcept {
    std::pair<std::uint64_t, id> best;
    for (const auto& [number, each] : m_instances) {
        const std::pair rank(hash_combine(key, number), number);
        if (!each.is_suspended && rank > best) best = rank;
    }
    return best.second;
}

// Equally loaded instances take turns.
COVEY_INLINE load_balancer::id load_balancer::least_loaded() const noexcept {
    id best = 0;
    std::pair<std::size_t, std::uint64_t> lowest;
    for (const auto& [number, each] : m_instances) {
        const std::pair rank(each.load, each.last_used);
        if (each.is_suspended || (best != 0 && rank >= lowest)) continue;
        best = number;
        lowest = rank;
    }
    return best;
}

COVEY_INLINE void load_balancer::redistribute_keys() {
    if (m_queue.size() == m_unkeyed.size()) return;
    for (auto& [number, each] : m_instances) each.keyed.clear();
    if (!has_instances()) return;
    for (const auto& [request, key] : m_queue) {
        if (key != 0) m_instances.at(owner(key)).keyed.insert(request);
    }
}

COVEY_INLINE void load_balancer::enqueue(id request, std::uint64_t key) {
    m_queue.emplace_hint(m_queue.end(), request, key);
    if (key == 0) {
        m_unkeyed.insert(m_unkeyed.end(), request);
    } else if (const id instance = owner(key); instance != 0) {
        m_instances.at(instance).keyed.insert(request);
    }
}

COVEY_INLINE void load_balancer::cancel(id request) noexcept {
    const auto entry = m_queue.extract(request);
    if (entry.empty() || m_unkeyed.erase(request) != 0) return;
    if (const id instance = owner(entry.mapped()); instance != 0) m_instances.at(instance).keyed.erase(request);
}

COVEY_INLINE std::optional<load_balancer::assignment> load_balancer::assign() noexcept {
    if (m_queue.empty()) return std::nullopt;
    id request = m_unkeyed.empty() ? 0 : *m_unkeyed.begin();
    for (const auto& [number, each] : m_instances) {
        if (!each.keyed.empty() && has_capacity(each) && (request == 0 || *each.keyed.begin() < request)) request = *each.keyed.begin();
    }
    const id instance = request != 0 ? try_assign(m_queue.at(request)) : 0;
    if (instance == 0) return std::nullopt;
    cancel(request);
    return assignment{request, instance};
}

COVEY_INLINE load_balancer::id load_balancer::try_assign(std::uint64_t key) noexcept {
    const auto at = m_instances.find(key != 0 ? owner(key) : least_loaded());
    if (at == m_instances.end() || !has_capacity(at->second)) return 0;
    ++at->second.load;
    at->second.last_used = ++m_assignments;
    ++m_in_flight;
    return at->first;
}

COVEY_INLINE void load_balancer::release(id instance) noexcept {
    const auto at = m_instances.find(instance);
    if (at == m_instances.end() || at->second.load == 0) return;
    --at->second.load;
    --m_in_flight;
}

COVEY_INLINE std::size_t load_balancer::load(id instance) const noexcept {
    const auto at = m_instances.find(instance);
    return at != m_instances.end() ? at->second.load : 0;
}

}  // namespace covey
