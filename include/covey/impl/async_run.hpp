// Runs a task as an operation of standalone Asio or Boost.Asio. The parameter `Asio` names the library's functions.
#pragma once

#include <covey/peer.hpp>

#include <exception>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

namespace covey::detail {

/// A handler receives a value even after a failure.
template <class T>
using async_value = std::conditional_t<std::is_default_constructible_v<value_or_monostate<T>>, value_or_monostate<T>, std::optional<T>>;
template <class T>
using async_signature = std::conditional_t<std::is_void_v<T>, void(std::exception_ptr), void(std::exception_ptr, async_value<T>)>;

/// A handler with its arguments.
template <class T, class Handler>
struct async_completion {
    explicit async_completion(Handler to) : handler(std::move(to)) {}

    void operator()() {
        if constexpr (std::is_void_v<T>) {
            std::move(handler)(std::move(failure));
        } else {
            std::move(handler)(std::move(failure), std::move(value));
        }
    }

    Handler handler;
    std::exception_ptr failure;
    async_value<T> value{};
};

// GCC warns when the frame of a coroutine in a header holds a type without linkage, such as the caller's lambda.
#pragma GCC diagnostic push
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wsubobject-linkage"
#endif
template <class Asio, class T, class Handler, class Executor>
task<void> run_and_complete(task<T> work, std::shared_ptr<stop_source> stop, async_completion<T, Handler> done, Executor executor) {
    task_context context = co_await get_context();
    context.stop = stop->get_token();
    try {
        if constexpr (std::is_void_v<T>) {
            co_await with_context(work, context);
        } else {
            done.value = co_await with_context(work, context);
        }
    } catch (const stopped&) {
        done.failure = Asio::aborted();
    } catch (...) {
        done.failure = std::current_exception();
    }
    work = {};
    stop->leave_parent();  // the cancellation slot may keep the source longer than the peer lives
    Asio::dispatch(executor, std::move(done));
}
#pragma GCC diagnostic pop

template <class Asio>
struct start_async_run {
    peer* self;

    template <class Handler, class T>
    void operator()(Handler handler, task<T> work) const {
        auto executor = Asio::tracked_executor(handler);
        auto slot = Asio::slot(handler);
        async_completion<T, Handler> done(std::move(handler));
        const service_host::shutdown_guard is_open(self->services());
        if (!is_open) {
            done.failure = std::make_exception_ptr(error(errc::shut_down, "async_run: the peer has left; start the task before leave()"));
            Asio::post(executor, std::move(done));
            return;
        }
        auto stop = std::make_shared<stop_source>(self->root_context().stop);
        if (slot.is_connected()) {
            slot.assign([stop](auto how) {
                // NOLINTNEXTLINE(performance-unnecessary-copy-initialization): completing may clear the slot
                const std::shared_ptr<stop_source> kept = stop;
                if ((how & decltype(how)::terminal) != decltype(how)::none) kept->request_stop();
            });
        }
        self->services().spawn(detail::run_and_complete<Asio>(std::move(work), std::move(stop), std::move(done), std::move(executor)));
    }
};

}  // namespace covey::detail
