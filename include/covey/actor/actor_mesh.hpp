// actor_mesh<T>: many actors of one class, spread over the peers and called together.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/actor_options.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/result.hpp>
#include <covey/core/detail/algorithm.hpp>
#include <covey/object/detail/object_id.hpp>
#include <covey/task/moved.hpp>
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

// ---- what travels

/// Why a member has no value.
struct member_failure {
    std::uint16_t code = 0;  ///< of a covey::error; 0: the method has thrown
    std::string type;        ///< what it has thrown
    std::string text;
    peer_id peer;
};
template <class R>
using member_answer = std::variant<member_failure, value_or_monostate<R>>;

/// The members that live at one peer, by their numbers there.
struct mesh_stop {
    peer_id peer;
    std::vector<std::uint64_t> actors;
};
/// What a peer is asked to do: to call those that it has, and to pass the call on.
struct mesh_route {
    std::vector<std::uint64_t> here;
    std::vector<mesh_stop> beyond;
    std::vector<turn_mark> before;  ///< see actor_turn
    covey::priority priority = covey::priority::normal;
};

/// What one peer is to make of a mesh.
struct mesh_share {
    peer_id peer;
    std::uint32_t mailbox = 0;
    std::uint32_t of = 0;               ///< so many has the mesh
    std::vector<std::uint32_t> places;  ///< of these in it
};

// ---- what does not depend on types

/// In a handler: of what is handled, at this peer.
member_failure caught_member_failure(peer_id self);
/// Of a handle that refers to nothing, or an actor that is not there any more.
member_failure no_such_member();
/// Of those that a peer should have called, for which `why` is known: they may have run, too.
member_failure lost_behind(const member_failure& why, peer_id lost);
bool has_surely_not_run(const member_failure& why) noexcept;
std::exception_ptr exception_of(const member_failure& why);

/// What holds for all calls that one call of a mesh consists of.
struct mesh_terms {
    call_options options;
    std::vector<turn_mark> before;
};
/// Of a caller; what else the options say is for calls of one peer.
mesh_terms mesh_terms_of(const call_options& options, const task_context& caller);
/// Of a peer that was called. Its calls have a little less time than it has, so that it can still say who was in time.
mesh_terms mesh_terms_of(const mesh_route& route, const task_context& served);

/// Where the members are. Those without an id are called by their handles.
struct mesh_plan {
    std::vector<std::size_t> order;  ///< the places of the members: first those without an id, then as they come in `stops`
    std::size_t by_handle = 0;       ///< how many those are
    std::vector<mesh_stop> stops;
};
mesh_plan plan_mesh_call(const std::vector<object_id>& members);

/// So many peers each peer calls itself.
inline constexpr std::size_t mesh_branches_max = 8;
/// Peers that are reached over the first of them, and where the answers of their members go.
struct mesh_branch {
    std::span<const mesh_stop> stops;
    std::size_t first = 0;
    std::size_t actors = 0;
};
std::vector<mesh_branch> mesh_branches_of(std::span<const mesh_stop> stops);
std::size_t actors_at(std::span<const mesh_stop> stops) noexcept;
mesh_route route_over_first(std::span<const mesh_stop> stops, const mesh_terms& terms);

/// Null for those that are not there, or of another type.
std::vector<std::shared_ptr<actor_state>> find_members_here(call_service& calls, const std::vector<std::uint64_t>& numbers,
                                                            const std::type_info& type);

/// Throws errc::bad_argument for options that cannot be meant for many.
std::vector<mesh_share> spread_mesh(call_service& calls, const actor_options& options, std::uint64_t n);
/// In a handler: throws the same again, with the place of the one that could not be made.
[[noreturn]] void rethrow_for_member_made(std::uint32_t place, std::uint32_t of);

// ---- a call

/// As an argument travels that several peers are sent: large numbers as a view, so that nobody copies them for each.
template <class Parameter>
struct mesh_argument {
    using type = Parameter;
};
template <class Parameter>
    requires wire::is_numbers<Parameter>
