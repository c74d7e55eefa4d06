#include <peerd/launch/rank_job.hpp>

#include <peerd/launch/local_ranks.hpp>
#include <peerd/launch/output.hpp>

#include <covey/util/backoff.hpp>
#include <covey/util/hex.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <random>

#include <sys/signalfd.h>
#include <unistd.h>

namespace peerd {

namespace {

/// A rank that writes to it directly has died of that, and would again.
bool is_unread_pipe(int fd) {
    pollfd state{fd, 0, 0};
    return poll(&state, 1, 0) == 1 && (state.revents & POLLERR) != 0;
}

class rank_job {
public:
    rank_job(const job_options& options, rank_hosts& hosts)
        : m_hosts(hosts),
          m_stop_grace(options.stop_grace_s),
          m_start{covey::util::to_hex(std::random_device()(), 8), 0, options.max_restarts} {}

    int run();

private:
    using clock = process_group::clock;
    enum class phase { running, stopping, killing };

    struct rank {
        std::string name;
        std::string machine;
        line_prefixer out;
        line_prefixer err;
        bool is_running = true;
    };
    /// Why a start has ended. The earliest counts, and a lost host is earlier than the failures that it causes.
    struct cause {
        std::int64_t at_us;
        int exit_code;
        std::string text;
    };

    void start();
    void wait_for_end();
    void wait_for_events();
    void read_signals();
    void on_event(const happening& event);
    void fail(cause why);
    void stop(int exit_code, const std::string& why);
    void end_all(phase next);
    void say(const std::string& line) { m_err.append("peerd: " + covey::util::printable(line) + "\n"); }

    rank_hosts& m_hosts;
    const std::chrono::seconds m_stop_grace;
    rank_start m_start;
    descriptor m_signals;
    sink m_out{STDOUT_FILENO};
    sink m_err{STDERR_FILENO};
    std::optional<int> m_exit_code;  // once it is set, nothing starts again

