// Calls whose results are put where the function runs, and how they are made again.
#pragma once

#include <covey/call/detail/wrapped_function.hpp>
#include <covey/call/remote.hpp>
#include <covey/object/detail/recipe.hpp>
#include <covey/object/object.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey::detail {

template <class T>
inline constexpr bool is_object = false;
template <class T>
inline constexpr bool is_object<object<T>> = true;

/// How the result of remote_object outlasts its peer.
enum class result_safety : std::uint8_t { none, lineage, replica };

/// Runs a function with these parameters and puts its result. Travels as a lambda does.
template <class F, bool TakesContext, class R, class... Ps>
class putting {
public:
    using value = std::decay_t<typename unwrap_task<R>::type>;
    using handle = typename unwrap_task<decltype(put(std::declval<value>()))>::type;
    static_assert(!is_object<value>, "covey: this function already returns an object: use remote()");

    constexpr putting(const F& f, result_safety safety) noexcept : m_f(f), m_safety(safety) {}

    task<handle> operator()(context& ctx, Ps... arguments) const {
        handle made;
        if constexpr (is_task<R>) {
            value result = co_await call(ctx, static_cast<Ps&&>(arguments)...);
            made = co_await keep(result);
        } else if constexpr (sliceable_result<R>) {
            value result = detail::whole_result(call(ctx, static_cast<Ps&&>(arguments)...));
            made = co_await keep(result);
        } else {
            value result = call(ctx, static_cast<Ps&&>(arguments)...);
            made = co_await keep(result);
        }
        if (m_safety == result_safety::lineage && ctx.caller() != ctx.self()) let_remember(*made.state(), ctx.caller());
        if (m_safety == result_safety::replica && ctx.caller() != ctx.self()) co_await replicate_if_possible(made.state());
        co_return made;
    }

private:
    static task<handle> keep(value& result) { return put(std::move(result)); }
    R call(context& ctx, Ps&&... arguments) const {
        if constexpr (TakesContext) {
            return m_f(ctx, static_cast<Ps&&>(arguments)...);
        } else {
            return m_f(static_cast<Ps&&>(arguments)...);
        }
    }

    [[no_unique_address]] F m_f;
    result_safety m_safety;
};

template <class F, class Function>
struct putting_of;
template <class F, class R, class... Ps>
struct putting_of<F, R(Ps...)> : std::type_identity<putting<F, false, R, Ps...>> {};
template <class F, class R, class... Ps>
struct putting_of<F, R(context&, Ps...)> : std::type_identity<putting<F, true, R, Ps...>> {};

template <class F>
struct function_type;
template <class R, class... Ps, bool Nothrow>
struct function_type<R (*)(Ps...) noexcept(Nothrow)> : std::type_identity<R(Ps...)> {};
template <class L, class R, class... Ps, bool Nothrow>
struct function_type<R (L::*)(Ps...) const noexcept(Nothrow)> : std::type_identity<R(Ps...)> {};

/// What runs F, called with Args, and puts its result.
template <class F, class... Args>
struct object_call {
    static_assert(std::is_class_v<F>, "covey: remote_object() needs to know the function when it is compiled: write fn<f> for f");
    static_assert(check_lambda<F, std::decay_t<Args>...>());
    using type = typename putting_of<F, std::invoke_result_t<const F&, std::decay_t<Args>...>(std::decay_t<Args>...)>::type;
    static const F& callable(const F& f) noexcept { return f; }
};
template <plain_callable F, class... Args>
struct object_call<F, Args...> {
    static_assert(check_lambda<F, std::decay_t<Args>...>());
    using type = typename putting_of<F, typename function_type<decltype(&F::operator())>::type>::type;
    static const F& callable(const F& f) noexcept { return f; }
};
template <auto G, class... Args>
struct object_call<fn_t<G>, Args...> {
    using type = typename putting_of<named_function<G>, typename function_type<decltype(G)>::type>::type;
    static named_function<G> callable(fn_t<G>) noexcept { return {}; }
};

/// `Put` runs the function and puts its result.
template <class Put, class Result, class Values>
class call_recipe final : public recipe {
public:
    /// Null: the arguments exceed a bound.
    static std::shared_ptr<const recipe> of(const Put& f, const Values& arguments, const call_options& options) {
        encoded_value travelling = encode(arguments);
        ingredients all(std::move(travelling.bytes), travelling.inner);
        if (all.is_too_much()) return nullptr;
        return std::make_shared<const call_recipe>(std::move(all), f, options);
    }
    call_recipe(ingredients all, const Put& f, const call_options& options)
        : recipe(std::move(all)), m_f(f), m_priority(options.priority), m_request(rerun_request_of(options)) {}

    task<std::shared_ptr<object_state>> make() const override {
        auto values = wire::make_placeholder<Values>();
        const std::shared_ptr<const void> alive = revive(co_await get_context());
        decode(values, alive);
        call_options options;
        options.idempotent = true;
        options.priority = m_priority;
        const auto call = [this, &options](auto&... each) {
            return start_fitting<awaited_call>(options, copy_of(m_request.get()), m_f, std::move(each)...);
        };
        const object<Result> made = co_await std::apply(call, values);
        co_return made.state();
    }
    bool has_handles() const noexcept override { return object_form<Result>::is_encoded; }

private:
    static encoded_value encode(const Values& arguments) {
        const writing_handles inner;
        encoded_value all;
        std::apply([&all](const auto&... each) { wire::encode(all.bytes, each...); }, arguments);
        all.inner = inner.written();
        return all;
    }
    void decode(Values& values, const std::shared_ptr<const void>& alive) const {
        const reading_handles inner(alive);
        std::apply([this](auto&... each) { wire::decode_into(arguments(), each...); }, values);
    }

    const Put m_f;
    const covey::priority m_priority;
    const request_ptr m_request;
};

template <class T>
task<object<T>> remember(task<object<T>> call, std::shared_ptr<const recipe> how) {
    object<T> made = co_await std::move(call);
    if (made) remember(*made.state(), std::move(how));
    co_return made;
}

}  // namespace covey::detail
