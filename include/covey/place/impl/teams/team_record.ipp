#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/place/commit_archive.hpp>
#include <covey/place/detail/shard_assignment.hpp>
#include <covey/place/detail/team_record.hpp>
#include <covey/task/shield.hpp>
#include <covey/wire/codec.hpp>

#include <algorithm>
#include <map>
#include <string_view>
#include <unordered_map>

namespace covey::detail {

// ---- epochs

COVEY_INLINE team_record::team_record(std::uint64_t team, std::uint32_t replicas, duration patience,
                                      std::shared_ptr<commit_archive> archive) noexcept
    : m_team(team), m_archive(std::move(archive)), m_must_load(m_archive != nullptr) {
    m_now.team = team;
    m_now.replicas = replicas;
    m_now.patience = patience;
}

COVEY_INLINE team_epoch team_record::begin_epoch(std::vector<peer_id> members, std::string why) {
    const std::lock_guard lock(m_mutex);
    refuse_open_commit();
    m_members = std::move(members);
    ++m_now.number;
    m_now.size = static_cast<std::uint32_t>(m_members.size());
    m_now.why = std::move(why);
    m_ledger = commit_ledger(m_now.size);
    m_completed = nullptr;
    m_owners.clear();
    m_last = 0;
    m_is_to_change = m_has_ended = false;
    return m_now;
}

COVEY_INLINE void team_record::refuse_open_commit() {
    m_has_ended = true;
    if (m_open != nullptr) std::exchange(m_open, nullptr)->is_known.set();
}

COVEY_INLINE void team_record::end_epoch() {
    const std::lock_guard lock(m_mutex);
    refuse_open_commit();
}

COVEY_INLINE void team_record::fail(std::exception_ptr why) {
    if (m_failure == nullptr) m_failure = std::move(why);
    refuse_open_commit();
}

COVEY_INLINE void team_record::rethrow_failure() const {
    const std::lock_guard lock(m_mutex);
    if (m_failure != nullptr) std::rethrow_exception(m_failure);
}

COVEY_INLINE void team_record::note_return(std::uint32_t rank) {
    const std::lock_guard lock(m_mutex);
    try {
        if (!m_has_ended) m_ledger.note_return(rank);
    } catch (const error&) {
        fail(std::current_exception());
    }
}

COVEY_INLINE void team_record::check_epoch(std::uint64_t epoch) const {
    if (epoch != m_now.number) check(team_answer::refused);
}

COVEY_INLINE void team_record::ask_for_change(bool is_wanted) {
    const std::lock_guard lock(m_mutex);
    m_is_to_change = is_wanted;
}

// ---- committing

COVEY_INLINE std::uint64_t team_record::commits() const {
    const std::lock_guard lock(m_mutex);
    return m_commits;
}

COVEY_INLINE team_answer team_record::commit(team_commit what) {
    auto next = std::make_shared<const team_commit>(std::move(what));  // then the commit before, which is released after the lock
    const std::lock_guard lock(m_mutex);
    if (next->epoch != m_now.number) return team_answer::refused;
    if (next->number > m_last) {
        m_last = next->number;
        ++m_commits;
        m_commit.swap(next);
        m_owners.clear();
    }
    return m_is_to_change ? team_answer::change : team_answer::stay;
}

COVEY_INLINE task<team_answer> team_record::commit_and_save(team_commit what) {
    const team_answer answer = commit(std::move(what));
    if (answer == team_answer::refused || m_archive == nullptr) co_return answer;
    std::exception_ptr failure;
    try {
        co_await shield(save_if_due());  // the loss of the calling rank must not interrupt the archive
        co_return answer;
    } catch (const error& e) {
        if (e.code() != errc::object_lost && !ends_epoch(e)) failure = std::current_exception();
    } catch (const std::exception&) {
        failure = std::current_exception();
    }
    const std::lock_guard lock(m_mutex);
    if (failure != nullptr) fail(failure);
    co_return team_answer::refused;
}

COVEY_INLINE task<team_answer> team_record::contribute(std::uint32_t rank, team_commit what) {
    std::shared_ptr<outcome> end;
    std::optional<team_commit> complete;
    {
        const std::lock_guard lock(m_mutex);
        if (what.epoch != m_now.number || rank >= m_now.size || what.number == 0 || m_has_ended) co_return team_answer::refused;
        const bool is_repeated = what.number <= m_ledger.last();
        if (!is_repeated && m_open == nullptr) m_open = std::make_shared<outcome>();
        end = is_repeated ? m_completed : m_open;
        try {
            complete = m_ledger.add(rank, std::move(what));
        } catch (const error&) {
            fail(std::current_exception());
            co_return team_answer::refused;
        }
        if (complete) m_completed = std::exchange(m_open, nullptr);
    }
    if (complete) {
        end->answer = co_await commit_and_save(std::move(*complete));
        end->is_known.set();
    }
    co_await end->is_known.wait();
    co_return end->answer;
}

// ---- restoring

COVEY_INLINE team_state team_record::last(std::uint64_t epoch) const {
    const std::lock_guard lock(m_mutex);
    check_epoch(epoch);
    return m_commit != nullptr ? m_commit->what : team_state{};
}

/// `members` are sorted.
inline std::vector<shard_holders> find_holders(const shard_set& shards, const std::vector<peer_id>& members) {
    std::vector<shard_holders> of_parts, of_shards;
    for (const any_object& part : shards.parts) {
        shard_holders& holders = of_parts.emplace_back();
        for (const peer_id keeper : part.state->keepers()) {
            const auto found = std::ranges::lower_bound(members, keeper);
            if (found == members.end() || *found != keeper) continue;
            const auto rank = static_cast<std::uint32_t>(found - members.begin());
            if (keeper == part.state->id().owner) {
                holders.committer = rank;
            } else {
                holders.copies.push_back(rank);
            }
        }
    }
    of_shards.reserve(shards.entries.size());
    for (const shard_entry& each : shards.entries) of_shards.push_back(of_parts[each.part]);
    return of_shards;
}

inline void find_entries(const shard_set& shards, const std::vector<std::string>& keys, shard_plan& plan) {
    std::unordered_map<std::string_view, const shard_entry*> by_key;
    for (const shard_entry& each : shards.entries) by_key.emplace(each.key, &each);
    for (std::size_t i = 0; i < keys.size() && plan.refusal.empty(); ++i) {
        if (const auto found = by_key.find(keys[i]); found != by_key.end()) {
            plan.mine.entries.push_back(*found->second);
        } else {
            plan.refusal = concat({"the last commit lacks the key at position ", i, " of the list; ask only for committed keys"});
        }
    }
}

COVEY_INLINE shard_plan team_record::plan(std::uint64_t epoch, std::uint32_t rank, std::uint64_t schema,
                                          const std::optional<std::vector<std::string>>& keys) {
    const std::lock_guard lock(m_mutex);
    check_epoch(epoch);
    shard_plan result;
    if (m_commit == nullptr) return result;
    const shard_set& all = m_commit->shards;
    result.is_committed = true;
    if (!m_commit->what.has_shards) {
        result.refusal = "the last commit has no shards; use `commit_shards` instead of `commit`";
    } else if (all.schema != schema) {
        result.refusal = "the keys or values were committed as other types; restore those types";
    } else if (keys) {
        find_entries(all, *keys, result);
    } else {
        if (m_owners.empty()) m_owners = assign_shards(find_holders(all, m_members), m_now.size);
        for (std::size_t i = 0; i < m_owners.size(); ++i) {
            result.owners.emplace_back(all.entries[i].key, m_owners[i]);
            if (m_owners[i] == rank) result.mine.entries.push_back(all.entries[i]);
        }
    }
    std::map<std::uint64_t, std::uint64_t> renumbered;
    for (shard_entry& each : result.mine.entries) {
        const auto [part, is_new] = renumbered.try_emplace(each.part, renumbered.size());
        if (is_new) result.mine.parts.push_back(all.parts[each.part]);
        each.part = part->second;
    }
    return result;
}

// ---- the archive

/// A stored format. The state that all ranks restore is the last part, if there is one.
struct commit_index {
    bool has_state = false, has_shards = false;
    std::uint64_t state_schema = 0, shard_schema = 0;
    std::vector<shard_entry> entries;
};

inline archived_commit to_archived(const team_commit& commit) {
    if (commit.has_handles) {
        throw error(errc::bad_argument,
                    "a team's commit holds a handle of an object or an actor, which cannot be stored; commit the value instead");
    }
    const team_state& common = commit.what;
    const commit_index index{common.state.state != nullptr, common.has_shards, common.schema, commit.shards.schema, commit.shards.entries};
    byte_buffer encoded;
    wire::encode(encoded, index);
    archived_commit result{std::string(as_text(encoded)), {}};
    for (const any_object& part : commit.shards.parts) result.parts.emplace_back(part.state);
    if (index.has_state) result.parts.emplace_back(common.state.state);
    return result;
}

inline team_commit from_archived(const archived_commit& stored) {
    auto index = wire::decode<commit_index>(as_bytes_view(stored.index));
    team_commit commit;
    commit.what = {index.state_schema, {}, index.has_shards};
    commit.shards = {index.shard_schema, std::move(index.entries), {}};
    std::vector<any_object>& parts = commit.shards.parts;
    for (const auto& part : stored.parts) parts.push_back({part.state()});
    if (index.has_state && !parts.empty()) {
        commit.what.state = std::move(parts.back());
        parts.pop_back();
    }
    const auto is_inside = [&parts](const shard_entry& each) {
        if (each.part >= parts.size() || parts[each.part].state == nullptr) return false;
        const std::uint64_t bytes = parts[each.part].state->bytes();
        return each.offset <= bytes && each.size <= bytes - each.offset;
    };
    if (index.has_state != (commit.what.state.state != nullptr) || !std::ranges::all_of(commit.shards.entries, is_inside))
        throw error(errc::bad_message, "run_team: the parts of the archive's commit do not match its index");
    return commit;
}

COVEY_INLINE task<void> team_record::save_if_due() {
    const async_mutex::guard turn = co_await m_archive_turn.lock();
    std::shared_ptr<const team_commit> latest;
    std::uint64_t count = 0;
    {
        const std::lock_guard lock(m_mutex);
        if (m_commits - m_commits_at_save < m_archive->period()) co_return;
        latest = m_commit;
        count = m_commits;
    }
    co_await m_archive->save(to_archived(*latest));
    const std::lock_guard lock(m_mutex);
    m_commits_at_save = count;
    m_is_saved = true;
}

COVEY_INLINE bool team_record::note_loss(std::uint64_t epoch) {
    const std::lock_guard lock(m_mutex);
    check_epoch(epoch);
    m_must_load = m_is_saved;
    return m_must_load;
}

COVEY_INLINE task<void> team_record::load_if_needed() {
    {
        const std::lock_guard lock(m_mutex);
        if (!m_must_load) co_return;
    }
    const async_mutex::guard turn = co_await m_archive_turn.lock();
    const std::optional<archived_commit> stored = co_await m_archive->load();
    std::shared_ptr<const team_commit> loaded = stored ? std::make_shared<const team_commit>(from_archived(*stored)) : nullptr;
    const std::lock_guard lock(m_mutex);
    m_must_load = false;
    m_is_saved = stored.has_value();
    if (!m_is_saved) co_return;
    m_commit.swap(loaded);
    m_commits_at_save = m_commits;
    m_owners.clear();
}

}  // namespace covey::detail
