#pragma once

#include <covey/core/detail/child_process.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/util/tool.hpp>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <stdexcept>
#include <system_error>

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/stat.h>

namespace covey::detail {

/// Runs a tool, and writes its exit code to the socket 3, which works whatever this process does with SIGCHLD. When that socket closes,
/// it ends the whole process group.
inline constexpr const char* tool_script = R"(trap : TERM
{ trap '' TERM; read -r _; kill -TERM 0; sleep 3; kill -KILL 0; } <&3 >/dev/null 2>&1 &
CDPATH= cd -- "$0" && "$@" 3<&-
code=$?
exec >/dev/null 2>&1
kill -KILL $!; wait; printf %s $code >&3; kill -KILL 0)";

}  // namespace covey::detail

namespace covey::util {

COVEY_INLINE int spawn(const std::string& file, std::vector<std::string> arguments, std::vector<std::string> variables,
                       std::initializer_list<int> descriptors) {
    refuse_if_simulated("start the program " + file);
    const std::vector<char*> argv = covey::detail::pointers_to(arguments), envp = covey::detail::pointers_to(variables);
    posix_spawn_file_actions_t files;
    ::posix_spawn_file_actions_init(&files);
    int number = 0;
    for (const int each : descriptors) {
        each >= 0 ? ::posix_spawn_file_actions_adddup2(&files, each, number++)
                  : ::posix_spawn_file_actions_addopen(&files, number++, "/dev/null", O_RDWR, 0);
    }
#if defined(__GLIBC__) && __GLIBC__ * 100 + __GLIBC_MINOR__ >= 234
    ::posix_spawn_file_actions_addclosefrom_np(&files, number);
#endif
    posix_spawnattr_t settings;
    ::posix_spawnattr_init(&settings);  // with an empty signal mask
    sigset_t all;
    ::sigfillset(&all);
    ::posix_spawnattr_setsigdefault(&settings, &all);
    ::posix_spawnattr_setflags(&settings, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
    pid_t pid = -1;
    const int failure = ::posix_spawnp(&pid, file.c_str(), &files, &settings, argv.data(), envp.data());
    ::posix_spawnattr_destroy(&settings);
    ::posix_spawn_file_actions_destroy(&files);
    errno = failure;
    return failure == 0 ? pid : -1;
}

COVEY_INLINE std::string find_in_path(const std::string& name) {
    const char* const path = std::getenv("PATH");
    for (std::string_view folders = path != nullptr ? path : "/usr/local/bin:/usr/bin:/bin"; !folders.empty();) {
        std::string file(folders.substr(0, folders.find(':')));
        folders.remove_prefix(std::min(file.size() + 1, folders.size()));
        file.append("/").append(name);
        struct stat info{};
        if (::stat(file.c_str(), &info) == 0 && S_ISREG(info.st_mode) && ::access(file.c_str(), X_OK) == 0) return file;
    }
    return {};
}

COVEY_INLINE tool::tool(std::vector<std::string> arguments, const tool_options& options)
    : m_max_output(options.max_output), m_timeout(options.timeout) {
    const std::string name = arguments.at(0);
    const auto fail = [&name](int code) { throw std::system_error(code, std::generic_category(), "cannot start " + name); };
    const std::string file = name.find('/') == std::string::npos ? find_in_path(name) : name;
    if (file.empty()) fail(ENOENT);
    if (::access((file.starts_with('/') ? file : options.directory + "/" + file).c_str(), X_OK) != 0) fail(errno);
    arguments[0] = file;
    std::array<descriptor, 3> others;
    for (std::size_t i = 0; i < others.size(); ++i) {
        std::array<int, 2> ends{};
        if ((i == 2 ? ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) : ::pipe2(ends.data(), O_CLOEXEC)) != 0)
            fail(errno);
        m_ends[i] = descriptor(ends[0]);
        others[i] = descriptor(ends[1]);
        ::fcntl(ends[0], F_SETFL, O_NONBLOCK);
    }
    arguments.insert(arguments.begin(), {"sh", "-c", covey::detail::tool_script, options.directory});
    m_pid = spawn("/bin/sh", std::move(arguments), covey::detail::changed_environment(options.variables),
                  {-1, others[options.merges_output ? 1 : 0].get(), others[1].get(), others[2].get()});
    if (m_pid < 0) fail(errno);
}

COVEY_INLINE tool::~tool() {
    for (descriptor& each : m_ends) each.reset();
    while (m_pid > 0 && ::waitpid(m_pid, nullptr, 0) < 0 && errno == EINTR) continue;
}

COVEY_INLINE bool tool::step() {
    std::string& code = m_texts[2];
    if (!code.empty() || std::chrono::steady_clock::now() - m_start >= m_timeout) return false;
    std::array<pollfd, 3> all{{{m_ends[0].get(), POLLIN, 0}, {m_ends[1].get(), POLLIN, 0}, {m_ends[2].get(), POLLIN, 0}}};
    if (::poll(all.data(), all.size(), 50) == 0 && ::waitpid(m_pid, nullptr, WNOHANG) != 0) m_pid = -1;
    std::string bytes(std::size_t{1} << 16, '\0');  // one read empties a pipe
    for (std::size_t i = m_ends.size(); i-- > 0;) {
        const ssize_t size = m_ends[i] ? ::read(m_ends[i].get(), bytes.data(), bytes.size()) : -1;
        if (size == 0) m_ends[i].reset();
        if (size <= 0) continue;
        const std::size_t room = i == 2 ? bytes.size() : m_max_output - std::min(m_texts[i].size(), m_max_output);
        m_texts[i].append(bytes, 0, std::min(static_cast<std::size_t>(size), room));
        m_is_truncated = m_is_truncated || (i == 0 && static_cast<std::size_t>(size) > room);
    }
    if (code.empty() && m_pid < 0) code = std::to_string(128 + SIGKILL);
    return code.empty();
}

COVEY_INLINE std::string tool::failure() const {
    const std::string& code = m_texts[2];
    if (!code.empty()) return code == "0" ? "" : "exit code " + code;
    return "it did not end within " +
           std::to_string(std::chrono::ceil<std::chrono::seconds>(covey::detail::for_system_wait(m_timeout)).count()) + " s";
}

COVEY_INLINE std::string tool::finish(const std::string& context) {
    while (step()) continue;
    if (failure().empty()) return std::move(output());
    const std::string cause = errors().substr(0, std::min<std::size_t>(errors().find_last_not_of('\n') + 1, 4096));
    throw std::runtime_error(context + ": " + (cause.empty() || m_texts[2].empty() ? failure() : cause));
}

}  // namespace covey::util
