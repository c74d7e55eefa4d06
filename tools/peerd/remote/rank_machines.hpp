// `peerd run --ranks --address`: all ranks run on the daemons of a mesh.
#pragma once

#include <peerd/remote/machines.hpp>

namespace peerd {

/// As run_ranks.
int run_ranks_across(const job_options& job, const across_options& where);

}  // namespace peerd
