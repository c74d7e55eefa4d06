// Ranks the numbered checkpoints of a command by the values of their steps. No I/O.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <vector>

namespace covey::tune::detail {

/// The values of one run of a command, by step. Lower is better.
using attempt_losses = std::map<std::int64_t, double>;

struct found_checkpoint {
    std::string path;
    std::int64_t step = 0;
    std::size_t attempt = 0;  ///< the one that wrote it last
    double loss = 0;          ///< set by `rank_checkpoints`
};

struct checkpoint_ranking {
    std::vector<found_checkpoint> ranked{};  ///< best first, and those with NaN last
    std::string problem{};                   ///< why none is ranked, and the remedy
};

/// Leaves out those without a value, and those that may be half written. That is the last one of each interrupted attempt, unless the
/// command has gone on from it. Only the last attempt can have `ended` by itself.
checkpoint_ranking rank_checkpoints(std::span<const attempt_losses> attempts, std::span<const found_checkpoint> found, bool has_ended);

}  // namespace covey::tune::detail
