#include <peerd/hosting/job_freezer.hpp>

#include <peerd/launch/process_group.hpp>
#include <peerd/launch/process_table.hpp>

#include <covey/util/cgroup.hpp>

#include <algorithm>
#include <cerrno>
#include <condition_variable>
#include <csignal>
#include <cstdlib>
#include <fstream>
#include <mutex>
#include <sstream>
#include <string>
#include <thread>

#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <sys/wait.h>
#include <unistd.h>

namespace peerd {

namespace {

enum class process_motion : std::uint8_t { gone, stopped, moving };

std::string folder_of_process(pid_t pid) { return "/proc/" + std::to_string(pid); }

/// `stopped_states`: those of a thread that count as stopped.
process_motion motion_of(pid_t pid, std::string_view stopped_states = "Tt") {
    const std::string threads = folder_of_process(pid) + "/task/";
    process_motion found = process_motion::gone;
    for_each_numbered(threads.c_str(), [&](int, const char* name, int) {
        if (found == process_motion::moving) return;
        const char state = facts_in(threads + name).state;
        if (state == 'Z' || state == 'X') return;
        found = stopped_states.find(state) != std::string_view::npos ? process_motion::stopped : process_motion::moving;
    });
    return found;
}

std::string status_of_thread(pid_t thread) { return covey::util::read_kernel_file(folder_of_process(thread) + "/status"); }

std::uint64_t status_number(const std::string& status, const std::string& name, int base) {
    const std::size_t at = status.find("\n" + name + ":");
    return at == std::string::npos ? 0 : std::strtoull(status.c_str() + at + name.size() + 2, nullptr, base);
}

/// SIGCONT discards the requests to stop that wait in a stopped process, so this leaves or repeats them.
void continue_process(pid_t pid) {
    const std::string status = status_of_thread(pid);
    const std::uint64_t pending = status_number(status, "ShdPnd", 16);
    const auto is_pending = [pending](int number) { return (pending >> (number - 1) & 1) != 0; };
    if (is_pending(SIGSTOP) && status.find("\nState:\tT") != std::string::npos) return;
    kill(pid, SIGCONT);
    if (is_pending(SIGTSTP)) kill(pid, SIGTSTP);
}

bool is_frozen_cgroup(const std::string& folder) { return covey::util::read_counter(folder + "/cgroup.events", "frozen").value_or(0) != 0; }

bool has_thread_ended(const std::string& status) {
    return status.empty() || status.find("\nState:\tZ") != std::string::npos || status.find("\nState:\tX") != std::string::npos;
}

/// The filter of a systemd unit kills a process that makes a forbidden call.
bool may_call_ptrace() {
    static const bool is_allowed = std::getenv("INVOCATION_ID") == nullptr || status_number(status_of_thread(getpid()), "Seccomp", 10) == 0;
    return is_allowed;
}

/// A traced thread stops at any signal until its tracer has seen that. Debuggers pass these on in silence, and programs ignore them.
bool stop_traced_thread(pid_t process, pid_t thread, const std::string& status) {
    if (status.find("\nState:\tt") != std::string::npos) return true;
    const std::uint64_t blocked = status_number(status, "SigBlk", 16);
    for (const int each : {SIGURG, SIGWINCH, SIGCHLD}) {
        if ((blocked >> (each - 1) & 1) == 0) return syscall(SYS_tgkill, process, thread, each) == 0 || errno == ESRCH;
    }
    return true;  // SIGSTOP would end the debugger's run, so the pause fails instead
}

bool hold_thread(pid_t process, pid_t thread) {
    if (may_call_ptrace() && ptrace(PTRACE_SEIZE, thread, nullptr, nullptr) == 0) {
        ptrace(PTRACE_INTERRUPT, thread, nullptr, nullptr);
        return true;
    }
    const std::string status = status_of_thread(thread);
    return has_thread_ended(status) || (status_number(status, "TracerPid", 10) != 0 && stop_traced_thread(process, thread, status));
}

}  // namespace

/// Holds the threads of other processes still with ptrace. Unlike a stop by a signal, that is not reported to their parents.
/// Its own thread is the tracer. The kernel releases all when that ends, with the signals that they were about to get. Not thread-safe.
class thread_holder {
public:
    thread_holder() : m_tracer([this] { serve(); }) {}
    thread_holder(const thread_holder&) = delete;
    thread_holder& operator=(const thread_holder&) = delete;

