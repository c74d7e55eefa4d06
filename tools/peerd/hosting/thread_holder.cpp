#include <peerd/hosting/thread_holder.hpp>

#include <covey/util/cgroup.hpp>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <string>

#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

namespace peerd {

namespace {

std::string status_of_thread(pid_t thread) { return covey::util::read_kernel_file("/proc/" + std::to_string(thread) + "/status"); }

std::uint64_t status_number(const std::string& status, const std::string& name, int base) {
    const std::size_t at = status.find("\n" + name + ":");
    return at == std::string::npos ? 0 : std::strtoull(status.c_str() + at + name.size() + 2, nullptr, base);
}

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

thread_holder::thread_holder() : m_tracer([this] { serve(); }) {}

thread_holder::~thread_holder() {
    {
        const std::lock_guard lock(m_mutex);
        m_is_ending = true;
    }
    m_changed.notify_all();
    m_tracer.join();
}

void thread_holder::serve() {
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

bool thread_holder::hold(pid_t process, const std::vector<pid_t>& threads) {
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

/// An exec ends the other threads of its process, waits until their tracer has reaped them, and meanwhile blocks PTRACE_SEIZE.
void thread_holder::reap_ended_threads() const {
    for (const pid_t each : m_followers) {
        siginfo_t found{};
        const auto id = static_cast<id_t>(each);
        if (waitid(P_PID, id, &found, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0 && found.si_pid != 0 && found.si_code != CLD_TRAPPED)
            waitid(P_PID, id, &found, WEXITED | WNOHANG | __WALL);
    }
}

}  // namespace peerd
