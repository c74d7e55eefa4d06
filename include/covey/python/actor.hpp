// python::actor: an instance of a Python class, in a process of its own.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/actor_options.hpp>
#include <covey/python/call.hpp>

#include <optional>

namespace covey::python {

namespace detail {
class proxy;
task<reply> call_proxy(covey::actor<proxy> to, call_options options, request what);
}  // namespace detail

/// A handle of a Python object that runs one method at a time. It can be copied and sent to other peers, and the object lives as an
/// ordinary actor does. Thread-safe as a shared_ptr is.
class actor {
public:
    /// Refers to nothing.
    actor() noexcept = default;
    /// For the library.
    explicit actor(covey::actor<detail::proxy> proxy) noexcept : m_proxy(std::move(proxy)) {}

    /// `co_await model.call<array<float>>("embed", texts)`. Order, timeouts and cancellation are those of `covey::actor::call`. Throws as
    /// python::call, and errc::actor_lost if the process or its host is lost and the actor has no restart left. @{
    template <result R = void, class... Args>
    task<R> call(const call_options& options, std::string_view method, Args&&... args) const {  // NOLINT(*-missing-std-forward)
        task<detail::reply> calling =
            detail::call_proxy(m_proxy, options, detail::request_of(detail::action::call_method, method, args...));
        covey::detail::order_ticket* const ticket = covey::detail::ticket_of(calling);
        return covey::detail::as_ordered(detail::read_result<R>(std::move(calling), std::string(method)), ticket);
    }
    template <result R = void, class... Args>
    task<R> call(std::string_view method, Args&&... args) const {
        return call<R>(call_options{}, method, std::forward<Args>(args)...);
    }
    /// @}

    /// Finishes the earlier calls, deletes the object and ends its process.
    task<void> stop() const { return m_proxy.stop(); }
    /// Returns the peer that it lives on, as far as this one knows.
    peer_id where() const noexcept { return m_proxy.where(); }

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_proxy);
    }

private:
    covey::actor<detail::proxy> m_proxy;
};

namespace detail {
task<actor> spawn_proxy(actor_options options, request create);
}

/// `python::actor model = co_await python::spawn_actor({.restarts = 3}, "models.Encoder", path)`: imports a class and constructs it. With
/// `restarts`, it is constructed again after a crash or the loss of its host, and an interrupted call is repeated with a warning, unless
/// its `retry_on` is empty. Throws as python::call and covey::spawn_actor, which refuses `replicas`. @{
template <class... Args>
task<actor> spawn_actor(const actor_options& options, std::string_view type, Args&&... args) {  // NOLINT(*-missing-std-forward)
    return detail::spawn_proxy(options, detail::request_of(detail::action::create, type, args...));
}
template <class... Args>
task<actor> spawn_actor(std::string_view type, Args&&... args) {
    return python::spawn_actor(actor_options{}, type, std::forward<Args>(args)...);
}
/// @}

/// Returns the actor that `python::spawn_actor` has made with this name, if there is one.
task<std::optional<actor>> find(std::string name);

}  // namespace covey::python
