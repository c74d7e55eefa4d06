// actor<T>: a handle of an object that does one thing at a time, wherever it lives.
#pragma once

#include <covey/actor/actor_end.hpp>
#include <covey/actor/detail/actor_cell.hpp>
#include <covey/actor/detail/actor_ends.hpp>
#include <covey/actor/detail/method.hpp>
#include <covey/actor/detail/named_call.hpp>
#include <covey/actor/detail/streaming_method.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/tell.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <compare>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey {

/// Refers to a T that `spawn_actor` has made, on this peer or another one. It can be copied, compared, sent to other peers and kept there; the actor lives as
/// long as there is a handle anywhere. Its methods run one at a time, in the order in which they were called or told, for each that calls or tells: a call
/// takes its place when it is awaited or handed to `when_all`, a scope or `fork`. A method
/// may be a coroutine; while it awaits, the others wait. Thread-safe as a shared_ptr is.
template <class T>
class actor {
public:
    using value_type = T;

    /// Of nothing.
    actor() noexcept = default;

    /// `int n = co_await a.call<&T::add>(3)`: waits for its turn, runs the method, and gives what that returns. On the actor's own peer nothing is
    /// serialised, and the method runs on the caller's thread. Throws remote_error for what the method throws, which does the actor no harm;
    /// errc::actor_lost when it has ended; errc::deadlock_suspected when it waits for this call itself; and what `remote` throws. Who is asked to stop
    /// leaves the line, or stops the method.
    ///
    /// For a method that returns `stream<U>` it returns one too, which starts at its first `next()`. Other calls run between its items.
    ///
    /// A moved `future<U>` can stand for a U. The call is then sent, and takes its place in the order, when its futures are ready.
    template <auto M, class... Args>
    auto call(Args&&... args) const {
        return start<M>({}, std::forward<Args>(args)...);
    }
    /// The same with a deadline and the like: `a.call_with<&T::add>({.deadline = 2s}, 3)`.
    template <auto M, class... Args>
    typename detail::method_of<decltype(M)>::call_type call_with(call_options options, Args&&... args) const {
        if ((options.target || !options.any_of.empty()) && options.reservation == 0) [[unlikely]]
            throw error(errc::bad_argument, "call_with: a method runs on its actor's peer; remove `target` and `any_of`");
        return start<M>(options, std::forward<Args>(args)...);
    }

    /// `co_await a.tell<&T::add>(1)`: the method runs later, and nobody learns what becomes of it; what it throws is logged at its peer. Waits while the
    /// actor has as many such messages as it takes. Throws as `tell`.
    template <auto M, class... Args>
    task<void> tell(Args&&... args) const {
        using method = check<M, Args&&...>;
        if constexpr (method::signature::may_slice) method::signature::refuse_sliced(args...);
        static_assert(!method::signature::gives_stream, "covey: tell() cannot call a method that returns a stream: use call()");
        if constexpr (method::fits && !method::signature::gives_stream) {
            return method::calls::tell(m_handle, &method::template open<T, M>, method::template server<T, M>(),
                                       std::forward<Args>(args)...);
        } else if constexpr (method::has_futures) {
            auto send = [self = *this](auto&&... each) { return self.template tell<M>(std::forward<decltype(each)>(each)...); };
            return detail::start_when_ready<void>(std::move(send), std::type_identity<typename method::values>(),
                                                  std::forward<Args>(args)...);
        } else {
            detail::refuse_stored_inputs<Args...>();
            return {};
        }
    }

    /// These only explain the mistake of passing the method as an argument. @{
    template <detail::method_pointer Method, class... Args>
    detail::misplaced_method<Method> call(Method, const Args&...) const;
    template <detail::method_pointer Method, class... Args>
    detail::misplaced_method<Method> call_with(call_options, Method, const Args&...) const;
    template <detail::method_pointer Method, class... Args>
    detail::misplaced_method<Method> tell(Method, const Args&...) const;
    /// @}

    /// It does what it was told before, runs `on_stop`, and ends, whoever has handles; calls after that throw errc::actor_lost. Ends at once if it has ended.
    task<void> stop() const { return detail::stop_actor(m_handle); }

    /// Waits for its end, and says how that came: `actor_end end = co_await a.terminated()`. Restarts of an actor with a name are none. The handle keeps it
    /// alive meanwhile, so an actor that nobody stops ends with its peer. Throws errc::shut_down when this peer closes.
    task<actor_end> terminated() const {
        if (m_handle.named != nullptr) return detail::terminated_named(m_handle.named);
        if (m_handle.local != nullptr) return detail::terminated_here(m_handle.local);
        return detail::terminated_there(m_handle.remote);
    }

