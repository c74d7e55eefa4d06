// Starts child processes. process_group.hpp supervises them.
#pragma once

#include <peerd/launch/control_group.hpp>
#include <peerd/launch/restrictions.hpp>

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
using launching::launch;
using launching::value_in;

[[noreturn]] void throw_errno(const char* what);

struct pipe_ends {
    descriptor read;
    descriptor write;
};
/// A pipe that programs started later do not inherit. Throws std::system_error.
pipe_ends make_pipe();

/// Returns the ends of a SOCK_SEQPACKET pair, likewise.
std::pair<descriptor, descriptor> make_message_pair();
/// Returns the next message of such a socket and the descriptor that has come with it, if one waits.
std::optional<std::pair<std::string, descriptor>> receive_with_file(const descriptor& socket);

enum class secret : bool {
    of_one_child,  ///< the one that is given it as `program::inherited_fd`
    of_all_children
};
/// A file in memory that only this user can read, and that children read as /proc/self/fd/N: nothing of it is left on a disk. Throws std::system_error.
descriptor secret_file(const std::string& text, secret whose);

/// Descriptors that keep a mount namespace alive.
struct mount_namespace {
    descriptor user;  ///< the user namespace that owns it; none for the launcher's own
    descriptor mounts;
    descriptor top;  ///< a folder in it
};

/// What to start, and how it is supervised.
struct program : launching::launch_request {
    /// Needed with an image or mounts: turns the launch into that of its wrapper, which ignores SIGTERM and SIGINT so that it outlives
    /// its program. It is a pointer to keep images out of peerd-run.
    void (*wrap)(launch&) = nullptr;
    /// True: a process group of its own, nothing on its standard input, output and errors into pipes.
    /// False: shares terminal, input, output and process group with the launcher.
    bool detached = false;
    bool pipes_output = false, pipes_errors = false;  ///< although it is not detached
    int input_fd = -1;                                ///< its standard input, if it is detached
    bool has_terminal = false;                        ///< that input is a terminal of its own, which also takes its output
    bool has_default_signals = false;                 ///< otherwise it ignores those that this process does, as under nohup
    int inherited_fd = -1;                            ///< one more descriptor that the program gets, under the same number
    std::vector<int> named_fds;            ///< those that its variables name as this process's; it gets them only if it is confined
    int launcher_fd = -1;                  ///< the same for its end of the launcher socket
    bool reports_address = false;          ///< it gets COVEY_READY_FD, for process_group::read_address
    bool is_preferred_oom_victim = false;  ///< without memory, the kernel kills it rather than this process
    bool adopts_orphans = false;           ///< it, or its wrapper, becomes the parent of the descendants that lose theirs
    std::shared_ptr<const mount_namespace> within;  ///< may be null
    std::shared_ptr<control_group> cgroup;          ///< for it alone; may be null
    restrictions restricted;

    /// Returns the user that it becomes, or 0 if it stays this process's.
    std::uint32_t other_user() const noexcept { return confined ? confined->user : 0; }
};

/// The program could not be started: one line for a person, and the exit code that shells use (127: not found, 126: found,
/// but it cannot be executed).
struct start_failure {
    std::string what;
    int exit_code;
    int error = 0;  ///< of exec
};

using scratch_folder = std::shared_ptr<const covey::detail::images::scratch_directory>;
/// Gives it a TMPDIR and a private folder in `scratch`, unless it has them or that is null.
void use_scratch(program& what, const scratch_folder& scratch);

/// Creates the files that it needs, and returns the command line and variables with which it starts here. Blocks. Throws std::runtime_error.
launch launch_of(const program& what);

/// Starts a child that the kernel kills when the calling thread ends. `prepare` runs between fork and exec, so it must not allocate, and
/// returns false with errno set on failure. Throws start_failure, or std::system_error when this machine has no room for a process.
pid_t spawn(const program& what, const std::function<bool()>& prepare);

/// For `prepare`: gives a detached program its process group and input, or its session and terminal.
bool detach_child(const program& what) noexcept;

/// Returns the signals that a launcher handles. SIGHUP is left out if it is ignored, as under nohup.
sigset_t signals_of_a_job();
/// Returns true for those that it passes on to the program, such as a scheduler's notice of a preemption.
constexpr bool is_passed_on(int signal) noexcept { return signal == SIGUSR1 || signal == SIGUSR2; }

/// Returns an empty text unless `file` is an executable file, here or in PATH.
std::string first_line_of_program(const std::string& file);
/// Quotes each word for /bin/sh.
std::string shell_line(const std::vector<std::string>& words);

using covey::detail::describe_status;
/// The exit code, or 128 + the signal.
int exit_code_of(int status) noexcept;

}  // namespace peerd
