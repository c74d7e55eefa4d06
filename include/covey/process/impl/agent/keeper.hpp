// The keeper: the parent of one command. It adopts the command's orphans, so that it can end all descendants.
#pragma once

#include <covey/process/impl/agent/execute.hpp>
#include <covey/process/impl/agent/processes.hpp>

#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

#include <chrono>

namespace covey::detail::processes::agent {

using clock = std::chrono::steady_clock;

class keeper {
public:
    /// Takes the descriptors of a `run` message. `max_processes` is not zero in a sandbox. All signals must be blocked.
    keeper(std::vector<descriptor> received, rlim_t max_processes) : m_files(std::move(received)), m_max_processes(max_processes) {}

    /// Returns when the command has ended, with the keeper's exit code.
    int run() {
        constexpr std::size_t min_descriptors = 5;
        if (m_files.empty()) return 1;
        m_channel = std::move(m_files[0]);
        const std::string failure = m_files.size() < min_descriptors ? "too many open files" : start();
        m_files.clear();
        if (failure.empty()) {
            send_message(m_channel.get(), {.type = message_type::started});
            supervise();
        }
        message report{.type = message_type::ended, .values = {static_cast<std::uint32_t>(m_status.value_or(SIGKILL))}};
        if (!m_order.cgroup.empty()) {
            report.values[1] = util::read_counter(m_order.cgroup + "/memory.events", "oom_kill").value_or(0) != 0 ? 1 : 0;
            util::remove_cgroup(m_order.cgroup);
        }
        send_message(m_channel.get(), failure.empty() ? report : message::failure(failure));
        return 0;
    }

private:
    enum class phase { running, lingering, stopping, killing };

    /// Returns the cause of a failure, or an empty text.
    std::string start() {
        struct stat status{};
        if (::fstat(m_files[1].get(), &status) != 0) return with_errno("fstat");
        std::string bytes(static_cast<std::size_t>(status.st_size), '\0');
        if (::pread(m_files[1].get(), bytes.data(), bytes.size(), 0) != status.st_size) return "cannot read its arguments";
        m_order = order::decode(bytes);

        ::setsid();
        std::signal(SIGCHLD, SIG_DFL);
        ::prctl(PR_SET_CHILD_SUBREAPER, 1);
        ::prctl(PR_SET_PDEATHSIG, SIGCHLD);  // a forked copy of the owner may keep the channel open
        sigset_t children;
        ::sigemptyset(&children);
        ::sigaddset(&children, SIGCHLD);
        m_signals = descriptor(::signalfd(-1, &children, SFD_CLOEXEC | SFD_NONBLOCK));
        std::array<int, 2> ends{};
        if (!m_signals || ::pipe2(ends.data(), O_CLOEXEC) != 0) return with_errno("pipe");
        const descriptor failures(ends[0]);
        descriptor failure(ends[1]);
        m_leader = ::fork();
        if (m_leader < 0) return with_errno("fork");
        if (m_leader == 0) {
            ::prctl(PR_SET_PDEATHSIG, SIGKILL);
            become(m_order, std::span(m_files).subspan(2), std::move(failure), m_max_processes);
        }
        failure.reset();
        std::array<char, 512> cause{};
        const ssize_t size = ::read(failures.get(), cause.data(), cause.size());
        if (size <= 0) return "";
        ::waitpid(m_leader, nullptr, 0);
        return {cause.data(), static_cast<std::size_t>(size)};
    }

    void supervise() {
        constexpr std::chrono::milliseconds linger{250};  // for a helper that is about to end by itself, such as tee
        while (reap()) {
            if (::getppid() != m_parent) kill();
            if (m_status && m_phase == phase::running) {
                if (m_max_processes != 0) return;  // background processes end with their sandbox
                enter(phase::lingering, linger);
            }
            if (clock::now() >= m_deadline) {
                if (m_phase == phase::killing) return;  // what outlasts SIGKILL belongs to another user, or hangs in the kernel
                m_phase == phase::lingering ? stop() : kill();
            }
            if (m_phase == phase::killing) signal_all(SIGKILL);
            await_event();
        }
    }

    /// Returns false when no descendant is left.
    bool reap() {
        int status = 0;
        pid_t pid = 0;
        while ((pid = ::waitpid(-1, &status, WNOHANG)) > 0) {
            if (pid == m_leader && !m_status) m_status = status;
        }
        return pid == 0;
    }

    void await_event() {
        const std::int64_t left = std::chrono::ceil<std::chrono::milliseconds>(m_deadline - clock::now()).count();
        std::array<pollfd, 2> events{{{m_signals.get(), POLLIN, 0}, {m_phase == phase::killing ? -1 : m_channel.get(), POLLIN, 0}}};
        ::poll(events.data(), events.size(), static_cast<int>(std::clamp<std::int64_t>(left, 0, m_phase == phase::killing ? 50 : 60'000)));
        signalfd_siginfo child{};
        [[maybe_unused]] const ssize_t size = ::read(m_signals.get(), &child, sizeof child);
        message request;
        const reception got = receive_message(m_channel.get(), request);
        if (got == reception::closed) kill();
        if (got != reception::complete) return;
        if (request.type == message_type::stop) stop();
        if (request.type == message_type::signal && !m_status) ::kill(m_leader, static_cast<int>(request.values[0]));
    }

    void enter(phase next, std::chrono::milliseconds limit) {
        m_phase = next;
        m_deadline = clock::now() + limit;
    }
    void stop() {
        if (m_phase >= phase::stopping) return;
        if (m_order.fixed.grace_ms > 0) signal_all(SIGTERM);
        enter(phase::stopping, std::chrono::milliseconds(m_order.fixed.grace_ms));
    }
    void kill() {
        if (m_phase == phase::killing) return;
        if (!m_order.cgroup.empty()) util::kill_cgroup(m_order.cgroup);
        enter(phase::killing, std::chrono::seconds(10));
    }

    /// Signals whole process groups, which a process cannot evade by forking. The keeper's session has no others.
    void signal_all(int number) const {
        std::vector<pid_t> targets;
        if (!m_status) targets.push_back(-m_leader);
        for (const descendant& each : descendants()) {
            const pid_t target = each.group <= 1 || each.group == ::getpid() ? each.pid : -each.group;
            if (std::find(targets.begin(), targets.end(), target) == targets.end()) targets.push_back(target);
        }
        for (const pid_t each : targets) {
            ::kill(each, number);
            if (number == SIGTERM) ::kill(each, SIGCONT);  // a stopped process cannot handle it
        }
    }

    std::vector<descriptor> m_files;
    const rlim_t m_max_processes;
    const pid_t m_parent = ::getppid();
    descriptor m_channel, m_signals;
    order m_order;
    pid_t m_leader = 0;
    std::optional<int> m_status;
    phase m_phase = phase::running;
    clock::time_point m_deadline = clock::time_point::max();
};

}  // namespace covey::detail::processes::agent
