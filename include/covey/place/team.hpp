// Teams: a function that several peers run together, and that goes on when one of them dies or another one comes.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/options.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/option_text.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/object/object.hpp>
#include <covey/place/detail/team_leader.hpp>
#include <covey/task/moved.hpp>
#include <covey/wire/schema.hpp>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

/// How many peers a team has, and what it takes of each: `run_team({.least = 2, .most = 5, .gpus = 1}, fn<train>)`.
struct team_options {
    /// The minimum number of ranks. The team waits until it has that many.
    std::size_t least = 1;
    /// The maximum number of ranks, up to gang_size_max. 0: one on each peer that has the resources.
    std::size_t most = 0;
    /// The timeout for obtaining `least` ranks, at the start and whenever the team has fewer. At the start it waits only for busy peers,
    /// not for peers that might join. The wait for new nodes (see peer::set_node_types) does not count.
    duration patience = std::chrono::seconds(60);
    /// How long the team waits for a replacement of a lost rank before it continues with fewer. Zero: it continues at once.
    duration refill{};
    /// Resources and labels of each rank; see call_options. A rank that asks for no resources holds one core. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    /// How many other peers, from 0 to 3, must have a copy of a state before it counts as committed, if that many can be reached. A state
    /// on the peer that leads the team needs no copy, because the team ends with that peer.
    unsigned replicas = 1;
};
static_assert(std::is_trivially_destructible_v<team_options>);

namespace detail {

template <class T>
task<void> copy_out(object<T> from, T& to) {
    const object_view<T> view = co_await from.get();
    if constexpr (object_form<T>::is_range) {
        to.assign(view->begin(), view->end());
    } else {
        to = *view;
    }
}

/// False: whoever had it is gone.
template <class T>
task<bool> copy_if_there(object<T> from, T& to) {
    try {
        co_await copy_out(std::move(from), to);
        co_return true;
    } catch (const error& e) {
        if (e.code() != errc::object_lost && !ends_epoch(e)) throw;
    }
    co_return false;
}

/// Joins a group of all ranks of an epoch. It may form at some ranks while the others give up connecting and join again. The barrier then
/// ends the epoch; without it, those would wait for a rank that may never use the group.
inline task<cpu_group> join_team_group(std::string name, std::size_t ranks) {
    cpu_group all = co_await cpu_group::join(std::move(name), ranks, std::chrono::minutes(10));
    co_await all.barrier();
    co_return all;
}

}  // namespace detail

/// What the function of a team is given, for one epoch: from when it is called until it returns. To be used by one coroutine at a time.
class team {
public:
    /// For the library.
    team(context& ctx, detail::team_epoch epoch) noexcept : m_call(ctx), m_epoch(std::move(epoch)) {}
    team(const team&) = delete;
    team& operator=(const team&) = delete;

    /// How many peers take part now.
    std::size_t size() const noexcept { return m_epoch.size; }
    /// 1 for the first; each time the team changes it is one more.
    std::uint64_t epoch() const noexcept { return m_epoch.number; }
    /// Why the epoch before has ended, for people to read; empty in the first.
    const std::string& reason() const noexcept { return m_epoch.why; }
    /// The call that this is: who leads the team (`caller`), which GPUs this place has, whether it is asked to stop.
    const context& call() const noexcept { return m_call; }

    /// `cpu_group peers = co_await mine.join()`, or `gpu::group peers = co_await mine.join<gpu::group>(options)`: the group of this epoch, which all
    /// places join. Some may come much later than others, for they have to fetch the state first: errc::timed_out says that one has not come for ten minutes.
    /// Throws what `Group::join` throws. It must not outlive the call.
    template <class Group = cpu_group, class... Options>
    task<Group> join(Options... options) const {
        std::string name = "team " + std::to_string(m_epoch.team) + "." + std::to_string(m_epoch.number);
        cpu_group all = co_await detail::join_team_group(name, size());
        if constexpr (std::is_same_v<Group, cpu_group>) {
            static_assert(sizeof...(Options) == 0);
            co_return all;
        } else {
            name += " together";
            co_return co_await Group::join(std::move(name), size(), options...);
        }
    }

