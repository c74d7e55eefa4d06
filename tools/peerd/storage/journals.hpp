// The journals of jobs, as commands and the dashboard show them.
#pragma once

#include <peerd/jobs/job_record.hpp>

#include <covey/durable/detail/step_records.hpp>
#include <covey/peer.hpp>
#include <covey/storage/store.hpp>

#include <string>

namespace peerd {

using covey::durable::detail::recorded_step;

/// Returns the name of the job's folder below jobs/.
std::string journal_name(const job_spec& spec);
/// Does not disturb the journal's writer. Blocks.
covey::durable::detail::table read_journal(covey::peer& self, const covey::storage::store& store);

struct step_summary {
    const char* kind;    ///< "step", "map" or "sleep"
    const char* state;   ///< "done", "failed" or "sleeping"; "recorded" for a map, whose length is not stored
    std::string detail;  ///< a failure's message, the number of a map's results, or the end of a sleep
};
step_summary summarize(const recorded_step& step);

}  // namespace peerd
