#include <peerd/launch/pause.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>

#include <csignal>
#include <fstream>
#include <utility>

#include <unistd.h>

namespace peerd {

job_pause::job_pause()
    : m_file(secret_file("", secret::of_one_child)), m_path("/proc/" + std::to_string(getpid()) + "/fd/" + std::to_string(m_file.get())) {}

pause_reporter::pause_reporter(covey::scope& calls, std::string job, std::vector<covey::peer_id> daemons, const job_pause& pause)
    : m_calls(calls), m_job(std::move(job)), m_file(pause.path()), m_daemons(std::move(daemons)) {
    m_calls.spawn(watch());
}

void pause_reporter::set_suspended(bool suspended) {
    std::unique_lock lock(m_mutex);
    m_is_suspended = suspended;
    lock.unlock();
    report_change();
    lock.lock();
    m_replied.wait_for(lock, std::chrono::seconds(2), [this] { return m_in_flight == 0; });
}

void pause_reporter::add(covey::peer_id daemon) {
    const std::lock_guard lock(m_mutex);
    m_daemons.push_back(daemon);
}

void pause_reporter::remove(covey::peer_id daemon) {
    const std::lock_guard lock(m_mutex);
    std::erase(m_daemons, daemon);
}

/// Polls, because only the debugger is notified of a breakpoint.
covey::task<void> pause_reporter::watch() {
    for (;;) {
        co_await covey::schedule_after(std::chrono::milliseconds(100));
        report_change();
    }
}

void pause_reporter::report_change() {
    std::unique_lock lock(m_mutex);
    const job_state state = m_is_suspended ? job_state::suspended : m_file.is_paused() ? job_state::main_stopped : job_state::running;
    if (std::exchange(m_reported, state) == state) return;
    const std::uint64_t sequence = ++m_sequence;
    m_in_flight += m_daemons.size();
    const std::vector<covey::peer_id> daemons = m_daemons;
    lock.unlock();
    for (const covey::peer_id daemon : daemons) m_calls.spawn(send(daemon, state, sequence));
}

covey::task<void> pause_reporter::send(covey::peer_id daemon, job_state state, std::uint64_t sequence) {
    try {
        co_await covey::remote(covey::on(daemon), set_job_state, m_job, state, sequence);
    } catch (const std::exception&) {
        // A daemon that loses its link ends its part of the job.
    }
    const std::lock_guard lock(m_mutex);
    --m_in_flight;
    m_replied.notify_all();
}

std::chrono::steady_clock::duration suspend_job(const process_group& main, const std::function<void(int)>& signal_workers,
                                                pause_reporter* daemons, bool from_terminal) {
    const auto begin = std::chrono::steady_clock::now();
    if (!from_terminal) main.signal(SIGSTOP);  // a terminal signals the main process too, which may have its own handler
    signal_workers(SIGSTOP);
    if (daemons != nullptr) daemons->set_suspended(true);

    sigset_t pending;
    sigpending(&pending);
    if (sigismember(&pending, SIGCONT) == 0) {
        sigset_t terminal_stop;
        sigemptyset(&terminal_stop);
        sigaddset(&terminal_stop, SIGTSTP);
        // The kernel discards SIGTSTP if there is no shell to resume the job.
        raise(from_terminal ? SIGTSTP : SIGSTOP);
        pthread_sigmask(SIG_UNBLOCK, &terminal_stop, nullptr);
        pthread_sigmask(SIG_BLOCK, &terminal_stop, nullptr);
    }

    signal_workers(SIGCONT);
    main.signal(SIGCONT);
    if (daemons != nullptr) daemons->set_suspended(false);
    return std::chrono::steady_clock::now() - begin;
}

bool has_stopped_process(pid_t root) {
    constexpr std::size_t max_processes = 256;
    std::vector<pid_t> tree{root};
    for (std::size_t i = 0; i < tree.size(); ++i) {
        if (covey::detail::is_process_stopped(tree[i])) return true;
        std::ifstream children("/proc/" + std::to_string(tree[i]) + "/task/" + std::to_string(tree[i]) + "/children");
        for (pid_t each = 0; tree.size() < max_processes && children >> each;) tree.push_back(each);
    }
    return false;
}

}  // namespace peerd
