// actor_mesh<T>: many actors of one class, spread over the peers and called together.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/actor_options.hpp>
#include <covey/actor/detail/mesh_call.hpp>
#include <covey/actor/detail/mesh_factory.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/result.hpp>
#include <covey/core/detail/algorithm.hpp>
#include <covey/object/detail/object_id.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <atomic>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <memory>
#include <span>
#include <string>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>
#include <variant>
#include <vector>

namespace covey {

/// How the call of one member of a mesh ended.
template <class T>
using member_result = result<T>;

template <class T>
class actor_mesh;

namespace detail {

/// The calls of one method, or what it is told. `Ps`: its parameters.
template <class T, auto M, bool Tells, class Parameters = typename method_of<decltype(M)>::signature::parameters>
struct mesh_method;

template <class T, auto M, bool Tells, class... Ps>
struct mesh_method<T, M, Tells, std::tuple<Ps...>> {
    using method = method_of<decltype(M)>;
    using calls = mesh_calls<typename method::calls, Tells, std::decay_t<Ps>...>;

    template <class... Args>
    static constexpr bool check() {
        static_assert(std::is_base_of_v<typename method::owner, T>, "covey: this method does not belong to the class of the mesh's actors");
        static_assert(sizeof...(Ps) == sizeof...(Args), "covey: wrong number of arguments for this actor method");
        static_assert(method::signature::template accepts<Args...>,
                      "covey: an argument does not convert to the parameter type of the method");
        static_assert(!method::signature::gives_stream, "covey: a stream comes from one actor: mesh[i].call()");
        static_assert(wire::copyable<typename method::values>,
                      "covey: an argument that cannot be copied goes to one actor: mesh[i].call()");
        return method::signature::check();
    }

    /// Gives the outcomes in the order of the members.
    static auto run(const std::vector<actor<T>>& members, const call_options& options, typename method::values&& values) {
        return calls::run(describe(), detail::handles_of(members), options, std::move(values));
    }

private:
    /// What a peer does for another one. Builds match it by name.
    static task<typename calls::answers> serve(mesh_route route, const typename mesh_argument<std::decay_t<Ps>>::type&... args) {
        return calls::serve(describe(), std::move(route), std::addressof(args)...);
    }

    static typename calls::method describe() noexcept {
        letter::function opener = nullptr;
        if constexpr (Tells) opener = &method::template open<T, M>;
        return {&method::template describe<T, M>(), opener, method::template server<T, M>(), call_target<fn_t<&serve>>::erase({})};
    }
};

template <class T, class... Args>
task<actor_mesh<T>> make_mesh(actor_options options, std::uint64_t n, std::tuple<Args...> args) {
    const typed_mesh_factory<T, Args...> factory(args);
    std::vector<actor_handle> made;
    co_await factory.make_all(&options, n, &made);
    co_return actor_mesh<T>(detail::actors_from<T>(made));
}

[[noreturn]] void throw_no_such_slice(std::size_t first, std::size_t n, std::size_t size);

}  // namespace detail

/// Several actors of one class that are called together, made by `spawn_mesh` or of handles that one has. It can be copied and sent to
/// other peers; its actors live as long as there is a handle of them anywhere. Thread-safe as a std::vector is.
template <class T>
class actor_mesh {
public:
    using value_type = actor<T>;

    /// Of nobody.
    actor_mesh() noexcept = default;
    /// Of actors that are there already.
    explicit actor_mesh(std::vector<actor<T>> members) noexcept : m_members(std::move(members)) {}

    std::size_t size() const noexcept { return m_members.size(); }
    bool empty() const noexcept { return m_members.empty(); }
    /// Precondition: i < size().
    const actor<T>& operator[](std::size_t i) const noexcept { return m_members[i]; }
    auto begin() const noexcept { return m_members.begin(); }
    auto end() const noexcept { return m_members.end(); }

    /// `std::vector<member_result<R>> all = co_await mesh.call_all<&T::step>(i)`: calls the method of each, at the same time, and gives how
    /// that ended, in their order: `all[k].value()` or `all[k].error()`. Who is gone or fails is its own outcome and hurts nobody else.
    /// Throws `stopped` when its caller is asked to stop, and nothing of what a call throws.
    ///
    /// The arguments are sent once to each peer, whose members each get a copy; the elements of a std::span or std::string_view they share.
    /// Where there are more than eight peers each passes the call on to others. A method runs at most once: when a peer is lost that was to
    /// pass it on, members behind it have errc::peer_lost, and may have run.
    ///
    /// Members take this call after all that its caller has awaited, `tell_all` included; but after what he has told one of them alone only
    /// where there are no more than eight peers. `context::caller()` is the member's own peer. The results of a peer, and of those behind it,
    /// come in one message: return large ones as an object<R>.
    template <auto M, class... Args>
    auto call_all(Args&&... args) const {
        return call_all_with<M>({}, std::forward<Args>(args)...);
    }
    /// The same with a deadline: `mesh.call_all_with<&T::step>({.deadline = 2s}, i)`. Who is late has errc::timed_out; on other peers a call
    /// ends a moment earlier, so that the others' results come in time. Of the options the priority counts as well, and no other.
    template <auto M, class... Args>
    auto call_all_with(call_options options, Args&&... args) const {
        using calls = detail::mesh_method<T, M, false>;
        static_assert(calls::template check<Args&&...>());
        calls::method::signature::refuse_sliced(args...);
        return calls::run(m_members, options, detail::values_at_call<typename calls::method::values>(std::forward<Args>(args)...));
    }

