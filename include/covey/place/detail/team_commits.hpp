// A rank's side of committing and restoring, on bytes: a part of team.hpp.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/function.hpp>
#include <covey/object/object.hpp>
#include <covey/place/detail/team_record.hpp>
#include <covey/task/future.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/schema.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey::detail {

/// A rank's values for one commit, which were copied at the call. The tasks turn them into objects.
struct shard_snapshot {
    team_commit commit;  ///< without its objects
    std::vector<task<std::shared_ptr<object_state>>> parts;
    std::optional<task<std::shared_ptr<object_state>>> common;
};

/// Copies shards into a snapshot.
class shard_writer {
public:
    /// `scratch` keeps its memory from one commit to the next.
    shard_writer(std::uint64_t schema, byte_buffer* scratch);

    void add(std::string key, function_ref<void(byte_buffer&)> encode_value);
    shard_snapshot finish() &&;

private:
    /// Each object costs a few calls, so smaller values share one.
    static constexpr std::size_t max_shared_value = std::size_t{16} << 10, max_shared_part = std::size_t{64} << 10;
    static constexpr std::size_t max_kept_scratch = std::size_t{64} << 20;

    void close_shared_part();

    byte_buffer* m_scratch;
    shard_snapshot m_snapshot;
    encoded_value m_shared;
    std::optional<std::size_t> m_shared_part;  // its position, once it has a value
};

/// An object that is here.
struct committed_bytes {
    std::shared_ptr<object_state> state;  ///< null: none
    std::shared_ptr<const content> bytes;
};

/// The shards that a rank restores, which are here.
struct shard_reader {
    /// Passes each key and value.
    void for_each(function_ref<void(bytes_view, bytes_view)> take) const;

    shard_plan plan;
    std::vector<std::shared_ptr<const content>> parts;
};

/// The commits of one rank in one epoch. Destroying it abandons a commit that is in flight.
class team_commits {
public:
    team_commits(peer_id leader, team_epoch epoch) noexcept : m_leader(leader), m_epoch(std::move(epoch)) {}

    const team_epoch& epoch() const noexcept { return m_epoch; }
    shard_writer writer(std::uint64_t schema) { return {schema, &m_scratch}; }

    /// Waits for the commit before, and starts this one. Waits for that too, and throws, if other peers are to join.
    task<void> start(shard_snapshot snapshot);
    /// Waits until the commit in flight counts. Throws errc::group_broken if it never will.
    task<void> flush();
    /// Every rank calls this for a commit of only rank 0's state. Returns the commit's number.
    task<std::uint64_t> begin_plain();
    /// Has other peers copy that state.
    task<void> make_copies(std::shared_ptr<object_state> state) const;
    /// Hands it to the leader.
    task<team_answer> commit_plain(std::uint64_t number, team_state state) const;

    /// Returns the last commit's common state, if it has one. Throws errc::bad_argument for another schema.
    task<committed_bytes> read_state(std::uint64_t schema);
    /// Fetches these keys, or this rank's share.
    task<shard_reader> read_shards(std::uint64_t schema, std::optional<std::vector<std::string>> keys);

private:
    peer_id m_leader;
    team_epoch m_epoch;
    std::uint64_t m_number = 0;
    future<team_answer> m_in_flight;
    bool m_is_to_change = false;
    byte_buffer m_scratch;
};

template <class Key, class Value>
std::uint64_t shard_schema() {
    return wire::type_schema<std::pair<std::remove_cvref_t<Key>, std::remove_cvref_t<Value>>>();
}

template <class Key>
std::string encode_key(const Key& key) {
    byte_buffer out;
    wire::encode(out, key);
    return std::string(as_text(out));
}

template <class T>
task<std::shared_ptr<object_state>> state_of(task<object<T>> putting) {
    const object<T> made = co_await std::move(putting);
    co_return made.state();
}

}  // namespace covey::detail
