// The other machines of a job: who takes how many of its peers, and what happens to them there.
#pragma once

#include <peerd/common/observer.hpp>
#include <peerd/launch/job.hpp>
#include <peerd/remote/bundle.hpp>
#include <peerd/remote/demand.hpp>
#include <peerd/remote/deploy.hpp>
#include <peerd/remote/job_scaling.hpp>
#include <peerd/remote/pause_reporter.hpp>

#include <covey/task/channel.hpp>
#include <covey/task/scope.hpp>

#include <cstddef>
#include <cstdint>
#include <exception>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace peerd {

struct across_options {
    mesh_options mesh;                     ///< `address`: of a member; empty: the job runs on this machine alone
    std::vector<std::string> environment;  ///< "NAME=value", for the peers on other machines; "NAME": as it is here
    bundle_options bundle;
};

/// What a job needs of its mesh. Used by one thread; the calls to the machines run beside it.
class machines final : public other_hosts {
public:
    /// Looks who is there. Makes threads: block the signals before that they are not to take. `spreads`: it starts
    /// a peer on each machine that joins, and reports the job's demand to the autoscaler. On an autoscaler's nodes a peer is started only
    /// for demand, and leaves when it is idle.
    machines(const across_options& options, bool spreads);
    /// What still runs elsewhere is ended there.
    ~machines() override;
    machines(const machines&) = delete;
    machines& operator=(const machines&) = delete;

    /// Shares out the peers, and sends the program where it is not known. `peers`: of the whole job; 0: one on each machine. Gives how many are to run here.
    /// Throws std::runtime_error, start_failure.
    unsigned prepare(const std::vector<std::string>& argv, unsigned peers, unsigned threads);

    unsigned peers() const override { return m_peers; }
    std::string machine_of(unsigned number) const override;
    const std::string& address() const override { return m_options.mesh.address; }
    void add_to(std::vector<std::string>& environment) const override;
    std::string start(const std::string& cluster, const std::string& main_address, const job_pause& pause,
                      std::shared_ptr<job_monitor> monitor, unsigned next_number) override;
    void stop_spreading() override;
    void set_suspended(bool suspended) override;
    void end(bool now) override;
    int news() const override { return m_news_fd.get(); }
    std::optional<happening> next() override;

private:
    struct machine {
        covey::peer_id id;
        std::string name;
        std::string address;  // without a port
        unsigned first = 0;
        unsigned count = 0;
        std::string program;                   // the hash of what it has been sent
        std::optional<covey::node_type> type;  // if an autoscaler has started it, and the job spreads
        bool is_added = false;                 // after the start
        bool has_joined = false;
    };
    static constexpr std::chrono::milliseconds spread_interval{100};

    /// Returns nothing for a member that takes no peers of this job.
    std::optional<machine> machine_at(const covey::member& daemon) const;

    std::vector<machine> find_all(bool& is_taken_here);
    std::vector<covey::peer_id> daemons() const;
    void send_program();
    covey::task<void> bring(machine& to);
    covey::task<void> bring_with_retries(machine& to);
    job_order order_for(const machine& on) const;
    covey::task<void> follow(machine on);
    void report_processes_to(covey::peer_id daemon);
    covey::task<void> keep_reporting_processes(covey::peer_id daemon);
    covey::task<void> pass_on(happening what);
    covey::task<void> ask_to_end(covey::peer_id who, bool now);
    covey::task<void> join();

    // machines_spreading.cpp; the first two need the mutex once the job runs
    std::optional<covey::node_type> type_of(const covey::member& daemon) const;
    void add_scaling(job_order& order, const machine& on) const;
    void spread(unsigned next_number);
    covey::task<void> exchange_with(std::vector<covey::peer_id> daemons, launcher_demand report);
    bool is_ending() const;
    launcher_demand current_demand();
    std::vector<machine> choose_new_machines(std::vector<covey::demand> waiting);
    covey::task<void> keep_reporting();
    covey::task<void> keep_spreading();

    const across_options m_options;
    observer m_looking;
    std::string m_here;  // the address of this machine that faces the others, without a port
    unsigned m_peers = 0;
    std::optional<bundle> m_bundle;
    std::exception_ptr m_bundle_error;  // why there is none
    std::shared_ptr<job_monitor> m_monitor;
    std::optional<job_scaling> m_scaling;  // if the job spreads

    mutable std::mutex m_mutex;                            // guards the next seven
    std::vector<machine> m_all;                            // that have peers
    std::vector<std::pair<covey::peer_id, bool>> m_ended;  // still in that list, and whether their peer left for lack of work
    std::set<covey::peer_id> m_finished;                   // that get no more
    std::set<covey::peer_id> m_informed;                   // of the processes that run here
    std::vector<covey::node_type> m_types;
    unsigned m_next_number = 0;
    bool m_is_ending = false;

    job_order m_order;  // what is the same for all
    descriptor m_key;
    descriptor m_news_fd;
    covey::channel<happening> m_news{256};
    covey::scope m_calls;
    std::optional<pause_reporter> m_pauses;
};

/// `peerd run --address`. `is_count_given`: else there is one peer on each machine. As run_job.
int run_across(job_options job, const across_options& where, bool is_count_given);

/// Finds a program as exec does. Throws start_failure.
std::string path_of(const std::string& program);
/// Returns "NAME=value" for the local settings that a job inherits, and for `given`, where "NAME" stands for the local value.
std::vector<std::string> job_environment(const std::vector<std::string>& given);

}  // namespace peerd
