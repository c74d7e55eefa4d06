#include <peerd/launch/process.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <fstream>
#include <sstream>
#include <system_error>

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

namespace peerd {

namespace {

[[noreturn]] void throw_errno(const char* what) { throw std::system_error(errno, std::generic_category(), what); }

/// Returns an empty text unless `file` is an executable file, here or in PATH.
std::string first_line_of_program(const std::string& file) {
    const char* const path = std::getenv("PATH");
    std::istringstream folders(file.find('/') == std::string::npos && path != nullptr ? path : ":");
    for (std::string each; std::getline(folders, each, ':');) {
        each.append(each.empty() ? "" : "/").append(file);
        if (access(each.c_str(), X_OK) != 0) continue;
        std::array<char, 256> line{};
        std::ifstream(each).get(line.data(), line.size());
        return line.data();
    }
    return "";
}

/// exec reports a fault of the interpreter as one of the program. Returns an empty text if the program itself is at fault.
std::string describe_interpreter_error(const std::string& file, int error) {
    std::string line = first_line_of_program(file);
    if (line.starts_with("\177ELF") && error == ENOENT) return "its dynamic loader is missing; it was built for another system";
    if (!line.starts_with("#!")) return "";
    line.erase(0, line.find_first_not_of(" \t", 2));
    std::string name = line.substr(0, line.find_first_of(" \t"));
    const bool has_crlf = name.ends_with('\r');
    if (has_crlf) name.pop_back();
    std::replace_if(name.begin(), name.end(), [](unsigned char c) { return c < ' ' || c == 0x7f; }, '?');
    return "cannot run the interpreter " + name +
           " of its #! line: " + (has_crlf ? "the script has CRLF line ends; convert them to LF" : std::strerror(error));
}

start_failure describe_exec_error(const std::string& program, const std::string& file, int error) {
    if (error == ENOENT || error == EACCES || error == ENOTDIR) {
        const std::string why = describe_interpreter_error(file, error);
        if (!why.empty()) return {program + ": " + why, error == ENOENT ? 127 : 126};
    }
    switch (error) {
        case ENOENT:
            return {program + ": no such program" +
                        (program.find('/') == std::string::npos ? "; for one in this folder write ./" + program : ""),
                    127};
        case EACCES: return {program + ": not an executable file (try chmod +x)", 126};
        case ENOEXEC: return {program + ": not a program that this machine can execute", 126};
        default: return {program + ": cannot be executed: " + std::strerror(error), 126};
    }
}

/// Makes the kernel kill this process's group when the pipe is closed, which happens when the parent dies. The end that closes first
/// raises the other end's signal. The kernel refers to the group itself, so a reused number is never hit.
void tie_own_group(const pipe_ends& tie) {
    for (const int end : {tie.read.get(), tie.write.get()}) {
        fcntl(end, F_SETOWN, -getpid());
        fcntl(end, F_SETSIG, SIGKILL);
        fcntl(end, F_SETFL, O_ASYNC);
    }
}

/// The part between fork and exec. Only what is safe after fork: no memory is allocated, no lock taken.
[[noreturn]] void become(const program& what, char** argv, char** env, pid_t parent, int out, int err, int failure, const pipe_ends& tie) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) _exit(1);  // it died before the line above
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    std::signal(SIGPIPE, SIG_DFL);
    if (what.detached) {
        setpgid(0, 0);
        if (what.ties_group) tie_own_group(tie);
        const int nothing = open("/dev/null", O_RDONLY | O_CLOEXEC);
        if (nothing >= 0) dup2(nothing, STDIN_FILENO);
        dup2(out, STDOUT_FILENO);
        dup2(err, STDERR_FILENO);
    }
#ifdef SYS_close_range
    // Other threads may have opened something a moment ago that is not marked yet. Who names no file of its own gets those that are meant for all.
    constexpr unsigned mark_to_close = 4;  // CLOSE_RANGE_CLOEXEC, of Linux 5.11
    if (what.detached && what.inherited_fd >= 0) syscall(SYS_close_range, STDERR_FILENO + 1, ~0u, mark_to_close);
#endif
    if (what.inherited_fd >= 0) fcntl(what.inherited_fd, F_SETFD, 0);
    if (what.ready_fd >= 0) fcntl(what.ready_fd, F_SETFD, 0);
    if (what.launcher_fd >= 0) fcntl(what.launcher_fd, F_SETFD, 0);
    if (!what.directory.empty() && chdir(what.directory.c_str()) != 0) {
        constexpr char message[] = "peerd: cannot enter the working directory\n";
        [[maybe_unused]] const ssize_t n = write(STDERR_FILENO, message, sizeof message - 1);
        _exit(126);
    }
    const char* const file = what.file.empty() ? argv[0] : what.file.c_str();
    execvpe(file, argv, env);
    // A program that was written a moment ago is busy while a process that another thread has forked meanwhile still has its file.
    for (int i = 0; errno == ETXTBSY && i < 100; ++i) {
        const timespec pause{0, 10'000'000};
        nanosleep(&pause, nullptr);
        execvpe(file, argv, env);
    }
    const int error = errno;
    [[maybe_unused]] const ssize_t n = write(failure, &error, sizeof error);
    _exit(127);
}

}  // namespace

