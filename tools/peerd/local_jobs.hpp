// Lets peerd's commands find the jobs that this user has started on this machine.
#pragma once

#include <peerd/mesh.hpp>
#include <peerd/process.hpp>

#include <string>
#include <vector>

namespace peerd {

struct local_job {
    int pid = 0;  ///< of its `peerd run`
    mesh_options mesh;
};

/// Lists a job while it lives, by a locked file in $XDG_RUNTIME_DIR/covey or /tmp/covey-UID. The file holds no secret. A job whose file
/// cannot be written runs unlisted.
class local_job_file {
public:
    /// `main`: how the main process was started.
    local_job_file(const std::string& address, const program& main);
    local_job_file(const local_job_file&) = delete;
    local_job_file& operator=(const local_job_file&) = delete;
    ~local_job_file();

private:
    std::string m_path;
    descriptor m_file;
};

/// Returns the listed jobs by pid, and removes the files of launchers that were killed.
std::vector<local_job> find_local_jobs();

}  // namespace peerd