    /// Where it lives; for one with a name: where it was when this peer last knew.
    peer_id where() const noexcept { return m_handle.where(); }
    /// From now on this handle refers to nothing.
    void release() noexcept { *this = {}; }
    explicit operator bool() const noexcept { return static_cast<bool>(m_handle); }
    /// That others find it by; empty: it has none.
    std::string_view name() const noexcept {
        return m_handle.named != nullptr ? std::string_view(detail::name_of(*m_handle.named)) : std::string_view();
    }

    /// Whether both refer to the same actor.
    friend bool operator==(const actor& a, const actor& b) noexcept { return (a <=> b) == 0; }
    friend std::strong_ordering operator<=>(const actor& a, const actor& b) noexcept {
        if (const auto here = std::compare_three_way{}(a.m_handle.local.get(), b.m_handle.local.get()); here != 0) return here;
        if (const auto name = a.name() <=> b.name(); name != 0) return name;
        if (a.name_id() != 0 && b.name_id() != 0) return a.name_id() <=> b.name_id();
        return a.there() <=> b.there();
    }

    /// For the library.
    explicit actor(std::shared_ptr<detail::actor_state> here) noexcept : m_handle(std::move(here)) {}
    /// For the library. @{
    explicit actor(std::shared_ptr<detail::object_state> object) : m_handle(std::move(object)) {}
    explicit actor(detail::actor_handle any) noexcept : m_handle(std::move(any)) {}
    const detail::actor_handle& handle() const noexcept { return m_handle; }
    explicit actor(std::shared_ptr<detail::named_handle> named) noexcept : m_handle(std::move(named)) {}
    const std::shared_ptr<detail::named_handle>& named() const noexcept { return m_handle.named; }
    std::shared_ptr<detail::object_state> as_object() const { return m_handle.as_object(); }
    /// @}

private:
    template <auto M, class... Args>
    struct check : detail::method_of<decltype(M)> {
        using method = detail::method_of<decltype(M)>;
        static_assert(std::is_base_of_v<typename method::owner, T>, "covey: this method does not belong to the actor's class");
        static_assert(method::signature::arity == sizeof...(Args), "covey: wrong number of arguments for this actor method");
        static constexpr bool fits = method::signature::template accepts<Args...>;  // else the compiler is to say no more than this
        static constexpr bool has_futures = detail::needs_futures<typename method::signature, Args...>;
        static_assert(method::signature::arity != sizeof...(Args) || fits || has_futures ||
                          (detail::is_stored_input<std::decay_t<Args>> || ...),
                      "covey: an argument does not convert to the parameter type of the actor's method");
        static_assert(method::signature::check());
    };

    template <auto M, class... Args>
    typename detail::method_of<decltype(M)>::call_type start(const call_options& options, Args&&... args) const {
        using method = check<M, Args&&...>;
        if constexpr (method::signature::may_slice) method::signature::refuse_sliced(args...);
        if constexpr (method::fits && method::signature::gives_stream) {
            return start_stream<M>(options,
                                   detail::with_own_elements(detail::values_at_call<typename method::values>(std::forward<Args>(args)...)));
        } else if constexpr (method::fits) {
            return method::calls::call(m_handle, method::template describe<T, M>(), method::template server<T, M>(), options,
                                       std::forward<Args>(args)...);
        } else if constexpr (method::has_futures) {
            auto send = [self = *this, options](auto&&... each) {
                return self.template call_with<M>(options, std::forward<decltype(each)>(each)...);
            };
            return detail::start_when_ready<typename method::result>(std::move(send), std::type_identity<typename method::values>(),
                                                                     std::forward<Args>(args)...);
        } else {
            detail::refuse_stored_inputs<Args...>();
            return {};
        }
    }

    template <auto M>
    auto start_stream(const call_options& options, typename detail::method_of<decltype(M)>::values values) const {
        using method = detail::streaming_method<T, M>;
        auto items = m_handle.local != nullptr   ? method::read_local(m_handle.local, std::move(values))
                     : m_handle.named != nullptr ? method::read_named(detail::named_call(m_handle.named, options), std::move(values))
                                                 : method::read_remote(m_handle.remote, options, std::move(values));
        if (options.deadline != duration::zero()) items = detail::with_time_limit(std::move(items), options.deadline);
        return detail::read_in_background(std::move(items), m_handle.local != nullptr || m_handle.named != nullptr);
    }

    std::uint64_t name_id() const noexcept { return m_handle.named != nullptr ? detail::id_of(*m_handle.named) : 0; }
    detail::object_id there() const noexcept { return m_handle.remote != nullptr ? detail::id_of(*m_handle.remote) : detail::object_id{}; }

    detail::actor_handle m_handle;
};

}  // namespace covey

template <class T>
struct covey::wire::layout<covey::actor<T>> {
    using parts = type_list<>;

    template <class Out>
    static void save(Out& out, const covey::actor<T>& a) {
        covey::detail::save_actor(out, a.handle());
    }
    template <class In>
    static void load(In& in, covey::actor<T>& a) {
        a = covey::actor<T>(covey::detail::load_actor(in));
    }
};
