// `peerd run --address` through the queue: the processes on the daemons are a submitted job, which this command holds.
#pragma once

#include <peerd/attach/held_job.hpp>
#include <peerd/bundles/workspace.hpp>
#include <peerd/launch/job.hpp>

namespace peerd {

// Both return the exit code of `peerd run`. All other threads must block `signals_of_a_job`.

/// Runs the main process here once the job has its daemons. Its peer reaches the workers through the daemon of the first ones.
int run_attached_main(observer& looking, const job_record& submitted, job_options job, const bundle_options& files,
                      const std::shared_ptr<const workspace>& image);
/// Passes signals on to a job of ranks.
int hold_ranks(observer& looking, const job_record& submitted);

}  // namespace peerd
