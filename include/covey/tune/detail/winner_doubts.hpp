// Says when the best trial of a study may not be the one that the user wants.
#pragma once

#include <covey/tune/results.hpp>

#include <span>

namespace covey::tune::detail {

/// Checks the best trial, or the Pareto front. `space` is empty if it is unknown. `ranks_by_best` says that a trial's result is its
/// best report, so that those of unfinished trials compare with it.
void warn_of_doubtful_winners(const results& found, std::span<const parameter> space, bool ranks_by_best);

}  // namespace covey::tune::detail
