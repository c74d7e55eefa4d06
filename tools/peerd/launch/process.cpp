#include <peerd/launch/process.hpp>

#include <covey/util/tool.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <fstream>
#include <system_error>

#include <fcntl.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

namespace peerd {

namespace {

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
        default: return {program + ": cannot be executed: " + std::strerror(error), 126, error};
    }
}

/// Makes room for the descriptors of many children, and returns the file limit that those get.
rlimit prepare_for_children() {
    std::signal(SIGCHLD, SIG_DFL);  // if it is ignored, exit codes are lost
    rlimit files{};
    getrlimit(RLIMIT_NOFILE, &files);
    const rlimit raised{std::clamp<rlim_t>(16384, files.rlim_cur, files.rlim_max), files.rlim_max};
    setrlimit(RLIMIT_NOFILE, &raised);
    return files;
}

/// Bubblewrap joins the other namespaces. It is safe after fork.
bool prepare_to_join(const launching::confinement& how) noexcept {
    for (const int each : {how.pid_namespace, how.outer_user_namespace, how.inner_user_namespace}) {
        if (each >= 0) fcntl(each, F_SETFD, 0);
    }
    return (how.ipc_user_namespace < 0 || setns(how.ipc_user_namespace, CLONE_NEWUSER) == 0) &&
           (how.ipc_namespace < 0 || setns(how.ipc_namespace, CLONE_NEWIPC) == 0);
}

/// The part between fork and exec. Only what is safe after fork: no memory is allocated, no lock taken. Returns on failure, with errno set.
void become(const program& what, const launch& how, char* const* argv, char* const* env, pid_t parent, const std::function<bool()>& prepare,
            rlimit files) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) _exit(1);  // it died before the line above
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    std::signal(SIGPIPE, SIG_DFL);
    for (int number = 1; what.has_default_signals && number < NSIG; ++number) std::signal(number, SIG_DFL);
    if (what.wrap != nullptr) {
        std::signal(SIGTERM, SIG_IGN);
        std::signal(SIGINT, SIG_IGN);
    }
#ifdef SYS_close_range
    // Other threads may have opened something a moment ago that is not marked yet. Who names no file of its own gets those that are meant for all.
    constexpr unsigned mark_to_close = 4;  // CLOSE_RANGE_CLOEXEC, of Linux 5.11
    if (what.detached && (what.inherited_fd >= 0 || what.input_fd >= 0)) syscall(SYS_close_range, STDERR_FILENO + 1, ~0u, mark_to_close);
#endif
    if (what.inherited_fd >= 0) fcntl(what.inherited_fd, F_SETFD, 0);
    if (what.launcher_fd >= 0) fcntl(what.launcher_fd, F_SETFD, 0);
    for (const int each : what.named_fds) fcntl(each, F_SETFD, what.confined ? 0 : FD_CLOEXEC);
    if (!prepare()) return;
    if (what.within && what.within->user && setns(what.within->user.get(), CLONE_NEWUSER) != 0) return;
    if (what.within && setns(what.within->mounts.get(), CLONE_NEWNS) != 0) return;
    if (!restrict_process(what.restricted)) return;
    if (what.confined && !prepare_to_join(*what.confined)) return;
    setrlimit(RLIMIT_NOFILE, &files);
    if (!how.directory.empty() && chdir(how.directory.c_str()) != 0) {
        constexpr char message[] = "peerd: cannot enter the working directory\n";
        [[maybe_unused]] const ssize_t n = write(STDERR_FILENO, message, sizeof message - 1);
        _exit(126);
    }
    const char* const file = how.file.empty() ? argv[0] : how.file.c_str();
    execvpe(file, argv, env);
    // A program that was written a moment ago is busy while a process that another thread has forked meanwhile still has its file.
    for (int i = 0; errno == ETXTBSY && i < 100; ++i) {
        const timespec pause{0, 10'000'000};
        nanosleep(&pause, nullptr);
        execvpe(file, argv, env);
    }
}

}  // namespace

std::string first_line_of_program(const std::string& file) {
    const std::string path = file.find('/') == std::string::npos ? covey::util::find_in_path(file) : file;
    std::array<char, 256> line{};
    if (access(path.c_str(), X_OK) == 0) std::ifstream(path).get(line.data(), line.size());
    return line.data();
}

void throw_errno(const char* what) { throw std::system_error(errno, std::generic_category(), what); }

pipe_ends make_pipe() {
    int fds[2];
    if (pipe2(fds, O_CLOEXEC) != 0) throw_errno("pipe");
    return {descriptor(fds[0]), descriptor(fds[1])};
}

