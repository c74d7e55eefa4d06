// Child processes that do not outlive the launcher.
#pragma once

#include <covey/core/detail/child_process.hpp>
#include <covey/core/detail/descriptor.hpp>

#include <chrono>
#include <csignal>
#include <string>
#include <vector>

#include <sys/types.h>

namespace peerd {

using covey::detail::descriptor;

/// Between a request to end and SIGKILL.
inline constexpr std::chrono::seconds grace{3};

struct pipe_ends {
    descriptor read;
    descriptor write;
};
/// A pipe that programs started later do not inherit. Throws std::system_error.
pipe_ends make_pipe();
void set_non_blocking(int fd);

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
    int inherited_fd = -1;  ///< one more descriptor that the program gets, under the same number
    int ready_fd = -1;      ///< the same for the pipe on which a main peer reports its address
    int launcher_fd = -1;   ///< the same for its end of the launcher socket
    /// With `detached`: the kernel kills its whole process group when this process dies. It costs two descriptors.
    bool ties_group = false;
};

/// The program could not be started: one line for a person, and the exit code that shells use (127: not found, 126: found,
/// but it cannot be executed).
struct start_failure {
    std::string what;
    int exit_code;
};

/// A started program. The kernel kills it when the launcher's thread dies, however that happens. The destructor kills and
/// reaps it.
class child {
public:
    /// Throws start_failure, or std::system_error when this machine has no room for a process.
    explicit child(const program& what);
    child(child&&) noexcept = default;
    /// Only for a child that has been reaped.
    child& operator=(child&&) noexcept = default;
    ~child();

    pid_t pid() const noexcept { return m_pid.value; }
    bool running() const noexcept { return m_pid.value > 0 && !m_ended; }
    /// Signals it; all of its process group when it has its own.
    void signal(int number) const noexcept;
    /// Reaps it if it has ended, and kills what it started and left behind in its group. True when it ended by now and had
    /// not at the last call.
    bool reap() noexcept;
    /// As waitpid gives it; meaningful when it no longer runs.
    int status() const noexcept { return m_status; }

    descriptor out;  ///< its standard output, non-blocking; empty when it is shared
    descriptor err;

private:
    struct owned_pid {
        owned_pid() noexcept = default;
        owned_pid(owned_pid&& other) noexcept : value(std::exchange(other.value, 0)) {}
        owned_pid& operator=(owned_pid&& other) noexcept {
            value = std::exchange(other.value, 0);
            return *this;
        }
        pid_t value = 0;
    };

    owned_pid m_pid;
    pipe_ends m_tie;  // closing it kills the process group
    bool m_own_group = false;
    bool m_ended = false;
    int m_status = 0;
};

/// Returns the signals that a launcher handles. SIGHUP is left out if it is ignored, as under nohup.
sigset_t signals_of_a_job();

using covey::detail::describe_status;
/// The exit code, or 128 + the signal.
int exit_code_of(int status) noexcept;

}  // namespace peerd
