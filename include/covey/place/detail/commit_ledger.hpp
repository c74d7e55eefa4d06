// The contents of a team's commit, and when the ranks' contributions make one, without I/O.
#pragma once

#include <covey/object/detail/handle.hpp>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace covey::detail {

/// The state that all ranks restore.
struct team_state {            // NOLINT(clang-analyzer-core.uninitialized.Assign): the analyzer does not see co_await set its result
    std::uint64_t schema = 0;  ///< of its type
    any_object state;          ///< null: nothing was committed
    bool has_shards = false;   ///< it was committed together with shards
};

/// Where the encoded value of a key is. Part of the stored format.
struct shard_entry {
    std::string key;  ///< encoded
    std::uint64_t part = 0, offset = 0, size = 0;
};

/// Shards, in objects. Small ones share an object.
struct shard_set {
    std::uint64_t schema = 0;  ///< of the key and the value
    std::vector<shard_entry> entries;
    std::vector<any_object> parts;
};

/// A commit, or one rank's contribution to it.
struct team_commit {
    std::uint64_t team = 0;
    std::uint64_t epoch = 0;
    std::uint64_t number = 0;  ///< in its epoch
    team_state what;           ///< only rank 0's counts
    shard_set shards{};
    bool has_handles = false;  ///< a value refers to an object or an actor
};

/// Collects the commits of shards in one epoch. A rank contributes to one only after the one before is complete, so at most one is open.
class commit_ledger {
public:
    explicit commit_ledger(std::uint32_t ranks = 0) noexcept : m_ranks(ranks) {}

    /// Takes a contribution whose copies exist, and returns the commit if that completes it. Ignores a repeated contribution. Throws
    /// errc::bad_argument if the ranks disagree, or have used a key twice.
    std::optional<team_commit> add(std::uint32_t rank, team_commit contribution);
    /// A rank's function has returned. Throws errc::bad_argument if others wait for its contribution.
    void note_return(std::uint32_t rank);
    /// Returns the number of the last complete commit.
    std::uint64_t last() const noexcept { return m_last; }

private:
    void check_none_has_returned() const;
    team_commit merge();

    std::uint32_t m_ranks;
    std::uint64_t m_last = 0;
    std::map<std::uint32_t, team_commit> m_open;  // by rank
    std::optional<std::uint32_t> m_returned;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/place/impl/teams/commit_ledger.ipp>
#endif
