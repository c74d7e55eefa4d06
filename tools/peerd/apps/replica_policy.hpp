// Decides which replicas of one app start and stop: scaling, rolling, rolling back and replacing. No I/O.
#pragma once

#include <peerd/records/records.hpp>

#include <chrono>

namespace peerd {

/// Values are part of the wire format: never renumber.
enum class replica_state : std::uint8_t { queued, starting, ready, unhealthy, stopping, ended };
const char* state_name(replica_state state) noexcept;

/// It asks for a change at every step until it sees it, so a decision may be lost, and a new policy can take over at any time.
class replica_policy {
public:
    using time = std::chrono::milliseconds;

    /// A version of the app.
    struct goal {
        std::uint64_t version = 0;
        std::size_t min = 0;
        std::size_t max = 1;
        std::uint32_t concurrency = 1;
        time idle{};  ///< 0: one replica always runs
        time ready_limit{};
        bool is_lazy = false;         ///< with `min` 0, only a request replaces a lost replica
        bool may_have_state = false;  ///< its only replica can write to a volume, and then ends when a successor starts
    };

    /// What a queued replica waits for.
    enum class obstacle : std::uint8_t { capacity, new_node, no_such_machine };

    struct replica {
        std::string id;
        std::uint64_t version = 0;
        replica_state state = replica_state::queued;
        daemon_id daemon = 0;
        bool is_leaving = false;   ///< its daemon drains
        bool is_degraded = false;  ///< it has lost workers, or would be safer on another daemon
        bool holds_resources = false;
        obstacle waits_for = obstacle::capacity;
        std::string reason{};    ///< why it is queued
        bool is_wanted = false;  ///< another job waits for its GPUs
    };

    struct observation {
        std::optional<goal> current;
        std::optional<goal> next;
        std::uint64_t rollout = 0;  ///< identifies the attempt to roll to `next`
        std::vector<replica> replicas;
        std::uint64_t load = 0;     ///< requests that run or wait
        bool had_requests = false;  ///< since the last step
    };

    struct decision {
        std::vector<std::uint64_t> starts;  ///< versions
        std::vector<std::size_t> stops;     ///< indices of replicas
        bool commits = false;               ///< `next` becomes current
        std::string failure;                ///< not empty: the rollout is given up
        /// By index, for the ready or queued replicas of which some are not needed now: how many.
        std::map<std::size_t, std::size_t> spare;
    };

    /// Call it once for each replica that ended unasked. `rollout`: the one that started it, or 0.
    void on_failure(std::uint64_t version, std::uint64_t rollout, bool was_ready, const std::string& cause, time now);
    decision step(const observation& seen, time now);

private:
    class round;
    struct failed_starts {
        std::uint32_t count = 0;
        time last{};
    };

    void note_load(const observation& seen, time now);
    /// `memory`: for how long a past need counts at most.
    std::size_t demand(const goal& of, time now, time memory = time::max()) const;
    bool may_start(std::uint64_t version, bool has_load, time now) const;

    std::optional<time> m_last_step;
    double m_mean_load = 0;
    std::vector<time> m_needed_at;                      // [n]: when more than n replicas were last needed
    std::map<std::uint64_t, failed_starts> m_failures;  // by version
    std::map<std::uint64_t, std::string> m_causes;      // by rollout
    std::uint64_t m_rollout = 0;                        // the rest is about it
    std::size_t m_max_ready = 0;
    time m_progressed{};
    time m_unblocked{};
    bool m_has_made_room = false;
    std::string m_displaced;  // the replica that is to make it, until it is seen to stop
};

}  // namespace peerd
