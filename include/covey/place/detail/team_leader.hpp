// What the peer that has called run_team does for the team: a part of team.hpp.
#pragma once

#include <covey/call/detail/resource_request.hpp>
#include <covey/call/service.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/place/detail/reservations.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <cstdint>
#include <exception>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace covey {

struct put_options;
struct team_options;

namespace detail {

/// What a place is told of the epoch that it is called for.
struct team_epoch {
    std::uint64_t team = 0;  ///< no other team has it
    std::uint64_t number = 0;
    std::uint32_t size = 0;
    std::uint32_t replicas = 0;
    std::string why;  ///< the one before has ended
};

/// What a team goes on from.
struct team_state {            // NOLINT(clang-analyzer-core.uninitialized.Assign): the analyzer does not see co_await set its result
    std::uint64_t schema = 0;  ///< of its type
    any_object state;          ///< null: nothing was committed
};

/// A state that rank 0 hands to the leader.
struct team_commit {
    std::uint64_t team = 0;
    std::uint64_t epoch = 0;
    std::uint64_t number = 0;  ///< in its epoch
    team_state what;
};

enum class team_answer : std::uint8_t {
    stay,    ///< it is committed
    change,  ///< it is committed, and others are to take part from here on
    refused  ///< the team goes on without this place
};

/// What the leader knows of a team that ranks may change. Thread-safe.
class team_record {
public:
    team_record(std::uint64_t team, std::uint32_t replicas) noexcept {
        m_now.team = team;
        m_now.replicas = replicas;
    }

    /// `size` places from the last committed state on; what ranks of the epoch before still commit is refused from now on.
    team_epoch begin_epoch(std::uint32_t size, std::string why);
    team_answer commit(team_commit what);
    /// What was committed last. Throws errc::group_broken for an epoch that is over.
    team_state last(std::uint64_t epoch) const;
    /// Whether the next commit ends the epoch.
    void ask_for_change(bool is_wanted);
    std::uint64_t team() const noexcept { return m_now.team; }
    /// How many there were in all epochs.
    std::uint64_t commits() const;

private:
    mutable std::mutex m_mutex;
    team_epoch m_now;
    team_state m_state;
    std::uint64_t m_last = 0;  // commit of this epoch
    std::uint64_t m_commits = 0;
    bool m_is_to_change = false;
};

/// What the places of a team take. Throws errc::bad_argument for options that cannot be meant.
request_ptr request_of_team(const team_options& options);

// ---- at a place

/// Waits until this peer runs no older call of this team, and keeps later ones waiting until what it gives is destroyed.
task<std::shared_ptr<void>> enter_team(std::uint64_t team);
/// How many are to be made of a state that this peer commits, if there are so many other peers: one at least where the team asks for some.
task<put_options> copies_for(const team_epoch& epoch, peer_id leader);
/// Asks the leader. Throws as calls do, and errc::group_broken when the epoch is over.
task<team_state> last_state(peer_id leader, const team_epoch& epoch);
/// Hands a state to the leader. Throws as calls do.
task<team_answer> commit_to(peer_id leader, team_commit what);
/// Throws errc::group_broken if this epoch is over.
void check(team_answer answer);
/// Whether the team goes on after this, in another epoch: it says that a group is broken, or that somebody cannot be reached any more.
bool ends_epoch(const error& e) noexcept;

/// It lies in the frame of `run_team`, which awaits all that it does.
class team_leader {
public:
    team_leader(call_service& service, const team_options& options, request_ptr what);
    team_leader(const team_leader&) = delete;
    team_leader& operator=(const team_leader&) = delete;

    /// Waits until there are places enough. Throws errc::no_such_resources, errc::timed_out, errc::group_broken after too many epochs in vain, `stopped`.
    task<team_epoch> next_epoch();
    /// Awaits the calls at all places, and meanwhile looks for others. Throws what one of them has failed with.
    task<void> run(std::vector<task<void>> calls);

    /// The call at some place has ended without a value. From any thread.
    void has_ended(const std::string& why);
    /// The call at place i threw this. Who cannot be reached loses his place. From any thread.
    void has_thrown(std::size_t i, const std::exception_ptr& thrown);
    /// That peer is not to take part any more. From any thread.
    void has_become_useless(std::size_t i);
    call_options at(std::size_t i) const noexcept;
    /// Returns the place that is rank 0 of the group from `team::join`.
    std::size_t first_rank() const noexcept;
    /// The epoch is repeated although some ranks have returned. Throws errc::group_broken if that keeps happening.
    void note_unfinished_end();

private:
    static constexpr duration time_to_end = std::chrono::seconds(2), time_after_loss = std::chrono::milliseconds(100);
    static constexpr duration pause_between_looks = std::chrono::milliseconds(500);
    static constexpr std::size_t asked_to_gather = 1024, asked_at_a_time = 64, asked_in_a_look = 16;
    static constexpr int epochs_in_vain_max = 10;

    struct suitable {
        std::vector<peer_id> others;  ///< that have no place in the team
        std::size_t in_all = 0;
    };
    suitable find_suitable() const;
    /// Asks up to so many peers for room, and holds what they have, `most` at most.
    task<std::vector<held_place>> look(std::size_t asked_max, std::size_t most);
    /// Until there are so many places, or `m_least` when `m_refill` has passed.
    task<void> gather(std::size_t wanted);
    /// Holds places for the next epoch while one runs; ends only when it is stopped.
    task<void> look_around();
    /// Ends when the calls that are left have had their time.
    task<void> limit_the_rest();
    std::string describe() const;

    call_service& m_service;
    const request_ptr m_what;
    const std::size_t m_least, m_most;
    const duration m_patience, m_refill;
    const std::shared_ptr<team_record> m_record;

    std::vector<held_place> m_places, m_newcomers;
    event m_one_has_ended, m_one_is_lost;
    mutable std::mutex m_mutex;      // for what follows, while calls run
    std::vector<peer_id> m_lost;     // in this epoch
    std::vector<peer_id> m_useless;  // for good
    std::exception_ptr m_failure;
    std::string m_why;
    int m_in_vain = 0, m_unfinished_ends = 0;
    std::uint64_t m_commits_before = 0;
    bool m_has_begun = false;
};

}  // namespace detail
}  // namespace covey
