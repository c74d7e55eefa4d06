#pragma once

#include <covey/call/detail/argument_stream.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/outgoing.hpp>
#include <covey/core/detail/concat.hpp>

namespace covey {

COVEY_INLINE outgoing_call::~outgoing_call() = default;

COVEY_INLINE bool outgoing_call::start(std::coroutine_handle<> waiter, const task_context& context) noexcept {
    m_channel->m_load->fetch_add(1, std::memory_order_relaxed);
    m_waiter = waiter;
    m_context = &context;
    m_trace = m_channel->m_records->span_within(context.trace, m_channel->m_env);
    if (m_channel->m_records->keeps(m_trace)) m_worker = static_cast<std::uint8_t>(detail::thread_number());
    const bool timed = m_deadline != never;
    m_gate.store(timed ? 3 : 2, std::memory_order_relaxed);
    // Armed before the call is queued: from then on a reply can come and wants to cancel them. If they are faster than the
    // queueing, `begin` finds the call done.
    if (timed) {
        // Once armed it may fire, and say why, before this thread comes back.
        if (std::exception_ptr why = detail::caught([&] { context.scheduler->arm(*this, m_deadline); })) {
            m_failure = std::move(why);
            static_cast<void>(context.scheduler->cancel(*this));  // it may be in the queue already
            m_phase.store(phase::done, std::memory_order_relaxed);
            return false;
        }
    }
    if (context.stop.stop_possible()) m_on_stop.emplace(context.stop, on_stop{this});
    m_channel->begin(*this);
    return m_gate.fetch_sub(1, std::memory_order_acq_rel) != 1;
}

COVEY_INLINE void outgoing_call::finish() {
    m_context->enter();
    if (const std::exception_ptr why = take_outcome()) std::rethrow_exception(why);
}

COVEY_INLINE std::exception_ptr outgoing_call::take_outcome() noexcept {
    m_on_stop.reset();
    m_channel->take_back(*this);
    m_channel->m_load->fetch_sub(1, std::memory_order_relaxed);
    detail::call_records& records = *m_channel->m_records;
    const bool is_kept = records.keeps(m_trace) && !m_is_returned;
    const bool is_timed = m_times != 0 || is_kept;
    const time_point end = m_answered != never || !is_timed ? m_answered : m_channel->m_env.now();
    const std::size_t how = detail::how_it_ended(m_failure);
    if (const detail::argument_gate* const items = argument()) m_bytes_out += items->bytes();
    if (!m_is_returned) records.counters.made(m_function, {how, end - m_begun, m_times, m_bytes_out, m_bytes_in});
    if (is_kept) {
        records.spans->add({.context = m_trace,
                            .parent = m_context->trace != nullptr ? m_context->trace->span : 0,
                            .function = &m_function,
                            .other = m_channel->m_link.peer(),
                            .begin = m_begun,
                            .end = end,
                            .kind = span_kind::made,
                            .how = static_cast<std::uint8_t>(how),
                            .worker = m_worker});
    }
    m_channel.reset();
    return std::move(m_failure);
}

COVEY_INLINE void outgoing_call::complete() noexcept {
    // A timer that cannot be cancelled is firing elsewhere and arrives by itself.
    const bool timer_gone = m_deadline != never && m_context->scheduler->cancel(*this);
    arrive(timer_gone ? 2 : 1);
}

COVEY_INLINE void outgoing_call::fired(timer& t) noexcept {
    auto& self = static_cast<outgoing_call&>(t);
    if (self.m_channel->claim(self)) {
        self.fail(detail::caught([&self] { self.throw_timed_out(); }));
        self.arrive(2);
    } else {
        self.arrive(1);
    }
}

COVEY_INLINE void outgoing_call::throw_timed_out() const {
    const net::link& link = m_channel->link();
    throw error(errc::timed_out,
                detail::concat({(m_is_told ? "no capacity to send to " : "no reply from "), link.description(),
                                (m_is_told ? " for " : " to "), m_function.readable_name(), " within the deadline"}),
                link.peer());
}

COVEY_INLINE void outgoing_call::give_up(std::exception_ptr why) noexcept {
    fail(std::move(why));
    complete();
}

COVEY_INLINE void outgoing_call::on_stop::operator()() const noexcept {
    if (call->m_channel->claim(*call)) call->give_up(std::make_exception_ptr(stopped{}));
}

}  // namespace covey
