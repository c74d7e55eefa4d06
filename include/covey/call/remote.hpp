// remote(f, args...): runs a function on a peer and awaits its result.
#pragma once

#include <covey/call/detail/argument_stream.hpp>
#include <covey/call/detail/boxed.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/call_target.hpp>
#include <covey/call/detail/effects.hpp>
#include <covey/call/detail/function_run.hpp>
#include <covey/call/detail/order_gate.hpp>
#include <covey/call/detail/pending_arguments.hpp>
#include <covey/call/detail/remote_stream.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/detail/typed_call.hpp>
#include <covey/call/exception.hpp>
#include <covey/call/options.hpp>
#include <covey/call/service.hpp>
#include <covey/call/threw.hpp>
#include <covey/task/when_any.hpp>

#include <exception>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

/// A call whose result is awaited.
template <class Signature>
struct awaited_call {
    using signature = Signature;
    using result = typename Signature::result;
    static constexpr bool gives_result = true;
    static constexpr bool outlives_arguments = false;
};

/// A call whose stream ends when a `next()` is cancelled, for readers that then drop it anyway.
template <class Signature>
struct attached_call : awaited_call<Signature> {};

// GCC warns about the frame when F wraps a lambda from a function with external linkage.
#pragma GCC diagnostic push
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wsubobject-linkage"
#endif
/// A call that may be made again. `what`: see request_of. `Arguments`: see call_of.
template <class Way, class F, class Arguments>
task<typename Way::result> remote_call(attempt_options options, request_ptr what, const function_entry& entry, boxed<F> f,
                                       Arguments arguments, start_gate* gate = nullptr) {
    call_of<typename Way::signature, F, Arguments> call(f.value, arguments, Way::gives_result);
    call.gate = gate;
    if constexpr (has_order_gate<Arguments>) {
        order_gate* const order = std::get<0>(arguments).gate();
        call.gate = order;
        if (order != nullptr && !order->try_start()) co_await order->wait_within(&options.deadline);
    }
    co_await make_attempts(options, what.get(), entry, call);
    if constexpr (Way::gives_result) co_return call.get_result();
}
#pragma GCC diagnostic pop

/// The stream is written beside the call: whichever ends first, or fails, ends the other.
template <class Signature, class F>
task<typename Signature::result> argument_stream_call(call_options options, request_ptr what, const function_entry& entry, boxed<F> f,
                                                      typename Signature::values arguments) {
    single_start call(co_await get_context(), options, what.get(), entry, locality_of(arguments));
    auto& written = std::get<Signature::stream_place()>(arguments);
    if (call.terms.needs != nullptr || !call.target) co_await call.take_place();
    if (call.target == call.service.self()) {
        own_writer writer;
        written = writer.begin(std::move(written));
        std::optional<value_or_monostate<typename Signature::result>> result;
        std::exception_ptr failure;
        try {
            const auto run = std::make_unique<run_of<Signature, F>>(f.value, arguments, false, false);
            co_await call.run_here(*run);
            result.emplace(run->get_result());
        } catch (...) {
            failure = std::current_exception();
        }
        writer.call_ended();
        if (task<void> unwinding = writer.wait_until_idle()) co_await std::move(unwinding);
        if (const std::exception_ptr why = writer.thrown()) std::rethrow_exception(why);
        if (failure != nullptr) std::rethrow_exception(failure);
        if constexpr (std::is_void_v<typename Signature::result>) {
            co_return;
        } else {
            co_return std::move(*result);
        }
    }
    std::shared_ptr<call_channel> channel = co_await call.service.connect(call.target, call.terms.deadline, entry);
    argument_gate gate;
    call_of<Signature, F> there(f.value, arguments);
    co_await when_any(make_call(channel, entry, there, call.terms, &gate), feed(channel, gate, written));
    co_return there.get_result();
}

/// Clears the options that may refer to the caller's memory, which may be gone when the call begins.
inline call_options without_lists(call_options options) noexcept {
    options.any_of = {};
    options.resources = options.where = {};
    return options;
}

template <template <class> class Way, class F, class... Args>
auto start_fitting(const call_options& options, request_ptr what, const F& f, Args&&... args) {
    using target = call_target<F, Args...>;
    using signature = typename target::signature;
    using values = typename signature::values;
    const auto kept = [&]() -> values {
        // Who reads a stream may let go of it while the call is on its way.
        if constexpr (signature::gives_stream || Way<signature>::outlives_arguments) {
            return with_own_elements(values_at_call<values>(std::forward<Args>(args)...));
        } else {
            return values_at_call<values>(std::forward<Args>(args)...);
        }
    };
    if constexpr (signature::reads_stream) {
        static_assert(Way<signature>::gives_result, "covey: tell() cannot call a function that takes a stream: use remote()");
    }
    if constexpr (signature::reads_stream && !signature::gives_stream) {
        return argument_stream_call<signature, typename target::kept>(without_lists(options), std::move(what), target::entry(f),
                                                                      target::keep(f), kept());
    } else if constexpr (signature::gives_stream) {
        static_assert(Way<signature>::gives_result, "covey: tell() cannot call a function that returns a stream: use remote()");
        auto items = remote_stream_call<signature, typename target::kept>(without_lists(options), std::move(what), target::entry(f),
                                                                          target::keep(f), kept());
        if constexpr (std::is_same_v<Way<signature>, attached_call<signature>>) {
            return items;
        } else {
            return detail::read_in_background(std::move(items));
        }
    } else {
        return remote_call<Way<signature>, typename target::kept, values>(options, std::move(what), target::entry(f), target::keep(f),
                                                                          kept());
    }
}

