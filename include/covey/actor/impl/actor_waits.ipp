#pragma once

#include <covey/actor/detail/actor_waits.hpp>
#include <covey/actor/detail/mailbox.hpp>
#include <covey/actor/impl/end_waits.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/service_host.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/task/detail/as_task.hpp>
#include <covey/task/detail/race.hpp>

#include <string_view>
#include <utility>

namespace covey::detail {

COVEY_INLINE listed_wait::listed_wait(wait_list& list, const wait_subject& what) noexcept : subject(what), m_list(list) {
    const std::size_t index = ((simulated_system::identity_of(what.actor) * 0x9e3779b97f4a7c15U) >> 32) % wait_list::shard_count;
    wait_list::shard& home = list.m_shards[index];
    {
        const std::lock_guard lock(home.lock);
        id = ++home.waits * wait_list::shard_count + index;
        m_next = std::exchange(home.first, this);
        if (m_next != nullptr) m_next->m_previous = this;
    }
    if (!list.m_is_armed.load(std::memory_order_relaxed)) list.arm();
}

COVEY_INLINE listed_wait::~listed_wait() {
    wait_list::shard& home = m_list.m_shards[id % wait_list::shard_count];
    const std::lock_guard lock(home.lock);
    (m_previous != nullptr ? m_previous->m_next : home.first) = m_next;
    if (m_next != nullptr) m_next->m_previous = m_previous;
}

COVEY_INLINE std::string listed_wait::cycle() const {
    const std::lock_guard lock(m_list.m_shards[id % wait_list::shard_count].lock);
    return m_cycle != nullptr ? *m_cycle : std::string();
}

COVEY_INLINE void wait_list::set_timer(maintenance_timer* timer) noexcept {
    const std::lock_guard lock(m_timer_mutex);
    m_timer = timer;
}

COVEY_INLINE void wait_list::arm() noexcept {
    if (m_is_armed.exchange(true, std::memory_order_relaxed)) return;
    const std::lock_guard lock(m_timer_mutex);
    if (m_timer != nullptr) m_timer->schedule(period);
}

COVEY_INLINE void wait_list::for_each(function_ref<void(listed_wait&)> visit) {
    for (shard& each : m_shards) {
        const std::lock_guard lock(each.lock);
        for (listed_wait* wait = each.first; wait != nullptr; wait = wait->m_next) visit(*wait);
    }
}

COVEY_INLINE void wait_list::end_wait(std::uint64_t id, const std::string& cycle) {
    shard& home = m_shards[id % shard_count];
    const std::lock_guard lock(home.lock);
    listed_wait* wait = home.first;
    while (wait != nullptr && wait->id != id) wait = wait->m_next;
    if (wait == nullptr) return;
    const bool awaits_end = wait->subject.method == stop_method || wait->subject.method == terminated_method;
    if (wait->subject.is == wait_subject::kind::access && !awaits_end) return;
    wait->m_cycle = std::make_unique<std::string>(cycle);
    if (wait->subject.place != nullptr) wait->subject.place->withdraw();
    if (wait->subject.cancel != nullptr) wait->subject.cancel->request_stop();
}

COVEY_INLINE task<void> wait_for_mailbox(wait_list* list, semaphore* room, wait_subject what) {
    what.is = wait_subject::kind::mailbox;
    return wait_unless_deadlocked(list, as_task(room->acquire()), what);
}

COVEY_INLINE task<void> wait_unless_deadlocked(wait_list* list, task<void> waiting, wait_subject what) {
    const task_context& sender = co_await get_context();
    stop_source cancel(sender.stop);
    task_context inner = sender;
    // An alternative of when_any claims its permit through its own token, and is never part of a deadlock.
    if (wait_source::contender_of(sender.stop) == nullptr) {
        inner.stop = cancel.get_token();
        what.cancel = &cancel;
    }
    what.waiter = &sender;
    const listed_wait listed(*list, what);
    try {
        co_await with_context(waiting, inner);
    } catch (const stopped&) {
        if (const std::string cycle = listed.cycle(); !cycle.empty()) throw refusal(errc::deadlock_suspected, cycle);
        throw;
    }
}

COVEY_INLINE std::string method_title(const char* raw) {
    if (raw == nullptr) return "a method";
    std::string_view text = raw;
    if (const std::size_t at = text.find("M = "); at != std::string_view::npos && text.ends_with(']')) {
        text = text.substr(at + 4, text.size() - at - 5);
        if (text.starts_with('&')) text.remove_prefix(1);
    }
    return std::string(text);
}

}  // namespace covey::detail
