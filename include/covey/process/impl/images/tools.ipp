// Runs the programs that do the work.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>
#include <covey/util/text.hpp>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <system_error>

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

namespace covey::detail::images {

namespace {

/// Runs a tool, and writes its exit code to the socket 3. When that socket closes, it ends the whole process group.
constexpr const char* tool_script = R"(trap : TERM
{ trap '' TERM; read -r _; kill -TERM 0; sleep 3; kill -KILL 0; } <&3 >/dev/null 2>&1 &
unset TAR_OPTIONS LD_PRELOAD CDPATH
cd "$0" && "$@" 3<&-
code=$?
exec >/dev/null 2>&1
kill -KILL $!; wait; echo $code >&3; kill -KILL 0)";

class running_tool {
public:
    running_tool(const words& argv, const std::string& directory, bool merges_output) {
        util::descriptor others[3];
        for (int i = 0; i < 3; ++i) {
            int ends[2];
            if ((i == 2 ? socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) : pipe2(ends, O_CLOEXEC)) != 0)
                throw std::system_error(errno, std::generic_category(), "cannot start " + argv[0]);
            m_ends[i] = util::descriptor(ends[0]);
            others[i] = util::descriptor(ends[1]);
            fcntl(ends[0], F_SETFL, O_NONBLOCK);
        }
        std::vector<const char*> pointers{"sh", "-c", tool_script, directory.c_str()};
        for (const std::string& each : argv) pointers.push_back(each.c_str());
        pointers.push_back(nullptr);
        const int failure = spawn(pointers, {others[merges_output ? 1 : 0].get(), others[1].get(), others[2].get()});
        if (failure != 0) throw std::system_error(failure, std::generic_category(), "cannot start " + argv[0]);
    }
    running_tool(const running_tool&) = delete;
    running_tool& operator=(const running_tool&) = delete;
    ~running_tool() {
        for (util::descriptor& each : m_ends) each.reset();
        while (m_pid > 0 && waitpid(m_pid, nullptr, 0) < 0 && errno == EINTR) continue;
    }

    /// Waits briefly, and appends what has arrived. Returns the exit code as a line of text once there is one.
    std::string read_some(std::string& output, std::string& log) {
        pollfd all[] = {{m_ends[0].get(), POLLIN, 0}, {m_ends[1].get(), POLLIN, 0}, {m_ends[2].get(), POLLIN, 0}};
        std::string code;
        const bool is_gone = poll(all, 3, 50) == 0 && waitpid(m_pid, nullptr, WNOHANG) != 0;
        if (is_gone) m_pid = -1;
        read_from(m_ends[2], code);
        read_from(m_ends[0], output);
        read_from(m_ends[1], log);
        return code.empty() && is_gone ? "137\n" : code;
    }

private:
    int spawn(const std::vector<const char*>& argv, std::initializer_list<int> outputs) {
        posix_spawn_file_actions_t files;
        posix_spawn_file_actions_init(&files);
        int number = 1;
        for (const int each : outputs) posix_spawn_file_actions_adddup2(&files, each, number++);
        posix_spawn_file_actions_addopen(&files, 0, "/dev/null", O_RDONLY, 0);
#if defined(__GLIBC__) && __GLIBC__ * 100 + __GLIBC_MINOR__ >= 234
        posix_spawn_file_actions_addclosefrom_np(&files, number);
#endif
        posix_spawnattr_t settings;
        posix_spawnattr_init(&settings);
        sigset_t signals;
        sigemptyset(&signals);
        posix_spawnattr_setsigmask(&settings, &signals);
        sigfillset(&signals);
        posix_spawnattr_setsigdefault(&settings, &signals);
        posix_spawnattr_setflags(&settings, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
        const int failure = posix_spawn(&m_pid, "/bin/sh", &files, &settings, const_cast<char* const*>(argv.data()), environ);
        posix_spawnattr_destroy(&settings);
        posix_spawn_file_actions_destroy(&files);
        return failure;
    }

    /// One read empties a pipe.
    static void read_from(util::descriptor& from, std::string& to) {
        if (!from) return;
        char bytes[1 << 16];
        const ssize_t size = read(from.get(), bytes, sizeof bytes);
        if (size == 0) from.reset();
        if (size > 0) to.append(bytes, static_cast<std::size_t>(size));
    }

    util::descriptor m_ends[3];  // output, errors, and the socket
    pid_t m_pid = -1;
};

std::string printable_lines(std::string_view text, const char* indent) {
    std::string all;
    for (std::string& line : split(text, "\r\n")) {
        for (char& each : line) each = each == '\t' ? ' ' : each;
        all.append(indent).append(util::printable(line)).append("\n");
    }
    return all;
}

void write_progress(int fd, const std::string& text) {
    if (fd >= 0) static_cast<void>(util::write_all(fd, std::as_bytes(std::span(text))));
}

}  // namespace