std::pair<descriptor, descriptor> make_message_pair() {
    std::array<int, 2> ends{};
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends.data()) != 0) throw_errno("socketpair");
    return {descriptor(ends[0]), descriptor(ends[1])};
}

std::optional<std::pair<std::string, descriptor>> receive_with_file(const descriptor& socket) {
    std::array<char, 65536> bytes;  // NOLINT(cppcoreguidelines-pro-type-member-init): recvmsg fills it
    alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(int))> control{};
    iovec data{bytes.data(), bytes.size()};
    msghdr message{};
    message.msg_iov = &data;
    message.msg_iovlen = 1;
    message.msg_control = control.data();
    message.msg_controllen = control.size();
    const ssize_t size = recvmsg(socket.get(), &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    if (size < 0) return std::nullopt;
    int file = -1;
    if (message.msg_controllen >= CMSG_LEN(sizeof file)) std::memcpy(&file, control.data() + CMSG_LEN(0), sizeof file);
    return std::pair(std::string(bytes.data(), static_cast<std::size_t>(size)), descriptor(file));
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

void use_scratch(program& what, const scratch_folder& scratch) {
    if (scratch && what.folder.empty()) what.folder = scratch->path();
    if (scratch && what.temporary.empty()) what.temporary = scratch->path() + "/tmp";
}

launch launch_of(const program& what) {
    launch made = launching::derive_launch(what, launching::inspect_host());
    if (made.view && made.view->confined) made.view->confined->has_terminal = what.has_terminal;
    launching::create_files(made);
    if (what.confined) {
        for (const std::string& each : {what.folder + "/home", what.folder + "/work", what.temporary})
            launching::give_folder(each, what.other_user());
    }
    if (what.wrap != nullptr) what.wrap(made);
    // Entering a mount namespace leads to its root.
    if (what.within && made.directory.empty()) made.directory = covey::detail::images::absolute_path(".");
    return made;
}

pid_t spawn(const program& what, const std::function<bool()>& prepare) {
    static const rlimit files = prepare_for_children();
    launch how = launch_of(what);
    std::vector<std::string> env_text = launching::assignments_of(how.variables);
    const std::vector<char*> argv = covey::detail::pointers_to(how.argv);
    const std::vector<char*> env = covey::detail::pointers_to(env_text);
    pipe_ends failure = make_pipe();
    const pid_t parent = getpid();
    const pid_t pid = fork();
    if (pid < 0) throw_errno("fork");
    if (pid == 0) {
        become(what, how, argv.data(), env.data(), parent, prepare, files);
        const int error = errno;
        [[maybe_unused]] const ssize_t n = write(failure.write.get(), &error, sizeof error);
        _exit(127);
    }
    failure.write.reset();
    int error = 0;
    ssize_t n;
    do {
        n = read(failure.read.get(), &error, sizeof error);
    } while (n < 0 && errno == EINTR);
    if (n == static_cast<ssize_t>(sizeof error)) {
        waitpid(pid, nullptr, 0);
        throw describe_exec_error(how.argv[0], how.file.empty() ? how.argv[0] : how.file, error);
    }
    return pid;
}

bool detach_child(const program& what) noexcept {
    if (!what.has_terminal) {
        setpgid(0, 0);
        dup2(what.input_fd >= 0 ? what.input_fd : open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO);
        return true;
    }
    const auto becomes = [&what](int stream) { return dup2(what.input_fd, stream) >= 0; };
    return setsid() >= 0 && ioctl(what.input_fd, TIOCSCTTY, 0) == 0 && becomes(STDIN_FILENO) && becomes(STDOUT_FILENO) &&
           becomes(STDERR_FILENO);
}

sigset_t signals_of_a_job() {
    sigset_t all;
    sigemptyset(&all);
    for (const int number : {SIGINT, SIGTERM, SIGCHLD, SIGTSTP, SIGCONT, SIGUSR1, SIGUSR2}) sigaddset(&all, number);
    struct sigaction hangup{};
    if (sigaction(SIGHUP, nullptr, &hangup) != 0 || hangup.sa_handler != SIG_IGN) sigaddset(&all, SIGHUP);
    return all;
}

std::string shell_line(const std::vector<std::string>& words) {
    std::string line;
    for (const std::string& word : words) {
        line += line.empty() ? "'" : " '";
        for (const char c : word) line += c == '\'' ? std::string("'\\''") : std::string(1, c);
        line += '\'';
    }
    return line;
}

int exit_code_of(int status) noexcept { return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status); }

}  // namespace peerd
