// Lets confined programs see each other's processes.
#pragma once

#include <peerd/launch/process_group.hpp>

namespace peerd {

/// `process`: a name in /proc. Returns no descriptor on failure.
descriptor open_namespace(const std::string& process, const char* kind);
bool is_same_namespace(const descriptor& a, const descriptor& b);

/// The namespaces of a confined program that runs.
class confined_namespaces {
public:
    /// `wrapper`: the leader of its process_group. Returns nothing if this process may not open them.
    static std::optional<confined_namespaces> of(pid_t wrapper);
    /// Makes another program start in them, which must happen while this object lives.
    void admit(launching::confinement& other) const;

private:
    descriptor m_processes, m_outer_user, m_inner_user, m_ipc, m_ipc_user;
};

/// One PID, IPC and user namespace for a job's processes on this host. An idle program holds them, so that any process may end first.
///
/// CUDA's IPC handles do not cross PID namespaces (openucx/ucx pull 11514), and a process can take another's descriptors only within its
/// user namespace (openucx/ucx issue 4224).
class shared_namespaces {
public:
    /// `holder`: confined, and without a command. Blocks until it runs. Throws std::runtime_error, or as process_group does.
    explicit shared_namespaces(program holder);

    void admit(program& what) const;

private:
    pipe_ends m_input = make_pipe();
    std::optional<process_group> m_holder;
    std::optional<confined_namespaces> m_opened;
};

}  // namespace peerd
