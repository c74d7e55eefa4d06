// The stream at the caller's that a called function's stream comes out of.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/argument_stream.hpp>
#include <covey/call/detail/boxed.hpp>
#include <covey/call/detail/call_parts.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/incoming_stream.hpp>
#include <covey/call/detail/local_call.hpp>
#include <covey/call/detail/order_gate.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/options.hpp>
#include <covey/call/service.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/timeout.hpp>
#include <covey/wire/detail/unshare.hpp>

#include <new>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>

namespace covey::detail {

/// A call that gives a stream, typed.
template <class Signature, class F>
class stream_call final : public incoming_stream {
public:
    stream_call(const function_entry& entry, F f, typename Signature::values arguments, const call_terms& terms,
                const task_context& context)
        : incoming_stream(entry, terms, context), m_entry(entry), m_f(std::move(f)), m_arguments(std::move(arguments)) {}

    /// Writes its argument. Once, after it was opened.
    template <class T>
    void write(call_service& service, std::shared_ptr<call_channel> channel, covey::stream<T> from) {
        const task_context context = begin_writer();
        try {
            service.run_detached(written_by(channel, std::move(from)), context);
        } catch (const std::bad_alloc&) {
            writer_ended(std::current_exception(), *channel);
        }
    }

private:
    argument_gate* argument() noexcept override {
        if constexpr (Signature::reads_stream) return &m_gate;
        return nullptr;
    }
    void encode_arguments(byte_buffer& out) const override { encode_call(out, m_entry, m_f, m_arguments); }
    std::uint8_t unused_optionals() const noexcept override { return Signature::unused_optionals(m_arguments); }
    void on_sent() noexcept override {
        order_gate* order = nullptr;
        if constexpr (has_order_gate<typename Signature::values>) order = std::get<0>(m_arguments).gate();
        if (order != nullptr) order->on_sent();
    }

    /// Throws nothing. This call may be gone at its end, and with it the trace and the stop source of what it runs under, so nothing
    /// is awaited there any more.
    template <class T>
    task<void> written_by(std::shared_ptr<call_channel> channel, covey::stream<T> from) {
        std::exception_ptr why;
        try {
            co_await feed(channel, m_gate, from);
        } catch (...) {
            // Whatever it was, a call that has ended is not ended once more.
            why = std::current_exception();
        }
        from = {};
        writer_ended(std::move(why), *channel);
    }

    std::conditional_t<Signature::reads_stream, argument_gate, std::monostate> m_gate;
    const function_entry& m_entry;
    const F m_f;
    const typename Signature::values m_arguments;
};

template <class T>
task<std::optional<T>> next_of(stream<T>& s) {
    co_return co_await s.next();
}

/// On this very peer: nothing is serialised, but errors look as they would from another peer.
template <class Signature, class F>
stream<typename Signature::item> stream_here(call_service& service, const function_entry& entry, boxed<F> f,
                                             typename Signature::values arguments, call_terms terms) {
    using item = typename Signature::item;
    wire::detail::unshare_each(arguments);
    // Who reads may change, so what the function asks about its call is none of theirs. Its stop never fires: who leaves destroys this.
    task_context own = co_await get_context();
    stop_source nobody_stops;
    own.stop = nobody_stops.get_token();
    const time_point deadline = own.deadline = terms.deadline;
    local_call call(service, entry, own);
    call.ended(call_counts::stopped);  // unless it comes to its end
    call.start();
    context ctx(service.self(), service.self(), call.task());
    if (terms.taken != nullptr) call.hold(*terms.taken);
    ctx.use(std::move(terms.taken));
    task_context reading;
    own_writer writer;
    if constexpr (Signature::reads_stream) {
        auto& written = std::get<Signature::stream_place()>(arguments);
        written = writer.begin(std::move(written));
    }
    std::optional<stream<item>> items;
    const auto throw_late = [&call, &service, &entry] {
        call.ended(static_cast<std::size_t>(errc::timed_out));
        throw_stream_timed_out(entry, service.self());
    };
    for (;;) {
        std::optional<item> each;
        std::string type;
        std::string text;
        std::exception_ptr failure;  // that it was stopped
        const duration left = deadline == never ? duration::max() : deadline - service.env().now();
        if (left <= duration::zero()) throw_late();
        bool is_late = false;
        try {
            if (!items) items.emplace(Signature::invoke(f.value, ctx, arguments));

            reading = co_await get_context();
            reading.trace = call.task().trace;
            reading.ancestry = call.task().ancestry;
            reading.deadline = std::min(reading.deadline, deadline);
            task<std::optional<item>> next = next_of(*items);
            if (deadline != never) next = timeout(std::move(next), left);
            each = co_await with_context(next, reading);
            is_late = deadline != never && service.env().now() >= deadline;
        } catch (const stopped&) {
            failure = std::current_exception();
        } catch (const std::exception&) {
            is_late = deadline != never && service.env().now() >= deadline;
            type = current_exception_type();
            text = current_exception_record();
        } catch (...) {
            type = current_exception_type();
            text = "(not a std::exception)";
        }
        if (is_late) throw_late();
        if (const std::exception_ptr why = writer.thrown()) {
            call.ended(why);
            std::rethrow_exception(why);
        }
        if (failure) std::rethrow_exception(failure);
        if (!type.empty()) {
            call.ended(call_counts::exception);
            throw_remote(type, text, service.self());
        }
        if (!each) {
            call.ended(call_counts::value);
            co_return;
        }
        wire::detail::unshare(*each);
        co_yield std::move(*each);
    }
}

template <class Signature, class F>
stream<typename Signature::item> remote_stream_call(call_options options, request_ptr what, const function_entry& entry, boxed<F> f,
                                                    typename Signature::values arguments) {
    using item = typename Signature::item;
    const task_context& context = co_await get_context();  // of the first to read; not looked at afterwards
    single_start call(context, options, what.get(), entry, locality_of(arguments));
    if (call.terms.needs != nullptr || !call.target) co_await call.take_place();
    if (call.target == call.service.self()) {
        stream<item> here = stream_here<Signature>(call.service, entry, f, std::move(arguments), call.terms);
        while (std::optional<item> each = co_await here.next()) {
            co_yield std::move(*each);
        }
        co_return;
    }
    std::shared_ptr<call_channel> channel = co_await call.service.connect(call.target, call.terms.deadline, entry);
    std::unique_ptr<stream_call<Signature, F>, incoming_stream::close> items;
    if constexpr (Signature::reads_stream) {
        auto written = std::move(std::get<Signature::stream_place()>(arguments));
        auto* const both_ways = new stream_call<Signature, F>(entry, std::move(f.value), std::move(arguments), call.terms, context);
        items.reset(both_ways);
        items->open(channel);
        both_ways->write(call.service, channel, std::move(written));
    } else {
        items.reset(new stream_call<Signature, F>(entry, std::move(f.value), std::move(arguments), call.terms, context));
        items->open(channel);
    }
    for (;;) {
        if (!items->has_item()) co_await items->arrival();
        const std::optional<bytes_view> body = items->front();
        if (!body) co_return;
        item each = wire::make_placeholder<item>();
        wire::decode_into(*body, each);
        const item_queue::grant again = items->consumed();
        if (again.credit.items != 0) {
            if (is_congested(*channel)) co_await wait_to_grant(channel, items->items());
            items->grant(again);
        }
        co_yield std::move(each);
    }
}

}  // namespace covey::detail
