#pragma once

#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/unused_options.hpp>

namespace covey::tune::detail {

std::string explain_idle_scheduler(const options& how, const trial_record& complete, bool is_command) {
    const scheduler& prune = how.prune;
    if (prune.kind == scheduler::method::none) return {};
    const std::string start = "`prune` has no effect on a trial such as " + std::to_string(complete.number) + ", which ";
    if (prune.kind == scheduler::method::pbt) return complete.checkpoint.empty() ? start + "never called commit()" : "";
    if (complete.reports.empty()) return start + "sent no report of the first objective; report that at each step";
    if (is_command && complete.reports.size() == 1) return start + "had only one report; report the first objective at each step";
    if (complete.reports.back().step < prune.first_step)
        return start + "sent its last report before the pruner's first step, " + std::to_string(prune.first_step);
    if (prune.kind == scheduler::method::median && prune.startup_trials >= trial_limit(how))
        return "`prune` has no effect, because it waits for " + std::to_string(prune.startup_trials) + " complete trials; raise `trials`";
    return {};
}

}  // namespace covey::tune::detail
