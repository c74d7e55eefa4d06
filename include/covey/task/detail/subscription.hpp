// Streams of events that may be destroyed while another coroutine awaits them.
#pragma once

#include <covey/task/detail/unless_stopped.hpp>
#include <covey/task/stop.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>

#include <concepts>
#include <memory>
#include <optional>
#include <utility>

namespace covey::detail {

template <std::movable T>
task<std::optional<T>> next_event(stream<T>* events) {
    co_return co_await events->next();
}

template <std::movable T>
task<std::optional<T>> next_event_unless_closed(stream<T>* events, stop_token closed) {
    task_context context = co_await get_context();
    stop_source either(context.stop);
    const auto forward = [source = &either]() noexcept { source->request_stop(); };
    const stop_callback on_close(closed, forward);
    context.stop = either.get_token();
    task<std::optional<T>> next = next_event(events);
    try {
        co_return co_await with_context(next, context);
    } catch (const stopped&) {
        if (!closed.stop_requested()) throw;
    }
    co_return std::nullopt;
}

template <std::movable T>
stream<T> forward_events(stream<T> events, std::unique_ptr<stream_sharing> sharing) {
    for (;;) {
        std::optional<std::optional<T>> event = co_await unless_stopped(next_event_unless_closed(&events, sharing->closed.get_token()));
        if (!event) {
            co_yield interruption<T>();
            continue;
        }
        if (!*event || sharing->closed.stop_requested()) co_return;
        co_yield std::move(**event);
    }
}

/// Returns a stream of the same events whose destruction ends a pending next() with std::nullopt. The body of `events` outlives the
/// result until then, so it must own everything that it uses.
template <std::movable T>
stream<T> subscription(stream<T> events) {
    auto sharing = std::make_unique<stream_sharing>();
    stream_sharing& state = *sharing;
    stream<T> result = forward_events(std::move(events), std::move(sharing));
    stream_promise<T>::of(result).share(state);
    return result;
}

}  // namespace covey::detail
