#pragma once

#include <covey/core/detail/quantity.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/sched/machine.hpp>

#include <algorithm>
#include <cstdlib>
#include <mutex>
#include <vector>

namespace covey::detail {

COVEY_INLINE std::uint64_t peer_memory(std::uint32_t share_mib, std::uint32_t machine_mib) noexcept {
    const bool knows_both = share_mib != 0 && machine_mib != 0;
    return std::uint64_t{knows_both ? std::min(share_mib, machine_mib) : std::max(share_mib, machine_mib)} << 20;
}

COVEY_INLINE std::uint64_t peer_memory(std::uint32_t share_mib) noexcept {
    static const std::uint32_t machine_mib = machine_memory_mib();
    return peer_memory(share_mib, machine_mib);
}

COVEY_INLINE std::optional<std::uint64_t> size_variable(const char* name) {
    const char* const text = std::getenv(name);
    if (text == nullptr) return std::nullopt;
    return parse_quantity(text, size_quantity, name);
}

inline std::uint64_t default_object_memory(std::uint32_t share_mib) {
    return size_variable("COVEY_OBJECT_MEMORY").value_or(peer_memory(share_mib) / 2);
}

struct live_budgets {
    std::mutex mutex;
    std::vector<const object_budget*> all;

    static live_budgets& of_process() {
        static live_budgets& one = *new live_budgets;  // a peer may outlive other statics
        return one;
    }
};

COVEY_INLINE object_budget::object_budget(std::uint32_t share_mib, std::optional<std::uint64_t> memory, std::optional<std::uint64_t> spill)
    : m_memory(memory ? *memory : default_object_memory(share_mib)), m_spill(spill ? spill : size_variable("COVEY_SPILL_MAX")) {
    live_budgets& live = live_budgets::of_process();
    const std::lock_guard lock(live.mutex);
    live.all.push_back(this);
}

COVEY_INLINE object_budget::~object_budget() {
    live_budgets& live = live_budgets::of_process();
    const std::lock_guard lock(live.mutex);
    std::erase(live.all, this);
}

COVEY_INLINE std::uint64_t object_budget::memory_max() {
    live_budgets& live = live_budgets::of_process();
    const std::lock_guard lock(live.mutex);
    if (live.all.empty()) return default_object_memory(0);
    std::uint64_t largest = 0;
    for (const object_budget* each : live.all) largest = std::max(largest, each->m_memory);
    return largest;
}

COVEY_INLINE std::optional<std::uint64_t> object_budget::spill_max() {
    live_budgets& live = live_budgets::of_process();
    const std::lock_guard lock(live.mutex);
    if (live.all.empty()) return size_variable("COVEY_SPILL_MAX");
    std::optional<std::uint64_t> largest;
    for (const object_budget* each : live.all) {
        if (each->m_spill) largest = std::max(largest.value_or(0), *each->m_spill);
    }
    return largest;
}

}  // namespace covey::detail
