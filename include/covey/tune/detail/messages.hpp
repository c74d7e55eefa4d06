// What a study and its trials tell each other.
#pragma once

#include <covey/core/id.hpp>

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace covey::tune::detail {

/// One run of a trial's function. The study ignores all but the latest.
struct attempt_id {
    std::size_t trial = 0;
    std::uint64_t launch = 0;
    std::uint64_t epoch = 0;  ///< of a team, which restarts its ranks by itself
};

/// What a peer needs to run a trial.
struct assignment {
    peer_id coordinator;
    std::uint64_t run = 0;
    attempt_id attempt;
    std::uint64_t seed = 0;
    std::string checkpoints;  ///< a storage location; empty: states go through the coordinator
};

/// How an attempt ended.
struct outcome {
    enum class type : std::uint8_t {
        returned,
        stopped,
        failed,
        lost,         ///< its process or link is gone
        bystander,    ///< another call crashed its process
        interrupted,  ///< it did not begin, or the study is ending; a trial that returns it ends the study
    };
    type kind = type::returned;
    std::vector<double> values{};
    std::string error{};
};

}  // namespace covey::tune::detail