    ~thread_holder() {
        {
            const std::lock_guard lock(m_mutex);
            m_is_ending = true;
        }
        m_changed.notify_all();
        m_tracer.join();
    }

    /// Asks these threads of a process to stop, and returns false if that is not allowed. One that a debugger traces stays stopped only
    /// while that is held too. Blocks.
    bool hold(pid_t process, const std::vector<pid_t>& threads) {
        if (threads.empty()) {
            reap_ended_threads();
            return true;
        }
        for (const pid_t each : threads) {
            if (each != process) m_followers.push_back(each);
        }
        bool is_allowed = false;
        std::unique_lock lock(m_mutex);
        m_task = [&] { is_allowed = std::ranges::all_of(threads, [process](pid_t each) { return hold_thread(process, each); }); };
        m_changed.notify_all();
        while (!m_changed.wait_for(lock, std::chrono::milliseconds(20), [this] { return !m_task; })) reap_ended_threads();
        return is_allowed;
    }

private:
    void serve() {
        std::unique_lock lock(m_mutex);
        for (;;) {
            m_changed.wait(lock, [this] { return m_task || m_is_ending; });
            if (m_is_ending) return;
            lock.unlock();
            m_task();
            lock.lock();
            m_task = nullptr;
            m_changed.notify_all();
        }
    }

