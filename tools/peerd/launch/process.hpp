// Starts child processes. process_group.hpp supervises them.
#pragma once

#include <peerd/launch/control_group.hpp>

#include <covey/core/detail/child_process.hpp>
#include <covey/core/detail/descriptor.hpp>

#include <chrono>
#include <csignal>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include <sys/types.h>

namespace peerd {

using covey::detail::descriptor;

[[noreturn]] void throw_errno(const char* what);

struct pipe_ends {
    descriptor read;
    descriptor write;
};
/// A pipe that programs started later do not inherit. Throws std::system_error.
pipe_ends make_pipe();

enum class secret : bool {
    of_one_child,  ///< the one that is given it as `program::inherited_fd`
    of_all_children
};
/// A file in memory that only this user can read, and that children read as /proc/self/fd/N: nothing of it is left on a disk. Throws std::system_error.
descriptor secret_file(const std::string& text, secret whose);

/// What to start and how.
struct program {
    std::vector<std::string> argv;  ///< [0] is looked up in PATH when it has no slash
    std::string file;               ///< what to execute instead of argv[0]; empty: that
    std::string directory;          ///< to start in; empty: that of this process
    /// Changes to this process's environment: "NAME=value" sets, "NAME" removes.
    std::vector<std::string> environment;
    /// True: a process group of its own, nothing on its standard input, output and errors into pipes.
    /// False: shares terminal, input, output and process group with the launcher.
    bool detached = false;
    int inherited_fd = -1;                  ///< one more descriptor that the program gets, under the same number
    int launcher_fd = -1;                   ///< the same for its end of the launcher socket
    bool reports_address = false;           ///< it gets COVEY_READY_FD, for process_group::read_address
    bool may_daemonize = false;             ///< descendants that leave its process group are left alone
    bool is_preferred_oom_victim = false;   ///< without memory, the kernel kills it rather than this process
    std::shared_ptr<control_group> cgroup;  ///< for it alone; may be null
};

/// The program could not be started: one line for a person, and the exit code that shells use (127: not found, 126: found,
/// but it cannot be executed).
struct start_failure {
    std::string what;
    int exit_code;
};

/// Starts a child that the kernel kills when the calling thread ends. `prepare` runs between fork and exec, so it must not allocate, and
/// returns false with errno set on failure. Throws start_failure, or std::system_error when this machine has no room for a process.
pid_t spawn(const program& what, const std::function<bool()>& prepare);

/// Returns the signals that a launcher handles. SIGHUP is left out if it is ignored, as under nohup.
sigset_t signals_of_a_job();

using covey::detail::describe_status;
/// The exit code, or 128 + the signal.
int exit_code_of(int status) noexcept;

}  // namespace peerd
