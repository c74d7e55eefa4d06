// remote_object(f, args...): the result of a call as an object, which stays where it was computed until somebody reads it.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/object/detail/object_call.hpp>
#include <covey/object/object.hpp>

#include <tuple>
#include <type_traits>
#include <utility>

namespace covey {

/// `object<std::vector<float>> o = co_await remote_object(fn<f>, args...)`: as `remote`, but the result of f stays at its peer, as if f had put it, and
/// only a handle comes here; of a function that gives a buffer<T> it is not even copied. f is named by `fn<f>` or is a lambda, and the other peer runs
/// the same program.
///
/// With `{.idempotent = true}` an object that is lost with its peer is made again when somebody reads it, as long as this peer is there: by the same
/// function on another peer, with the same arguments, objects among them included. It must have the same size then. With arguments above 1 MiB, and
/// after 64 steps of a chain, the object gets a replica instead. A call that reads a stream has neither. Throws as `remote` and `put` do. @{
template <class F, class... Args>
    requires detail::remote_callable<F>
auto remote_object(call_options options, const F& f, Args&&... args) {
    using call = detail::object_call<std::decay_t<F>, Args...>;
    using putting = typename call::type;
    using target = detail::call_target<putting, Args...>;
    using values = typename target::signature::values;
    static_assert(std::tuple_size_v<values> == sizeof...(Args),
                  "covey: remote_object() is called with the wrong number of arguments for this function");
    target::signature::template refuse_sliced<detail::is_generic_lambda<F>>(args...);
    if constexpr (!target::signature::template accepts<Args&&...>) {
        if (options.idempotent)
            throw error(errc::bad_argument,
                        "remote_object() cannot recompute a call with a future or object for a value; use spawn_object()");
    } else if constexpr (!target::signature::reads_stream) {
        if (options.idempotent) {
            values kept(std::forward<Args>(args)...);
            auto how = detail::call_recipe<putting, typename putting::handle::value_type, values>::of(
                putting(call::callable(f), detail::result_safety::none), kept, options);
            const putting run(call::callable(f), how != nullptr ? detail::result_safety::lineage : detail::result_safety::replica);
            const auto start = [&](auto&... each) { return detail::start_remote<detail::awaited_call>(options, run, std::move(each)...); };
            return detail::remember(std::apply(start, kept), std::move(how));
        }
    }
    return remote(options, putting(call::callable(f), detail::result_safety::none), std::forward<Args>(args)...);
}
template <class F, class... Args>
    requires detail::remote_callable<F>
auto remote_object(const F& f, Args&&... args) {
    return remote_object(call_options{}, f, std::forward<Args>(args)...);
}
/// @}

}  // namespace covey
