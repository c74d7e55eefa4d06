// service<T>: the handle of a deployment.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/call/resumable.hpp>
#include <covey/core/hash.hpp>
#include <covey/serve/detail/handler.hpp>
#include <covey/serve/detail/request.hpp>
#include <covey/task/on.hpp>

#include <concepts>
#include <cstdint>
#include <optional>
#include <string_view>
#include <type_traits>
#include <utility>

namespace covey::serve {

/// A class that can be deployed with these constructor arguments.
template <class T, class... Args>
concept deployable = std::is_class_v<T> && std::constructible_from<T, detail::stored<Args>...>;

namespace detail {

/// The method that `call` uses if none is named.
template <class T>
constexpr auto default_method() noexcept {
    if constexpr (requires { T::deployed_function; }) {
        return T::deployed_function;
    } else {
        return nullptr;
    }
}

/// False for a const method and for a function.
template <class Method>
inline constexpr bool changes_instance = false;
template <class T, class R, class... Ps, bool IsNoexcept>
inline constexpr bool changes_instance<R (T::*)(Ps...) noexcept(IsNoexcept)> = true;

}  // namespace detail

/// Refers to a deployment of T. It can be copied and sent to any peer, where its requests go directly to the instances. The deployment
/// runs until `stop`, with or without handles. Thread-safe.
template <class T>
class service {
public:
    /// The values that one request to M passes, as a tuple.
    template <auto M>
    using arguments = typename detail::method<T, M>::arguments;
    /// Calls may be awaited as control work: the method still runs on a worker.
    static constexpr bool is_control_safe = true;

    /// Creates an empty handle, whose operations throw errc::bad_argument.
    service() noexcept = default;
    /// For `deploy` and `find`.
    explicit service(detail::shared_ref to) noexcept : m_ref(std::move(to)) {}

    /// Calls a method on a free instance, and returns a task or a stream. A batched method takes one input and returns one result.
    /// Omit M for a deployed function. Throws errc::overloaded if the queue is full, errc::actor_lost if the deployment has stopped or
    /// its constructor keeps failing, and as `remote`.
    template <auto M = detail::default_method<T>(), class... Args>
        requires(detail::method<T, M>::template accepts<Args...>)
    auto call(Args&&... args) const {
        return call_with<M>({}, std::forward<Args>(args)...);
    }
    /// The same with `deadline`, which includes the queue, `retries`, `retry_on`, `idempotent`, `at_most_once` and `priority`.
    template <auto M = detail::default_method<T>(), class... Args>
        requires(detail::method<T, M>::template accepts<Args...>)
    auto call_with(const call_options& how, Args&&... args) const {
        using method = detail::method<T, M>;
        if constexpr (method::is_stream) {
            return covey::resumable(run_stream<M>(checked(), m_key, how, method::own(std::forward<Args>(args)...)));
        } else {
            return run<M>(checked(), m_key, how, method::own(std::forward<Args>(args)...));
        }
    }

    /// Returns a handle whose requests all go to the instance that the key hashes to, from any peer.
    service with_key(std::string_view key) const noexcept {
        service keyed = *this;
        keyed.m_key = mix64(fnv1a(key)) | 1U;
        return keyed;
    }

    /// Replaces the instances, one at a time, with ones constructed from these arguments. If those fail, it restores the previous
    /// version and throws errc::actor_lost with the cause. Cancelling it does not end the update.
    template <class... Args>
        requires deployable<T, Args...>
    task<void> update(Args&&... args) const {
        return detail::execute(checked(), detail::version_of<T>(std::forward<Args>(args)...));
    }
    /// Changes the limits, without waiting for instances to start or stop. Throws errc::bad_argument.
    task<void> resize(std::uint32_t min_instances, std::uint32_t max_instances) const {
        return detail::execute(checked(), detail::commands::resize{min_instances, max_instances});
    }
    /// Returns the numbers of instances and requests.
    task<deployment_status> status() const { return detail::query_status(checked()); }
    /// Rejects queued and later requests, waits for those in flight, stops the instances and frees the name.
    task<void> stop() const { return detail::stop_deployment(checked()); }

