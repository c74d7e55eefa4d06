// The link `best` in a study's folder.
#pragma once

#include <tune/settings.hpp>

#include <covey/peer.hpp>

#include <optional>

namespace covey_tune {

struct best_checkpoint {
    std::string link;
    std::string target;  ///< relative to the link's folder
    double value = 0;
};

/// Makes the link lead to the trial's best checkpoint, which is copied here if only another host has it. Without one, removes the link.
covey::task<std::optional<best_checkpoint>> link_best(covey::peer* self, const settings* study, const covey::tune::trial_record* winner);
/// Removes the link, whose target a new run may replace. Blocks.
void unlink_best(const settings& study);

}  // namespace covey_tune
