// What the peer that has called run_team does for the team: a part of team.hpp.
#pragma once

#include <covey/call/detail/resource_request.hpp>
#include <covey/call/service.hpp>
#include <covey/place/detail/reservations.hpp>
#include <covey/place/detail/team_record.hpp>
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

struct team_options;

namespace detail {

/// What the places of a team take. Throws errc::bad_argument for options that cannot be meant.
request_ptr request_of_team(const team_options& options);

// ---- at a place

/// Waits until this peer runs no older call of this team, and keeps later ones waiting until what it gives is destroyed.
task<std::shared_ptr<void>> enter_team(std::uint64_t team);

/// It lies in the frame of `run_team`, which awaits all that it does.
class team_leader {
public:
    team_leader(call_service& service, const team_options& options, request_ptr what, std::shared_ptr<commit_archive> archive);

    /// Waits until there are places enough. Throws errc::no_such_resources, errc::timed_out, errc::group_broken after too many epochs in vain, `stopped`.
    task<team_epoch> next_epoch();
    /// Awaits the calls at all places, and meanwhile looks for others. Throws what one of them has failed with.
    task<void> run(std::vector<task<void>> calls);

    /// The call at place i has ended with a value. From any thread.
    void has_returned(std::size_t i);
    /// The call at some place has ended without a value. From any thread.
    void has_ended(const std::string& why);
    /// The call at place i threw this. Who cannot be reached loses his place. From any thread.
    void has_thrown(std::size_t i, const std::exception_ptr& thrown);
    /// That peer is not to take part any more. From any thread.
    void has_become_useless(std::size_t i);
    /// Place i is rank i of the group from `team::join`.
    call_options at(std::size_t i) const noexcept;
    /// The epoch is repeated although some ranks have returned. Throws errc::group_broken if that keeps happening.
    void note_unfinished_end();

private:
    static constexpr duration time_to_end = std::chrono::seconds(2), time_after_loss = std::chrono::milliseconds(10);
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
