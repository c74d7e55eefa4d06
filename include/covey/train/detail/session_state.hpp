// What one rank holds during one start of a team.
#pragma once

#include <covey/train/detail/checkpoint_writer.hpp>
#include <covey/train/detail/preemption.hpp>
#include <covey/train/detail/rank_metrics.hpp>
#include <covey/train/detail/watchdog.hpp>
#include <covey/train/session.hpp>

#include <atomic>
#include <cstdint>
#include <memory>

namespace covey::train::detail {

struct session_state {
    covey::team* team = nullptr;
    unsigned cores = 1;
    cpu_group group;
    std::shared_ptr<activity> current = std::make_shared<activity>();
    std::unique_ptr<checkpoint_writer> writer;  ///< null without a checkpoint location
    std::vector<std::string> damaged;
    metrics recorder;
    rank_metrics logged;
    std::optional<preemption_watch> preemptions;
    bool is_preempted = false;  ///< the same on all ranks
    std::atomic<std::uint64_t> operations{0};
};

}  // namespace covey::train::detail