    /// Copies the last committed state into `to`, which must stay until this is awaited; false, and `to` is as it was: there is none yet. It is the same at
    /// all places. Throws errc::object_lost when all who had it are gone, errc::bad_argument when it was committed as another type,
    /// errc::group_broken when this epoch is over.
    template <class T>
    task<bool> restore(T& to) const {
        const detail::team_state last = co_await detail::last_state(m_call.caller(), m_epoch);
        if (last.state.state == nullptr) co_return false;
        if (last.schema != wire::type_schema<T>())
            throw error(errc::bad_argument, "team::restore: the committed state has a different type; restore the type that was committed");
        co_await detail::copy_out(object<T>(last.state.state), to);
        co_return true;
    }

    /// From now on the team begins again from this state, whatever happens to its places. All ranks of the group that they have joined must call it at the
    /// same time; only rank 0's state is looked at. Both must stay until this is awaited. If others are to take part, it throws errc::group_broken at all
    /// ranks, which the function should not catch: then it is called again, with them.
    template <class Group, class T>
    task<void> commit(const Group& peers, const T& state) {
        const argument_value<T>& value = state;
        if constexpr (requires { peers.host(); }) {
            return commit_with(peers.host(), value);
        } else {
            return commit_with(peers, value);
        }
    }

private:
    template <class T>
    task<void> commit_with(const cpu_group& peers, const T& state) {
        std::vector<detail::team_answer> answer(1);
        if (peers.rank() == 0) {
            const object<T> kept = co_await put_with_copies(state);
            co_await peers.barrier();  // nobody still restores what was committed before
            detail::team_commit what{m_epoch.team, m_epoch.number, ++m_commits, {wire::type_schema<T>(), {kept.state()}}};
            answer[0] = co_await detail::commit_to(m_call.caller(), std::move(what));
        } else {
            co_await peers.barrier();
        }
        co_await peers.broadcast(answer);
        detail::check(answer[0]);
    }

    /// With as many copies as can be had, for the mesh may still count on a peer that has just died; but not with none where one is needed.
    template <class T>
    task<object<T>> put_with_copies(const T& state) const {
        put_options copies = co_await detail::copies_for(m_epoch, m_call.caller());
        for (; copies.replicas > 1; --copies.replicas) {
            try {
                co_return co_await put(covey::borrowed(state), copies);
            } catch (const error& e) {
                if (e.code() != errc::unreachable) throw;
            }
        }
        co_return co_await put(covey::borrowed(state), copies);
    }

    context& m_call;
    const detail::team_epoch m_epoch;
    std::uint64_t m_commits = 0;
};

namespace detail {

/// How the function has ended at one place. The value stays there until somebody reads it, so it may be as large as a state.
template <class T>
struct team_end {
    object<T> value;
    std::string why;          ///< there is none
    bool is_useless = false;  ///< this place is from now on, for its GPU is lost
};

template <class F>
struct team_function {
    static_assert(sizeof(F) == 0, "covey: the function of a team is a coroutine task<R> f(covey::team&, parameters...)");
};
template <class R, class... Ps>
struct team_function<task<R> (*)(team&, Ps...)> {
    using value = std::conditional_t<std::is_void_v<R>, bool, R>;
    using end = team_end<value>;
    using arguments = std::tuple<wire::owned_t<std::decay_t<Ps>>...>;

