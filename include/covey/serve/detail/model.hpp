// The user's object without its type, and how another peer constructs it.
#pragma once

#include <covey/actor/hooks.hpp>
#include <covey/call/context.hpp>
#include <covey/serve/detail/protocol.hpp>
#include <covey/task/stream.hpp>

#include <concepts>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey::serve::detail {

template <class R>
struct result_traits {
    static constexpr bool is_task = false, is_stream = false;
    using value = R;
};
template <class R>
struct result_traits<task<R>> {
    static constexpr bool is_task = true, is_stream = false;
    using value = std::decay_t<R>;
};
template <class R>
struct result_traits<stream<R>> {
    static constexpr bool is_task = false, is_stream = true;
    using value = R;
};

template <class F>
task<std::decay_t<std::invoke_result_t<F>>> call_later(F f) {
    co_return f();
}
/// Calls a function that may or may not return a task.
template <std::invocable F>
auto as_task(F f) {
    if constexpr (result_traits<std::invoke_result_t<F>>::is_task) {
        return f();
    } else {
        return call_later(f);
    }
}

class model {
public:
    virtual ~model() = default;
    virtual task<void> start(context* about) = 0;
    virtual task<void> stop() = 0;
    /// Throws if the object is unhealthy.
    virtual task<void> check_health() = 0;
};

template <class T>
concept checks_health = requires(T& object) { object.check_health(); };

template <class T>
struct model_of final : model {
    static_assert(covey::check_wrapped_hooks<T>());

    template <class... Args>
    explicit model_of(std::in_place_t, Args&&... args) : object(std::forward<Args>(args)...) {}

    task<void> start([[maybe_unused]] context* about) override {
        if constexpr (requires(T& t, context& c) { t.on_start(c); }) {
            co_await as_task([this, about] { return object.on_start(*about); });
        } else if constexpr (requires(T& t) { t.on_start(); }) {
            co_await as_task([this] { return object.on_start(); });
        }
        co_return;
    }
    task<void> stop() override {
        if constexpr (requires(T& t) { t.on_stop(); }) co_await as_task([this] { return object.on_stop(); });
        co_return;
    }
    task<void> check_health() override {
        if constexpr (checks_health<T>) {
            auto checking = as_task([this] { return object.check_health(); });
            if constexpr (std::same_as<decltype(checking), task<void>>) {
                co_await std::move(checking);
            } else {
                if (!co_await std::move(checking)) throw basic_error<>("check_health() returned false");
            }
        }
        co_return;
    }

    T object;
};

template <class T, class... Args>
std::unique_ptr<model> make_model(const packed& arguments) {
    auto values = arguments.unpack<std::tuple<Args...>>();
    return std::apply([](Args&... each) { return std::make_unique<model_of<T>>(std::in_place, std::move(each)...); }, values);
}

/// How a constructor argument is stored.
template <class Arg>
using stored = std::conditional_t<std::is_convertible_v<Arg, std::string_view>, std::string, std::decay_t<Arg>>;

template <class T, class... Args>
version version_of(Args&&... args) {
    (wire::detail::refuse_sliced<stored<Args>>(args), ...);
    const std::tuple<stored<Args>...> values(std::forward<Args>(args)...);
    return {1, model_factory::of<&make_model<T, stored<Args>...>>(), packed::from(values)};
}

}  // namespace covey::serve::detail
