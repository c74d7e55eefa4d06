#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/on_every.hpp>
#include <covey/place/detail/deadlock.hpp>
#include <covey/place/detail/pending_queue.hpp>
#include <covey/place/detail/work_calls.hpp>

#include <map>

namespace covey::detail {

inline void subtract_except_cores(quantities& from, const quantities& held) noexcept {
    from.gpus -= std::min(from.gpus, held.gpus);
    from.memory_mib -= std::min(from.memory_mib, held.memory_mib);
    for (auto& [name, count] : from.named) count -= std::min(count, held.of(name));
}

COVEY_INLINE std::vector<resource_waits::waiter> find_deadlocked(const std::vector<resource_waits>& reports,
                                                                 const std::vector<member>& members) {
    std::map<std::uint64_t, std::pair<peer_id, const resource_waits::holder*>> holders;
    std::vector<const resource_waits::waiter*> stuck;
    for (const resource_waits& report : reports) {
        for (const resource_waits::holder& each : report.holders) holders[each.id] = {report.peer, &each};
        for (const resource_waits::waiter& each : report.waiters) stuck.push_back(&each);
    }
    // Graph reduction: drop each waiter that fits into what the ancestors of the remaining waiters leave.
    for (bool has_changed = true; has_changed;) {
        std::map<peer_id, quantities> obtainable;
        for (const member& m : members) obtainable[m.id()] = quantities::of_member(m);
        std::set<std::uint64_t> blocked;
        for (const resource_waits::waiter* waiter : stuck) {
            auto at = holders.find(waiter->parent);
            for (; at != holders.end() && blocked.insert(at->first).second; at = holders.find(at->second.second->parent))
                subtract_except_cores(obtainable[at->second.first], at->second.second->held);
        }
        const auto can_start = [&](const resource_waits::waiter* waiter) {
            bool has_eligible = false;
            for (const member& m : members) {
                if (!call_service::is_in_reach(m, waiter->request.among) || !waiter->request.suits(m)) continue;
                if (waiter->request.needs.fits_without_cores(obtainable[m.id()])) return true;
                has_eligible = true;
            }
            return !has_eligible;  // that ends with another error
        };
        has_changed = std::erase_if(stuck, can_start) != 0;
    }
    std::vector<resource_waits::waiter> result;
    result.reserve(stuck.size());
    for (const resource_waits::waiter* waiter : stuck) result.push_back(*waiter);
    return result;
}

COVEY_INLINE deadlock_detector::deadlock_detector(call_service& calls, pending_queue& queue)
    : m_calls(calls), m_queue(queue), m_timer(calls.services().add_maintenance([this] { m_calls.services().spawn_control(run()); })) {}

COVEY_INLINE resource_waits deadlock_detector::report() const {
    resource_waits result;
    result.peer = m_calls.self();
    for (resource_ledger::entry& each : m_calls.records().resources.entries()) {
        if (!each.is_waiting) {
            result.holders.push_back({each.id, each.parent, std::move(each.what)});
        } else if (each.parent != 0 && !each.what.has_only_cores() && result.waiters.size() < max_waiters) {
            result.waiters.push_back({each.parent, {{result.peer}, std::move(each.what), {}}});
        }
    }
    for (const auto& [id, parent] : m_calls.records().resources.awaited_spawns()) result.holders.push_back({id, parent, {}});
    m_queue.inspect([&result](const fair_queue&, const group_queue& groups) {
        for (const std::shared_ptr<call_group>& group : groups.all()) {
            if (!group->is_nested || group->is_invitation || group->request.needs.has_only_cores()) continue;
            std::set<std::uint64_t> parents;
            group->calls.for_each([&](const pending_call& call) {
                const std::uint64_t parent = call.context->ancestry.holder();
                if (result.waiters.size() < max_waiters && parents.insert(parent).second)
                    result.waiters.push_back({parent, group->request});
            });
        }
    });
    return result;
}

COVEY_INLINE void deadlock_detector::fail(const resource_waits::waiter& stuck) {
    const std::uint64_t holder = stuck.parent;
    m_calls.records().resources.fail_waiters_of(holder, stuck.request.needs);
    const auto groups = m_queue.inspect([](const fair_queue&, const group_queue& all) { return all.all(); });
    const auto is_nested_in_it = [holder](const pending_call& call) { return call.context->ancestry.holder() == holder; };
    for (const std::shared_ptr<call_group>& group : groups) {
        if (group->is_nested && !group->is_invitation && group->request.needs == stuck.request.needs)
            m_queue.resolve(group->id, pending_call::state::deadlocked, is_nested_in_it);
    }
}

COVEY_INLINE task<void> deadlock_detector::check_until_quiet() {
    constexpr duration time_per_member = std::chrono::milliseconds(10);  // bounds the message rate in a large mesh
    std::set<std::uint64_t> suspects;
    while (!report().waiters.empty()) {
        const std::vector<peer_id> peers = m_calls.in_reach();
        auto answers = co_await try_on_every(call_options{.deadline = 2 * period}, peers, control_fn<report_resource_waits>());
        std::vector<resource_waits> reports;
        for (auto& each : answers) {
            if (each.has_value()) reports.push_back(std::move(*each));
        }
        const std::vector<resource_waits::waiter> stuck = find_deadlocked(reports, m_calls.members()->members);
        std::set<std::uint64_t> found;
        for (const resource_waits::waiter& each : stuck) {
            if (suspects.contains(each.parent)) fail(each);
            found.insert(each.parent);
        }
        suspects = std::move(found);
        co_await schedule_after(period + static_cast<std::int64_t>(peers.size()) * time_per_member);
    }
}

COVEY_INLINE task<void> deadlock_detector::run() {
    if (m_is_running.exchange(true)) co_return watch();  // it may be about to end
    try {
        co_await check_until_quiet();
    } catch (const std::bad_alloc&) {
        watch();
    }
    m_is_running.store(false);
}

}  // namespace covey::detail
