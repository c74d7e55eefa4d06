// actor_pool<T>: interchangeable actors whose number follows the load.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/detail/pool_driver.hpp>
#include <covey/actor/pool_options.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/keep_until_ended.hpp>

#include <concepts>
#include <memory>
#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

namespace detail {

template <class T>
struct pooled final : pooled_actor {
    explicit pooled(actor<T> instance) noexcept : handle(std::move(instance)) {}
    peer_id where() const noexcept override { return handle.where(); }
    task<actor_end> terminated() const override { return handle.terminated(); }
    task<void> stop() const override { return handle.stop(); }
    const actor_handle& untyped() const noexcept override { return handle.handle(); }

    template <class... Args>
    static pool_driver::factory factory(Args... args) {
        return [... values = std::move(args)](const call_options& options, request_ptr request) {
            return from(start_fitting<awaited_call>(options, std::move(request), fn<make_actor_there<T, Args...>>, actor_options().mailbox,
                                                    values...));
        };
    }
    static task<std::shared_ptr<const pooled_actor>> from(task<actor<T>> spawning) {
        actor<T> instance = co_await std::move(spawning);
        co_return std::make_shared<pooled>(std::move(instance));
    }
    static const actor<T>& of(const pooled_actor& any) noexcept { return static_cast<const pooled&>(any).handle; }

    actor<T> handle;
};

}  // namespace detail

/// Assigns each request to a free instance of T. Copies share one pool, which belongs to the peer that spawned it and stops after the last
/// copy and request are gone. Thread-safe; not serializable.
template <class T>
    requires std::is_class_v<T>
class actor_pool {
    using driver = std::shared_ptr<detail::pool_driver>;
    template <auto M>
    using method = detail::method_of<decltype(M)>;

public:
    /// Counts as one request on an instance until it is destroyed. Movable.
    class reservation {
    public:
        reservation(reservation&&) noexcept = default;
        reservation& operator=(reservation&&) noexcept = default;

        /// Returns the instance.
        const actor<T>& instance() const noexcept { return detail::pooled<T>::of(m_ticket->instance()); }

    private:
        friend class actor_pool;
        explicit reservation(driver pool) : m_ticket(std::make_shared<detail::pool_driver::ticket>(std::move(pool))) {}
        std::shared_ptr<detail::pool_driver::ticket> m_ticket;
    };

    /// Creates an empty handle, whose operations throw errc::bad_argument.
    actor_pool() noexcept = default;
    /// For `spawn_pool`.
    explicit actor_pool(driver pool) noexcept : m_driver(std::move(pool)) {}

    /// Waits for a free instance and calls the method there. A stream occupies its instance until it ends or is destroyed. Throws as
    /// `acquire` and `actor::call`.
    template <auto M, class... Args>
    auto call(Args&&... args) const {
        return call_with<M>({}, std::forward<Args>(args)...);
    }
    /// The same with options. The deadline includes the time in the queue. A call that was lost with its instance runs again only with
    /// `idempotent` or `retries`, and a stream only before its first item.
    template <auto M, class... Args>
        requires(method<M>::signature::template accepts<Args && ...>)
    auto call_with(call_options options, Args&&... args) const {
        method<M>::signature::refuse_sliced(args...);
        auto values = detail::with_own_elements(detail::values_at_call<typename method<M>::values>(std::forward<Args>(args)...));
        if constexpr (method<M>::signature::gives_stream) {
            auto items = run_stream<M>(checked(), options, std::move(values));
            if (options.deadline != duration::zero()) items = detail::with_time_limit(std::move(items), options.deadline);
            return detail::read_in_background(std::move(items));
        } else {
            return detail::with_deadline(run<M>(checked(), options, std::move(values)), options.deadline);
        }
    }
    /// The same with a moved `future<U>` for a U. The request enters the queue when its futures are ready.
    template <auto M, class... Args>
        requires(!method<M>::signature::template accepts<Args && ...>)
    typename method<M>::call_type call_with([[maybe_unused]] call_options options, Args&&... args) const {
        if constexpr (detail::needs_futures<typename method<M>::signature, Args...>) {
            auto send = [self = *this, options](auto&&... each) {
                return self.template call_with<M>(options, std::forward<decltype(each)>(each)...);
            };
            return detail::start_when_ready<typename method<M>::result>(std::move(send), std::type_identity<typename method<M>::values>(),
                                                                        std::forward<Args>(args)...);
        } else {
            return actor<T>().template call<M>(std::forward<Args>(args)...);  // does not compile, and says why
        }
    }

