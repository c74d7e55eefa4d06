#pragma once

#include <covey/call/detail/host_spread.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/place/detail/team_commits.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <array>
#include <iterator>

namespace covey::detail {

/// So many objects of a rank are copied or fetched at a time.
inline constexpr std::size_t max_shard_transfers = 8;

// ---- what ranks call at the leader

inline task<team_answer> take_commit(team_commit what) {
    const std::shared_ptr<team_record> record = co_await find_team(what.team);
    co_return co_await record->commit_and_save(std::move(what));
}

inline task<team_answer> take_shards(std::uint32_t rank, team_commit what) {
    const std::shared_ptr<team_record> record = co_await find_team(what.team);
    co_return co_await record->contribute(rank, std::move(what));
}

inline task<team_state> tell_state(std::uint64_t team, std::uint64_t epoch) { co_return (co_await find_team(team))->last(epoch); }

inline task<shard_plan> plan_shards(team_epoch epoch, std::uint64_t schema, std::optional<std::vector<std::string>> keys) {
    co_return (co_await find_team(epoch.team))->plan(epoch.number, epoch.rank, schema, keys);
}

inline task<bool> report_lost_commit(std::uint64_t team, std::uint64_t epoch) { co_return (co_await find_team(team))->note_loss(epoch); }

/// All those calls may be repeated, because commits have numbers.
inline call_options at_leader(peer_id leader) { return on(leader, {.idempotent = true}); }

// ---- taking the values

COVEY_INLINE shard_writer::shard_writer(std::uint64_t schema, byte_buffer* scratch) : m_scratch(scratch) {
    m_snapshot.commit.what.has_shards = true;
    m_snapshot.commit.shards.schema = schema;
}

COVEY_INLINE void shard_writer::add(std::string key, function_ref<void(byte_buffer&)> encode_value) {
    inner_objects inner;
    {
        const writing_handles handles;
        m_scratch->clear();
        encode_value(*m_scratch);
        inner = handles.written();
    }
    shard_entry entry{std::move(key), m_snapshot.parts.size(), 0, m_scratch->size()};
    if (entry.size <= max_shared_value) {
        if (m_shared.bytes.size() + entry.size > max_shared_part) close_shared_part();
        if (!m_shared_part) {
            m_shared_part = m_snapshot.parts.size();
            m_snapshot.parts.emplace_back();
        }
        entry.part = *m_shared_part;
        entry.offset = m_shared.bytes.size();
        m_shared.bytes.append(m_scratch->view());
        std::ranges::copy(inner, std::back_inserter(m_shared.inner));
    } else if (inner.empty()) {
        m_snapshot.parts.push_back(put_copy_of(m_scratch->view()));
    } else {
        m_snapshot.parts.push_back(put_encoded({std::move(*m_scratch), std::move(inner)}));
    }
    m_snapshot.commit.shards.entries.push_back(std::move(entry));
}

COVEY_INLINE void shard_writer::close_shared_part() {
    if (m_shared_part) m_snapshot.parts[*m_shared_part] = put_encoded(std::exchange(m_shared, {}));
    m_shared_part.reset();
}

COVEY_INLINE shard_snapshot shard_writer::finish() && {
    close_shared_part();
    m_scratch->clear();
    m_scratch->shrink(max_kept_scratch);
    return std::move(m_snapshot);
}

// ---- copying them

/// Makes as many copies as can be had, because the mesh may still count on a peer that has just died. Throws errc::unreachable if the
/// loss of one peer or host could take the object and leave the team.
inline task<void> make_team_copies(std::shared_ptr<object_state> object, std::uint32_t replicas, peer_id leader) {
    const call_service& service = calls_of(co_await get_context());
    if (service.self() == leader || replicas == 0) co_return;
    // The leader is another peer, if this one is still in the mesh.
    const std::size_t others = std::max<std::size_t>(2, service.in_reach().size()) - 1;
    for (auto count = static_cast<unsigned>(std::min<std::size_t>(replicas, others));; --count) {
        try {
            co_await replicate(object, count, false);
            break;
        } catch (const error& e) {
            if (e.code() != errc::unreachable || count == 1) throw;
        }
    }
    const std::shared_ptr<const mesh::view> members = service.members();
    const object_keepers keepers = object->keepers();
    const std::array<peer_id, 2> ends{service.self(), leader};
    if (count_hosts(locate_peers(*members, keepers)) > 1 || count_hosts(locate_peers(*members, ends)) < 2) co_return;
    const std::vector<peer_id> candidates = service.for_everything();
    if (std::ranges::find(candidates, leader) != candidates.end())
        throw error(errc::unreachable, "no other host has stored a copy of the team's commit", leader);
}

inline task<any_object> store_shard_part(task<std::shared_ptr<object_state>> putting, std::uint32_t replicas, peer_id leader,
                                         semaphore* transfers) {
    co_await transfers->acquire();  // after a failure, when_all stops those that wait
    const std::shared_ptr<object_state> object = co_await std::move(putting);
    co_await make_team_copies(object, replicas, leader);
    transfers->release();
    co_return any_object{object};
}

/// Runs as control work, so that it advances while the rank computes.
inline task<team_answer> send_shards(shard_snapshot snapshot, team_epoch epoch, peer_id leader) {
    semaphore transfers(max_shard_transfers);
    std::vector<task<any_object>> storing;
    if (snapshot.common) snapshot.parts.push_back(std::move(*snapshot.common));
    storing.reserve(snapshot.parts.size());
    for (auto& each : snapshot.parts) storing.push_back(store_shard_part(std::move(each), epoch.replicas, leader, &transfers));
    team_commit& commit = snapshot.commit;
    std::vector<any_object>& parts = commit.shards.parts;
    parts = co_await when_all(std::move(storing));
    commit.has_handles = std::ranges::any_of(parts, [](const any_object& each) { return !each.state->inner().empty(); });
    if (snapshot.common) {
        commit.what.state = std::move(parts.back());
        parts.pop_back();
    }
    co_return co_await remote(at_leader(leader), control_fn<take_shards>(), epoch.rank, commit);
}

COVEY_INLINE task<void> team_commits::start(shard_snapshot snapshot) {
    co_await flush();
    snapshot.commit.team = m_epoch.team;
    snapshot.commit.epoch = m_epoch.number;
    snapshot.commit.number = ++m_number;
    service_host& host = service_host::of(co_await get_context());
    auto [answer, delivery] = make_future<team_answer>(host.control_context());
    m_in_flight = std::move(answer);
    host.spawn_control(std::move(delivery)(send_shards(std::move(snapshot), m_epoch, m_leader)));
    // All ranks have got the same answer to the commit before, so they all stop here, and the new peers cost no work.
    if (m_is_to_change) co_await flush();
    if (m_is_to_change) check(team_answer::change);
}

COVEY_INLINE task<void> team_commits::flush() {
    if (!m_in_flight) co_return;
    const team_answer answer = co_await std::move(m_in_flight);
    if (answer == team_answer::refused) check(answer);
    m_is_to_change = answer == team_answer::change;
}

COVEY_INLINE task<std::uint64_t> team_commits::begin_plain() {
    co_await flush();
    co_return ++m_number;
}

COVEY_INLINE task<void> team_commits::make_copies(std::shared_ptr<object_state> state) const {
    return make_team_copies(std::move(state), m_epoch.replicas, m_leader);
}

COVEY_INLINE task<team_answer> team_commits::commit_plain(std::uint64_t number, team_state state) const {
    const bool has_handles = !state.state.state->inner().empty();
    const team_commit what{m_epoch.team, m_epoch.number, number, std::move(state), {}, has_handles};
    co_return co_await remote(at_leader(m_leader), control_fn<take_commit>(), what);
}

// ---- restoring

/// Returns the bytes of a part of the last commit. Its holders may only be cut off, so this waits for them until `end`.
inline task<std::shared_ptr<const content>> fetch_committed(any_object part, team_epoch epoch, peer_id leader, time_point end) {
    call_service& service = calls_of(co_await get_context());
    std::optional<call_service::waiting_note> note;
    for (int attempt = 1;; ++attempt) {
        std::string cause;
        try {
            co_return co_await get_content(part.state);
        } catch (const error& e) {
            if (e.code() != errc::object_lost && !ends_epoch(e)) throw;
            if (e.code() != errc::object_lost && service.env().now() >= end) throw;
            cause = e.what();
        }
        const bool is_saved = co_await remote(at_leader(leader), control_fn<report_lost_commit>(), epoch.team, epoch.number);
        if (is_saved) throw error(errc::group_broken, "the team returns to its stored commit, because a part of its last one is lost");
        if (service.env().now() >= end) {
            throw error(errc::object_lost, concat({"a part of the team's last commit is lost with all its copies (", cause,
                                                   "); raise `replicas` in team_options, or use durable::run_team"}));
        }
        if (!note) note.emplace(service, "restore");
        note->set(waiting_calls::reason::answer, "for the return of a peer that has a part of the team's last commit");
        co_await schedule_after(retry_pause(attempt, service.env().random()));
    }
}

inline task<std::shared_ptr<const content>> in_turn(task<std::shared_ptr<const content>> fetching, semaphore* transfers) {
    co_await transfers->acquire();
    std::shared_ptr<const content> bytes = co_await std::move(fetching);
    transfers->release();
    co_return bytes;
}

COVEY_INLINE task<committed_bytes> team_commits::read_state(std::uint64_t schema) {
    co_await flush();
    const team_state last = co_await remote(at_leader(m_leader), control_fn<tell_state>(), m_epoch.team, m_epoch.number);
    if (last.state.state == nullptr) co_return committed_bytes{};
    if (last.schema != schema)
        throw error(errc::bad_argument, "team::restore: the committed state has a different type; restore the type that was committed");
    const time_point now = calls_of(co_await get_context()).env().now();
    const time_point end = last.has_shards ? after(now, m_epoch.patience) : now;
    std::shared_ptr<const content> bytes = co_await fetch_committed(last.state, m_epoch, m_leader, end);
    co_return committed_bytes{last.state.state, std::move(bytes)};
}

COVEY_INLINE task<shard_reader> team_commits::read_shards(std::uint64_t schema, std::optional<std::vector<std::string>> keys) {
    co_await flush();
    shard_plan plan = co_await remote(at_leader(m_leader), control_fn<plan_shards>(), m_epoch, schema, keys);
    if (!plan.refusal.empty()) throw error(errc::bad_argument, "team::restore_shards: " + plan.refusal);
    const time_point end = after(calls_of(co_await get_context()).env().now(), m_epoch.patience);
    semaphore transfers(max_shard_transfers);
    std::vector<task<std::shared_ptr<const content>>> fetching;
    fetching.reserve(plan.mine.parts.size());
    for (const any_object& part : plan.mine.parts) fetching.push_back(in_turn(fetch_committed(part, m_epoch, m_leader, end), &transfers));
    std::vector<std::shared_ptr<const content>> parts = co_await when_all(std::move(fetching));
    co_return shard_reader{std::move(plan), std::move(parts)};
}

COVEY_INLINE void shard_reader::for_each(function_ref<void(bytes_view, bytes_view)> take) const {
    for (const shard_entry& each : plan.mine.entries) {
        const reading_handles handles(parts[each.part]);
        take(as_bytes_view(each.key), see(*parts[each.part]).subspan(each.offset, each.size));
    }
}

}  // namespace covey::detail
