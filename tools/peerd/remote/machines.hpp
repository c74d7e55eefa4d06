// The other machines of a job: starts its peers there, and passes on what happens to them.
#pragma once

#include <peerd/bundles/bundle.hpp>
#include <peerd/bundles/workspace.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/launch/job.hpp>
#include <peerd/remote/demand_reporter.hpp>
#include <peerd/remote/pause_reporter.hpp>
#include <peerd/remote/placement.hpp>

#include <covey/task/channel.hpp>
#include <covey/task/scope.hpp>

#include <atomic>
#include <exception>

namespace peerd {

struct across_options {
    mesh_options mesh;                     ///< `address`: of a member; empty: the job runs on this machine alone
    std::vector<std::string> environment;  ///< "NAME=value", for the peers on other machines; "NAME": as it is here
    bundle_options bundle;
    unsigned ranks_per_host = 0;  ///< 0: any number
};

/// Asks the tasks to stop, and waits for their end.
void close_scope(covey::peer& self, covey::scope& calls);

/// Carries events from the observer's threads to the launcher's, which polls `ready`.
struct event_queue {
    event_queue();
    covey::task<void> push(happening what);
    std::optional<happening> pop();
    /// Stops the calls that push, and waits for their end.
    void close(covey::peer& self, covey::scope& calls);

    descriptor ready;
    covey::channel<happening> events{256};
};

/// Gives the processes on this machine a job's own key, which stays readable for their children as long as the result lives.
descriptor use_job_key(job_options& job, const std::string& key);
/// Runs a job whose other hosts are ready, as run_job does.
int run_with_others(job_options job, const bundle_options& files, const std::shared_ptr<const workspace>& image);

/// `peerd run --address`. `is_count_given`: else there is one peer on each machine. As run_job.
int run_across(job_options job, const across_options& where, bool is_count_given);

}  // namespace peerd
