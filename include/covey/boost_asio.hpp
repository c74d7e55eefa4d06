// async_run and use_task for Boost.Asio. Optional: covey.hpp does not include it.
#pragma once

#include <covey/impl/async_run.hpp>
#include <covey/sched/detail/asio_token.hpp>
#include <covey/task/event.hpp>
#include <covey/task/shield.hpp>

#include <boost/asio/associated_cancellation_slot.hpp>
#include <boost/asio/associated_executor.hpp>
#include <boost/asio/async_result.hpp>
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/bind_executor.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <boost/asio/dispatch.hpp>
#include <boost/asio/error.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/strand.hpp>
#include <boost/system/system_error.hpp>

#include <exception>
#include <memory>
#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

struct of_boost_asio {
    static std::exception_ptr aborted() {
        return std::make_exception_ptr(boost::system::system_error(boost::asio::error::operation_aborted));
    }
    static auto tracked_executor(const auto& handler) {
        return boost::asio::prefer(boost::asio::get_associated_executor(handler), boost::asio::execution::outstanding_work.tracked);
    }
    static auto slot(const auto& handler) { return boost::asio::get_associated_cancellation_slot(handler); }
    static void dispatch(const auto& executor, auto done) { boost::asio::dispatch(executor, std::move(done)); }
    static void post(const auto& executor, auto done) { boost::asio::post(executor, std::move(done)); }
};

template <class... Results>
inline constexpr bool starts_with_error<boost::system::error_code, Results...> = true;

/// Drops the error code or exception from what an operation has completed with.
template <class... Results>
auto values_of_operation(std::tuple<Results...>& results, stop_token stop) {
    if constexpr (starts_with_error<Results...>) {
        return std::apply(
            [stop]<class Error>(const Error& why, auto&... values) {
                if constexpr (std::is_same_v<Error, std::exception_ptr>) {
                    if (why) std::rethrow_exception(why);
                } else {
                    if (why == boost::system::error_code(boost::asio::error::operation_aborted) && stop.stop_requested()) throw stopped{};
                    if (why) throw boost::system::system_error(why);
                }
                return detail::operation_values(values...);
            },
            results);
    } else {
        return std::apply([](auto&... values) { return detail::operation_values(values...); }, results);
    }
}

template <class... Results>
struct boost_operation {
    boost::asio::cancellation_signal signal;
    std::optional<std::tuple<Results...>> results;
    std::exception_ptr failure;
    event ended;
};

/// Held by each handler of an operation. So the wait also ends if a destroyed io_context drops them.
template <class Strand>
struct pending_operation {
    pending_operation(Strand on, std::shared_ptr<event> at_end) : strand(std::move(on)), ended(std::move(at_end)) {}
    pending_operation(const pending_operation&) = delete;
    pending_operation& operator=(const pending_operation&) = delete;
    ~pending_operation() { ended->set(); }

    Strand strand;
    std::shared_ptr<event> ended;
};

// GCC warns when the frame of a coroutine in a header holds a type without linkage, such as the caller's lambda.
#pragma GCC diagnostic push
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wsubobject-linkage"
#endif
/// A cancellation slot is not thread-safe. So the start, the steps and the cancellation share a strand of the I/O object's executor.
template <class... Results, class Initiation, class... Args>
auto await_boost_operation(Initiation initiation, Args... args)
    -> task<decltype(detail::values_of_operation(std::declval<std::tuple<Results...>&>(), {}))> {
    const stop_token stop = co_await get_stop_token();
    if (stop.stop_requested()) throw stopped{};
    const auto operation = std::make_shared<boost_operation<Results...>>();
    const auto io = [&initiation] { return boost::asio::make_strand(boost::asio::get_associated_executor(initiation)); };
    auto pending = std::make_shared<pending_operation<decltype(io())>>(io(), std::shared_ptr<event>(operation, &operation->ended));
    const std::weak_ptr watched = pending;
    boost::asio::dispatch(pending->strand, [&, pending]() {
        auto handler = [operation, held = pending]<class... Values>(Values&&... values) mutable {
            operation->results.emplace(std::forward<Values>(values)...);
            held = nullptr;
        };
        auto cancellable = boost::asio::bind_cancellation_slot(operation->signal.slot(), std::move(handler));
        try {
            std::move(initiation)(boost::asio::bind_executor(pending->strand, std::move(cancellable)), std::move(args)...);
        } catch (...) {
            operation->failure = std::current_exception();
        }
    });
    pending = nullptr;
    const stop_callback cancel(stop, [&] {
        const auto held = watched.lock();
        if (held == nullptr) return;
        boost::asio::post(held->strand, [operation, held] {
            if (!operation->results && !operation->failure) operation->signal.emit(boost::asio::cancellation_type::all);
        });
    });
    co_await shield(operation->ended.wait());
    if (operation->failure != nullptr) std::rethrow_exception(operation->failure);
    if (!operation->results) throw error(errc::shut_down, "Boost.Asio dropped an operation: keep its io_context until the await has ended");
    co_return detail::values_of_operation(*operation->results, stop);
}
#pragma GCC diagnostic pop

}  // namespace detail

/// What has one form for each of the two Asio libraries.
namespace boost_asio {

/// `covey::async_run` for the tokens and handlers of Boost.Asio. A stopped task completes with a boost::system::system_error.
template <class T, class Token>
    requires(!std::is_reference_v<T>)
auto async_run(peer& self, task<T> work, Token token) {
    return boost::asio::async_initiate<Token, detail::async_signature<T>>(detail::start_async_run<detail::of_boost_asio>{&self}, token,
                                                                          std::move(work));
}

}  // namespace boost_asio

}  // namespace covey

/// @cond
/// Makes `covey::use_task` a token of Boost.Asio, whose operations then return a task. A thread of the program must run the I/O object's
/// io_context during the await. Errors are thrown as boost::system::system_error.
template <class R, class... Results>
class boost::asio::async_result<covey::use_task_t, R(Results...)> {
public:
    /// Asio calls this with what begins the operation.
    template <class Initiation, class... Args>
    static auto initiate(Initiation&& initiation, covey::use_task_t, Args&&... args) {
        return covey::detail::await_boost_operation<std::decay_t<Results>...>(std::forward<Initiation>(initiation),
                                                                              std::forward<Args>(args)...);
    }
};
/// @endcond
