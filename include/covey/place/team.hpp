// Teams: a function that several peers run together, and that goes on when one of them dies or another one comes.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/options.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/option_text.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/object/object.hpp>
#include <covey/place/commit_archive.hpp>
#include <covey/place/detail/team_commits.hpp>
#include <covey/place/detail/team_leader.hpp>
#include <covey/wire/schema.hpp>

#include <algorithm>
#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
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
    /// not for peers that might join. The wait for new nodes (see peer::set_node_types) does not count. A restore of shards waits as long for
    /// peers that are out of reach and have the only copies.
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

/// A range of pairs of a key and a value, such as a std::map. Keys are equal if they are serialized alike.
template <class Range>
concept shard_range = requires(const Range& all) {
    requires wire::serializable<std::remove_cvref_t<decltype((*std::begin(all)).first)>>;
    requires wire::serializable<std::remove_cvref_t<decltype((*std::begin(all)).second)>>;
};

/// A std::map, std::unordered_map or similar container that shards are restored into.
template <class Map>
concept shard_map = shard_range<Map> && requires(Map& all, typename Map::key_type key, typename Map::mapped_type value) {
    all.clear();
    all.emplace(std::move(key), std::move(value));
};

namespace detail {

template <class T>
void copy_from(const object_view<T>& view, T& to) {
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
        copy_from(co_await from.get(), to);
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
    team(context& ctx, detail::team_epoch epoch) noexcept : m_call(ctx), m_commits(ctx.caller(), std::move(epoch)) {}
    team(const team&) = delete;
    team& operator=(const team&) = delete;

    /// How many peers take part now.
    std::size_t size() const noexcept { return m_commits.epoch().size; }
    /// The number of this peer among them, which is also its rank in the group from `join`.
    std::size_t rank() const noexcept { return m_commits.epoch().rank; }
    /// 1 for the first; each time the team changes it is one more.
    std::uint64_t epoch() const noexcept { return m_commits.epoch().number; }
    /// Why the epoch before has ended, for people to read; empty in the first.
    const std::string& reason() const noexcept { return m_commits.epoch().why; }
    /// The call that this is: who leads the team (`caller`), which GPUs this place has, whether it is asked to stop.
    const context& call() const noexcept { return m_call; }

    /// `cpu_group peers = co_await mine.join()`, or `gpu::group peers = co_await mine.join<gpu::group>(options)`: the group of this epoch, which all
    /// places join. Some may come much later than others, for they have to fetch the state first: errc::timed_out says that one has not come for ten minutes.
    /// Throws what `Group::join` throws. It must not outlive the call.
    template <class Group = cpu_group, class... Options>
    task<Group> join(Options... options) const {
        std::string name = "team " + std::to_string(m_commits.epoch().team) + "." + std::to_string(epoch());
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
        const detail::committed_bytes last = co_await m_commits.read_state(wire::type_schema<T>());
        if (last.state == nullptr) co_return false;
        detail::copy_from(object_view<T>(last.state, last.bytes), to);
        co_return true;
    }

    /// From now on the team begins again from this state, whatever happens to its places. All ranks of the group that they have joined must call it at the
    /// same time; only rank 0's state is looked at. Both must stay until this is awaited. If others are to take part, it throws errc::group_broken at all
    /// ranks, which the function should not catch: then it is called again, with them.
    template <class Group, class T>
    task<void> commit(const Group& peers, const T& state) {
        if constexpr (requires { peers.host(); }) {
            return commit_with(peers.host(), state);
        } else {
            return commit_with(peers, state);
        }
    }

    /// `co_await mine.commit_shards(tiles, step)`: commits the pieces of state that this rank holds, and rank 0's `common`, which `restore`
    /// returns at all ranks. All ranks call it at the same point, with different keys. It copies the values at the call, waits until the
    /// commit before counts, and has other hosts store this one in the background. Throws errc::group_broken as `commit` does. A key
    /// that is committed twice makes `run_team` throw errc::bad_argument. @{
    template <shard_range Shards, wire::serializable Common>
    task<void> commit_shards(const Shards& shards, const Common& common) {
        detail::shard_snapshot snapshot = take_snapshot(shards);
        snapshot.commit.what.schema = wire::type_schema<Common>();
        if (rank() == 0) snapshot.common = detail::state_of(put(common));
        return m_commits.start(std::move(snapshot));
    }
    template <shard_range Shards>
    task<void> commit_shards(const Shards& shards) {
        return m_commits.start(take_snapshot(shards));
    }
    /// @}

    /// Waits until the last `commit_shards` counts. Restoring and returning do that too. Throws errc::group_broken if it never will.
    task<void> flush() { return m_commits.flush(); }

    /// Replaces `mine` with this rank's share of the last commit, and returns the rank of every key. All ranks get the same owners. Their
    /// numbers of shards differ by at most one, and as few as possible go to a rank that has no copy. Without a commit, it returns no
    /// owners and leaves `mine`. Throws as `restore`, after waiting `patience` for lost copies; `mine` is then unspecified.
    template <shard_map Map>
        requires std::totally_ordered<typename Map::key_type>
    task<std::map<typename Map::key_type, std::size_t>> restore_shards(Map& mine) const {
        const detail::shard_plan plan = co_await read_shards(&mine, std::nullopt);
        std::map<typename Map::key_type, std::size_t> owners;
        for (const auto& [key, owner] : plan.owners) owners.emplace(wire::decode<typename Map::key_type>(as_bytes_view(key)), owner);
        co_return owners;
    }
    /// Replaces `mine` with the shards of these keys, which other ranks may ask for too. Returns false, and leaves `mine`, without a
    /// commit. Also throws errc::bad_argument for a key that the commit lacks.
    template <shard_map Map>
    task<bool> restore_shards(Map& mine, std::vector<typename Map::key_type> keys) const {
        std::vector<std::string> encoded;
        encoded.reserve(keys.size());
        for (const typename Map::key_type& key : keys) encoded.push_back(detail::encode_key(key));
        const detail::shard_plan plan = co_await read_shards(&mine, std::move(encoded));
        co_return plan.is_committed;
    }

private:
    template <class T>
    task<void> commit_with(const cpu_group& peers, const T& state) {
        const std::uint64_t number = co_await m_commits.begin_plain();
        std::vector<detail::team_answer> answer(1);
        if (peers.rank() == 0) {
            const object<T> kept = co_await put(covey::borrowed(state));
            co_await m_commits.make_copies(kept.state());
            co_await peers.barrier();  // nobody still restores what was committed before
            answer[0] = co_await m_commits.commit_plain(number, {wire::type_schema<T>(), {kept.state()}});
        } else {
            co_await peers.barrier();
        }
        co_await peers.broadcast(answer);
        detail::check(answer[0]);
    }

    template <class Shards>
    detail::shard_snapshot take_snapshot(const Shards& shards) {
        detail::shard_writer writer =
            m_commits.writer(detail::shard_schema<decltype((*std::begin(shards)).first), decltype((*std::begin(shards)).second)>());
        for (const auto& each : shards)
            writer.add(detail::encode_key(each.first), [&each](byte_buffer& out) { wire::encode(out, each.second); });
        return std::move(writer).finish();
    }

    template <class Map>
    task<detail::shard_plan> read_shards(Map* mine, std::optional<std::vector<std::string>> keys) const {
        using key_type = typename Map::key_type;
        using value_type = typename Map::mapped_type;
        detail::shard_reader reader = co_await m_commits.read_shards(detail::shard_schema<key_type, value_type>(), std::move(keys));
        if (reader.plan.is_committed) mine->clear();
        reader.for_each(
            [mine](bytes_view key, bytes_view value) { mine->emplace(wire::decode<key_type>(key), wire::decode<value_type>(value)); });
        co_return std::move(reader.plan);
    }

    context& m_call;
    mutable detail::team_commits m_commits;  // restoring waits for the commit in flight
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
                co_await mine.flush();
                how.value = co_await put(true);
            } else {
                value made = co_await F(mine, std::move(args)...);
                co_await mine.flush();
                how.value = co_await put(std::move(made));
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
    static task<void> call(team_leader& leader, std::size_t i, team_epoch epoch, const arguments& args, object<value>& out) {
        epoch.rank = static_cast<std::uint32_t>(i);
        const auto start = [&](const auto&... each) { return remote(leader.at(i), fn<&run<F>>, epoch, each...); };
        try {
            end how = co_await std::apply(start, args);
            out = std::move(how.value);
            if (how.is_useless) leader.has_become_useless(i);
            if (out) leader.has_returned(i);
            if (!out) leader.has_ended(how.why);
        } catch (const stopped&) {
            throw;
        } catch (...) {
            leader.has_thrown(i, std::current_exception());
        }
    }

    /// At the peer that has called run_team.
    template <auto F>
    static task<R> lead(team_options options, request_ptr what, std::shared_ptr<commit_archive> archive, arguments args) {
        const task_context& caller = co_await get_context();
        const core_loan loan(calls_of(caller), caller.ancestry.holder());
        team_leader leader(calls_of(co_await get_context()), options, std::move(what), std::move(archive));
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
                    if (co_await copy_if_there(ended[0], got)) co_return got;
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
/// Where this throws, what the team has committed is lost with it: a state that must outlive the team, or this peer, needs an `archive`, as
/// `durable::run_team` has.
///
/// Throws errc::no_such_resources, at once, if the members have not so many places at all, and later when there are none for `patience`; errc::timed_out
/// if they have them but not at the same time; errc::group_broken if the team has to begin ten times without a commit, or to repeat its end as often; remote_error for what the function
/// throws at any place, but for errors of groups and lost peers; errc::bad_argument; `stopped`. The calls end before this does, or have been asked to. @{
template <auto F, class... Args>
auto run_team(team_options options, std::shared_ptr<commit_archive> archive, detail::fn_t<F>, Args&&... args) {
    using function = detail::team_function<decltype(F)>;
    static_assert(std::is_constructible_v<typename function::arguments, Args&&...>,
                  "covey: the arguments of run_team() do not convert to the function's parameters after team&");
    wire::detail::refuse_sliced_in(std::type_identity<typename function::arguments>(), args...);
    detail::request_ptr what = detail::request_of_team(options);
    return function::template lead<F>(options, std::move(what), std::move(archive),
                                      detail::values_at_call<typename function::arguments>(std::forward<Args>(args)...));
}
template <auto F, class... Args>
auto run_team(team_options options, detail::fn_t<F> function, Args&&... args) {
    return covey::run_team(options, nullptr, function, std::forward<Args>(args)...);
}
/// @}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/place/impl/teams/team.ipp>
#include <covey/place/impl/teams/team_commits.ipp>
#include <covey/place/impl/teams/team_record.ipp>
#endif