struct mesh_argument<Parameter> {
    using type = std::span<const typename Parameter::value_type>;
};
/// As the method takes it.
template <class Parameter, class Arg>
decltype(auto) member_argument(const Arg& arg) {
    if constexpr (std::is_convertible_v<const Arg&, wire::kept_t<Parameter>>) {
        return static_cast<const Arg&>(arg);
    } else {
        return Parameter(arg.begin(), arg.end());
    }
}

/// The calls of one method, or what it is told. `Ps`: its parameters.
template <class T, auto M, bool Tells, class Parameters = typename method_of<decltype(M)>::signature::parameters>
struct mesh_method;

template <class T, auto M, bool Tells, class... Ps>
struct mesh_method<T, M, Tells, std::tuple<Ps...>> {
    using method = method_of<decltype(M)>;
    using value = std::conditional_t<Tells, void, typename method::result>;
    using answer = member_answer<value>;
    template <class... Args>
    using arguments = std::tuple<const Args&...>;  // which lie in the frame of who began all this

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
    static task<std::vector<member_result<value>>> run(std::vector<actor<T>> members, call_options options,
                                                       typename method::values values) {
        const task_context& around = co_await get_context();
        const mesh_terms terms = mesh_terms_of(options, around);
        const mesh_plan plan = plan_mesh_call(ids_of(members, calls_of(around).self()));
        std::vector<actor<T>> by_handle;
        for (std::size_t i = 0; i < plan.by_handle; ++i) by_handle.push_back(members[plan.order[i]]);
        const auto refer = [](auto&... each) {
            return std::tuple<const std::remove_reference_t<decltype(given(each))>&...>(given(each)...);
        };
        const auto args = std::apply(refer, values);
        std::vector<answer> answers = co_await call_all(std::move(by_handle), plan.stops, terms, args);
        std::vector<member_result<value>> results(members.size());
        for (std::size_t i = 0; i < answers.size(); ++i) {
            member_result<value>& out = results[plan.order[i]];
            if (answers[i].index() == 1) {
                out = member_result<value>(std::get<1>(std::move(answers[i])));
            } else {
                out = member_result<value>(exception_of(std::get<0>(answers[i])));
            }
        }
        co_return results;
    }

private:
    static std::vector<object_id> ids_of(const std::vector<actor<T>>& members, peer_id self) {
        std::vector<object_id> ids(members.size());
        for (std::size_t i = 0; i < members.size(); ++i) {
            // One with a name may be elsewhere when it is called: its handle knows how to follow it.
            if (members[i] && members[i].named() == nullptr && members[i].where() != self) ids[i] = id_of(*members[i].as_object());
        }
        return ids;
    }

    /// What a peer does for another one. Answers for those here, and then for those beyond.
    static task<std::vector<answer>> serve(mesh_route route, const typename mesh_argument<std::decay_t<Ps>>::type&... args) {
        const task_context& around = co_await get_context();
        const mesh_terms terms = mesh_terms_of(route, around);
        std::vector<actor<T>> here;
        for (auto& each : find_members_here(calls_of(around), route.here, typeid(T))) here.emplace_back(std::move(each));
        const actor_turn before{.outer = nullptr, .actor = nullptr, .number = 0, .before = &route.before};
        task_context inner = around;
        inner.turn = &before;
        const std::tuple<const typename mesh_argument<std::decay_t<Ps>>::type&...> all(args...);
        task<std::vector<answer>> running = call_all(std::move(here), route.beyond, terms, all);
        co_return co_await with_context(running, inner);
    }

    template <class... Args>
    static task<std::vector<answer>> call_all(std::vector<actor<T>> here, std::span<const mesh_stop> beyond, const mesh_terms& terms,
                                              const std::tuple<const Args&...>& args) {
        std::vector<answer> answers(here.size() + actors_at(beyond));
        const std::span<answer> out(answers);
        std::vector<task<void>> all;
        if (!beyond.empty()) all.push_back(pass_on(beyond, terms, args, out.subspan(here.size())));
        for (std::size_t i = 0; i < here.size(); ++i) {
            if (here[i]) {
                all.push_back(call_one(here[i], terms, args, out[i]));
            } else {
                out[i].template emplace<0>(no_such_member());
            }
        }
        co_await when_all(std::move(all));
        co_return answers;
    }

