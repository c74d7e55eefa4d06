// What the child of a keeper does.
#pragma once

#include <covey/process/impl/protocol.hpp>
#include <covey/util/cgroup.hpp>

#include <sys/resource.h>

#include <algorithm>
#include <csignal>

namespace covey::detail::processes::agent {

inline std::string with_errno(const std::string& what) { return what + ": " + std::strerror(errno); }

/// Returns only on failure, with errno set.
inline void execute_file(const std::string& file, order& wanted) {
    std::array<std::vector<char*>, 2> lists;
    for (std::string& each : wanted.arguments) lists[0].push_back(each.data());
    for (std::string& each : wanted.environment) lists[1].push_back(each.data());
    for (std::vector<char*>& each : lists) each.push_back(nullptr);
    ::execve(file.c_str(), lists[0].data(), lists[1].data());
    // A program that was written a moment ago is busy while a process that another thread has forked meanwhile still has its file.
    for (int i = 0; errno == ETXTBSY && i < 100; ++i) {
        ::usleep(10'000);
        ::execve(file.c_str(), lists[0].data(), lists[1].data());
    }
}

/// Returns why the program could not be executed. Unlike execvp, it never falls back to a shell.
inline std::string execute(order& wanted) {
    const std::string& name = wanted.arguments.front();
    const bool is_path = name.find('/') != std::string::npos;
    std::string folders = is_path ? "" : default_path;
    for (const std::string& each : wanted.environment) {
        if (!is_path && each.starts_with("PATH=")) folders = each.substr(5);
    }
    std::string cause = is_path ? "no such file" : "no such program in PATH; install it, or give its path";
    for (std::size_t at = 0; at <= folders.size();) {
        const std::size_t end = std::min(folders.find(':', at), folders.size());
        const std::string file = end == at ? name : folders.substr(at, end - at) + "/" + name;
        at = end + 1;
        if (::access(file.c_str(), F_OK) != 0) {
            if (is_path && errno != ENOENT) cause = std::strerror(errno);
            continue;
        }
        execute_file(file, wanted);
        if (errno == ENOENT) return "the interpreter of its #! line, or its dynamic loader, is missing";
        if (errno == ENOEXEC) return "not a program for this machine; a script needs a #! line";
        if (errno != EACCES) return std::strerror(errno);
        cause = "not an executable file (try chmod +x)";
    }
    return cause;
}

/// Returns the number of bytes, or -1 with errno set.
inline std::int64_t copy_bytes(int from, int to) {
    std::vector<char> piece(1 << 16);
    for (std::int64_t total = 0;;) {
        const ssize_t size = ::read(from, piece.data(), piece.size());
        if (size <= 0) return size < 0 ? -1 : total;
        for (ssize_t done = 0; done < size;) {
            const ssize_t written = ::write(to, piece.data() + done, static_cast<std::size_t>(size - done));
            if (written < 0) return -1;
            done += written;
        }
        total += size;
    }
}

/// Returns the cause of a failure, or an empty text. An incomplete file is removed.
inline std::string transfer_file(const order& wanted) {
    const std::string& path = wanted.arguments.front();
    const bool writes = wanted.fixed.what == action::write_file;
    for (std::size_t at = path.find('/', 1); wanted.fixed.what != action::read_file && at != std::string::npos; at = path.find('/', at + 1))
        ::mkdir(path.substr(0, at).c_str(), 0777);
    if (wanted.fixed.what == action::make_folder) {
        const bool is_made = ::mkdir(path.c_str(), 0777) == 0 || (errno == EEXIST && ::access((path + "/.").c_str(), F_OK) == 0);
        return is_made ? "" : std::strerror(errno);
    }
    const descriptor file(::open(path.c_str(), O_NONBLOCK | O_NOCTTY | (writes ? O_WRONLY | O_CREAT | O_TRUNC : O_RDONLY), 0600));
    struct stat status{};
    if (!file || ::fstat(file.get(), &status) != 0) return std::strerror(errno);
    if (!S_ISREG(status.st_mode)) return "not a regular file";
    if (!writes) return copy_bytes(file.get(), STDOUT_FILENO) < 0 ? std::strerror(errno) : "";
    const std::int64_t size = ::fchmod(file.get(), wanted.fixed.file_mode) == 0 ? copy_bytes(STDIN_FILENO, file.get()) : -1;
    if (size >= 0 && static_cast<std::uint64_t>(size) == wanted.fixed.file_bytes) return "";
    std::string cause = size >= 0 ? "its source changed meanwhile" : std::strerror(errno);
    if (size < 0 && errno == ENOSPC) cause += "; raise disk_mib";
    ::unlink(path.c_str());
    return cause;
}

/// Gives `files` the numbers from 0 on and carries out the order. Writes the cause to `failure` if nothing could start, and otherwise
/// closes it. A `max_processes` of zero is no limit.
[[noreturn]] inline void become(order& wanted, std::span<descriptor> files, descriptor failure, rlim_t max_processes) {
    const auto lift = [](descriptor& file) { file = descriptor(::fcntl(file.get(), F_DUPFD_CLOEXEC, max_descriptors)); };
    lift(failure);
    const auto fail = [&failure](const std::string& cause) {
        [[maybe_unused]] const ssize_t size = ::write(failure.get(), cause.data(), cause.size());
        ::_exit(127);
    };
    ::setpgid(0, 0);
    for (descriptor& each : files) lift(each);
    for (std::size_t i = 0; i < files.size(); ++i) {
        if (::dup2(files[i].get(), static_cast<int>(i)) < 0) fail(with_errno("dup2"));
    }
    if (const rlimit limit{max_processes, max_processes}; max_processes != 0 && ::setrlimit(RLIMIT_NPROC, &limit) != 0)
        fail(with_errno("cannot limit its processes"));
    if (!wanted.directory.empty() && ::chdir(wanted.directory.c_str()) != 0) fail(with_errno("cannot enter " + wanted.directory));
    if (wanted.fixed.what == action::execute_runtime) {
        util::write_kernel_file("/proc/self/oom_score_adj", "1000");
        if (!wanted.cgroup.empty() && !util::write_kernel_file((wanted.cgroup + "/cgroup.procs").c_str(), "0"))
            fail(with_errno("cannot enter the cgroup " + wanted.cgroup));
    }
    sigset_t none;
    ::sigemptyset(&none);
    ::sigprocmask(SIG_SETMASK, &none, nullptr);
    if (wanted.fixed.what == action::execute || wanted.fixed.what == action::execute_runtime) fail(execute(wanted));
    failure.reset();
    const std::string cause = transfer_file(wanted);
    [[maybe_unused]] const ssize_t size = ::write(STDERR_FILENO, cause.data(), cause.size());
    ::_exit(cause.empty() ? 0 : 1);
}

}  // namespace covey::detail::processes::agent
