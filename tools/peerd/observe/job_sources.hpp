// Finds the jobs on a mesh's daemons and on this host, and reads their meshes.
#pragma once

#include <peerd/common/callers.hpp>
#include <peerd/common/options.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/observe/job_picture.hpp>
#include <peerd/observe/mesh_reader.hpp>

#include <covey/call/demand.hpp>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace peerd {

/// A job that this user has started on this machine.
struct local_job {
    int pid = 0;  ///< of its `peerd run`
    mesh_options mesh;
    std::string id;
    std::string launched_at;  ///< the --address of its `peerd run`
    std::string listing;      ///< its file
};

/// Returns the listed jobs by pid, and removes the files of launchers that were killed.
std::vector<local_job> find_local_jobs();
/// The same, but only the job of this `peerd run`, unless `pid` is 0. Throws std::runtime_error if that is none.
std::vector<local_job> select_local_jobs(int pid);

/// What a view shows.
struct view_options {
    mesh_options mesh;
    bool has_address = false;  ///< otherwise it shows this user's local jobs, and the mesh at the default address if there is one
    std::string job;           ///< empty: all
};

/// Returns who the daemons take the caller with these options for. A certificate that cannot be read is nobody's.
caller viewer_of(const mesh_options& options);
/// Returns false if there is neither an address nor a login, there are local jobs, and nothing listens at the default address.
bool needs_mesh(const view_options& options, bool has_local_jobs);

struct found_job {
    job_parts parts;
    std::optional<std::string> queued_for;  ///< why a submitted job waits
    std::uint32_t queued_peers = 0;         ///< how many processes it waits for
    std::optional<covey::demand> waiting;   ///< the processes or tasks that more capacity would start
    std::vector<covey::peer_id> relays;     ///< the daemons that can inspect it
    std::optional<mesh_options> local;      ///< how to join it directly
    std::optional<job_usage> usage;         ///< of a submitted job
    std::optional<task_counts> tasks;       ///< of an array that has not ended, whose `parts` are its batches

    bool has_mesh() const noexcept { return local.has_value() || !relays.empty(); }
};

struct job_census {
    std::map<covey::peer_id, daemon_report> daemons;  ///< those that answered
    std::vector<std::string> silent_daemons;
    std::map<std::string, found_job> jobs;
};

/// `client` is null if there is no mesh; otherwise `seen` is its view. It blocks for some seconds at most.
job_census find_jobs(const view_options& options, observer* client, const covey::mesh::view& seen);

/// Reads one job's mesh, directly or through a daemon. For one thread at a time, except `stop`. It blocks, and throws as mesh_reader does.
class job_reader {
public:
    job_reader(std::string id, const found_job& job);

    /// `client` observes the daemons, and may be null for a local job.
    mesh_sample sample(observer* client, const std::vector<covey::peer_id>& relays);
    /// After a successful `sample`.
    covey::span_list spans_of(observer* client, covey::peer_id member);
    std::vector<covey::running_call> calls_of(observer* client, covey::peer_id member);
    /// Likewise, with that sample. Returns none if they cannot be read.
    std::vector<failed_call> failed_calls(observer* client, const mesh_sample& sample);
    void stop();

private:
    const std::string m_id;
    std::optional<mesh_reader> m_local;
    covey::peer_id m_relay;
    bool m_has_failed = false;
};

/// For commands that ask once: the mesh, if there is one, and the running jobs.
class one_look {
public:
    /// Throws covey::error if a needed mesh does not answer, and std::runtime_error for an unknown --job.
    one_look(const view_options& options, const char* name);

    /// Null if there is no mesh.
    observer* client() noexcept { return m_client.get(); }
    const std::map<std::string, found_job>& jobs() const noexcept { return m_census.jobs; }
    /// Calls f(own peer, member) for each of the mesh's members, none with --job, and reports failures on standard error.
    void for_each_member(const std::function<void(covey::peer&, const covey::member&)>& f);
    /// Calls f(id, reader, sample) for each job, and reports failures on standard error.
    void for_each_job(const std::function<void(const std::string&, job_reader&, const mesh_sample&)>& f);

private:
    std::unique_ptr<observer> m_client;
    std::vector<covey::member> m_members;
    job_census m_census;
};

}  // namespace peerd
