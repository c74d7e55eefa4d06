#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/failed_calls.hpp>
#include <covey/call/detail/function_run.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/call/detail/simulated_time.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/wire/demangle.hpp>

#include <cxxabi.h>

#include <typeinfo>

namespace covey {

namespace detail {

/// The coroutine that serves a call, under a context of its own.
struct serving {
    struct promise_type final : recycled_frame, served_call {
        promise_type(call_channel& channel, const wire::frame_header& h, bytes_view arguments, const task_context& context,
                     const function_entry& function, const once_attempt& once)
            : served_call(channel, h, arguments, context, function, once) {}
        const task_context& context() const noexcept { return served_call::task(); }
        std::uint32_t inherited_flags() const noexcept { return 0; }
        serving get_return_object() noexcept { return {this}; }
        std::suspend_always initial_suspend() const noexcept { return {}; }
        /// The last who holds the call destroys it. Going on from here is how a coroutine destroys itself.
        struct last_suspend {
            bool await_ready() const noexcept { return false; }
            COVEY_NOINLINE bool await_suspend(std::coroutine_handle<promise_type> self) const noexcept { return !self.promise().let_go(); }
            void await_resume() const noexcept {}
        };
        last_suspend final_suspend() const noexcept { return {}; }
        void return_void() const noexcept {}
        void unhandled_exception() const noexcept { std::terminate(); }  // everything is caught inside
    };
    promise_type* call;
};

inline std::coroutine_handle<> coroutine_of(served_call& call) noexcept {
    return std::coroutine_handle<serving::promise_type>::from_promise(static_cast<serving::promise_type&>(call));
}

struct own_call {
    served_call* m_call = nullptr;
    bool await_ready() const noexcept { return false; }
    bool await_suspend(std::coroutine_handle<serving::promise_type> self) noexcept {
        m_call = &self.promise();
        return false;
    }
    served_call& await_resume() const noexcept { return *m_call; }
};

inline serving serve_call(call_channel&, const wire::frame_header&, bytes_view, const task_context&, const function_entry& function,
                          const once_attempt&) {
    served_call& call = co_await own_call{};
    try {
        if (call.is_again()) {
            co_await call.reply_again();
        } else {
            co_await function.serve(call);
        }
    } catch (...) {
        call.fail();
    }
}

COVEY_INLINE task<void> function_run::run_coroutine(context& about) {
    untyped_task running = start(about);
    co_await std::move(running);
    finish();
}

COVEY_INLINE task<void> serve_run(served_call& call, owning_ptr<function_run> run, bytes_view arguments) {
    if (const std::shared_ptr<incoming_parts> parts = run->read(call, arguments)) {
        co_await parts->wait();
        parts->check();
        run->take(*parts);
    }
    if (call.has_to_wait()) co_await call.wait_for_place();
    co_await call.begin();
    if (run->is_coroutine()) {
        co_await run->run_coroutine(call.context());
    } else {
        run->run(call.context());
    }
    if (is_simulated()) [[unlikely]]
        co_await spend_simulated_time(&call.function());
    call.ran();
    while (!call.has_room()) co_await call.room();
    if (!run->has_large_result()) co_return call.reply(run.get());
    net::lent_parts lent;
    call.reply(run.get(), &lent);
    co_await call.sent(lent);
}

COVEY_INLINE void throw_takes_no_parts() { throw error(errc::bad_message, "unexpected out-of-band data in the arguments"); }

COVEY_INLINE std::string current_exception_type() noexcept {
    const std::type_info* type = abi::__cxa_current_exception_type();
    try {
        if (type != nullptr) throw;
    } catch (const received_exception& e) {
        type = e.exposed_type;
    } catch (...) {}
    try {
        return type != nullptr ? demangle(reported_type(*type).name()) : "unknown exception";
    } catch (const std::exception&) {
        return {};
    }
}

COVEY_INLINE const char* current_exception_text() noexcept {
    try {
        throw;
    } catch (const std::exception& e) {
        return e.what();
    } catch (...) {
        return "(not a std::exception)";
    }
}

}  // namespace detail

COVEY_INLINE served_call::served_call(call_channel& channel, const wire::frame_header& h, bytes_view arguments, const task_context& context,
                                      const function_entry& function, const detail::once_attempt& once)
    : m_channel(call_channel::of(channel.link())),
      m_slot(h.slot),
      m_generation(h.generation),
      m_is_told((h.flags & wire::call_told) != 0),
      m_outlives_link(m_is_told || (h.further & wire::call_outlives_link) != 0),
      m_priority(detail::priority_of(h)),
      m_arguments(arguments),
      m_once(once.entry),
      m_is_first(once.is_first),
      m_stop(once.is_first && !m_is_told ? once.entry->stop.get_token() : stop_token{}, *this),
      m_task(context),
      m_context(channel.link().peer(), channel.m_self, m_task, channel.link().remote_role()),
      m_function(function),
      m_begun(channel.link().last_heard()),
      m_times(channel.m_serving_timing.next(channel.m_records->serving.now())),
      m_bytes_in(wire::frame_header::bytes + wire::body_size(h)) {
    m_task.stop = m_stop.get_token();
    m_trace = channel.m_records->span_within(context.trace, channel.m_env);
    if (context.trace != nullptr) m_parent_span = context.trace->span;
    if (m_trace) m_task.trace = &m_trace;
    if (channel.m_records->keeps(m_trace)) m_worker = static_cast<std::uint8_t>(detail::thread_number());
    if (m_is_told && !function.is_control) m_channel->m_records->tells_received.fetch_add(1, std::memory_order_relaxed);
    m_channel->m_records->serving.begin();
}

COVEY_INLINE served_call::~served_call() {
    if (m_held != 0) m_channel->m_held.fetch_sub(m_held, std::memory_order_relaxed);
    detail::call_records& records = *m_channel->m_records;
    if (m_is_told && !m_function.is_control) records.tells_finished.fetch_add(1, std::memory_order_relaxed);
    if (m_on_peer_stop != nullptr) [[unlikely]] {
        m_on_peer_stop.reset();  // while the peer still waits for this call
        --records.detached_tells;
    }
    const bool is_kept = records.keeps(m_trace) && !m_is_returned;
    const time_point end = m_times != 0 || is_kept ? m_channel->m_env.now() : m_begun;
    if (!m_is_returned) records.counters.served(m_function, {m_how, end - m_begun, m_times, m_bytes_out, m_bytes_in});
    if (is_kept) {
        records.spans->add({.context = m_trace,
                            .parent = m_parent_span,
                            .function = &m_function,
                            .other = m_context.caller(),
                            .begin = m_begun,
                            .end = end,
                            .kind = span_kind::served,
                            .how = static_cast<std::uint8_t>(m_how),
                            .worker = m_worker});
    }
    m_stolen.reset();
    if (m_was_offered) records.asked_for.fetch_sub(1, std::memory_order_relaxed);
    records.serving.end();
}

COVEY_INLINE served_call& served_call::make(call_channel& channel, const wire::frame_header& h, bytes_view arguments,
                                            const task_context& context, const function_entry& function, const detail::once_attempt& once) {
    return *detail::serve_call(channel, h, arguments, context, function, once).call;
}

COVEY_INLINE void served_call::serve() { resume_work(detail::coroutine_of(*this)); }

COVEY_INLINE void served_call::holds(std::uint64_t bytes) noexcept {
    m_held = bytes;
    m_channel->m_held.fetch_add(bytes, std::memory_order_relaxed);
}

COVEY_INLINE void served_call::set_stolen(detail::owning_ptr<detail::stolen_call> stolen) noexcept {
    m_stolen = std::move(stolen);
    m_was_offered = true;
    m_task.scheduler = &m_channel->link().control();  // until it starts
    m_stolen->pending.caller = m_context.caller();
    m_channel->m_records->asked_for.fetch_add(1, std::memory_order_relaxed);
    if (m_bytes_apart != 0) m_channel->m_records->placement->expect(m_stolen->pending);
}

COVEY_INLINE task<void> served_call::wait_for_place() {
    if (!m_was_offered) {
        co_await m_place->wait();
        co_return;
    }
    detail::pending_call& pending = m_stolen->pending;
    if (pending.push && m_bytes_apart == 0) {
        // If this process was stopped, the cancellation has come with the call, and another worker must not start it meanwhile.
        struct after_read : std::suspend_always {
            call_channel* channel;
            void await_suspend(std::coroutine_handle<> self) const { channel->resume_after_read(self); }
        };
        co_await after_read{{}, m_channel.get()};
    }
    co_await pending.wait(m_task);
    if (pending.outcome != detail::pending_call::state::started) throw detail::call_returned(m_context.self());
    m_task.scheduler = m_channel->m_context.scheduler;
    m_task.ancestry.set_ticket(pending.ticket);
    if (pending.resources != nullptr) takes(std::move(pending.resources), true);
}

COVEY_INLINE void served_call::begin_urgent(std::coroutine_handle<> self) { m_channel->begin_urgent(self); }

COVEY_INLINE void served_call::has_begun(const detail::schedule_awaiter& after) {
    m_running.begin(m_channel->m_records->running, &m_function, m_task, {m_context.caller(), m_slot, m_generation}, m_was_offered);
    if (m_is_told) return after.m_context->enter();
    after.await_resume();
}

COVEY_INLINE bool served_call::has_room() const noexcept { return !m_channel->link().congested(); }

COVEY_INLINE bool served_call::wait_writable(std::coroutine_handle<> self) const {
    // A finished reply must not wait for a worker; a stream continues with user code.
    const bool is_finished = m_stage == stage::answering && m_credit == nullptr;
    return m_channel->link().wait_writable(self, is_finished ? m_task.scheduler->control() : *m_task.scheduler);
}

COVEY_INLINE bool served_call::is_sent(const net::lent_parts& parts) noexcept { return parts.values.bytes() == 0; }

COVEY_INLINE bool served_call::wait_sent(net::lent_parts& parts, std::coroutine_handle<> self) const {
    return m_channel->link().wait_sent(parts, self, m_task.scheduler->control());
}

COVEY_INLINE void served_call::reply(const detail::function_run* run, net::lent_parts* parts) {
    wire::frame_header h{.kind = wire::frame_kind::reply, .slot = m_slot, .generation = m_generation};
    // But the end of a stream comes after its items.
    if (m_priority == priority::high && m_credit == nullptr) h.flags = wire::urgent;
    // The slot is given back first: the caller may use it again as soon as it reads the reply.
    leave();
    if (m_is_told) return acknowledge(h.kind);
    if (m_once != nullptr) {
        byte_buffer body;
        if (run != nullptr) run->write(body, nullptr);
        return reply_once(h, body.view());
    }
    std::size_t bytes = 0;
    const auto encode = [&](byte_buffer& out) {
        const std::size_t before = out.size();
        if (run != nullptr) run->write(out, parts != nullptr ? &parts->values : nullptr);
        bytes = out.size() - before;
    };
    m_channel->link().send(h, encode, parts);
    m_bytes_out += wire::frame_header::bytes + bytes + (parts != nullptr ? parts->values.bytes() : 0);
}

COVEY_INLINE void served_call::reply_lazily() {
    if (m_is_told || m_once != nullptr) return reply(nullptr);
    const wire::frame_header h{.kind = wire::frame_kind::reply, .slot = m_slot, .generation = m_generation};
    leave();
    m_channel->link().send_lazily(h);
    m_bytes_out += wire::frame_header::bytes;
}

COVEY_INLINE void served_call::item(function_ref<void(byte_buffer&)> encode) {
    const wire::frame_header h{.kind = wire::frame_kind::item, .slot = m_slot, .generation = m_generation};
    m_stage = stage::answering;
    std::size_t bytes = 0;
    m_channel->link().send(h, [&](byte_buffer& out) {
        const std::size_t before = out.size();
        encode(out);
        bytes = out.size() - before;
        m_credit->spend(bytes);
    });
    m_bytes_out += wire::frame_header::bytes + bytes;
    m_stage = stage::running;
}

COVEY_INLINE void served_call::take_parts(std::shared_ptr<detail::incoming_parts> parts) {
    const wire::frame_header h{.flags = wire::of_argument, .slot = m_slot, .generation = m_generation};
    m_channel->find_incoming(h)->parts = std::move(parts);
    m_arguments = {};
}

COVEY_INLINE void served_call::stop() noexcept {
    m_stop.request_stop();
    // Who reads its stream need not run under its stop token.
    if ((m_argument_state.fetch_or(is_stopped, std::memory_order_acq_rel) & has_argument) != 0) m_argument->call_ended();
    release();
}

COVEY_INLINE void served_call::release() noexcept {
    if (let_go()) detail::coroutine_of(*this).destroy();
}

COVEY_INLINE void served_call::lose() noexcept {
    const bool goes_on = m_outlives_link ? detach() : m_once != nullptr && m_is_first;
    if (!goes_on) return stop();
    release();
}

COVEY_INLINE bool served_call::detach() noexcept {
    detail::call_records& records = *m_channel->m_records;
    if (++records.detached_tells <= detail::process_limits::queued_calls_max.get())
        m_on_peer_stop.reset(new (std::nothrow) stop_callback<stop_forwarder>(m_channel->m_context.stop, stop_forwarder{&m_stop}));
    if (m_on_peer_stop != nullptr) return true;
    --records.detached_tells;
    m_channel->told_failed("a function", {}, "too many one-way calls of closed links are unfinished; raise queued_calls_max");
    return false;
}

COVEY_INLINE void served_call::reply_once(const wire::frame_header& h, bytes_view body) {
    // One that is too large is refused by the link, and that is the answer.
    if (body.size() <= m_channel->link().remote().message_limit()) m_channel->m_records->once.end(*m_once, h.kind, body);
    m_bytes_out = wire::frame_header::bytes + body.size();
    m_channel->link().send(h, body);
}

COVEY_INLINE void served_call::acknowledge(wire::frame_kind how) noexcept {
    if (m_once != nullptr && m_is_first) m_channel->m_records->once.end(*m_once, how, {});
    m_bytes_out = m_channel->acknowledge(m_slot, m_generation);
}

COVEY_INLINE task<void> served_call::reply_again() {
    if (m_is_told) {
        leave();
        co_return acknowledge(wire::frame_kind::reply);
    }
    co_await begin();
    co_await m_once->ended.wait();
    ran();
    while (!has_room()) co_await room();
    if (!m_once->is_kept)
        throw error(errc::message_too_large, "the at-most-once call ran, but its result was too large to keep for a retry" +
                                                 detail::process_limits::once_reply_bytes_max.hint());
    const wire::frame_header h{.kind = m_once->kind, .slot = m_slot, .generation = m_generation};
    leave();
    m_bytes_out = wire::frame_header::bytes + m_once->body.size();
    m_how = h.kind == wire::frame_kind::reply ? call_counts::value : call_counts::exception;
    m_channel->link().send(h, m_once->body.view());
}

COVEY_INLINE void served_call::leave() noexcept {
    if (std::exchange(m_left, true)) return;
    if (m_held != 0) m_channel->m_held.fetch_sub(std::exchange(m_held, 0), std::memory_order_relaxed);
    m_stolen.reset();
    if (m_channel->m_serving.leave(m_slot)) m_holders.store(1, std::memory_order_relaxed);
    if (m_argument != nullptr) m_argument->call_ended();
}

COVEY_INLINE void served_call::fail() noexcept {
    leave();
    const auto answer = [this](failure_kind kind, errc code, std::string_view type, std::string_view text) {
        m_how = kind == failure_kind::stopped     ? call_counts::stopped
                : kind == failure_kind::exception ? call_counts::exception
                                                  : static_cast<std::size_t>(code);
        if (kind == failure_kind::exception || kind == failure_kind::library)
            detail::failed_calls::note(m_function, detail::message_of_record(text));
        if (m_is_told) {
            if (kind != failure_kind::stopped) m_channel->told_failed(m_function.readable_name(), type, detail::message_of_record(text));
            return acknowledge(wire::frame_kind::failure);
        }
        if (m_once != nullptr && m_is_first) {
            byte_buffer body;
            call_channel::append_failure(body, kind, code, type, text, m_channel->link().remote().body_bytes_max);
            m_channel->m_records->once.end(*m_once, wire::frame_kind::failure, body.view());
        }
        m_bytes_out += m_channel->send_failure(m_slot, m_generation, kind, code, type, text);
    };
    try {
        throw;
    } catch (const stopped&) {
        answer(failure_kind::stopped, {}, {}, {});
    } catch (const detail::refusal& e) {
        answer(failure_kind::library, static_cast<errc>(e.code().value()), {}, e.what());
    } catch (const error& e) {
        if (m_stage == stage::decoding && dynamic_cast<const detail::call_returned*>(&e) != nullptr) {
            answer(failure_kind::returned, errc::overloaded, {}, {});
            m_is_returned = true;
        } else if (m_stage == stage::running) {
            answer(failure_kind::exception, {}, "covey::error", detail::error_record(e.what(), e.code()));
        } else {
            answer(failure_kind::library, static_cast<errc>(e.code().value()), {}, e.what());
        }
    } catch (const detail::carried_exception& e) {
        answer(failure_kind::exception, {}, e.type(), e.record());
    } catch (...) {
        answer(failure_kind::exception, {}, detail::current_exception_type(), detail::current_exception_record());
    }
}

}  // namespace covey