pipe_ends make_pipe() {
    int fds[2];
    if (pipe2(fds, O_CLOEXEC) != 0) throw_errno("pipe");
    return {descriptor(fds[0]), descriptor(fds[1])};
}

descriptor secret_file(const std::string& text, secret whose) {
    const unsigned flags = whose == secret::of_one_child ? MFD_CLOEXEC : 0;
    constexpr unsigned no_exec_seal = 8;  // MFD_NOEXEC_SEAL, of Linux 6.3, which some systems insist on
    descriptor file(memfd_create("covey-secret", flags | no_exec_seal));
    if (!file) file = descriptor(memfd_create("covey-secret", flags));
    if (!file || fchmod(file.get(), S_IRUSR | S_IWUSR) != 0) throw_errno("memfd_create");
    if (write(file.get(), text.data(), text.size()) != static_cast<ssize_t>(text.size())) throw_errno("write");
    return file;
}

void set_non_blocking(int fd) { fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK); }

child::child(const program& what) : m_own_group(what.detached) {
    std::vector<std::string> argv_text = what.argv;
    std::vector<std::string> env_text = covey::detail::changed_environment(what.environment);
    const std::vector<char*> argv = covey::detail::pointers_to(argv_text);
    const std::vector<char*> env = covey::detail::pointers_to(env_text);
    pipe_ends failure = make_pipe();
    pipe_ends out_pipe;
    pipe_ends err_pipe;
    if (what.detached) {
        out_pipe = make_pipe();
        err_pipe = make_pipe();
        if (what.ties_group) m_tie = make_pipe();
    }
    const pid_t parent = getpid();
    const pid_t pid = fork();
    if (pid < 0) throw_errno("fork");
    if (pid == 0) {
        become(what, const_cast<char**>(argv.data()), const_cast<char**>(env.data()), parent, out_pipe.write.get(), err_pipe.write.get(),
               failure.write.get(), m_tie);
    }
    if (what.detached) setpgid(pid, pid);  // the child does so too: whoever is first
    failure.write.reset();
    int error = 0;
    ssize_t n;
    do {
        n = read(failure.read.get(), &error, sizeof error);
    } while (n < 0 && errno == EINTR);
    if (n == static_cast<ssize_t>(sizeof error)) {
        waitpid(pid, nullptr, 0);
        throw describe_exec_error(what.argv[0], what.file.empty() ? what.argv[0] : what.file, error);
    }
    m_pid.value = pid;
    if (what.detached) {
        out = std::move(out_pipe.read);
        err = std::move(err_pipe.read);
        set_non_blocking(out.get());
        set_non_blocking(err.get());
    }
}

child::~child() {
    if (!running()) return;
    signal(SIGKILL);
    waitpid(pid(), nullptr, 0);
}

void child::signal(int number) const noexcept {
    if (running()) kill(m_own_group ? -m_pid.value : m_pid.value, number);
}

bool child::reap() noexcept {
    if (!running()) return false;
    siginfo_t info{};
    if (waitid(P_PID, static_cast<id_t>(m_pid.value), &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid == 0) return false;
    // Before waitpid: until then the number of the group cannot be given to anybody else.
    if (m_own_group) kill(-m_pid.value, SIGKILL);
    waitpid(m_pid.value, &m_status, 0);
    m_tie = pipe_ends();
    m_ended = true;
    return true;
}

sigset_t signals_of_a_job() {
    sigset_t all;
    sigemptyset(&all);
    for (const int number : {SIGINT, SIGTERM, SIGCHLD, SIGTSTP, SIGCONT}) sigaddset(&all, number);
    struct sigaction hangup{};
    if (sigaction(SIGHUP, nullptr, &hangup) != 0 || hangup.sa_handler != SIG_IGN) sigaddset(&all, SIGHUP);
    return all;
}

int exit_code_of(int status) noexcept { return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status); }

}  // namespace peerd