    /// `co_await mesh.tell_all<&T::reset>()`: each runs the method later, and nobody learns what becomes of it. Returns when all of them have
    /// it in their mailboxes, and gives, as `call_all`, who does not, and why.
    template <auto M, class... Args>
    task<std::vector<member_result<void>>> tell_all(Args&&... args) const {
        using calls = detail::mesh_method<T, M, true>;
        static_assert(calls::template check<Args&&...>());
        calls::method::signature::refuse_sliced(args...);
        return calls::run(m_members, {}, detail::values_at_call<typename calls::method::values>(std::forward<Args>(args)...));
    }

    /// `n` of them from `first` on. Throws errc::bad_argument if there are not so many.
    actor_mesh slice(std::size_t first, std::size_t n) const {
        if (first > size() || n > size() - first) detail::throw_no_such_slice(first, n, size());
        const auto begins = m_members.begin() + static_cast<std::ptrdiff_t>(first);
        return actor_mesh(std::vector<actor<T>>(begins, begins + static_cast<std::ptrdiff_t>(n)));
    }
    /// Each k-th, from `first` on. Throws errc::bad_argument if k is 0.
    actor_mesh every(std::size_t k, std::size_t first = 0) const {
        if (k == 0) detail::throw_no_such_slice(first, k, size());
        std::vector<actor<T>> some;
        for (std::size_t i = first; i < size(); i += std::min(k, size() - i)) some.push_back(m_members[i]);
        return actor_mesh(std::move(some));
    }

    friend bool operator==(const actor_mesh&, const actor_mesh&) = default;

private:
    friend struct wire::layout<actor_mesh>;

    std::vector<actor<T>> m_members;
};

template <class T, class... Args>
task<actor_mesh<T>> spawn_mesh(actor_options options, std::uint64_t n, Args&&... args);

/// `actor_mesh<worker> mesh = co_await spawn_mesh<worker>(8, args...)`: makes so many, each from a copy of these arguments, spread over the
/// peers of this program by their threads: neighbours are on different peers. All or none: if one cannot be made the others end, and what is
/// thrown names which; see spawn_actor. It waits for all of them, so `on_start` must not wait for other members: call a method of all for
/// that.
template <class T, std::integral N, class... Args>
task<actor_mesh<T>> spawn_mesh(N n, Args&&... args) {
    return spawn_mesh<T>(actor_options{}, static_cast<std::uint64_t>(n), std::forward<Args>(args)...);
}
/// With options, which hold for each: `spawn_mesh<worker>({.restarts = 3}, 8, args...)`. With a target all are there. Throws
/// errc::bad_argument for a `name`, which would be the same for all. Members that may begin anew are called one by one, wherever they are.
template <class T, class... Args>
task<actor_mesh<T>> spawn_mesh(actor_options options, std::uint64_t n, Args&&... args) {
    static_assert(std::is_class_v<T>, "covey: an actor's type must be a class");
    static_assert(std::is_constructible_v<T, detail::constructor_argument<Args>&&...>,
                  "covey: the actors' class has no constructor for these arguments");
    static_assert((wire::copyable<detail::constructor_argument<Args>> && ...), "covey: each actor of a mesh gets a copy of the arguments");
    return detail::make_mesh<T>(options, n, detail::constructor_arguments(std::forward<Args>(args)...));
}

}  // namespace covey

/// As its handles.
template <class T>
struct covey::wire::layout<covey::actor_mesh<T>> {
    using parts = type_list<std::vector<covey::actor<T>>>;

    template <class Out>
    static void save(Out& out, const covey::actor_mesh<T>& mesh) {
        out(mesh.m_members);
    }
    template <class In>
    static void load(In& in, covey::actor_mesh<T>& mesh) {
        in(mesh.m_members);
    }
};

#ifndef COVEY_COMPILED
#include <covey/actor/impl/actor_mesh.ipp>
#include <covey/actor/impl/mesh_call.ipp>
#include <covey/actor/impl/mesh_factory.ipp>
#endif
