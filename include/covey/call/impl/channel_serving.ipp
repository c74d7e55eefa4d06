// The calls that a channel takes, and their answers.
#pragma once

#include <covey/call/build.hpp>
#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/called_name.hpp>
#include <covey/call/detail/certificate_rules.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/once_table.hpp>
#include <covey/call/detail/resource_ledger.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/call/service_host.hpp>
#include <covey/core/detail/concat.hpp>

namespace covey {

COVEY_INLINE void call_channel::reject(call_rejection why, const std::string& text) {
    m_records->counters.rejected(why);
    throw error(errc::protocol_error, text);
}

COVEY_INLINE void call_channel::on_call(const wire::frame_header& h, bytes_view body) {
    const auto reject_slot = [&] {
        reject(call_rejection::bad_slot, detail::concat({"a call in slot ", h.slot, ", which is beyond the ", m_credit_given, " granted"}));
    };
    if (h.slot >= m_credit_given + control_slots(m_credit_given)) reject_slot();
    std::uint64_t bytes_apart = 0;
    if ((h.flags & wire::in_parts) != 0) {
        if ((h.flags & (wire::call_once | wire::call_told)) != 0)
            reject(call_rejection::bad_parts, "out-of-band data in a one-way or at-most-once call");
        bytes_apart = take_parted_bytes(h, body);
        expect_parts(h, wire::of_argument, bytes_apart);
    }
    task_context context = m_context;
    trace_context caller;
    if ((h.flags & wire::call_traced) != 0) {
        caller = detail::take_trace_context(body);
        if (caller) context.trace = &caller;
    }
    context.job = m_link.peer().value;
    if ((h.further & wire::call_of_job) != 0) {
        const std::uint64_t job = byte_reader(body).number<std::uint64_t>();
        body = body.subspan(sizeof job);
        // Who may only call has no part in those of others.
        if (m_link.remote_role() == net::link_role::peer) context.job = job;
    }
    if ((h.further & wire::call_nested) != 0) {
        byte_reader in(body);
        const auto holder = in.number<std::uint64_t>();
        detail::attempt_id attempt;
        if ((holder & wire::nested_in_attempt) != 0) attempt = {in.number<std::uint64_t>(), in.number<std::uint64_t>()};
        body = body.last(in.left());
        const bool is_peer = m_link.remote_role() == net::link_role::peer;
        if (is_peer) context.ancestry.set_holder(holder);
        if (is_peer || attempt.caller == m_link.peer().value) context.ancestry.attempt = attempt;
    }
    duration time_left = std::chrono::microseconds(h.deadline_us);
    if ((h.further & wire::call_long_deadline) != 0) {
        time_left = std::max(time_left, duration(byte_reader(body).number<std::int64_t>()));
        body = body.subspan(sizeof(std::int64_t));
    }
    const bool is_once = (h.flags & wire::call_once) != 0;
    const detail::once_number number = is_once ? detail::once_number::take(body) : detail::once_number{};
    std::shared_ptr<detail::resource_place> place;
    bool has_place = false;
    bool waits = true;
    detail::quantities needs;
    if ((h.flags & wire::call_takes) != 0) {
        waits = byte_reader(body).number<bool>();
        body = body.subspan(1);
        needs = detail::quantities::take(body);
    }
    if (h.deadline_us != 0) context.deadline = after(m_env.now(), time_left);
    const function_entry* function = nullptr;
    const function_entry* wanted = nullptr;  // also if its types differ
    byte_buffer longer;                      // the arguments, where there are more than came
    std::string refusal;
    errc code = errc::unknown_function;
    if ((h.flags & wire::call_by_name) != 0) {
        const detail::called_name name = detail::called_name::take(body);
        const std::span<const function_entry* const> candidates = function_table::instance().by_name(name.name);
        function = name.choose(candidates);
        if (!candidates.empty()) wanted = candidates.front();
        if (candidates.empty()) {
            refusal = detail::concat({"this program (build ", build_id(),
                                      ") exposes no function of that name; add `template struct covey::expose<...>;` to it"});
        } else if (function == nullptr) {
            code = errc::build_mismatch;
            refusal = detail::concat({candidates.front()->readable_name(), " in build ", build_id(),
                                      " has different parameter or result types in build ", m_link.remote().build_id});
        } else if (const auto fitting = name.fit(*function, body, longer)) {
            body = *fitting;
        } else {
            code = errc::build_mismatch;
            refusal = detail::concat({function->readable_name(), " was called with a value for an optional parameter that it has in build ",
                                      m_link.remote().build_id, " and not in build ", build_id()});
            function = nullptr;
        }
    } else if (!m_same_table) {
        code = errc::build_mismatch;
        refusal =
            detail::concat({"a call by index needs equal function tables; build ", m_link.remote().build_id, " calls build ", build_id()});
    } else {
        wanted = function = function_table::instance().at(h.function);
        if (function == nullptr) refusal = detail::concat({"no function has index ", h.function});
    }
    if (function != nullptr && !function->named && m_link.remote_role() != net::link_role::peer) {
        code = errc::auth_failed;
        refusal =
            detail::concat({"lambda refused: the caller's certificate allows exposed functions only; expose a function, or issue a "
                            "certificate for covey:peer/..."});
        function = nullptr;
    }
    if (wanted != nullptr && m_link.remote_role() != net::link_role::peer && m_context.peer != nullptr) {
        if (std::string why = service_host::of(m_context).get<detail::certificate_rules>()->refusal_of(m_link, *wanted); !why.empty()) {
            code = errc::auth_failed;
            refusal = std::move(why);
            function = nullptr;
        }
    }
    const bool is_control = function != nullptr && function->is_control.load(std::memory_order_relaxed);
    if (h.slot >= m_credit_given && !is_control) reject_slot();
    if (function == nullptr) return refuse(h, code, refusal);
    if (is_control) context.scheduler = &m_link.control();
    if (m_records->refuses.load(std::memory_order_relaxed))
        return refuse(h, errc::unreachable, detail::concat({function->readable_name(), " did not run: this peer is about to exit"}));
    if (!m_serving.is_free(h.slot)) reject(call_rejection::bad_slot, detail::concat({"a call in slot ", h.slot, ", which is in use"}));
    if (m_closed.load(std::memory_order_relaxed)) return;
    const std::uint64_t held = body.size() + bytes_apart;
    const bool is_counted = held >= net::link_config::served_bytes_least;
    if (is_counted) {
        const std::uint64_t before = m_held.load(std::memory_order_relaxed), most = m_link.config().served_bytes_max;
        if (before != 0 && held > most - std::min(before, most)) {
            return refuse(h, errc::overloaded,
                          detail::concat({"calls of this link hold ", before, " bytes of arguments already, and this one has ", held,
                                          "; served_bytes_max is ", most, ": call fewer at a time"}));
        }
    }
    const bool is_stolen = (h.further & wire::call_was_offered) != 0 && m_link.remote_role() == net::link_role::peer &&
                           needs.reservation == 0 && m_records->placement != nullptr;
    if (needs.reservation != 0) {
        place = m_records->resources.reserved(needs.reservation);
        if (place == nullptr)
            return refuse(
                h, errc::no_such_resources,
                detail::concat({function->readable_name(), ": the gang's reservation on this peer was released; make a new gang"}));
        has_place = true;
    } else if ((h.flags & wire::call_takes) != 0) {
        detail::resource_ledger& ledger = m_records->resources;
        if (!ledger.has(needs)) {
            return refuse(h, errc::no_such_resources,
                          detail::concat({function->readable_name(), " needs ", needs.text(),
                                          ", more than this peer has in total; request less or choose another peer"}));
        }
    }
    if (place == nullptr && !is_stolen && (h.flags & wire::call_takes) != 0) {
        detail::resource_ledger& ledger = m_records->resources;
        place = std::make_shared<detail::resource_place>(ledger, needs, *function, m_link.peer(), detail::priority_of(h),
                                                         context.ancestry.holder());
        // One that must not run twice is known here from its first attempt on, which may be this.
        has_place = !is_once && place->take_now();
        if (!is_once && !has_place && !waits) {
            return refuse(h, errc::overloaded,
                          detail::concat({function->readable_name(), " needs ", needs.text(), ": ", ledger.shortage(needs)}));
        }
    }
    detail::owning_ptr<detail::stolen_call> stolen;
    const auto push = static_cast<wire::push_kind>(h.further & wire::call_push_bits);
    if (is_stolen) {
        stolen = std::make_unique<detail::stolen_call>(*m_records->placement, *function, detail::priority_of(h), std::move(needs));
        if (push != wire::push_kind::none) stolen->pending.push = detail::push_state{push};
    }
    if (push != wire::push_kind::none) confirm_arrival(h, push);
    detail::once_attempt once;
    if (is_once) {
        once = m_records->once.begin(m_link.peer(), number, m_env.now());
        if (once.entry == nullptr) return refuse(h, once.refusal, once.why);
        if (!once.is_first) place.reset();  // it only waits for the answer
    }
    served_call& call = served_call::make(*this, h, body, context, *function, once);
    call.comes_in_parts(bytes_apart);
    if (is_counted) call.holds(held);
    if (place != nullptr) call.takes(std::move(place), has_place);
    if (stolen != nullptr && !call.is_again()) call.set_stolen(std::move(stolen));
    m_serving.enter(h.slot, h.generation, call);
    // Either this sees that the channel was closed, or `close` sees the call and stops it.
    if (m_closed) {
        if (served_call* const mine = m_serving.take(h.slot, h.generation)) mine->lose();
    }
    call.serve();
}

COVEY_INLINE void call_channel::on_cancel(const wire::frame_header& h) {
    // It may have been answered meanwhile: then there is nothing to cancel.
    if (served_call* const call = m_serving.take(h.slot, h.generation)) call->stop();
}

COVEY_INLINE void call_channel::begin_urgent(std::coroutine_handle<> call) {
    m_urgent.push_back(call);
    m_link.after_read(m_start_urgent.handle());
}

COVEY_INLINE void call_channel::resume_after_read(std::coroutine_handle<> call) {
    m_pushed.push_back(call);
    m_link.after_read(m_start_urgent.handle());
}

COVEY_INLINE void call_channel::start_urgent::run(work_item* self) {
    call_channel& channel = static_cast<start_urgent*>(self)->channel;
    for (const std::coroutine_handle<> call : channel.m_pushed) resume_work(call);
    channel.m_pushed.clear();
    for (; !channel.m_urgent.empty(); channel.m_urgent.pop_back()) channel.m_context.scheduler->post_first(channel.m_urgent.back());
}

COVEY_INLINE void call_channel::refuse(const wire::frame_header& h, errc code, std::string_view text) noexcept {
    m_records->counters.refused(code);
    if ((h.flags & wire::call_told) != 0) {
        told_failed("a function", {}, text);
        acknowledge(h.slot, h.generation);
    } else {
        send_failure(h.slot, h.generation, failure_kind::library, code, {}, text);
    }
}

COVEY_INLINE void call_channel::append_failure(byte_buffer& out, failure_kind kind, errc code, std::string_view type, std::string_view text,
                                               std::size_t bytes_most) {
    byte_writer writer(out);
    writer.number(kind);
    writer.number(static_cast<std::uint16_t>(code));
    writer.text(type.substr(0, 1024));
    const std::size_t room = bytes_most - std::min(bytes_most, out.size() + 3);  // of the text's length
    writer.text(text.substr(0, std::min<std::size_t>(room, 64 * 1024)));
}

COVEY_INLINE std::size_t call_channel::send_failure(std::uint32_t index, std::uint32_t generation, failure_kind kind, errc code,
                                                    std::string_view type, std::string_view text) noexcept {
    const wire::frame_header h{.kind = wire::frame_kind::failure, .slot = index, .generation = generation};
    try {
        byte_buffer body;
        append_failure(body, kind, code, type, text, m_link.remote().body_bytes_max);
        return send_answer(h, body.view());
    } catch (const std::exception&) {
        m_link.abort(errc::overloaded, "out of memory while sending a reply");
        return 0;
    }
}

COVEY_INLINE std::size_t call_channel::acknowledge(std::uint32_t index, std::uint32_t generation) noexcept {
    return send_answer({.kind = wire::frame_kind::reply, .slot = index, .generation = generation}, {});
}

COVEY_INLINE std::size_t call_channel::send_answer(const wire::frame_header& h, bytes_view body) noexcept {
    try {
        // A peer that calls and never reads what it gets must not fill our memory.
        if (m_link.overloaded()) {
            if (!m_link.is_up()) return 0;
            m_records->counters.rejected(call_rejection::unread_answers);
            m_env.log(log_level::warning,
                      detail::concat({"link closed: ", m_link.description(), " does not read the replies to its calls"}));
            m_link.abort(errc::overloaded, "it does not read the replies to its calls");
            return 0;
        }
        m_link.send(h, body);
        return wire::frame_header::bytes + body.size();
    } catch (const std::exception&) {
        // Either the link is gone, and nobody waits, or somebody would for ever.
        if (m_link.is_up()) m_link.abort(errc::overloaded, "out of memory while sending a reply");
        return 0;
    }
}

COVEY_INLINE void call_channel::told_failed(std::string_view function, std::string_view type, std::string_view text) noexcept {
    std::string teller;
    try {
        teller = m_link.description();
    } catch (const std::exception&) {
        teller = "a peer";
    }
    const bool is_of_this_job = m_same_table && m_link.remote_role() == net::link_role::peer && m_context.peer != nullptr;
    if (type.empty() && is_of_this_job) detail::note_lost_work(service_host::of(m_context).calls(), {.messages = 1});  // it has not run
    m_records->told.add(m_env, teller, function, type, text);
}

}  // namespace covey
