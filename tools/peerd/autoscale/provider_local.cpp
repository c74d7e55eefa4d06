// Each node is a daemon on this machine, with a folder of its own. It holds a lock there, by which any autoscaler finds its process.
#include <peerd/autoscale/provider.hpp>

#include <peerd/launch/process_group.hpp>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <system_error>
#include <utility>

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

namespace peerd {

namespace {

constexpr const char* node_lock_name = "node.lock";
constexpr const char* failure_log_name = "last-failure.log";
constexpr std::size_t failures_max = 1000;

std::string last_line_of(const std::filesystem::path& file) {
    constexpr std::streamoff tail_bytes = 1000;
    std::ifstream in(file, std::ios::ate);
    in.seekg(std::max<std::streamoff>(in.tellg() - tail_bytes, 0));
    std::string last;
    for (std::string line; std::getline(in, line);) {
        if (!line.empty()) last = line;
    }
    return last;
}

struct flock whole_file_lock() {
    struct flock lock{};
    lock.l_type = F_WRLCK;
    lock.l_whence = SEEK_SET;
    return lock;
}

/// Returns nothing if no process holds the lock.
std::optional<pid_t> node_process(const std::filesystem::path& folder) {
    const descriptor file(open((folder / node_lock_name).c_str(), O_RDONLY | O_CLOEXEC));
    if (!file && (errno == ENOENT || errno == ENOTDIR)) return std::nullopt;
    struct flock lock = whole_file_lock();
    if (!file || fcntl(file.get(), F_GETLK, &lock) != 0)
        throw std::system_error(errno, std::generic_category(), "cannot inspect " + folder.string());
    return lock.l_type == F_UNLCK ? std::nullopt : std::optional(lock.l_pid);
}

/// Runs between fork and exec, so it allocates nothing. The second fork leaves the daemon without a parent that it could die with.
bool become_node(const char* folder) {
    clear_mark();
    const pid_t pid = setsid() < 0 ? -1 : fork();
    if (pid > 0) _exit(0);
    if (pid < 0 || chdir(folder) != 0) return false;
    const int output = open("output", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, S_IRUSR | S_IWUSR);
    const bool is_redirected = dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO) >= 0 && dup2(output, STDOUT_FILENO) >= 0 &&
                               dup2(output, STDERR_FILENO) >= 0;
#ifdef SYS_close_range
    syscall(SYS_close_range, STDERR_FILENO + 1, ~0U, 4U);  // CLOSE_RANGE_CLOEXEC
#endif
    struct flock lock = whole_file_lock();
    return is_redirected && fcntl(open(node_lock_name, O_WRONLY | O_CREAT, S_IRUSR | S_IWUSR), F_SETLK, &lock) == 0;
}

class local_provider final : public provider {
public:
    using provider::provider;

    std::vector<std::string> list() override {
        const std::lock_guard lock(m_mutex);
        std::vector<std::string> names;
        if (!std::filesystem::exists(m_directory)) return names;
        for (const std::filesystem::directory_entry& each : std::filesystem::directory_iterator(m_directory)) {
            if (node_process(each.path())) names.push_back(each.path().filename());
        }
        m_started.insert(names.begin(), names.end());
        remove_ended();
        // A node that has ended at once is listed one time, or the autoscaler would wait for it to appear.
        for (const std::string& name : std::exchange(m_unlisted, {})) {
            if (!m_started.contains(name)) names.push_back(name);
        }
        return names;
    }

    void start(const node_order& order) override {
        const std::lock_guard lock(m_mutex);
        const std::filesystem::path folder = m_directory / order.name;
        std::filesystem::create_directories(m_directory);
        if (mkdir(folder.c_str(), S_IRWXU) != 0)
            throw std::system_error(errno, std::generic_category(), "cannot create " + folder.string());
        m_started.insert(order.name);
        program node;
        node.argv = node_command(m_config, order, true);
        node.argv.push_back("--state-dir=" + (folder / "state").string());
        node.environment = launching::variables_named("COVEY_");
        try {
            waitpid(spawn(node, [&folder] { return become_node(folder.c_str()); }), nullptr, 0);
        } catch (const start_failure& failure) {
            throw std::runtime_error("cannot run " + failure.what);
        }
        m_unlisted.insert(order.name);
    }

    /// A repeated stop kills.
    void stop(const std::string& name, const std::string&) override {
        const std::lock_guard lock(m_mutex);
        const int signal = m_stopped.insert(name).second ? SIGTERM : SIGKILL;
        const std::optional<pid_t> pid = node_process(m_directory / name);
        if (!pid) return;
        if (*pid <= 0) throw std::runtime_error("its process is on another machine or in another container");
        if (kill(*pid, signal) != 0 && errno != ESRCH) throw std::system_error(errno, std::generic_category(), "cannot signal its process");
    }

    std::string explain_end(const std::string& name) override {
        const std::lock_guard lock(m_mutex);
        const auto found = m_failures.find(name);
        return found != m_failures.end() ? "; see " + (m_directory / failure_log_name).string() + ": " + found->second : "";
    }

private:
    /// The output of the last node that ended by itself is kept, because it says why.
    void remove_ended() {
        std::set<std::string> known = m_started;
        known.insert(m_stopped.begin(), m_stopped.end());
        for (const std::string& name : known) {
            if (node_process(m_directory / name)) continue;
            std::error_code ignored;
            m_started.erase(name);
            const std::string last = last_line_of(m_directory / name / "output");
            if (m_stopped.erase(name) == 0 && !last.empty() && last != "leaving") {
                std::filesystem::rename(m_directory / name / "output", m_directory / failure_log_name, ignored);
                if (m_failures.size() >= failures_max) m_failures.clear();
                m_failures[name] = last;
            }
            std::filesystem::remove_all(m_directory / name, ignored);
        }
    }

    const std::filesystem::path m_directory = m_config.directory;
    std::mutex m_mutex;               // also keeps a list from seeing a folder before its lock
    std::set<std::string> m_started;  // also by others
    std::set<std::string> m_stopped;
    std::set<std::string> m_unlisted;               // started since the last list
    std::map<std::string, std::string> m_failures;  // the last line of each
};

}  // namespace

std::unique_ptr<provider> make_local_provider(const provider_config& config) { return std::make_unique<local_provider>(config); }

}  // namespace peerd
