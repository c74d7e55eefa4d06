// Gives the ranks of a run the time to save before a peer leaves or the run is stopped.
#pragma once

#include <covey/core/id.hpp>
#include <covey/object/packed.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstdint>
#include <memory>

namespace covey::train::detail {

/// Why ranks should save. The highest value among them counts.
enum class preemption : std::uint8_t { none, peer_leaves, run_stops };

/// One rank's side, for one start of a team. Nothing waits for a rank that has never called `poll`.
class preemption_watch {
public:
    /// What the peer's services share with the rank.
    struct signals {
        std::atomic<bool> is_run_stopping{false};
        event released;
    };

    /// `token` is unique to this start of the team.
    preemption_watch(peer_id leader, std::uint64_t run, std::uint64_t token) noexcept : m_leader(leader), m_run(run), m_token(token) {}
    preemption_watch(const preemption_watch&) = delete;
    preemption_watch& operator=(const preemption_watch&) = delete;
    ~preemption_watch() { release(); }

    /// Returns what this rank knows. Only the first rank hears from the leader.
    task<preemption> poll(bool is_first_rank);
    /// Lets the peer leave and the leader stop the run.
    void release() noexcept {
        if (m_signals != nullptr) m_signals->released.set();
    }

private:
    peer_id m_leader;
    std::uint64_t m_run, m_token;
    std::shared_ptr<signals> m_signals;
};

/// Awaits a run's team on its leader. If the ranks poll, a stop request reaches them once they have saved, or after `limit` unless that is
/// zero.
task<packed> stop_after_saving(std::uint64_t run, task<packed> team, duration limit);

}  // namespace covey::train::detail
