// The typed ends of a method that returns a stream.
#pragma once

#include <covey/actor/detail/method.hpp>
#include <covey/actor/detail/method_stream.hpp>
#include <covey/actor/detail/named_call.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/timeout.hpp>

#include <memory>
#include <optional>
#include <utility>

namespace covey::detail {

/// Applies one time limit to a whole stream, counted from its first `next()`.
template <class T>
stream<T> with_time_limit(stream<T> items, duration limit) {
    const scheduler* const clock = calls_of(co_await get_context()).root_context().scheduler;
    const time_point end = after(clock->now(), limit);
    for (;;) {
        const duration left = end - clock->now();
        if (left <= duration::zero()) throw error(errc::timed_out, "an actor's stream did not end within its deadline");
        std::optional<T> item = co_await timeout(next_of(items), left);
        if (!item) co_return;
        co_yield std::move(*item);
    }
}

template <class Actor, auto M>
class streaming_method final : public method_stream {
    using method = method_of<decltype(M)>;
    using values = typename method::values;
    using item = typename method::signature::item;
    /// The first message is empty and confirms that the stream is open.
    using message = std::optional<item>;
    using pointer = std::shared_ptr<streaming_method>;

public:
    static stream<item> read_local(std::shared_ptr<actor_state> at, values arguments) {
        const pointer self = make(std::move(arguments));
        return items_of(produce(self, open(self, std::move(at))));
    }

    static stream<item> read_remote(std::shared_ptr<object_state> handle, call_options options, values arguments) {
        if (handle == nullptr) throw error(errc::bad_argument, "empty actor handle: it was default-constructed, released or moved from");
        options.target = id_of(*handle).owner;
        const task_context& reader = co_await get_context();
        const numbered_actor callee{id_of(*handle).number, reader.turn};  // nvcc passes the wrong type to Clang for a temporary
        stream<item> items = items_of(request(options, callee, std::move(arguments)));
        while (std::optional<item> each = co_await items.next()) co_yield std::move(*each);
    }

    static stream<item> read_named(named_call unstarted, values arguments) {
        const task_context& reader = co_await get_context();
        const peer_id here = calls_of(reader).self();
        stream<message> messages;
        named_call call = std::move(unstarted);  // a failure frees its place in the order, even if the reader keeps the stream
        for (;;) {
            const call_options each = co_await call.next();
            if (each.target == here) {
                const pointer self = make(copied_or_moved(arguments, true));
                messages = produce(self, call.limit(open(self, call.travelling(reader.turn), here, true), each.deadline));
            } else {
                messages = request(each, call.travelling(reader.turn), copied_or_moved(arguments, true));
            }
            try {
                static_cast<void>(co_await messages.next());
                break;
            } catch (const error& e) {
                if (!wire::copyable<values>) call.throw_if_replaced(e);
                const bool may_have_run = e.code() != errc::actor_lost && e.code() != errc::name_taken && !has_not_run.contains(e.code());
                if (!wire::copyable<values> || (may_have_run && !method::template is_const<Actor, M> && !each.idempotent)) throw;
                call.failed(e);
            }
            messages = {};  // an attempt that was never sent holds back the next one
        }
        call.is_answered();
        stream<item> items = items_of(std::move(messages));
        while (std::optional<item> each = co_await items.next()) co_yield std::move(*each);
    }

    /// What other peers call.
    static stream<message> serve(context& about, const actor_call& sent, values arguments) {
        const pointer self = make(std::move(arguments));
        return produce(self, open(self, std::move(sent.mine()), about.caller(), false));
    }

private:
    explicit streaming_method(values arguments)
        : method_stream(typeid(Actor), method::template is_const<Actor, M>, runs_beside<Actor, M>), m_arguments(std::move(arguments)) {}

    static pointer make(values arguments) { return pointer(new streaming_method(std::move(arguments)), &release); }
    static stream<message> request(const call_options& options, actor_call call, values arguments) {
        return attached_stream(options, fn<&serve>, std::move(call), std::move(arguments));
    }
    static stream<message> produce(pointer shared, task<void> opening) {
        const pointer self = std::move(shared);  // released at the end, even if the reader keeps the stream
        wire::detail::unshare_each(self->m_arguments);
        const task_context& reader = co_await get_context();
        if (!method::template is_const<Actor, M> && is_guarded(reader)) co_await permit_effect();
        co_await without_result(std::move(opening));
        do {
            co_yield std::move(self->m_item);
            co_await self->step();
        } while (self->m_item);
    }
    static stream<item> items_of(stream<message> messages) {
        while (std::optional<message> each = co_await messages.next()) {
            if (*each) co_yield std::move(**each);
        }
    }

    task<void> advance(void* instance, context* about) override {
        if (!m_body) m_body.emplace(method::calls::invoke(method::template describe<Actor, M>(), instance, *about, m_arguments));
        stream<item> running = std::move(*m_body);  // a peer that is destroyed without draining must not destroy it
        m_item = co_await running.next();
        m_body = std::move(running);
        if (m_item) wire::detail::unshare(*m_item);
    }
    void destroy_body() noexcept override { m_body.reset(); }

    values m_arguments;
    std::optional<stream<item>> m_body;
    message m_item;
};

}  // namespace covey::detail
