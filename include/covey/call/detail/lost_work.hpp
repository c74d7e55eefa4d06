// The accepted work that a peer knows to be lost, and for which its job fails.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/id.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <vector>

namespace covey {
class call_service;
}

namespace covey::detail {

struct work_loss {
    std::uint64_t messages = 0;  ///< one-way messages and calls that have not run, or are not known to have
    std::uint64_t stops = 0;     ///< calls of `on_stop` that have thrown, or for which a leaving peer had no time
    peer_id peer{};              ///< whose end has caused it, if any
};

/// What is lost with a peer does not count once the program has learned that an actor there is gone, because it then recovers or fails by
/// itself. Thread-safe.
class lost_work {
public:
    void add(const work_loss& loss) noexcept;
    /// Notes that the program has been told of the loss of an actor on that peer.
    void note_reported(peer_id peer) noexcept;
    /// Notes that this worker and its main peer have lost each other. As after a crash, what it had sent to others then counts no more.
    void note_declared_dead(peer_id self) noexcept;
    /// Returns the losses that count, one for each peer.
    std::vector<work_loss> unreported() const;
    /// Notes that the job's main peer counts these from now on.
    void note_passed_on(const std::vector<work_loss>& losses);
    /// Returns the sum of `unreported`, and optionally of what was passed on.
    work_loss total(bool includes_passed_on) const;

    std::atomic<bool> is_being_passed_on{false};

private:
    struct entry {
        work_loss loss;
        bool is_reported = false;
    };
    entry& entry_of(peer_id peer) noexcept;

    mutable std::mutex m_mutex;  // guards the rest
    std::map<peer_id, entry> m_by_peer;
    entry m_other;
    work_loss m_passed_on;
    peer_id m_survivor;  // this peer, once it has been cut off
};

/// Counts a loss at this peer, and soon at the job's main peer, so that the count outlives this one.
void note_lost_work(call_service& calls, work_loss loss) noexcept;

/// For a peer that is about to leave a job which goes on: counts and logs what it has not finished, and tells the main peer.
task<void> pass_on_unfinished_work();

}  // namespace covey::detail

// What is behind this comes with remote.hpp.
