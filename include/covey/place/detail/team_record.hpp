// What the leader of a team knows of its epoch and its commits.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/time.hpp>
#include <covey/place/detail/commit_ledger.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <exception>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey {

class commit_archive;

namespace detail {

/// What a rank is told of the epoch that it is called for.
struct team_epoch {
    std::uint64_t team = 0;  ///< no other team has it
    std::uint64_t number = 0;
    std::uint32_t size = 0;
    std::uint32_t rank = 0;
    std::uint32_t replicas = 0;
    duration patience{};
    std::string why;  ///< the one before has ended
};

enum class team_answer : std::uint8_t {
    stay,    ///< it is committed
    change,  ///< it is committed, and others are to take part from here on
    refused  ///< the team goes on without this place
};

/// Throws errc::group_broken if this epoch is over.
void check(team_answer answer);
/// Whether the team goes on after this, in another epoch: it says that a group is broken, or that somebody cannot be reached any more.
bool ends_epoch(const error& e) noexcept;

/// A rank's view of the last commit.
struct shard_plan {
    bool is_committed = false;
    std::string refusal;  ///< why the rank's request does not fit the commit
    shard_set mine;
    std::vector<std::pair<std::string, std::uint32_t>> owners;  ///< the rank of each key, unless the rank has named its keys
};

/// Thread-safe. Its tasks need an owner that keeps it alive.
class team_record {
public:
    team_record(std::uint64_t team, std::uint32_t replicas, duration patience = {}, std::shared_ptr<commit_archive> archive = {}) noexcept;

    /// The members, by rank, go on from the last commit. What ranks of the epoch before still commit is refused from now on.
    team_epoch begin_epoch(std::vector<peer_id> members, std::string why);
    /// A rank has failed, so the open commit of shards and later ones are refused.
    void end_epoch();
    /// A rank's function has returned.
    void note_return(std::uint32_t rank);
    /// Whether the next commit ends the epoch.
    void ask_for_change(bool is_wanted);

    /// Makes it the last commit, in memory.
    team_answer commit(team_commit what);
    /// The same, and saves it in the archive if that is due.
    task<team_answer> commit_and_save(team_commit what);
    /// Waits until all ranks have contributed, and the commit counts.
    task<team_answer> contribute(std::uint32_t rank, team_commit what);

    /// What was committed last. These throw errc::group_broken for an epoch that is over. @{
    team_state last(std::uint64_t epoch) const;
    /// Without `keys`, the rank gets its share.
    shard_plan plan(std::uint64_t epoch, std::uint32_t rank, std::uint64_t schema, const std::optional<std::vector<std::string>>& keys);
    /// A rank cannot read the last commit. Returns true if the next epoch starts from the archive instead.
    bool note_loss(std::uint64_t epoch);
    /// @}
    /// Loads the archive's commit, before the first epoch and after `note_loss`.
    task<void> load_if_needed();

    std::uint64_t team() const noexcept { return m_team; }
    /// How many there were in all epochs.
    std::uint64_t commits() const;
    /// Throws what has made a commit fail for good, if anything has.
    void rethrow_failure() const;

private:
    /// The end of a commit of shards, for which its ranks wait.
    struct outcome {
        event is_known;
        team_answer answer = team_answer::refused;
    };

    task<void> save_if_due();
    /// With the mutex held. @{
    void check_epoch(std::uint64_t epoch) const;
    void fail(std::exception_ptr why);
    void refuse_open_commit();
    /// @}

    const std::uint64_t m_team;
    const std::shared_ptr<commit_archive> m_archive;
    async_mutex m_archive_turn;  // orders the archive's operations
    mutable std::mutex m_mutex;  // guards all that follows
    team_epoch m_now;
    std::vector<peer_id> m_members;
    commit_ledger m_ledger;
    std::shared_ptr<outcome> m_open, m_completed;  // of the ledger's open commit, and of its last one
    std::shared_ptr<const team_commit> m_commit;   // the last; null: none
    std::vector<std::uint32_t> m_owners;           // of its shards in this epoch, once a rank has asked
    std::uint64_t m_last = 0;                      // commit of this epoch
    std::uint64_t m_commits = 0, m_commits_at_save = 0;
    std::exception_ptr m_failure;
    bool m_is_to_change = false, m_has_ended = false, m_is_saved = false, m_must_load;
};

/// Returns the record of a team that the awaiting peer leads. Throws errc::group_broken if the team has ended.
task<std::shared_ptr<team_record>> find_team(std::uint64_t team);

}  // namespace detail
}  // namespace covey
