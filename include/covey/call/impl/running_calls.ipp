#pragma once

#include <covey/call/detail/running_calls.hpp>
#include <covey/call/detail/thread_number.hpp>
#include <covey/sched/detail/monitored_thread.hpp>

#include <algorithm>
#include <atomic>
#include <ctime>
#include <mutex>

namespace covey::detail {

/// Several times cheaper than the precise clock. Only displayed, so simulations stay deterministic.
inline duration coarse_time() noexcept {
    timespec now{};
    ::clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    return std::chrono::seconds(now.tv_sec) + std::chrono::nanoseconds(now.tv_nsec);
}

COVEY_INLINE std::string running_calls::call::name() const {
    return function != nullptr ? function->readable_name() : "the main coroutine";
}
COVEY_INLINE duration running_calls::call::elapsed() const noexcept { return coarse_time() - started; }

COVEY_INLINE running_calls::running_calls() noexcept {
    static std::atomic<std::uint64_t> peers{0};  // the ids of several peers in one process differ
    std::uint64_t id = peers.fetch_add(1, std::memory_order_relaxed) << 48;
    for (shard& each : m_shards) each.last_id = id++;
}

COVEY_INLINE void running_calls::entry::begin(running_calls& all, const function_entry* function, task_context& context, call_origin origin,
                                              bool is_stolen) noexcept {
    if (function != nullptr && function->is_control.load(std::memory_order_relaxed)) return;
    m_call = {0, context.ancestry.call, function, origin, context.deadline, coarse_time(), is_stolen, false, context.ancestry.attempt};
    m_shard = &all.m_shards[thread_number() % shard_count];
    const std::lock_guard lock(m_shard->lock);
    context.ancestry.call = m_call.id = m_shard->last_id += shard_count;
    m_next = std::exchange(m_shard->first, this);
    if (m_next != nullptr) m_next->m_previous = this;
}

COVEY_INLINE running_calls::entry::~entry() {
    if (m_shard == nullptr) return;
    const std::lock_guard lock(m_shard->lock);
    (m_previous != nullptr ? m_previous->m_next : m_shard->first) = m_next;
    if (m_next != nullptr) m_next->m_previous = m_previous;
    m_shard->has_finished_any = true;
}

COVEY_INLINE running_calls::entry* running_calls::find(const shard& home, std::uint64_t id) noexcept {
    entry* at = home.first;
    while (at != nullptr && at->m_call.id > id) at = at->m_next;  // newest first
    return at != nullptr && at->m_call.id == id ? at : nullptr;
}

COVEY_INLINE void running_calls::clear_deadline(std::uint64_t id) noexcept {
    const shard& home = m_shards[id % shard_count];
    const std::lock_guard lock(home.lock);
    if (entry* const found = find(home, id)) found->m_call.deadline = never;
}

COVEY_INLINE attempt_id running_calls::attempt_of(std::uint64_t id) const noexcept {
    const shard& home = m_shards[id % shard_count];
    const std::lock_guard lock(home.lock);
    const entry* const found = find(home, id);
    return found != nullptr ? found->m_call.attempt : attempt_id{};
}

COVEY_INLINE running_calls::snapshot running_calls::read() const {
    snapshot all;
    for (const shard& each : m_shards) {
        const std::lock_guard lock(each.lock);
        for (const entry* at = each.first; at != nullptr; at = at->m_next) all.calls.push_back(at->m_call);
        all.has_finished_any = all.has_finished_any || each.has_finished_any;
    }
    std::sort(all.calls.begin(), all.calls.end(), [](const call& a, const call& b) { return a.id < b.id; });
    for (const std::uint64_t id : monitored_thread::current_calls()) {
        if (const call* const found = all.find(id)) all.calls[static_cast<std::size_t>(found - all.calls.data())].is_on_thread = true;
    }
    return all;
}

COVEY_INLINE const running_calls::call* running_calls::snapshot::find(std::uint64_t id) const noexcept {
    const auto at = std::partition_point(calls.begin(), calls.end(), [id](const call& each) { return each.id < id; });
    return at != calls.end() && at->id == id ? &*at : nullptr;
}

COVEY_INLINE const running_calls::call& running_calls::snapshot::root_of(const call& inner) const noexcept {
    const call* root = &inner;
    while (const call* const parent = find(root->parent)) root = parent;
    return *root;
}

}  // namespace covey::detail