template <template <class> class Way, class F, class... Args>
auto start_erased(const call_options& options, const F& f, Args&&... args) {
    return start_fitting<Way, F>(options, request_of(options), f, std::forward<Args>(args)...);
}

template <template <class> class Way, class F, class... Args>
auto start_remote(const call_options& options, const F& f, Args&&... args) {
    using target = call_target<F, Args...>;
    using signature = typename target::signature;
    static_assert(signature::arity == sizeof...(Args), "covey: remote() is called with the wrong number of arguments for this function");
    if constexpr (signature::may_slice) signature::template refuse_sliced<is_generic_lambda<F>>(args...);
    constexpr bool has_stored_input = (is_stored_input<std::decay_t<Args>> || ...);
    if constexpr (signature::template accepts<Args&&...>) {
        return start_erased<Way>(options, target::erase(f), std::forward<Args>(args)...);
    } else if constexpr (signature::arity == sizeof...(Args) && has_stored_input && (signature::gives_stream || signature::reads_stream)) {
        refuse_stored_inputs<Args...>();
        return std::conditional_t<signature::gives_stream, typename signature::result, task<typename signature::result>>();
    } else if constexpr (signature::arity == sizeof...(Args) && has_stored_input) {
        static_assert(Way<signature>::gives_result, "covey: tell() cannot pass an object as a value: take the object<T>, or use spawn()");
        return flow_starter<F>::call(options, f, std::forward<Args>(args)...);
    } else if constexpr (needs_futures<signature, Args...>) {
        auto start = [options, what = request_of(options), f](auto&&... values) mutable {
            return start_fitting<Way, F>(options, std::move(what), f, std::forward<decltype(values)>(values)...);
        };
        return start_when_ready<typename Way<signature>::result>(std::move(start), std::type_identity<typename signature::values>(),
                                                                 std::forward<Args>(args)...);
    } else {
        static_assert(signature::arity != sizeof...(Args),
                      "covey: an argument of remote() does not convert to the parameter type of the function");
        return task<typename signature::result>();  // so that the compiler says no more than that
    }
}

/// As remote_stream, but cancelling a `next()` ends the stream before it throws.
template <class F, class... Args>
auto attached_stream(const call_options& options, const F& f, Args&&... args) {
    return start_remote<attached_call, F>(options, f, std::forward<Args>(args)...);
}

template <class F>
concept remote_callable = !std::is_same_v<std::remove_cvref_t<F>, call_options>;

}  // namespace detail

/// The type that `remote(f, args...)` gives, without the task around it; for a function that gives a stream, that stream.
template <class F, class... Args>
using remote_result = typename detail::call_target<std::decay_t<F>, Args...>::signature::result;

/// `int n = co_await remote(f, args...)`: runs f on a peer that the library chooses, perhaps this one, and awaits its
/// result. f is an exposed function, `fn<f>`, or a lambda that captures nothing or plain values. Arguments are converted to
/// the parameter types here and travel by value. A moved future<T>, an object<T> or an object_future<T> can stand for a T.
/// Throws remote_error for what f throws, and `error`: see call/README.md. Asking the awaiting coroutine to stop cancels the
/// call and the function's stop token fires. Runs on the peer of the awaiting coroutine; elsewhere use `self.remote`.
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto remote(F&& f, Args&&... args) {
    return detail::start_remote<detail::awaited_call, std::decay_t<F>>(call_options{}, f, std::forward<Args>(args)...);
}

/// Of a function that returns stream<T>, it gives a stream<T>, to be read as any other: nothing happens before its first `next()`. The
/// function runs at most 64 items and 256 KiB (or one larger item) ahead of the reader. What it throws comes after the items before it,
/// as does what else ends the stream: errc::link_lost, peer_lost, and timed_out when the deadline has passed, which is that of the whole
/// stream: that of the options, counted from the first `next()`, or if it comes before, that of the call that awaits the first `next()`.
/// A `next()` that is cancelled, as by `timeout`, takes nothing, and the function runs on. Destroying the stream cancels the function.
/// A stream is never retried: with `retries` or `at_most_once` the first `next()` throws
/// errc::bad_argument. It must be destroyed before the peer that reads it.
///
/// Of a function that takes a stream<T>, the caller writes it while the function reads: `co_await remote(f, my_stream())`. my_stream runs
/// beside the call, under the caller's context, at most 64 items and 256 KiB (or one larger item) ahead of f; but on the caller's own
/// peer under f's, and only when f reads. What it throws cancels f, and is thrown here; it is stopped as soon as f has ended. This too is
/// not made again. Where f also gives a stream, my_stream runs on whether somebody awaits the next item or not, without the caller's
/// deadline, and on for a moment when that stream has been destroyed: it must own what it uses.
///
/// With options: `remote({.deadline = 2s}, f, args...)`, `remote(on(id), f, args...)`.
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto remote(call_options options, F&& f, Args&&... args) {
    return detail::start_remote<detail::awaited_call, std::decay_t<F>>(options, f, std::forward<Args>(args)...);
}

/// As `remote`, of a function that gives a stream, and says so: `stream<row> rows = remote_stream(on(id), scan, "table")`. @{
template <class... Args>
auto remote_stream(call_options options, Args&&... args) {
    auto rows = remote(options, std::forward<Args>(args)...);
    static_assert(detail::is_stream<decltype(rows)>, "covey: remote_stream() is for functions that return stream<T>; use remote()");
    return rows;
}
template <class F = detail::overloaded_name, class... Args>
    requires detail::remote_callable<F>
auto remote_stream(F&& f, Args&&... args) {
    return remote_stream(call_options{}, std::forward<F>(f), std::forward<Args>(args)...);
}
/// @}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/background_reader.ipp>
#include <covey/call/impl/effects.ipp>
#include <covey/call/impl/remote.ipp>
#endif
