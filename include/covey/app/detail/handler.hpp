// An app's function behind JSON.
#pragma once

#include <covey/app/detail/protocol.hpp>

#include <functional>
#include <map>
#include <tuple>

namespace covey::app::detail {

struct handler {
    std::string types, result_type;
    const std::type_info* signature = nullptr;
    /// Converts the arguments at once, or throws errc::bad_argument. The task runs the function, and must not outlive the handler.
    std::function<task<json>(const json&)> prepare;
};

using handlers = std::map<std::string, handler>;

template <class R>
struct awaited : std::decay<R> {};
template <class R>
struct awaited<task<R>> : std::decay<R> {};

template <class R, class... Ps>
task<json> run_handler(const std::function<R(Ps...)>* target, std::tuple<std::decay_t<Ps>...> arguments) {
    if constexpr (std::is_void_v<R>) {
        std::apply(*target, std::move(arguments));
        co_return json();
    } else if constexpr (std::same_as<R, task<void>>) {
        co_await std::apply(*target, std::move(arguments));
        co_return json();
    } else if constexpr (std::same_as<std::decay_t<R>, typename awaited<R>::type>) {
        co_return wire::to_json(std::apply(*target, std::move(arguments)));
    } else {
        const auto value = co_await std::apply(*target, std::move(arguments));
        co_return wire::to_json(value);
    }
}

template <class R, class... Ps>
handler handler_of(std::function<R(Ps...)> given) {
    using value = typename awaited<R>::type;
    return {types_of<value, Ps...>(), types_of<value>(), &typeid(value(std::decay_t<Ps>...)),
            [target = std::move(given)](const json& arguments) {
                return detail::run_handler(&target, wire::from_json<std::tuple<std::decay_t<Ps>...>>(arguments));
            }};
}

}  // namespace covey::app::detail