    template <class... Args>
    static task<void> call_one(const actor<T>& member, const mesh_terms& terms, const std::tuple<const Args&...>& args, answer& out) {
        const task_context& around = co_await get_context();
        try {
            const auto begin = [&](const auto&... each) {
                return begin_one(member, terms.options, member_argument<std::decay_t<Ps>>(each)...);
            };
            task<value> running = std::apply(begin, args);
            if constexpr (std::is_void_v<value>) {
                co_await std::move(running);
                out.template emplace<1>();
            } else {
                out.template emplace<1>(co_await std::move(running));
            }
        } catch (...) {
            out.template emplace<0>(caught_member_failure(member.where()));
        }
        // Asked to stop are all of them, so this is no outcome of that one's.
        if (around.stop.stop_requested()) throw stopped{};
    }
    template <class... Args>
    static task<value> begin_one(const actor<T>& member, const call_options& options, Args&&... args) {
        if constexpr (Tells) {
            task<void> told = member.template tell<M>(std::forward<Args>(args)...);
            return options.deadline > duration::zero() ? timeout(std::move(told), options.deadline) : std::move(told);
        } else {
            return member.template call_with<M>(options, std::forward<Args>(args)...);
        }
    }

    template <class... Args>
    static task<void> pass_on(std::span<const mesh_stop> stops, const mesh_terms& terms, const std::tuple<const Args&...>& args,
                              std::span<answer> out) {
        std::vector<task<void>> all;
        for (const mesh_branch& b : mesh_branches_of(stops))
            all.push_back(call_branch(b.stops, terms, args, out.subspan(b.first, b.actors)));
        co_await when_all(std::move(all));
    }

    /// Calls the first of these peers, which passes it on to the others. If that surely has done nothing they are called from here.
    template <class... Args>
    static task<void> call_branch(std::span<const mesh_stop> stops, const mesh_terms& terms, const std::tuple<const Args&...>& args,
                                  std::span<answer> out) {
        const task_context& around = co_await get_context();
        const mesh_stop& first = stops.front();
        member_failure why;
        try {
            const call_options options = on(first.peer, terms.options);
            const mesh_route way = route_over_first(stops, terms);
            const auto begin = [&](const auto&... each) { return remote(options, fn<&serve>, way, each...); };
            task<std::vector<answer>> running = std::apply(begin, args);
            std::vector<answer> answers = co_await std::move(running);
            if (answers.size() != out.size())
                throw error(errc::bad_message, "a peer replied for the wrong members of an actor mesh", first.peer);
            std::move(answers.begin(), answers.end(), out.begin());
            co_return;
        } catch (...) {
            why = caught_member_failure(first.peer);
        }
        if (around.stop.stop_requested()) throw stopped{};
        std::fill_n(out.begin(), first.actors.size(), answer(std::in_place_index<0>, why));
        const std::span<answer> behind = out.subspan(first.actors.size());
        if (!has_surely_not_run(why)) {
            std::fill(behind.begin(), behind.end(), answer(std::in_place_index<0>, lost_behind(why, first.peer)));
        } else if (!behind.empty()) {
            co_await pass_on(stops.subspan(1), terms, args, behind);
        }
    }
};

// ---- to make one

template <class T, class... Args>
task<actor<T>> make_member(std::uint32_t mailbox, std::uint32_t place, std::uint32_t of, std::tuple<Args...> args) {
    try {
        co_return co_await make_actor_here<T>(mailbox, std::move(args));
    } catch (...) {
        rethrow_for_member_made(place, of);
    }
}

/// Those of one peer.
template <class T, class... Args>
task<std::vector<actor<T>>> make_members(mesh_share share, const Args&... args) {
    std::vector<task<actor<T>>> all;
    for (const std::uint32_t place : share.places)
        all.push_back(make_member<T>(share.mailbox, place, share.of, std::tuple<Args...>(args...)));
    co_return co_await when_all(std::move(all));
}