    // Of the current start.
    std::vector<rank> m_ranks;
    std::optional<cause> m_cause;
    phase m_phase = phase::running;
    clock::time_point m_deadline = clock::time_point::max();
};

int rank_job::run() {
    constexpr covey::util::backoff pauses{std::chrono::milliseconds(250), std::chrono::seconds(32)};
    sigset_t heeded = signals_of_a_job();
    sigprocmask(SIG_BLOCK, &heeded, nullptr);
    sigdelset(&heeded, SIGCONT);  // it stays pending, for suspend_launcher
    std::signal(SIGPIPE, SIG_IGN);
    m_signals = descriptor(signalfd(-1, &heeded, SFD_CLOEXEC | SFD_NONBLOCK));
    if (!m_signals) throw_errno("signalfd");

    std::string first_cause;
    while (!m_exit_code) {
        start();
        wait_for_end();
        if (m_exit_code) break;
        if (!m_cause) {
            m_exit_code = 0;
        } else if (m_start.earlier_starts == m_start.max_restarts || !may_succeed_after_restart(m_cause->exit_code) ||
                   is_unread_pipe(STDOUT_FILENO)) {
            const bool differs = !first_cause.empty() && first_cause != m_cause->text;
            say("the job has failed: " + m_cause->text + (differs ? "; at first, " + first_cause : ""));
            m_exit_code = m_cause->exit_code;
        } else {
            if (first_cause.empty()) first_cause = m_cause->text;
            m_deadline = clock::now() + pauses.at(m_start.earlier_starts++);
            say(m_cause->text + "; restart " + std::to_string(m_start.earlier_starts) + " of " + std::to_string(m_start.max_restarts));
            m_phase = phase::running;
            while (!m_exit_code && clock::now() < m_deadline) wait_for_events();
        }
    }
    m_out.flush(1000);
    m_err.flush(1000);
    return *m_exit_code;
}

void rank_job::start() {
    m_ranks.clear();
    m_cause.reset();
    m_deadline = clock::time_point::max();
    std::vector<std::string> machines;
    try {
        machines = m_hosts.start(m_start);
    } catch (const start_failure& failure) {
        return stop(failure.exit_code, failure.what);
    } catch (const std::runtime_error& failure) {
        return stop(1, std::string("cannot start the ranks: ") + failure.what());
    }
    std::string line;
    for (const std::string& machine : machines) {
        if (!machine.empty() && (m_ranks.empty() || m_ranks.back().machine != machine))
            line += ", " + std::to_string(std::count(machines.begin(), machines.end(), machine)) + " on " + machine;
        const std::string number = std::to_string(m_ranks.size()), prefix = m_ranks.empty() ? "" : "[" + number + "] ";
        const auto lines_to = [&](sink& to) { return line_prefixer(prefix, to, line_prefixer::max_own_line_bytes); };
        m_ranks.push_back({"rank " + number + (machine.empty() ? "" : " on " + machine), machine, lines_to(m_out), lines_to(m_err)});
    }
    if (m_ranks.size() == 1) {
        for (line_prefixer* const each : {&m_ranks[0].out, &m_ranks[0].err}) each->show_unfinished_lines();
    }
    if (!line.empty()) say("job " + m_start.job + ":" + line.substr(1));
}

void rank_job::wait_for_end() {
    const auto is_any_running = [this] { return std::ranges::any_of(m_ranks, &rank::is_running); };
    while (is_any_running()) {
        wait_for_events();
        if (clock::now() < m_deadline) continue;
        if (m_phase == phase::killing) break;  // a machine that is out of reach ends its ranks itself
        if (is_any_running()) say("killing the ranks that have not ended within --stop-grace");
        end_all(phase::killing);
    }
    for (rank& each : m_ranks) each.is_running = false;
}

void rank_job::wait_for_events() {
    const bool has_room = !m_out.full() && !m_err.full();
    std::vector<pollfd> fds{
        {m_signals.get(), POLLIN, 0}, {m_out.empty() ? -1 : m_out.fd(), POLLOUT, 0}, {m_err.empty() ? -1 : m_err.fd(), POLLOUT, 0}};
    const clock::time_point wake_at = std::min(m_deadline, m_hosts.watch(fds, has_room));
    poll_until(fds, wake_at);
    if (fds[1].revents != 0) m_out.write_some();
    if (fds[2].revents != 0) m_err.write_some();
    if (m_out.has_lost_reader()) stop(128 + SIGPIPE, "standard output is closed; stopping all ranks");
    // Signals are handled before the end of rank 0, which the same Ctrl-C may have caused.
    const std::vector<happening> events = m_hosts.take_events(has_room);
    read_signals();
    for (const happening& each : events) on_event(each);
}

void rank_job::read_signals() {
    signalfd_siginfo info{};
    while (read(m_signals.get(), &info, sizeof info) == static_cast<ssize_t>(sizeof info)) {
        const auto number = static_cast<int>(info.ssi_signo);
        if (number == SIGTSTP) {
            const clock::time_point begin = clock::now();
            m_hosts.set_suspended(true);
            suspend_launcher(info.ssi_code == SI_KERNEL);
            m_hosts.set_suspended(false);
            if (m_deadline != clock::time_point::max()) m_deadline += clock::now() - begin;
        } else if (is_passed_on(number)) {
            m_hosts.signal(number);
        } else if (number != SIGCHLD && !m_exit_code) {
            stop(128 + number, std::string(number == SIGINT ? "interrupted" : "asked to end") + "; stopping all ranks");
        } else if (number != SIGCHLD && m_phase != phase::killing) {
            say("killing all ranks");
            end_all(phase::killing);
        }
    }
}

void rank_job::on_event(const happening& event) {
    using what = happening::what;
    if (event.kind == what::stopped) return stop(128 + SIGTERM, "stopped by " + event.text);
    if (event.peer >= m_ranks.size() || !m_ranks[event.peer].is_running) return;
    rank& from = m_ranks[event.peer];
    if (event.kind == what::output) {
        from.out.feed(event.text);
    } else if (event.kind == what::error_output) {
        from.err.feed(event.text);
    } else if (event.kind == what::failed) {
        stop(event.status, from.name + " cannot be started: " + event.text);
    } else if (event.kind == what::rank_failed) {
        const rank_failure failure = rank_failure::decode(event.text);
        fail({failure.at_us, exit_code_of(event.status), from.name + " ended with " + failure.how});
    } else if (event.kind == what::ended) {
        from.is_running = false;
        from.out.finish();
        from.err.finish();
        if (event.status == happening::lost_status) fail({0, 128 + SIGKILL, from.machine + " was lost: " + event.text});
        if (event.status != 0 && m_phase == phase::running) fail({INT64_MAX, exit_code_of(event.status), from.name + " was stopped"});
    }
}

void rank_job::fail(cause why) {
    if (!m_cause || why.at_us < m_cause->at_us) m_cause = std::move(why);
    end_all(phase::stopping);
}

void rank_job::stop(int exit_code, const std::string& why) {
    if (m_exit_code) return;
    m_exit_code = exit_code;
    say(why);
    end_all(phase::stopping);
}

void rank_job::end_all(phase next) {
    if (next <= m_phase) return;
    m_phase = next;
    m_deadline = clock::now() + (next == phase::killing ? grace : m_stop_grace);
    m_hosts.end(next == phase::killing);
}

}  // namespace

int run_ranks(const job_options& options, rank_hosts* hosts) {
    local_ranks here(options);
    return rank_job(options, hosts != nullptr ? *hosts : here).run();
}

}  // namespace peerd