    /// At each place, for each epoch.
    template <auto F>
    static task<end> run(context& ctx, team_epoch epoch, wire::owned_t<std::decay_t<Ps>>... args) {
        const std::shared_ptr<void> turn = co_await enter_team(epoch.team);
        team mine(ctx, std::move(epoch));
        end how;
        try {
            if constexpr (std::is_void_v<R>) {
                co_await F(mine, std::move(args)...);
                how.value = co_await put(true);
            } else {
                value made = co_await F(mine, std::move(args)...);
                how.value = co_await put(covey::moved(made));
            }
        } catch (const error& e) {
            how.is_useless = e.code() == errc::gpu_context_lost;
            if (!how.is_useless && !ends_epoch(e)) throw;
            how.why = e.what();
        }
        co_return how;
    }

    /// Calls it at place i.
    template <auto F>
    static task<void> call(team_leader& leader, std::size_t i, const team_epoch& epoch, const arguments& args, object<value>& out) {
        const auto start = [&](const auto&... each) { return remote(leader.at(i), fn<&run<F>>, epoch, each...); };
        try {
            task<end> running = std::apply(start, args);
            end how = co_await std::move(running);
            out = std::move(how.value);
            if (how.is_useless) leader.has_become_useless(i);
            if (!out) leader.has_ended(how.why);
        } catch (const stopped&) {
            throw;
        } catch (...) {
            leader.has_thrown(i, std::current_exception());
        }
    }

    /// At the peer that has called run_team.
    template <auto F>
    static task<R> lead(team_options options, request_ptr what, arguments args) {
        const task_context& caller = co_await get_context();
        const core_loan loan(calls_of(caller), caller.ancestry.holder());
        team_leader leader(calls_of(co_await get_context()), options, std::move(what));
        for (;;) {
            const team_epoch epoch = co_await leader.next_epoch();
            std::vector<object<value>> ended(epoch.size);
            std::vector<task<void>> calls;
            for (std::size_t i = 0; i < epoch.size; ++i) calls.push_back(call<F>(leader, i, epoch, args, ended[i]));
            co_await leader.run(std::move(calls));
            const auto finished = std::ranges::count_if(ended, [](const object<value>& each) { return static_cast<bool>(each); });
            if (finished == 0) continue;
            if (finished == std::ssize(ended)) {
                if constexpr (std::is_void_v<R>) {
                    co_return;
                } else {
                    R got = wire::make_placeholder<R>();
                    const bool is_there = co_await copy_if_there(ended[leader.first_rank()], got);
                    if (is_there) co_return got;
                    leader.has_ended("rank 0 was lost with its result");
                }
            }
            leader.note_unfinished_end();
        }
    }
};

}  // namespace detail

/// `model m = co_await run_team({.least = 2, .gpus = 1}, fn<train>, args...)` with `task<model> train(team& mine, parameters...)`: calls the function on
/// several peers at the same time, one place on each, and again on all that are left or have come whenever one of them is lost or others have
/// room; see place/README.md. Gives what it returns at rank 0, once it has returned at all ranks of one epoch. The arguments are copied for each call.
///
/// Where this throws, what the team has committed is lost with it: a state that must outlive the team, or this peer, has to be written to a disk.
///
/// Throws errc::no_such_resources, at once, if the members have not so many places at all, and later when there are none for `patience`; errc::timed_out
/// if they have them but not at the same time; errc::group_broken if the team has to begin ten times without a commit, or to repeat its end as often; remote_error for what the function
/// throws at any place, but for errors of groups and lost peers; errc::bad_argument; `stopped`. The calls end before this does, or have been asked to.
template <auto F, class... Args>
auto run_team(team_options options, detail::fn_t<F>, Args&&... args) {
    using function = detail::team_function<decltype(F)>;
    static_assert(std::is_constructible_v<typename function::arguments, Args&&...>,
                  "covey: the arguments of run_team() do not convert to the function's parameters after team&");
    wire::detail::refuse_sliced_in(std::type_identity<typename function::arguments>(), args...);
    detail::request_ptr what = detail::request_of_team(options);
    return function::template lead<F>(options, std::move(what),
                                      detail::values_at_call<typename function::arguments>(std::forward<Args>(args)...));
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/place/impl/teams/team.ipp>
#endif
