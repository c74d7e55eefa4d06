// async_run: runs a task on a peer as an Asio operation. Optional: covey.hpp does not include it.
#pragma once

#include <covey/impl/async_run.hpp>

#include <asio/associated_cancellation_slot.hpp>
#include <asio/associated_executor.hpp>
#include <asio/async_result.hpp>
#include <asio/dispatch.hpp>
#include <asio/error.hpp>
#include <asio/execution/outstanding_work.hpp>
#include <asio/post.hpp>
#include <asio/prefer.hpp>

#include <exception>
#include <system_error>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

struct standalone_asio {
    static std::exception_ptr aborted() { return std::make_exception_ptr(std::system_error(asio::error::operation_aborted)); }
    static auto tracked_executor(const auto& handler) {
        return asio::prefer(asio::get_associated_executor(handler), asio::execution::outstanding_work.tracked);
    }
    static auto slot(const auto& handler) { return asio::get_associated_cancellation_slot(handler); }
    static void dispatch(const auto& executor, auto done) { asio::dispatch(executor, std::move(done)); }
    static void post(const auto& executor, auto done) { asio::post(executor, std::move(done)); }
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
    return asio::async_initiate<Token, detail::async_signature<T>>(detail::start_async_run<detail::standalone_asio>{&self}, token,
                                                                   std::move(work));
}

}  // namespace covey