/// One of the coroutines that share the peers: takes the next one until there is none, or one has failed.
template <class T, class... Args>
task<void> make_shares(const std::vector<mesh_share>& shares, actor_options options, const std::tuple<Args...>& args,
                       std::vector<actor<T>>& made, std::vector<std::exception_ptr>& failures, std::atomic<std::size_t>& next) {
    const task_context& around = co_await get_context();
    const bool outlives_peer = options.restarts != 0 || options.replicas != 0;
    for (;;) {
        const std::size_t i = next.fetch_add(1, std::memory_order_relaxed);
        if (i >= shares.size()) co_return;
        const mesh_share& share = shares[i];
        try {
            if (outlives_peer) {
                options.target = share.peer;
                made[share.places.front()] = co_await spawn_any<T>(options, args);
            } else {
                const auto begin = [&](const auto&... each) {
                    return remote(on(share.peer), fn<make_members<T, Args...>>, share, each...);
                };
                task<std::vector<actor<T>>> running = std::apply(begin, args);
                std::vector<actor<T>> some = co_await std::move(running);
                for (std::size_t k = 0; k < std::min(some.size(), share.places.size()); ++k) made[share.places[k]] = std::move(some[k]);
            }
        } catch (const std::exception& e) {
            // Those that a peer makes together it names itself.
            const bool needs_name = outlives_peer || as_remote_error(e) == nullptr;
            failures[i] = needs_name ? caught([&] { rethrow_for_member_made(share.places.front(), share.of); }) : std::current_exception();
        } catch (...) {
            failures[i] = caught([&] { rethrow_for_member_made(share.places.front(), share.of); });
        }
        if (around.stop.stop_requested()) throw stopped{};
        if (failures[i] != nullptr) next.store(shares.size(), std::memory_order_relaxed);
    }
}

/// One that may begin anew would be there for a while after its last handle.
template <class T>
task<void> end_member(actor<T> member) {
    try {
        if (member && member.named() != nullptr) co_await member.stop();
    } catch (const std::exception&) {
        // It ends without that, too.
    }
}

/// None is asked to stop when another one fails: a handle that nobody reads any more would keep its actor for a while.
template <class T, class... Args>
task<actor_mesh<T>> make_mesh(actor_options options, std::uint64_t n, std::tuple<Args...> args) {
    constexpr std::size_t lanes_max = 64;
    call_service& calls = calls_of(co_await get_context());
    if (!options.target) co_await calls.wait_for_member(nullptr);
    const std::vector<mesh_share> shares = spread_mesh(calls, options, n);
    std::vector<actor<T>> made(n);
    std::vector<std::exception_ptr> failures(shares.size());
    std::atomic<std::size_t> next{0};
    std::vector<task<void>> lanes;
    for (std::size_t i = 0; i < std::min(lanes_max, shares.size()); ++i)
        lanes.push_back(make_shares<T>(shares, options, args, made, failures, next));
    co_await when_all(std::move(lanes));
    const auto failed = std::find_if(failures.begin(), failures.end(), [](const std::exception_ptr& why) { return why != nullptr; });
    if (failed == failures.end()) co_return actor_mesh<T>(std::move(made));
    std::vector<task<void>> ends;
    for (actor<T>& each : made) ends.push_back(end_member(std::move(each)));
    co_await when_all(std::move(ends));
    std::rethrow_exception(*failed);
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
        static_assert(detail::are_not_braced<Args...>());
        static_assert(calls::template check<Args&&...>());
        return calls::run(m_members, options, typename calls::method::values(std::forward<Args>(args)...));
    }

    /// `co_await mesh.tell_all<&T::reset>()`: each runs the method later, and nobody learns what becomes of it. Returns when all of them have
    /// it in their mailboxes, and gives, as `call_all`, who does not, and why.
    template <auto M, class... Args>
    task<std::vector<member_result<void>>> tell_all(Args&&... args) const {
        using calls = detail::mesh_method<T, M, true>;
        static_assert(detail::are_not_braced<Args...>());
        static_assert(calls::template check<Args&&...>());
        return calls::run(m_members, {}, typename calls::method::values(std::forward<Args>(args)...));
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
    static_assert(detail::are_not_braced<Args...>());
    return detail::make_mesh<T>(options, n, std::tuple<detail::constructor_argument<Args>...>(std::forward<Args>(args)...));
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
#endif
