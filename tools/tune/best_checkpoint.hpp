// The link `best` in a study's folder.
#pragma once

#include <tune/settings.hpp>

#include <covey/peer.hpp>

#include <optional>

namespace covey_tune {

struct best_checkpoint {
    bool is_linked = false;  ///< the link leads to it
    std::string target;      ///< relative to the link's folder
    double value = 0;
};

/// Makes the link lead to the trial's best checkpoint, which is copied here if only another host has it. Without one, removes the link.
covey::task<std::optional<best_checkpoint>> link_best(covey::peer* self, const settings* study, const covey::tune::trial_record* winner);
/// Returns the trial's best checkpoint if the study's folder has it, and changes nothing. Blocks.
std::optional<best_checkpoint> find_best(const std::string& folder, const covey::tune::trial_record& winner);
/// Returns the names of the links in a study's folder: `best`, and the same with its file's extension. Blocks.
std::vector<std::string> best_links(const std::string& folder);
/// Removes the links, whose target a new run may replace. Blocks.
void unlink_best(const std::string& folder);

}  // namespace covey_tune
