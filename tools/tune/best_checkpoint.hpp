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

/// Says whose checkpoints count.
struct checkpoint_search {
    std::string folder;
    std::string study_id;
    bool needs_result = false;  ///< one whose value is not its trial's result is of another attempt
};

/// Returns the trial's best checkpoint if the study's folder has it, and changes nothing. The record may lack its parameters. Blocks.
std::optional<best_checkpoint> find_best(const checkpoint_search& study, const covey::tune::trial_record& trial);
/// The same, but first copies the checkpoint here if only another host has it.
covey::task<std::optional<best_checkpoint>> fetch_best(covey::peer* self, const checkpoint_search* study,
                                                       const covey::tune::trial_record* trial);
/// Deletes what `fetch_best` has copied of a trial. Blocks.
void remove_copy(const std::string& folder, std::size_t trial);
/// Makes the links lead to a checkpoint. Blocks.
void link_best(const std::string& folder, best_checkpoint& best);
/// Returns the names of the links in a study's folder: `best`, and the same with its file's extension. Blocks.
std::vector<std::string> best_links(const std::string& folder);
/// Removes the links, whose target a new run may replace. Blocks.
void unlink_best(const std::string& folder);

}  // namespace covey_tune
