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

/// What a job needs of its mesh. Used by one thread; the calls to the machines run beside it.
class machines final : public other_hosts {
public:
    /// Looks who is there. Makes threads: block the signals before that they are not to take. `spreads`: it starts
    /// a peer on each machine that joins, and reports the job's demand to the autoscaler. On an autoscaler's nodes a peer is started only
    /// for demand, and leaves when it is idle.
    machines(const across_options& options, bool spreads, unsigned threads);
    /// What still runs elsewhere is ended there.
    ~machines() override { m_news.close(m_looking.self(), m_calls); }
    machines(const machines&) = delete;
    machines& operator=(const machines&) = delete;

    /// Shares out the peers, and sends the program where it is not known. `peers`: of the whole job; 0: one on each machine. Gives how many are to run here.
    /// Throws std::runtime_error, start_failure.
    unsigned prepare(const std::vector<std::string>& argv, unsigned peers);

    /// Makes the job use these machines.
    void add_to(job_options& job);

    placed start(const start_request& how) override;
    void stop_spreading() override { m_is_ending = true; }
    void set_suspended(bool suspended) override;
    void end(bool now) override;
    int news() const override { return m_news.ready.get(); }
    std::optional<happening> next() override { return m_news.pop(); }

private:
    /// Returns whether a chosen daemon accepts no connection from here, as behind a firewall.
    bool leave_out_unreachable();
    covey::task<void> bring(machine& to);
    covey::task<void> bring_with_retries(machine& to);
    job_order order_for(const machine& on) const;
    covey::task<void> follow(machine on);
    void report_processes_to(covey::peer_id daemon);
    covey::task<void> keep_reporting_processes(covey::peer_id daemon);
    covey::task<void> ask_to_end(covey::peer_id who, bool now);
    launcher_demand current_demand();
    covey::task<void> keep_reporting_demand();
    covey::task<void> keep_spreading(unsigned next_number);

    const across_options m_options;
    observer m_looking;
    std::optional<demand_reporter> m_demand;  // if the job spreads
    placement m_placement;
    std::vector<machine> m_first;  // that have peers at the start
    unsigned m_peers = 0;
    std::optional<bundle> m_bundle;
    std::exception_ptr m_bundle_error;  // why there is none
    std::shared_ptr<job_monitor> m_monitor;
    std::atomic<bool> m_is_ending{false};
    std::mutex m_mutex;
    std::set<covey::peer_id> m_informed;  // of the processes that run here; guarded

    job_order m_order;  // what is the same for all
    descriptor m_key;
    event_queue m_news;
    covey::scope m_calls;
    std::optional<pause_reporter> m_pauses;
};

/// Gives the processes on this machine a job's own key, which stays readable for their children as long as the result lives.
descriptor use_job_key(job_options& job, const std::string& key);
/// Runs a job whose other hosts are ready, as run_job does.
int run_with_others(job_options job, const bundle_options& files, const std::shared_ptr<const workspace>& image);

/// `peerd run --address`. `is_count_given`: else there is one peer on each machine. As run_job.
int run_across(job_options job, const across_options& where, bool is_count_given);

}  // namespace peerd
