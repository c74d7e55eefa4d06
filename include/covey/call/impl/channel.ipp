// The calls that a channel sends, and its end.
#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/called_name.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/exception_table.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>

#include <algorithm>
#include <new>

namespace covey {

COVEY_INLINE call_channel::call_channel(const task_context& context, peer_id self, std::shared_ptr<detail::call_records> records,
                                        environment& env, net::link& link, std::uint32_t credit_given,
                                        std::shared_ptr<std::atomic<int>> load)
    : m_context(context),
      m_self(self),
      m_records(std::move(records)),
      m_env(env),
      m_link(link),
      m_load(std::move(load)),
      m_same_table(link.remote().table_digest == function_table::instance().digest()),
      m_credit(link.remote().call_credit),
      m_credit_given(std::min(credit_given, detail::served_table::slots_max)) {}

COVEY_INLINE std::shared_ptr<call_channel> call_channel::of(net::link& link) {
    auto* const channel = static_cast<call_channel*>(link.attachment());
    return channel != nullptr ? std::shared_ptr<call_channel>(link.shared_from_this(), channel) : nullptr;
}

COVEY_INLINE void call_channel::begin(outgoing_call& call) noexcept {
    obstacle met = obstacle::none;
    std::uint32_t index = 0;
    std::uint32_t generation = 0;
    {
        const std::lock_guard lock(m_mutex);
        if (call.m_phase == outgoing_call::phase::done) return;
        call.m_times = m_timing.next(m_slots.size() - m_free.size() + m_line.size());
        if (call.m_times != 0 || m_records->keeps(call.m_trace)) call.m_begun = m_env.now();  // before others can see it
        if (m_closed) {
            met = obstacle::closed;
        } else if (line_of(call).empty() && has_slot() && !m_link.congested()) {
            if (make_slot()) {
                index = take_slot(call);
                generation = m_slots[index].generation;
            } else {
                met = obstacle::no_memory;
            }
        } else if (call.m_push != nullptr) {
            call.m_push->was_declined = call.m_is_returned = true;
            met = obstacle::push_must_wait;
        } else if (line_of(call).size() < detail::process_limits::queued_calls_max.get()) {
            call.m_phase = outgoing_call::phase::waiting;
            line_of(call).add(call);
        } else {
            met = obstacle::too_many;
        }
        if (met != obstacle::none) call.m_phase = outgoing_call::phase::done;
    }
    if (generation != 0) {
        if (!send_in_slot(call, index, generation)) pump();  // somebody may have come to wait for that slot
    } else if (met != obstacle::none) {
        call.fail(detail::caught([this, met] { throw_obstacle(met); }));
        call.complete();
    } else {
        pump();
    }
}

COVEY_INLINE void call_channel::throw_obstacle(obstacle why) const {
    if (why == obstacle::no_memory) throw std::bad_alloc();
    if (why == obstacle::push_must_wait) throw detail::call_returned(m_link.peer());
    if (why == obstacle::closed) throw error(errc::unreachable, detail::concat({m_link.description(), ": ", m_text}), m_link.peer());
    throw error(
        errc::overloaded,
        detail::concat({"too many calls are already queued for ", m_link.description(), detail::process_limits::queued_calls_max.hint()}),
        m_link.peer());
}

COVEY_INLINE bool call_channel::make_slot() noexcept {
    if (!m_free.empty() || !m_free_control.empty()) return true;
    std::vector<std::uint32_t>& free = m_slots.size() < m_credit ? m_free : m_free_control;
    try {
        if (m_slots.size() == m_slots.capacity()) m_slots.reserve(std::max<std::size_t>(16, 2 * m_slots.size()));
        free.reserve(m_slots.capacity());  // so that release never allocates
    } catch (const std::bad_alloc&) {
        return false;
    }
    m_slots.emplace_back();
    free.push_back(static_cast<std::uint32_t>(m_slots.size() - 1));
    return true;
}

COVEY_INLINE std::uint32_t call_channel::take_slot(outgoing_call& call) noexcept {
    std::vector<std::uint32_t>& free = m_free.empty() ? m_free_control : m_free;
    const std::uint32_t index = free.back();
    free.pop_back();
    slot& s = m_slots[index];
    s.taken = true;
    s.call = &call;
    s.is_unconfirmed = call.m_push != nullptr;
    m_unconfirmed += s.is_unconfirmed ? 1 : 0;
    if (++s.generation == 0) ++s.generation;
    call.m_slot = index;
    call.m_phase.store(outgoing_call::phase::sending, std::memory_order_relaxed);
    return index;
}

COVEY_INLINE bool call_channel::send_in_slot(outgoing_call& call, std::uint32_t index, std::uint32_t generation) {
    if (!send(call, index, generation)) return false;
    call.on_sent();
    if (call.m_is_told && !call.m_function.is_control.load(std::memory_order_relaxed)) m_records->note_actor_traffic();
    if (!call.m_is_told || !end_told(call, index)) sent(call, index, generation);
    return true;
}

COVEY_INLINE void call_channel::count_tells(detail::shutdown_report& report) const noexcept {
    const std::lock_guard lock(m_mutex);
    for (const slot& each : m_slots) {
        if (each.told == one_way::none) continue;
        ++report.queued;
        if (each.is_early_tell) ++report.early;
    }
}

COVEY_INLINE bool call_channel::end_told(outgoing_call& call, std::uint32_t index) {
    {
        const std::lock_guard lock(m_mutex);
        if (call.m_phase.exchange(outgoing_call::phase::done, std::memory_order_relaxed) == outgoing_call::phase::done) return false;
        m_slots[index].call = nullptr;  // and taken until it is answered
        if (!call.m_function.is_control.load(std::memory_order_relaxed))
            m_slots[index].told = call.m_outlives_link ? one_way::actor_message : one_way::function;
        m_slots[index].is_early_tell = !m_records->is_job_ending.load(std::memory_order_relaxed);
    }
    call.complete();
    return true;
}

COVEY_INLINE bool call_channel::claim(outgoing_call& call) {
    std::uint32_t index = 0;
    std::uint32_t generation = 0;
    {
        const std::lock_guard lock(m_mutex);
        const auto before = call.m_phase.exchange(outgoing_call::phase::done, std::memory_order_relaxed);
        if (before == outgoing_call::phase::done) return false;
        if (before == outgoing_call::phase::waiting) line_of(call).remove(call);
        if (before != outgoing_call::phase::sending && before != outgoing_call::phase::sent) return true;
        abandon(call);
        index = call.m_slot;
        generation = m_slots[index].generation;
        // A cancel must not overtake its call: whoever is sending that will see that it is not wanted any more.
        if (before == outgoing_call::phase::sending) return true;
    }
    take_back(call);
    if (!call.m_outlives_link) send_cancel(index, generation);
    return true;
}

COVEY_INLINE void call_channel::abandon(outgoing_call& call) noexcept {
    m_slots[call.m_slot].call = nullptr;
    if (detail::abandoned_call left = call.remains(); left.discard != nullptr || left.keeper != nullptr)
        m_slots[call.m_slot].abandoned.reset(new (std::nothrow) detail::abandoned_call(std::move(left)));
}

COVEY_INLINE void call_channel::take_back(outgoing_call& call) noexcept {
    net::lent_parts* const lent = call.lent();
    if (lent != nullptr && lent->values.bytes() != 0) m_link.take_back(*lent);
}

COVEY_INLINE void call_channel::send_cancel(std::uint32_t index, std::uint32_t generation) noexcept {
    const wire::frame_header h{.kind = wire::frame_kind::cancel, .slot = index, .generation = generation};
    try {
        m_link.send(h, bytes_view{});
    } catch (const std::exception&) {
        // The link is gone, and with it the call there.
    }
}

COVEY_INLINE std::unique_ptr<detail::abandoned_call> call_channel::release(std::uint32_t index) noexcept {
    m_slots[index].taken = false;
    m_slots[index].told = one_way::none;
    end_unconfirmed(index);
    m_slots[index].call = nullptr;
    (index < m_credit ? m_free : m_free_control).push_back(index);
    return std::move(m_slots[index].abandoned);
}

COVEY_INLINE bool call_channel::watch_for_room() noexcept {
    if (std::exchange(m_draining, true)) return true;
    m_drain_self = {m_link.shared_from_this(), m_records};
    try {
        if (m_link.wait_writable(m_drain.handle(), m_link.control())) return true;
    } catch (const std::bad_alloc&) {
        // Nobody would say that there is room again. So the next call is sent now, or ends for want of memory.
    }
    m_draining = false;
    m_drain_self = {};
    return false;
}

COVEY_INLINE void call_channel::pump() noexcept {
    for (;;) {
        outgoing_call* call = nullptr;
        std::uint32_t index = 0;
        std::uint32_t generation = 0;
        {
            const std::lock_guard lock(m_mutex);
            const bool is_control = !m_control_line.empty() && (has_slot() || has_control_slot());
            if (m_closed || (!is_control && (m_line.empty() || !has_slot()))) return;
            if (m_link.congested() && watch_for_room()) return;
            call = &static_cast<outgoing_call&>((is_control ? m_control_line : m_line).take());
            call->m_gate.fetch_add(1, std::memory_order_relaxed);  // we hold it while we encode, whatever becomes of it
            if (make_slot()) {
                index = take_slot(*call);
                generation = m_slots[index].generation;
            } else {
                call->m_phase = outgoing_call::phase::done;
            }
        }
        if (generation != 0) {
            send_in_slot(*call, index, generation);
        } else {
            call->fail(std::make_exception_ptr(std::bad_alloc()));
            call->complete();
        }
        call->arrive(1);
    }
}

COVEY_INLINE bool call_channel::send(outgoing_call& call, std::uint32_t index, std::uint32_t generation) {
    wire::frame_header h{.kind = wire::frame_kind::call, .slot = index, .generation = generation};
    if (call.m_sent_deadline != never) {
        // At least 1: 0 means none.
        const auto left = std::chrono::duration_cast<std::chrono::microseconds>(call.m_sent_deadline - m_env.now()).count();
        h.deadline_us = static_cast<std::uint32_t>(std::clamp<std::int64_t>(left, 1, UINT32_MAX));
        if (m_same_table && left > UINT32_MAX) h.further |= wire::call_long_deadline;
    }
    if (m_same_table) {
        h.function = call.m_function.index.load(std::memory_order_relaxed);
    } else {
        h.flags = wire::call_by_name;
    }
    if (call.m_trace) h.flags |= wire::call_traced;
    if (call.m_once) h.flags |= wire::call_once;
    if (call.m_is_told) h.flags |= wire::call_told;
    if (call.m_needs != nullptr) h.flags |= wire::call_takes;
    if (call.m_was_offered) h.further |= wire::call_was_offered;
    if (call.m_push != nullptr) h.further |= static_cast<std::uint8_t>(call.m_push->kind);
    if (call.m_outlives_link && m_same_table) h.further |= wire::call_outlives_link;
    const std::uint64_t job = call.m_context->job;
    if (m_same_table && job != m_self.value && job != 0) h.further |= wire::call_of_job;
    const std::uint64_t ancestry = call.m_context->ancestry.holder() | (call.m_attempt ? wire::nested_in_attempt : 0);
    const std::uint64_t holder = m_same_table && !call.m_is_told ? ancestry : 0;
    if (holder != 0) h.further |= wire::call_nested;
    if (call.rank() == priority::high) h.flags |= wire::urgent;
    if (call.rank() == priority::low) h.flags |= wire::call_patient;
    try {
        net::lent_parts* const lent = call.lent();
        const auto encode = [this, &call, h, lent, job, holder](byte_buffer& out) {
            const std::size_t before = out.size();
            if (call.m_trace) detail::append(out, call.m_trace);
            if ((h.further & wire::call_of_job) != 0) byte_writer(out).number(job);
            if (holder != 0) byte_writer(out).number(holder);
            if ((holder & wire::nested_in_attempt) != 0) {
                byte_writer(out).number(call.m_attempt.caller);
                byte_writer(out).number(call.m_attempt.number);
            }
            if ((h.further & wire::call_long_deadline) != 0)
                byte_writer(out).number<std::int64_t>((call.m_sent_deadline - m_env.now()).count());
            if (call.m_once) call.m_once.append_to(out);
            if (call.m_needs != nullptr) {
                byte_writer(out).number(true);  // it waits for its resources
                call.m_needs->append_to(out);
            }
            if ((h.flags & wire::call_by_name) != 0) {
                detail::called_name::of(call.m_function, call.unused_optionals()).append_to(out);
            }
            call.encode(out);
            call.m_bytes_out = wire::frame_header::bytes + out.size() - before;
            if (lent != nullptr) call.m_bytes_out += lent->values.bytes();
        };
        m_link.send(h, encode, lent);
    } catch (const std::exception& e) {
        std::exception_ptr why = std::current_exception();
        // A link that ends meanwhile has its own reason, but here it counts that the call was not sent.
        if (!m_link.is_up()) why = detail::caught([&] { throw error(errc::unreachable, e.what(), m_link.peer()); });
        not_sent(call, index, generation, std::move(why));
        return false;
    } catch (...) {
        not_sent(call, index, generation, std::current_exception());
        return false;
    }
    return true;
}

COVEY_INLINE void call_channel::sent(outgoing_call& call, std::uint32_t index, std::uint32_t generation) {
    auto sending = outgoing_call::phase::sending;
    if (call.m_phase.compare_exchange_strong(sending, outgoing_call::phase::sent, std::memory_order_acq_rel)) return;
    {
        const std::lock_guard lock(m_mutex);
        // Over already: answered, or given up while we were sending it.
        const slot& s = m_slots[index];
        if (m_closed || !s.taken || s.generation != generation || s.call != nullptr) return;
    }
    take_back(call);
    if (!call.m_outlives_link) send_cancel(index, generation);
}

COVEY_INLINE void call_channel::not_sent(outgoing_call& call, std::uint32_t index, std::uint32_t generation,
                                         std::exception_ptr why) noexcept {
    std::unique_ptr<detail::abandoned_call> abandoned;
    {
        const std::lock_guard lock(m_mutex);
        // A hostile peer may have answered what it was not asked yet.
        if (m_slots[index].taken && m_slots[index].generation == generation) abandoned = release(index);
        if (call.m_phase.exchange(outgoing_call::phase::done) == outgoing_call::phase::done) return;
    }
    call.fail(std::move(why));
    call.complete();
}

COVEY_INLINE void call_channel::drain::run(work_item* self) {
    call_channel& channel = static_cast<drain*>(self)->channel;
    detail::kept_link keep;
    {
        const std::lock_guard lock(channel.m_mutex);
        channel.m_draining = false;
        keep = std::move(channel.m_drain_self);
    }
    channel.pump();
}

COVEY_INLINE void call_channel::on_answer(const wire::frame_header& h, bytes_view body) {
    const auto is_its = [&h](const incoming& i) { return i.slot == h.slot && i.direction == 0; };
    if (std::any_of(m_incoming.begin(), m_incoming.end(), is_its))
        reject(call_rejection::stray_answer, "a second reply to a call whose reply is still arriving");
    if (h.kind == wire::frame_kind::reply && (h.flags & wire::in_parts) != 0) return on_parted_answer(h, body);
    outgoing_call* call = nullptr;
    std::unique_ptr<detail::abandoned_call> abandoned;
    bool others_wait = false;
    {
        std::unique_lock lock(m_mutex);
        if (!is_out(h)) reject(call_rejection::stray_answer, "a reply to an unknown call");
        call = m_slots[h.slot].call;
        if (call != nullptr) {
            call->m_phase.store(outgoing_call::phase::done, std::memory_order_relaxed);
            if (m_slots[h.slot].is_unconfirmed && h.kind == wire::frame_kind::failure) call->m_push->was_declined = true;
            const net::lent_parts* const lent = call->lent();
            if (lent != nullptr && lent->values.bytes() != 0) {
                // Perhaps refused before all of it had been sent. It is ours to complete: `close` must not find it meanwhile.
                m_slots[h.slot].call = nullptr;
                lock.unlock();
                take_back(*call);
                lock.lock();
            }
        }
        abandoned = release(h.slot);
        others_wait = has_waiting();
    }
    if (call != nullptr && call->m_is_told) {
        call->complete();  // who sends it has not come to say so
    } else if (call != nullptr) {
        call->m_answered = m_link.last_heard();
        call->m_bytes_in += wire::frame_header::bytes + body.size();
        try {
            if (h.kind == wire::frame_kind::failure) {
                // Over there the same deadline ends what the function awaits; that answer and our timer race.
                if (call->m_deadline != never && m_env.now() >= call->m_deadline) call->throw_timed_out();
                rethrow_failure(call->m_function, body);
            }
            call->deliver(body);
        } catch (const detail::call_returned&) {
            call->m_is_returned = call->m_was_offered;
            if (call->m_push != nullptr) call->m_push->was_declined = true;
            call->fail(std::current_exception());
        } catch (...) {
            call->fail(std::current_exception());
        }
        call->complete();
    } else if (abandoned != nullptr && h.kind == wire::frame_kind::reply) {
        abandoned->on_result(body);
    }
    if (others_wait) pump();
}

COVEY_INLINE void call_channel::rethrow_failure(const function_entry& function, bytes_view body) const {
    byte_reader in(body);
    const auto kind = in.number<failure_kind>();
    const auto code = errc_from(in.number<std::uint16_t>(), errc::protocol_error);
    std::string type(in.text(1024));
    std::string text(in.text(64 * 1024));
    if (kind == failure_kind::exception) detail::throw_remote(std::move(type), text, m_link.peer());
    if (kind == failure_kind::returned) throw detail::call_returned(m_link.peer());
    if (kind == failure_kind::stopped) {
        throw error(
            errc::peer_lost,
            detail::concat({m_link.description(), " is shutting down and stopped ", function.readable_name(), " before it had a result"}),
            m_link.peer());
    }
    throw error(code, detail::without_code(code, text), m_link.peer());
}

COVEY_INLINE void call_channel::close(errc why, const std::string& text) {
    detail::waiting_line sent;
    std::size_t user_calls = 0;
    detail::waiting_line waiting;
    {
        const std::lock_guard lock(m_mutex);
        if (m_closed.exchange(true)) return;
        static_cast<void>(detail::caught([&] { m_text = text; }));  // without memory there is no text
        while (has_waiting()) {
            detail::in_line& call = (m_line.empty() ? m_control_line : m_line).take();
            static_cast<outgoing_call&>(call).m_phase = outgoing_call::phase::done;
            waiting.add(call);
        }
        for (slot& s : m_slots) {
            // A function begins when it arrives, and may be what has ended its peer. A message may still have been in a mailbox.
            if (s.told != one_way::none && m_records->is_job_ending) {
                m_records->lost.add({.messages = 1});
            } else if (s.told == one_way::actor_message) {
                m_records->lost.add({.messages = 1, .peer = m_link.peer()});
            }
            if (s.call == nullptr) continue;
            s.call->m_phase = outgoing_call::phase::done;
            if (!s.call->m_function.is_control.load(std::memory_order_relaxed)) ++user_calls;
            sent.add(*std::exchange(s.call, nullptr));
        }
    }
    for (std::size_t i = 0;; ++i) {
        std::unique_ptr<detail::abandoned_call> abandoned;  // destroyed without the mutex
        const std::lock_guard lock(m_mutex);
        if (i == m_slots.size()) break;
        abandoned = std::move(m_slots[i].abandoned);
        if (abandoned != nullptr && abandoned->keeper != nullptr) abandoned->keeper->was_lost = true;
    }
    // Without the mutex: what is stopped may be waiting for a call of this very channel.
    const bool may_come_again = why != errc::peer_lost && why != errc::shut_down;
    m_serving.take_all([may_come_again, why](served_call& call) {
        if (may_come_again || (call.outlives_link() && why != errc::shut_down)) {
            call.lose();
        } else {
            call.stop();
        }
    });
    const auto end_all = [](detail::waiting_line& calls, auto say) {
        while (!calls.empty()) {
            auto& call = static_cast<outgoing_call&>(calls.take());
            call.fail(detail::caught([&] { say(call); }));
            call.complete();
        }
    };
    // A link may be closed with a code that says of a call that it has not run, as errc::overloaded does. These may have.
    const errc sent_why = has_not_run.contains(why) ? errc::link_lost : why;
    end_all(sent, [&](const outgoing_call& call) {
        if (const std::optional<detail::crash_log::crash> crash = m_records->crashes.find(m_link.peer())) {
            const std::lock_guard lock(m_mutex);
            detail::throw_crash_error(crash->report, sent_why, m_link.description(), call.m_function,
                                      {m_self, call.m_slot, m_slots[call.m_slot].generation}, user_calls == 1);
        }
        const std::string name = call.m_function.readable_name();
        throw error(sent_why, detail::concat({m_link.description(), ", while it ran ", name, ": ", text}), m_link.peer());
    });
    end_all(waiting, [&](const outgoing_call&) {
        throw error(errc::unreachable, detail::concat({m_link.description(), ": ", text}), m_link.peer());
    });
}

}  // namespace covey