    /// For readiness probes. Returns true if an instance accepts requests, or the deployment has scaled to zero and can start one.
    /// Waits up to a second for the controller if this peer has not used the deployment lately.
    task<bool> check_ready() const { return detail::probe_afresh(checked()); }
    /// Returns at once what this peer last heard, and refreshes that in the background. Call it from a coroutine on a peer.
    bool is_ready() const { return detail::probe(checked()); }
    /// Returns the deployment's name.
    const std::string& name() const { return checked()->name; }
    /// Returns false for an empty handle.
    explicit operator bool() const noexcept { return m_ref != nullptr; }
    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_ref, m_key);
    }

private:
    const detail::shared_ref& checked() const {
        if (m_ref == nullptr) throw error(errc::bad_argument, "empty service handle: get one from serve::deploy() or serve::find()");
        return m_ref;
    }

    /// Returns true if the request may change an instance, and the call that makes it could be retried.
    template <auto M>
    static bool needs_permit(const task_context& caller, const detail::shared_ref& to, const call_options& how) noexcept {
        return detail::changes_instance<decltype(M)> && !how.idempotent && !to->is_idempotent && covey::detail::is_guarded(caller);
    }

    template <auto M>
    static auto send(const detail::request& request, const arguments<M>& values) {
        return remote(request.attempt(), fn<&detail::serve_method<T, M>::handle>, request.header(), values);
    }

    template <auto M>
    static task<typename detail::method<T, M>::value> run(detail::shared_ref to, std::uint64_t key, call_options how, arguments<M> values) {
        const task_context& caller = co_await get_context();
        if (needs_permit<M>(caller, to, how)) co_await covey::detail::permit_effect(how.deadline);
        detail::request request(caller, to, key, how);
        for (;;) {
            if (request.must_wait()) co_await request.wait();
            try {
                detail::reply_of<T, M> reply = co_await request.occupy<detail::reply_of<T, M>>(send<M>(request, values));
                if (reply.outcome != detail::verdict::accepted) {
                    request.on_refused(reply.outcome);
                    continue;
                }
                if (reply.forwarded) request.throw_forwarded(*reply.forwarded);
                request.on_success();
                if constexpr (std::is_void_v<typename detail::method<T, M>::value>) {
                    co_return;
                } else {
                    co_return std::move(reply.value).value();
                }
            } catch (const error& e) {
                if (!request.retry_after(e)) throw;
            }
        }
    }

    template <auto M>
    static stream<typename detail::method<T, M>::value> run_stream(detail::shared_ref to, std::uint64_t key, call_options how,
                                                                   arguments<M> values) {
        const task_context& caller = co_await get_context();
        if (needs_permit<M>(caller, to, how)) co_await covey::detail::permit_effect(how.deadline);
        detail::request request(caller, to, key, how);
        for (bool has_items = false;;) {
            if (request.must_wait()) co_await request.wait();
            try {
                stream<detail::reply_of<T, M>> replies = send<M>(request, values);
                scheduler* const workers = request.local_workers();
                for (;;) {
                    const task_context& reader = co_await get_context();
                    auto next = detail::next_item(&replies);
                    if (!has_items) next = request.occupy(std::move(next));
                    if (workers != nullptr && reader.scheduler != workers) next = starts_on(*workers, std::move(next));
                    std::optional<detail::reply_of<T, M>> reply = co_await std::move(next);
                    if (!reply) {
                        request.on_success();
                        co_return;
                    }
                    if (reply->outcome != detail::verdict::accepted) {
                        request.on_refused(reply->outcome);
                        break;
                    }
                    if (reply->forwarded) request.throw_forwarded(*reply->forwarded);
                    has_items = true;
                    co_yield std::move(reply->value.value());
                }
            } catch (const error& e) {
                if (has_items || !request.retry_after(e)) throw;
            }
        }
    }

    detail::shared_ref m_ref;
    std::uint64_t m_key = 0;
};

}  // namespace covey::serve
