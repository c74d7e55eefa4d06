// Lets the commands of peerd that a job runs act as the job's owner.
//
// A job gets a secret in a variable. A command exchanges it at an abstract Unix socket of the job's daemon, for the cluster's key or for a
// certificate of the owner.
#pragma once

#include <peerd/access/invitations.hpp>
#include <peerd/hosting/launch_options.hpp>
#include <peerd/jobs/job_record.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/task/scope.hpp>

namespace peerd {

/// Thread-safe.
class job_logins {
public:
    /// `mesh`: with the address that others use.
    job_logins(mesh_options mesh, record_store& records, covey::scope& tasks)
        : m_mesh(std::move(mesh)), m_records(records), m_tasks(tasks) {}

    /// A launch step. The secret is valid while the job's processes run. The replicas of apps get none.
    void add_to_job(const job_spec& spec, launch_options& launch);

private:
    struct kept_login {
        credentials given;
        std::chrono::milliseconds until{};
    };

    covey::task<void> serve();
    covey::task<void> answer(descriptor client);
    covey::task<credentials> login_for(std::string secret);

    const mesh_options m_mesh;
    record_store& m_records;
    covey::scope& m_tasks;
    std::mutex m_mutex;  // guards the rest
    descriptor m_listener;
    std::string m_socket_name;
    std::map<std::string, std::weak_ptr<const std::string>> m_jobs;  // their ids, by secret
    std::map<std::string, kept_login> m_logins;                      // by the same secrets
    std::size_t m_clients = 0;
};

/// In a job: makes the options name the job's cluster and owner, unless they name other credentials or another mesh. Returns false if it has
/// not. It warns if the daemon refuses.
bool use_job_login(mesh_options& options, bool has_address);

/// A remote function of the daemon with the authority, for daemons. Returns a certificate of the owner of a job that has not ended.
covey::task<credentials> issue_job_login(covey::context& ctx, std::string job);

}  // namespace peerd
