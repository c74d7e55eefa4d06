// Schedules in which machines with several peers are lost, peers leave gracefully, and peers join late.
#pragma once

#include "fault.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>

namespace covey::sim {

/// The world that `draw_churn` draws for. Process `i` is on machine `i / processes_per_machine`; see simulation::add_process.
struct churn_shape {
    host_index machines = 5;               ///< including those on which no process runs at first
    host_index processes_per_machine = 4;  ///< likewise
    std::size_t max_changes = 8;           ///< joins, leaves and losses
    std::size_t max_losses = 3;            ///< of machines
    /// A machine is lost only after two machines have run peers for this long without a loss, so one replica is always enough.
    duration recovery = std::chrono::seconds(25);
};

/// What `draw_churn` returns.
struct churn {
    std::vector<host_index> first;  ///< the processes that run at the beginning
    fault_schedule faults;          ///< `join`, `leave`, and for a lost machine `isolate` with `crash`
    duration length{};              ///< for fault_player: the last fault and the time to recover from it
};

/// Draws changes that often follow each other within milliseconds. The same seed and shape give the same result.
churn draw_churn(std::uint64_t seed, const churn_shape& shape = {});

}  // namespace covey::sim
