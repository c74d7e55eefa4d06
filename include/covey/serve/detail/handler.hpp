// The typed end of a request on the instance's peer.
#pragma once

#include <covey/core/error.hpp>
#include <covey/serve/detail/instance.hpp>
#include <covey/serve/detail/method.hpp>
#include <covey/serve/detail/wait.hpp>

#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace covey::serve::detail {

template <class T, auto M>
struct batch_item_of : batch_item {
    using input_type = std::tuple_element_t<0, typename method<T, M>::arguments>;
    using output_type = typename method<T, M>::value;

    explicit batch_item_of(input_type value) : input(std::move(value)) {}

    static task<void> run(model* any, context* about, batch_view batch) {
        std::vector<input_type> inputs;
        inputs.reserve(batch.size());
        for (const auto& each : batch) inputs.push_back(std::move(of(*each).input));
        typename declared<M>::value results;
        try {
            auto running = as_task([&] { return invoke_method<T, M>(*any, *about, std::as_const(inputs)); });
            results = co_await std::move(running);
        } catch (...) {
            for (std::size_t i = 0; i < batch.size(); ++i) of(*batch[i]).input = std::move(inputs[i]);
            throw;
        }
        for (std::size_t i = 0; i < batch.size(); ++i) {
            if (results.size() == batch.size()) {
                of(*batch[i]).set(std::move(results[i]));
            } else {
                const std::string counts = std::to_string(results.size()) + " results for " + std::to_string(batch.size()) + " inputs";
                batch[i]->failure = std::make_exception_ptr(
                    basic_error<std::length_error>("a batched method returned " + counts + "; return one for each"));
            }
        }
    }

    input_type input;
    decltype(reply_of<T, M>::value) output;

private:
    static batch_item_of& of(batch_item& any) noexcept { return static_cast<batch_item_of&>(any); }
    template <class Result>
    void set(Result value) {
        try {
            if constexpr (std::is_void_v<output_type>) {
                value.value();
                output = true;
            } else if constexpr (std::is_same_v<Result, result<output_type>>) {
                output.emplace(std::move(value).value());
            } else {
                output.emplace(std::move(value));
            }
        } catch (...) {
            failure = std::current_exception();
        }
    }
};

template <class T, auto M>
task<reply_of<T, M>> handle_call(context* about, request_header header, typename method<T, M>::arguments values) {
    const task_context& here = co_await get_context();
    admission slot(here, header, *about);
    if (slot.outcome() == verdict::busy) co_await slot.wait(header.max_wait);
    reply_of<T, M> out;
    out.outcome = slot.outcome();
    if (out.outcome != verdict::accepted) co_return out;
    async_mutex::guard turn;
    const bool needs_turn = batched_method<T, M> ? header.runs_alone : !concurrent_method<T, M>;
    if (needs_turn) turn = co_await slot->lock_unless_closing();
    try {
        if (needs_turn && !turn) {
            out.outcome = verdict::closed;
        } else if (slot.is_abandoned(*about)) {
            out.outcome = verdict::busy;
        } else if constexpr (batched_method<T, M>) {
            const auto item = std::make_shared<batch_item_of<T, M>>(std::get<0>(std::move(values)));
            item->deadline = about->deadline();
            item->header = header;
            if (header.runs_alone) {
                const std::shared_ptr<batch_item> only = item;
                co_await slot->until_expiry(batch_item_of<T, M>::run(&slot->object(), about, batch_view(&only, 1)));
                if (item->failure) std::rethrow_exception(item->failure);
            } else {
                co_await slot->run_batched(&batch_item_of<T, M>::run, item);
            }
            out.value = std::move(item->output);
            if (!out.value) out.outcome = verdict::busy;
        } else {
            auto running = as_task([&] { return apply_method<T, M>(slot->object(), *about, values); });
            if constexpr (method<T, M>::is_task) running = slot->until_expiry(std::move(running));
            if constexpr (std::is_void_v<typename method<T, M>::value>) {
                co_await std::move(running);
            } else {
                out.value.emplace(co_await std::move(running));
            }
        }
    } catch (const std::exception& e) {
        if (!is_forwarded(e)) throw;
        out.forwarded = captured_error::current(about->self());
    }
    co_return out;
}