    /// An exec ends the other threads of its process, waits until their tracer has reaped them, and meanwhile blocks PTRACE_SEIZE.
    void reap_ended_threads() const {
        for (const pid_t each : m_followers) {
            siginfo_t found{};
            const auto id = static_cast<id_t>(each);
            if (waitid(P_PID, id, &found, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0 && found.si_pid != 0 && found.si_code != CLD_TRAPPED)
                waitid(P_PID, id, &found, WEXITED | WNOHANG | __WALL);
        }
    }

    std::vector<pid_t> m_followers;  // the threads that lead no process
    std::mutex m_mutex;              // guards the next two
    std::function<void()> m_task;
    bool m_is_ending = false;
    std::condition_variable m_changed;
    std::thread m_tracer;
};

job_freezer::job_freezer(std::function<job_roots()> roots, std::chrono::seconds limit)
    : m_roots(std::move(roots)), m_first(m_roots()), m_limit(limit), m_deadline(std::chrono::steady_clock::now() + limit) {
    if (m_first.is_changing || m_first.is_ending) throw job_in_transition();
    try {
        freeze_cgroups();
        if (m_frozen.empty()) stop_processes();
    } catch (...) {
        thaw();
        throw;
    }
}

job_freezer::~job_freezer() { thaw(); }

/// Does nothing where that is not possible, as before Linux 5.2.
void job_freezer::freeze_cgroups() {
    if (m_first.cgroups.size() != m_first.leaders.size()) return;
    m_frozen = m_first.cgroups;
    for (const std::string& each : m_first.cgroups) {
        if (!write_kernel_file((each + "/cgroup.freeze").c_str(), "1")) return thaw();
    }
    wait_until([this] { return std::ranges::all_of(m_frozen, is_frozen_cgroup); });
}

/// Parents stop first and continue last, so that none finds a stopped child when it waits for one.
void job_freezer::stop_processes() {
    for (std::vector<pid_t> left; !(left = unheld_members()).empty();) {
        check_time();
        const std::size_t first = m_held.size();
        for (const pid_t each : left) {
            if (std::ranges::count(left, facts_of(each).parent) != 0) continue;
            const bool needs_signal = motion_of(each, "T") == process_motion::moving && !hold_threads(each);
            const held_process& held = m_held.emplace_back(held_process{each, needs_signal});
            if (held.is_signalled && kill(each, SIGSTOP) != 0 && errno != ESRCH)
                throw std::runtime_error("the daemon may not pause process " + std::to_string(each) + ", which is another user's");
        }
        for (std::size_t i = first; i < m_held.size(); ++i) {
            wait_until([this, &held = m_held[i]] {
                const process_motion now = motion_of(held.pid);
                if (now == process_motion::moving && !held.is_signalled) hold_threads(held.pid);  // it may have started more
                held.is_alive = now == process_motion::stopped;
                return now != process_motion::moving;
            });
        }
    }
}

/// Returns false if this process may not trace it.
bool job_freezer::hold_threads(pid_t pid) {
    std::vector<pid_t> threads;
    for_each_numbered((folder_of_process(pid) + "/task").c_str(), [&](int, const char*, pid_t thread) {
        if (m_asked_threads.insert(thread).second) threads.push_back(thread);
    });
    if (!m_holder) m_holder = std::make_unique<thread_holder>();
    return m_holder->hold(pid, threads);
}

std::vector<pid_t> job_freezer::unheld_members() const {
    std::set<pid_t> held;
    for (const held_process& each : m_held) held.insert(each.pid);
    std::vector<pid_t> all = members_of_groups(m_first.leaders);
    std::erase_if(all, [&held](pid_t each) { return held.contains(each); });
    return all;
}

void job_freezer::wait_until(const std::function<bool()>& is_done) const {
    for (std::chrono::microseconds pause{50}; !is_done(); pause = std::min(2 * pause, std::chrono::microseconds(1000))) {
        check_time();
        std::this_thread::sleep_for(pause);
    }
}

void job_freezer::check_time() const {
    const job_roots now = m_roots();
    if (now.is_ending || now.is_changing || now.leaders != m_first.leaders) throw job_in_transition();
    if (std::chrono::steady_clock::now() >= m_deadline)
        throw std::runtime_error("the job would have to pause for more than " + std::to_string(m_limit.count()) +
                                 " s, because it keeps writing to very large or very many files, or hangs in the kernel");
}

void job_freezer::verify() const {
    check_time();
    const auto has_moved = [](const held_process& each) { return each.is_alive && motion_of(each.pid) != process_motion::stopped; };
    const bool is_still = m_frozen.empty() ? unheld_members().empty() && std::ranges::none_of(m_held, has_moved)
                                           : std::ranges::all_of(m_frozen, is_frozen_cgroup);
    if (!is_still) throw std::runtime_error("a signal has woken or ended a process of the job while it was paused");
}

void job_freezer::thaw() noexcept {
    for (const std::string& each : std::exchange(m_frozen, {})) write_kernel_file((each + "/cgroup.freeze").c_str(), "0");
    const std::vector<held_process> held = std::exchange(m_held, {});
    for (auto each = held.rbegin(); each != held.rend(); ++each) {
        if (each->is_signalled) continue_process(each->pid);
    }
    m_holder.reset();
    if (held.empty() || !m_roots().is_suspended) return;
    for (const held_process& each : held) kill(each.pid, each.is_signalled ? SIGSTOP : 0);
}

std::set<std::int64_t> mapped_inodes(const job_roots& job) {
    std::set<std::int64_t> inodes;
    for (const pid_t each : members_of_groups(job.leaders)) {
        std::ifstream maps(folder_of_process(each) + "/maps");
        for (std::string line; std::getline(maps, line);) {
            const std::size_t rights = line.find(' ') + 1;
            if (line.size() < rights + 4 || line[rights + 1] != 'w' || line[rights + 3] != 's') continue;
            std::istringstream fields(line.substr(rights + 4));
            std::string offset, device;
            if (std::uint64_t inode = 0; fields >> offset >> device >> inode) inodes.insert(static_cast<std::int64_t>(inode));
        }
    }
    return inodes;
}

}  // namespace peerd