std::string require_tool(const std::string& name, const std::string& failure) {
    const char* const path = std::getenv("PATH");
    for (std::string& each : split(path != nullptr ? path : default_path, ":")) {
        each.append("/").append(name);
        if (type_of_target(each) == S_IFREG && access(each.c_str(), X_OK) == 0) return absolute_path(each);
    }
    const std::string package = name == "micromamba" ? "conda-forge: " + name : "Debian: " + (name == "bwrap" ? "bubblewrap" : name);
    throw image_error(failure + ": " + name + " is not in PATH; install it (" + package + ")");
}

build_context::build_context(prepare_options options)
    : m_options(std::move(options)),
      m_deadline(std::chrono::steady_clock::now() + std::min<std::chrono::milliseconds>(m_options.timeout, std::chrono::years(1))) {
    std::string& folder = m_options.cache_directory;
    if (folder.empty() && user_cache_directory().empty()) throw image_error("images need a cache: set HOME or XDG_CACHE_HOME");
    folder = absolute_path(folder.empty() ? user_cache_directory() + "/images" : folder);
    if (!make_private_directory(folder))
        throw image_error("cannot keep images in " + folder + ": it must be a folder of this user that others cannot enter (chmod 700)");
}

void build_context::check(const std::string& operation) const {
    if (m_options.stop.stop_requested()) throw stopped{};
    if (std::chrono::steady_clock::now() > m_deadline)
        throw image_error(operation + ": the image was not ready within " + std::to_string(m_options.timeout.count()) + " ms");
}

void build_context::report(const std::string& line) const {
    if (m_options.progress_fd >= 0) write_progress(m_options.progress_fd, printable_lines(line, "image: "));
}

std::string build_context::run(const words& argv, const std::string& failure, tool_output output, const std::string& directory) const {
    constexpr std::size_t max_output_bytes = std::size_t{8} << 20;
    constexpr std::size_t max_log_bytes = 8192;
    words command = argv;
    command[0] = require_tool(argv[0], failure);
    check(failure);
    const bool is_shown = output == tool_output::shown && m_options.progress_fd >= 0;
    running_tool tool(command, directory, output == tool_output::shown);
    std::string result, unshown, log, code;
    while (code.empty()) {
        check(failure);
        code = tool.read_some(result, unshown);
        if (result.size() > max_output_bytes) throw image_error(failure + ": " + argv[0] + " has printed more than 8 MiB");
        const std::size_t whole = code.empty() && unshown.size() < max_log_bytes ? unshown.find_last_of("\r\n") + 1 : unshown.size();
        const std::string lines = printable_lines(std::string_view(unshown).substr(0, whole), "  ");
        unshown.erase(0, whole);
        if (is_shown) write_progress(m_options.progress_fd, lines);
        log += lines;
        if (log.size() > max_log_bytes) log.erase(0, log.size() - max_log_bytes);
    }
    if (code == "0\n") return result;
    code.pop_back();
    if (log.empty()) throw image_error(failure + ": exit code " + code);
    log.pop_back();
    if (is_shown) log.erase(0, log.rfind('\n') + 1);
    throw image_error(failure + ": exit code " + code + (is_shown ? "; its log is above, and ends with\n" : "; its log:\n") + log);
}

}  // namespace covey::detail::images
