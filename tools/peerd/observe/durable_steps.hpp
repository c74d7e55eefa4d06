// A job's durable steps, as the dashboard lists them. No I/O.
#pragma once

#include <covey/durable/detail/table.hpp>

#include <nlohmann/json_fwd.hpp>

namespace peerd {

/// Returns "steps", with the failed and unfinished ones first, and "step_count".
nlohmann::json steps_json(const covey::durable::detail::table& journal);
/// A journal has a step's failure only with `record_failure`, because a restart tries the step again. This adds the others to a job's
/// "steps" from its "log", where an uncaught step_failed is printed.
void add_unrecorded_failures(nlohmann::json& job);

}  // namespace peerd
