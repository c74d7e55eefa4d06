// Creates and finds deployments.
#pragma once

#include <covey/serve/options.hpp>
#include <covey/serve/service.hpp>

#include <optional>
#include <string>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::serve {

/// The class of a deployed function. Its calls run concurrently, as remote calls do.
template <auto F>
    requires std::is_function_v<std::remove_pointer_t<decltype(F)>>
struct function {
    static constexpr auto deployed_function = F;  ///< what `service::call` calls
    using runs_beside = methods<F>;               ///< it has no state to protect
};

/// The class of a function that takes batches: `deploy<batched_function<f>>(options)`.
template <auto F>
    requires std::is_function_v<std::remove_pointer_t<decltype(F)>>
struct batched_function : function<F> {
    using batched = methods<F>;  ///< callers pass one input
};

namespace detail {

template <class T>
task<service<T>> as_service(task<shared_ref> creating) {
    shared_ref created = co_await std::move(creating);
    co_return service<T>(std::move(created));
}

}  // namespace detail

/// Deploys a class whose instances are constructed from copies of `args`, and waits until `min_instances` are ready. Throws
/// errc::bad_argument, errc::name_taken, errc::no_such_resources, and errc::actor_lost with the cause if the constructor fails three times.
template <class T, class... Args>
    requires deployable<T, Args...>
task<service<T>> deploy(const options& config, Args&&... args) {
    return detail::as_service<T>(detail::create_deployment(detail::settings(config, detail::has_batches<T>), typeid(T).name(),
                                                           detail::version_of<T>(std::forward<Args>(args)...)));
}

/// Deploys a function.
template <auto F>
    requires std::is_function_v<std::remove_pointer_t<decltype(F)>>
task<service<function<F>>> deploy(const options& config) {
    return deploy<function<F>>(config);
}

/// Returns the deployment of that name, if there is one. Throws errc::bad_argument if its class is not T.
template <class T>
    requires std::is_class_v<T>
task<std::optional<service<T>>> find(std::string name) {
    detail::shared_ref found = co_await detail::find_deployment(std::move(name), typeid(T).name());
    if (found == nullptr) co_return std::nullopt;
    co_return service<T>(std::move(found));
}

}  // namespace covey::serve