template <class Item>
task<std::optional<Item>> next_item(stream<Item>* items) {
    co_return co_await items->next();
}

/// The state of a streaming request. It can outlive the call, so the method gets a context of its own.
template <class T, auto M>
struct open_stream {
    open_stream(const task_context& here, const request_header& header, context& about, typename method<T, M>::arguments given)
        : trace(about.trace()),
          limits{.stop = stop.get_token(), .deadline = about.deadline(), .peer = here.peer, .trace = &trace},
          own(about.caller(), about.self(), limits, about.caller_role()),
          slot(here, header, own),
          values(std::move(given)) {}

    /// The locals of an unfinished method are user code, so they are destroyed on a worker and with exclusive access.
    struct deleter {
        void operator()(open_stream* raw) const noexcept {
            std::unique_ptr<open_stream> self(raw);
            if (!self->is_suspended) return;
            self->stop.request_stop();
            service_host& host = self->slot->host();
            if (!host.calls().is_closed()) host.spawn(shield(abandon(std::move(self))));
        }
    };
    static task<void> abandon(std::unique_ptr<open_stream> self) {
        async_mutex::guard turn;
        if constexpr (!concurrent_method<T, M>) turn = co_await self->slot->lock();
        self->body = {};
        co_return;
    }

    stop_source stop;
    trace_context trace;
    task_context limits;
    context own;
    admission slot;
    typename method<T, M>::arguments values;
    stream<typename method<T, M>::value> body;
    bool is_suspended = false;
};

template <class T, auto M>
stream<reply_of<T, M>> handle_stream(context* about, request_header header, typename method<T, M>::arguments values) {
    using state = open_stream<T, M>;
    const task_context& here = co_await get_context();
    const std::unique_ptr<state, typename state::deleter> self(new state(here, header, *about, std::move(values)));
    const stop_callback forward_stop(about->stop_token(), [source = &self->stop] { source->request_stop(); });
    admission& slot = self->slot;
    if (slot.outcome() == verdict::busy) co_await slot.wait(header.max_wait);
    reply_of<T, M> next;
    next.outcome = slot.outcome();
    while (next.outcome == verdict::accepted) {
        async_mutex::guard turn;
        if constexpr (!concurrent_method<T, M>) {
            task<async_mutex::guard> locking = self->is_suspended ? slot->lock() : slot->lock_unless_closing();
            turn = co_await std::move(locking);
            if (!turn) {
                next.outcome = verdict::closed;
                break;
            }
        }
        if (!self->is_suspended) {
            if (slot.is_abandoned(*about)) {
                next.outcome = verdict::busy;
                break;
            }
            self->body = apply_method<T, M>(slot->object(), self->own, self->values);
            self->is_suspended = true;
        }
        try {
            next.value = co_await slot->until_expiry(next_item(&self->body));
        } catch (const std::exception& e) {
            if (!is_forwarded(e)) throw;
            next.value.reset();
            next.forwarded = captured_error::current(about->self());
            break;
        }
        self->is_suspended = next.value.has_value();
        if (!self->is_suspended) co_return;
        turn.unlock();
        co_yield std::move(next);
    }
    co_yield std::move(next);
}

/// What routers call. Statistics and crash reports show it under M's name.
template <class T, auto M>
struct serve_method {
    using result_type = std::conditional_t<method<T, M>::is_stream, stream<reply_of<T, M>>, task<reply_of<T, M>>>;
    static result_type handle(context& about, request_header header, typename method<T, M>::arguments values) {
        if constexpr (method<T, M>::is_stream) {
            return handle_stream<T, M>(&about, header, std::move(values));
        } else {
            return handle_call<T, M>(&about, header, std::move(values));
        }
    }
};

}  // namespace covey::serve::detail
