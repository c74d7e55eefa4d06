// What deadlock detection needs of a channel.
#pragma once

#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/incoming_stream.hpp>
#include <covey/core/hash.hpp>

namespace covey {

COVEY_INLINE std::uint64_t call_channel::sending_stamp() const noexcept {
    std::uint64_t sent = 0;
    for (std::size_t i = 0; i < std::min<std::size_t>(m_slots.size(), m_credit); ++i) sent += m_slots[i].generation;
    return mix64(sent);
}

COVEY_INLINE void call_channel::inspect(function_ref<void(const call_view&)> visit) const {
    constexpr std::size_t max_unsent = 16384;
    const auto show = [&visit](call_view view, outgoing_call& call) {
        view.function = &call.m_function;
        view.deadline = call.m_deadline;
        view.since = call.m_begun;
        const auto show_with = [&](const task_context* waiter) {
            view.waiter = waiter;
            visit(view);
        };
        if (incoming_stream* const stream = call.stream()) return stream->items().with_reader(show_with);
        show_with(call.m_context);
    };
    const std::lock_guard lock(m_mutex);
    for (std::uint32_t i = 0; i < m_slots.size(); ++i) {
        const slot& each = m_slots[i];
        const call_view view{.slot = i, .generation = each.generation};
        if (each.call != nullptr && !each.call->m_is_told) {
            show(view, *each.call);
        } else if (each.taken) {
            visit(view);
        }
    }
    const std::uint64_t stamp = sending_stamp();
    m_line.for_each(max_unsent, [&](const detail::in_line& each) {
        auto& call = const_cast<outgoing_call&>(static_cast<const outgoing_call&>(each));
        show({.id = stamp ^ reinterpret_cast<std::uintptr_t>(&call)}, call);
    });
}

COVEY_INLINE void call_channel::fail_unsent(std::uint64_t id, const error& why) {
    std::exception_ptr failure = std::make_exception_ptr(why);
    outgoing_call* found = nullptr;
    {
        const std::lock_guard lock(m_mutex);
        const std::uint64_t address = id ^ sending_stamp();
        m_line.for_each(m_line.size(), [&](const detail::in_line& each) {
            const auto& call = static_cast<const outgoing_call&>(each);
            if (reinterpret_cast<std::uintptr_t>(&call) == address) found = const_cast<outgoing_call*>(&call);
        });
        if (found == nullptr) return;
        found->m_phase = outgoing_call::phase::done;
        m_line.remove(*found);
    }
    found->give_up(std::move(failure));
}

}  // namespace covey
