// async_run: runs a task on a peer as an Asio operation. Optional: covey.hpp does not include it.
#pragma once

#include <covey/peer.hpp>

#include <asio/associated_cancellation_slot.hpp>
#include <asio/associated_executor.hpp>
#include <asio/async_result.hpp>
#include <asio/dispatch.hpp>
#include <asio/error.hpp>
#include <asio/execution/outstanding_work.hpp>
#include <asio/post.hpp>
#include <asio/prefer.hpp>

#include <exception>
#include <memory>
#include <optional>
#include <system_error>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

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
template <class T, class Handler, class Executor>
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
        done.failure = std::make_exception_ptr(std::system_error(asio::error::operation_aborted));
    } catch (...) {
        done.failure = std::current_exception();
    }
    work = {};
    stop->leave_parent();  // the cancellation slot may keep the source longer than the peer lives
    asio::dispatch(executor, std::move(done));
}
#pragma GCC diagnostic pop

struct start_async_run {
    peer* self;

    template <class Handler, class T>
    void operator()(Handler handler, task<T> work) const {
        auto executor = asio::prefer(asio::get_associated_executor(handler), asio::execution::outstanding_work.tracked);
        auto slot = asio::get_associated_cancellation_slot(handler);
        async_completion<T, Handler> done(std::move(handler));
        const service_host::shutdown_guard is_open(self->services());
        if (!is_open) {
            done.failure = std::make_exception_ptr(error(errc::shut_down, "async_run: the peer has left; start the task before leave()"));
            asio::post(executor, std::move(done));
            return;
        }
        auto stop = std::make_shared<stop_source>(self->root_context().stop);
        if (slot.is_connected()) {
            slot.assign([stop](asio::cancellation_type how) {
                // NOLINTNEXTLINE(performance-unnecessary-copy-initialization): completing may clear the slot
                const std::shared_ptr<stop_source> kept = stop;
                if ((how & asio::cancellation_type::terminal) != asio::cancellation_type::none) kept->request_stop();
            });
        }
        self->services().spawn(detail::run_and_complete(std::move(work), std::move(stop), std::move(done), std::move(executor)));
    }
};

}  // namespace detail

/// Runs a task on a peer and completes an Asio token: `int n = co_await async_run(self, remote(f, 21), asio::use_awaitable);`
///
/// The completion signature is `void(std::exception_ptr, T)`, without T for void, and with `std::optional<T>` if T has no default
/// constructor. The handler runs on its associated executor, which is kept from running out of work and must outlive the operation.
/// A handler without one runs on a worker of the peer. Terminal cancellation and the peer's shutdown ask the task to stop, and a
/// stopped task completes with a std::system_error of `asio::error::operation_aborted`. Thread-safe.
template <class T, class Token>
    requires(!std::is_reference_v<T>)
auto async_run(peer& self, task<T> work, Token token) {
    return asio::async_initiate<Token, detail::async_signature<T>>(detail::start_async_run{&self}, token, std::move(work));
}

}  // namespace covey
