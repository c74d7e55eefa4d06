// Finds the checkpoint of a winning trial, on this host or another.
#pragma once

#include <tune/settings.hpp>

#include <covey/peer.hpp>

#include <optional>

namespace covey_tune {

struct best_checkpoint {
    std::string path;  ///< absolute
    double value = 0;
};

/// Returns the trial's best checkpoint if this host has it. Blocks.
std::optional<best_checkpoint> find_best(const covey::tune::trial_record& trial);
/// The same, but first copies the checkpoint here if only another host has it.
covey::task<std::optional<best_checkpoint>> fetch_best(covey::peer* self, const covey::tune::trial_record* trial);
/// Deletes what `fetch_best` has copied from a trial's folder. Blocks.
void remove_copy(const std::string& folder);
/// Makes the link `best` in the folder lead to a checkpoint, and a second one that has its extension. Returns true if it does. Blocks.
bool link_best(const std::string& folder, const best_checkpoint& best);

}  // namespace covey_tune