    /// Waits for a free instance, for example to form a batch only then. Throws errc::overloaded if the queue is full, errc::shut_down after
    /// `stop`, and as `spawn_actor` if there is no instance and none can start.
    task<reservation> acquire() const { return reserve(checked()); }

    /// Returns the instances that accept requests now. The pool does not count calls made through these handles.
    std::vector<actor<T>> instances() const {
        const auto ready = checked()->ready_instances();
        std::vector<actor<T>> all;
        all.reserve(ready.size());
        for (const auto& each : ready) all.push_back(detail::pooled<T>::of(*each));
        return all;
    }
    /// Changes the limits. Instances above the new maximum finish their requests first. Throws errc::bad_argument.
    void resize(std::uint32_t min_instances, std::uint32_t max_instances) const { checked()->resize(min_instances, max_instances); }
    /// Returns whether an instance accepts requests or, in a pool that scales to zero, a request would start one.
    bool is_ready() const { return checked()->can_answer(); }
    /// Returns the current numbers of instances and requests.
    actor_pool_statistics statistics() const { return checked()->statistics(); }
    /// Rejects queued and later requests, waits for those in flight, and stops every instance.
    task<void> stop() const { return detail::pool_driver::stop(checked()); }

private:
    const driver& checked() const {
        if (m_driver == nullptr) throw error(errc::bad_argument, "empty actor pool handle: create one with spawn_pool()");
        return m_driver;
    }

    static task<reservation> reserve(driver pool) {
        reservation held(std::move(pool));
        co_await held.m_ticket->wait();
        // A local method occupies this thread, so other requests get to their instances first.
        const peer_id here = detail::calls_of(co_await get_context()).self();
        if (held.instance().where() == here) co_await schedule();
        co_return held;
    }

    template <auto M>
    static auto attempt(const reservation& held, const call_options& options, const typename method<M>::values& values) {
        auto copy = detail::copied_or_moved(values, true);
        const auto send = [&](auto&... each) {
            return held.instance().template call_with<M>({.priority = options.priority}, std::move(each)...);
        };
        return std::apply(send, copy);
    }

    /// Keeps the instance occupied until an abandoned request has ended there. A local caller waits for the method anyway.
    template <class Result>
    static task<Result> occupy(const reservation& held, task<Result> request) {
        if (held.instance().handle().local != nullptr) return request;
        return detail::keeping_task(std::move(request), detail::pool_driver::ticket::keeper(held.m_ticket));
    }

    template <auto M>
    static task<typename method<M>::result> run(driver pool, call_options options, typename method<M>::values values) {
        for (int number = 1;; ++number) {
            const reservation held = co_await reserve(pool);
            try {
                co_return co_await occupy(held, attempt<M>(held, options, values));
            } catch (const error& e) {
                if (!held.m_ticket->on_error(e, options, number) || !wire::copyable<decltype(values)>) throw;
            }
        }
    }

    template <auto M>
    static typename method<M>::result run_stream(driver pool, call_options options, typename method<M>::values values) {
        bool can_retry = wire::copyable<decltype(values)>;
        for (int number = 1;; ++number) {
            const reservation held = co_await reserve(pool);
            try {
                auto items = attempt<M>(held, options, values);
                for (auto next = occupy(held, detail::next_of(items));; next = detail::next_of(items)) {
                    auto each = co_await std::move(next);
                    if (!each) break;
                    can_retry = false;
                    co_yield std::move(*each);
                }
                co_return;
            } catch (const error& e) {
                if (!held.m_ticket->on_error(e, options, number) || !can_retry) throw;
            }
        }
    }

    driver m_driver;
};

namespace detail {

template <class T>
task<actor_pool<T>> start_pool(std::shared_ptr<pool_driver> driver) {
    std::shared_ptr<pool_driver> started = co_await pool_driver::start(std::move(driver));
    co_return actor_pool<T>(std::move(started));
}

}  // namespace detail

/// Creates a pool whose instances are constructed from copies of `args`, and waits until `min_instances` are ready. Throws
/// errc::bad_argument, and as `spawn_actor` after three failed attempts to start an instance.
template <class T, class... Args>
    requires std::constructible_from<T, detail::constructor_argument<Args>...> &&
             (std::copy_constructible<detail::constructor_argument<Args>> && ...)
task<actor_pool<T>> spawn_pool(actor_pool_options options, Args&&... args) {
    auto values = detail::constructor_arguments(std::forward<Args>(args)...);
    auto make = std::apply([](auto&... each) { return detail::pooled<T>::factory(std::move(each)...); }, values);
    return detail::start_pool<T>(std::make_shared<detail::pool_driver>(options, std::move(make)));
}

}  // namespace covey
