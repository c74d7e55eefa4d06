#include <peerd/launch/job.hpp>

#include <peerd/common/text.hpp>
#include <peerd/launch/local_jobs.hpp>
#include <peerd/launch/output.hpp>
#include <peerd/launch/pause.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/launch/supervisor.hpp>
#include <peerd/remote/machines.hpp>

#include <covey/sched/compute_threads.hpp>
#include <covey/sched/concurrency.hpp>
#include <covey/sched/machine.hpp>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <optional>
#include <string_view>
#include <system_error>

#include <poll.h>
#include <sched.h>
#include <sys/random.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

namespace peerd {

namespace {

using steady = std::chrono::steady_clock;
using namespace std::chrono_literals;

/// For the others to notice that the main process is gone, before they are asked to end.
constexpr auto farewell = 2s;
/// The address that the main process reports is far shorter.
constexpr std::size_t address_bytes_max = 256;

unsigned cpus() {
    cpu_set_t set;
    if (sched_getaffinity(0, sizeof set, &set) != 0) return 1;
    return static_cast<unsigned>(CPU_COUNT(&set));
}

std::string random_name() {
    std::uint64_t bits = 0;
    if (getrandom(&bits, sizeof bits, 0) != static_cast<ssize_t>(sizeof bits))
        throw std::system_error(errno, std::generic_category(), "getrandom");
    char text[24];
    std::snprintf(text, sizeof text, "run-%016llx", static_cast<unsigned long long>(bits));
    return text;
}

/// A peer of the job that only serves: its process and what it prints.
struct server {
    server(const program& what, unsigned its_number, unsigned max_restarts, sink& to_out, sink& to_err)
        : lifecycle(its_number, max_restarts),
          process(lifecycle.start(what)),
          number(its_number),
          out(prefix(its_number), to_out),
          err(prefix(its_number), to_err) {}

    static std::string prefix(unsigned its_number) { return "[" + std::to_string(its_number) + "] "; }

    supervisor lifecycle;
    child process;
    unsigned number;
    line_prefixer out;
    line_prefixer err;
};

/// One on another machine.
struct distant_server {
    distant_server(unsigned its_number, std::string its_machine, sink& to_out, sink& to_err)
        : number(its_number),
          machine(std::move(its_machine)),
          out(server::prefix(its_number), to_out),
          err(server::prefix(its_number), to_err) {}

    unsigned number;
    std::string machine;
    line_prefixer out;
    line_prefixer err;
    bool is_running = true;
};

class job {
public:
    explicit job(const job_options& options) : m_options(options), m_cluster(random_name()) {}

    int run();

private:
    enum class phase {
        starting,  // the main process runs, its address is awaited
        running,
        ending,    // the main process is gone, the others notice it
        stopping,  // all were asked to end
        killing,
    };

    /// Of the whole job.
    unsigned all_peers() const { return m_options.peers + (m_options.others != nullptr ? m_options.others->peers() : 0); }
    program peer_program(unsigned number) const;
    program server_program(unsigned number) const;
    void start_main();
    void start_servers(const std::string& address);
    void wait_for_events();
    void read_ready();
    void pass_output(descriptor& from, line_prefixer& lines);
    void heed_others();
    void on_signal(int number);
    void reap();
    void on_main_end();
    void on_server_end(server& s);
    void on_distant_crash(distant_server& s, const std::string& who, const std::string& encoded);
    void restart_servers();
    void say_lost(const std::string& who, const std::string& why);
    void on_deadline();
    void suspend(bool from_terminal);
    void stop(int exit_code);
    void signal_all(int number);
    bool all_ended() const;
    void say(const std::string& line) { m_err.append("peerd: " + line + "\n"); }
    void go(phase next, steady::duration limit) {
        m_phase = next;
        m_deadline = steady::now() + limit;
    }

    const job_options& m_options;
    std::string m_cluster;
    const std::shared_ptr<job_monitor> m_monitor = job_monitor::for_launcher(m_cluster, m_options.argv[0]);
    job_pause m_pause;
    phase m_phase = phase::starting;
    std::optional<steady::time_point> m_deadline;
    std::optional<int> m_exit_code;  // settled before the main process ended: a signal to the launcher, or an error of its own
    descriptor m_signals;
    descriptor m_ready;
    std::string m_ready_text;
    std::string m_address;  // of the main peer
    std::optional<local_job_file> m_listing;
    supervisor m_main_lifecycle{0, 0};
    std::optional<child> m_main;
    sink m_out{STDOUT_FILENO};
    sink m_err{STDERR_FILENO};
    std::deque<server> m_servers;
    std::deque<distant_server> m_distant;
};

program job::peer_program(unsigned number) const {
    program p;
    p.argv = m_options.argv;
    p.directory = m_options.directory;
    if (!p.directory.empty()) p.file = std::filesystem::absolute(path_of(p.argv[0]));
    // Nothing of a mesh around this one: a job is a cluster of its own.
    p.environment = {
        "COVEY_BIND",     "COVEY_JOIN",         "COVEY_LEAVE_WHEN_IDLE",      "COVEY_PEERS",
        "COVEY_READY_FD", "COVEY_SCALING_FILE", "COVEY_CLUSTER=" + m_cluster, "COVEY_NAME=" + peer_name(m_options.argv[0], number)};
    p.environment.emplace_back("COVEY_ADVERTISE");
    p.environment.push_back(m_pause.variable());
    if (!m_options.key_file.empty()) p.environment.push_back("COVEY_KEY_FILE=" + m_options.key_file);
    if (m_options.others != nullptr) m_options.others->add_to(p.environment);
    if (m_options.isolate) p.environment.emplace_back("COVEY_ISOLATE=1");
    // An isolated main process runs no calls, so the workers share all CPUs and GPUs.
    const unsigned idle = m_options.isolate && m_options.peers > 1 ? 1 : 0;
    share_machine(p.environment, m_options.threads, number - std::min(number, idle), m_options.peers - idle, idle);
    if (idle != 0 && number == 0) p.environment.emplace_back("COVEY_GPUS=0");
    return p;
}

program job::server_program(unsigned number) const {
    program p = peer_program(number);
    p.environment.push_back("COVEY_ROLE=serve");
    p.environment.push_back("COVEY_JOIN=" + m_address);
    p.detached = true;
    return p;
}

void job::start_main() {
    pipe_ends ready = make_pipe();
    program p = peer_program(0);
    p.environment.push_back("COVEY_ROLE=main");
    p.environment.push_back("COVEY_PEERS=" + std::to_string(all_peers()));
    p.environment.push_back("COVEY_READY_FD=" + std::to_string(ready.write.get()));
    p.inherited_fd = ready.write.get();
    m_main.emplace(m_main_lifecycle.start(p));
    m_ready = std::move(ready.read);
    set_non_blocking(m_ready.get());
    go(phase::starting, std::chrono::seconds(m_options.ready_limit_s));
}

void job::start_servers(const std::string& address) {
    m_address = address;
    m_monitor->on_start(0, m_main->pid());
    m_listing.emplace(address, peer_program(0), m_options.others != nullptr ? m_options.others->address() : "", m_monitor);
    for (unsigned i = 1; i < m_options.peers; ++i) m_servers.emplace_back(server_program(i), i, m_options.max_restarts, m_out, m_err);
    for (server& s : m_servers) {
        m_monitor->on_start(s.number, s.process.pid());
        m_monitor->follow(s.number, s.out, s.err);
    }
    if (m_options.others != nullptr) {
        for (unsigned i = m_options.peers; i < all_peers(); ++i) m_distant.emplace_back(i, m_options.others->machine_of(i), m_out, m_err);
        say(m_options.others->start(m_cluster, address));
        m_options.others->report_pauses(m_pause);
        m_options.others->report_processes(m_monitor);
        m_options.others->spread(all_peers());
    }
    m_phase = phase::running;
    m_deadline.reset();
}

int job::run() {
    sigset_t heeded = signals_of_a_job();
    sigprocmask(SIG_BLOCK, &heeded, nullptr);
    sigdelset(&heeded, SIGCONT);  // it stays pending, for suspend_job
    std::signal(SIGPIPE, SIG_IGN);
    m_signals = descriptor(signalfd(-1, &heeded, SFD_CLOEXEC | SFD_NONBLOCK));
    if (!m_signals) throw std::system_error(errno, std::generic_category(), "signalfd");

    start_main();
    while (!all_ended()) wait_for_events();

    for (server& s : m_servers) {
        pass_output(s.process.out, s.out);
        pass_output(s.process.err, s.err);
        s.out.finish();
        s.err.finish();
    }
    m_out.flush(1000);
    m_err.flush(1000);
    return m_exit_code.value_or(exit_code_of(m_main->status()));
}

void job::wait_for_events() {
    std::vector<pollfd> fds;
    const auto watch = [&](int fd, short what) { fds.push_back({fd, what, 0}); };  // poll skips negative numbers
    watch(m_signals.get(), POLLIN);
    watch(m_ready.get(), POLLIN);
    watch(m_out.empty() ? -1 : m_out.fd(), POLLOUT);
    watch(m_err.empty() ? -1 : m_err.fd(), POLLOUT);
    const bool hears_others = m_options.others != nullptr && !m_out.full() && !m_err.full();
    watch(hears_others ? m_options.others->news() : -1, POLLIN);
    for (const server& s : m_servers) {
        watch(m_out.full() ? -1 : s.process.out.get(), POLLIN);
        watch(m_err.full() ? -1 : s.process.err.get(), POLLIN);
    }

    std::optional<steady::time_point> wake_at = m_deadline;
    for (const server& s : m_servers) {
        if (const auto due = s.lifecycle.restart_time()) wake_at = std::min(wake_at.value_or(*due), *due);
    }
    int limit_ms = -1;
    if (wake_at) {
        const auto left = std::chrono::ceil<std::chrono::milliseconds>(*wake_at - steady::now());
        limit_ms = static_cast<int>(std::max<std::chrono::milliseconds::rep>(left.count(), 0));
    }
    if (poll(fds.data(), fds.size(), limit_ms) < 0 && errno != EINTR) throw std::system_error(errno, std::generic_category(), "poll");

    if (fds[2].revents != 0) m_out.write_some();
    if (fds[3].revents != 0) m_err.write_some();
    // Output before the end of a process, so that its last words stand before the line about its end.
    for (std::size_t i = 0; i < m_servers.size(); ++i) {
        server& s = m_servers[i];
        if (fds[5 + 2 * i].revents != 0) pass_output(s.process.out, s.out);
        if (fds[6 + 2 * i].revents != 0) pass_output(s.process.err, s.err);
    }
    if (fds[4].revents != 0) heed_others();
    if (fds[0].revents != 0) {
        signalfd_siginfo info;
        bool child_ended = false;
        while (read(m_signals.get(), &info, sizeof info) == static_cast<ssize_t>(sizeof info)) {
            if (info.ssi_signo == SIGCHLD) {
                child_ended = true;
            } else if (info.ssi_signo == SIGTSTP) {
                suspend(info.ssi_code == SI_KERNEL);
            } else {
                on_signal(static_cast<int>(info.ssi_signo));
            }
        }
        if (child_ended) reap();
    }
    if (fds[1].revents != 0 && m_ready) read_ready();
    if (m_deadline && steady::now() >= *m_deadline) on_deadline();
    restart_servers();
}

void job::pass_output(descriptor& from, line_prefixer& lines) {
    char bytes[4096];
    // A few pieces at a time, so that a process that prints without end does not keep the others waiting.
    for (int i = 0; from && i < 16; ++i) {
        const ssize_t n = read(from.get(), bytes, sizeof bytes);
        if (n > 0) {
            lines.feed({bytes, static_cast<std::size_t>(n)});
        } else if (n == 0 || (errno != EAGAIN && errno != EINTR)) {
            lines.finish();
            from.reset();
        } else {
            return;
        }
    }
}

void job::heed_others() {
    using what = happening::what;
    machines& others = *m_options.others;
    others.heard();
    while (!m_out.full() && !m_err.full()) {
        const std::optional<happening> next = others.next();
        if (!next) return;
        if (next->kind == what::stopped) {
            if (m_phase != phase::running) continue;
            say("stopped by " + next->text);
            stop(128 + SIGTERM);
            continue;
        }
        if (next->kind == what::added) {
            m_distant.emplace_back(next->peer, printable(next->text), m_out, m_err);
            say("adding peer " + std::to_string(next->peer) + " on " + m_distant.back().machine);
            continue;
        }
        distant_server& s = m_distant[next->peer - m_options.peers];
        const std::string who = "peer " + std::to_string(s.number) + " (on " + s.machine + ")";
        if (next->kind == what::output) {
            s.out.feed(next->text);
        } else if (next->kind == what::error_output) {
            s.err.feed(next->text);
        } else if (next->kind == what::crashed) {
            on_distant_crash(s, who, next->text);
        } else if (next->kind == what::failed) {
            say(who + " cannot be started: " + next->text);
            if (m_phase == phase::running) stop(next->status);
        } else if (s.is_running) {
            s.is_running = false;
            s.out.finish();
            s.err.finish();
            const bool was_drained = WIFEXITED(next->status) && WEXITSTATUS(next->status) == 128 + SIGTERM;
            if (m_phase == phase::running && was_drained) say(who + " has left after SIGTERM");
            if (m_phase == phase::running && next->status != 0 && !was_drained) say_lost(who, next->text);
        }
    }
    others.poke();  // there may be more, for when there is room
}

void job::read_ready() {
    char bytes[address_bytes_max];
    const ssize_t n = read(m_ready.get(), bytes, sizeof bytes);
    if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (n > 0) m_ready_text.append(bytes, static_cast<std::size_t>(n));
    const std::size_t end = m_ready_text.find('\n');
    if (end == std::string::npos && n > 0 && m_ready_text.size() < address_bytes_max) return;
    m_ready.reset();
    if (m_phase != phase::starting) return;
    if (end == std::string::npos || end == 0) {
        // Closed without a word: it is ending, which is told when it has, or it is a program that closes what it does not
        // know. Then the limit for being ready ends the wait.
        return;
    }
    try {
        start_servers(m_ready_text.substr(0, end));
    } catch (const start_failure& failure) {
        say(failure.what);
        stop(failure.exit_code);
    } catch (const std::system_error& failure) {
        say("cannot start peer " + std::to_string(m_servers.size() + 1) + " of " + std::to_string(all_peers()) + ": " + failure.what());
        stop(1);
    }
}

void job::on_signal(int number) {
    if (m_phase == phase::killing) return;
    if (m_phase == phase::stopping) {
        say("killing all processes");
        signal_all(SIGKILL);
        go(phase::killing, grace);
        return;
    }
    say(std::string(number == SIGINT ? "interrupted" : "asked to end") + "; stopping all processes");
    stop(128 + number);
}

void job::stop(int exit_code) {
    if (!m_exit_code && m_main->running()) m_exit_code = exit_code;
    signal_all(SIGTERM);
    signal_all(SIGCONT);  // a stopped process heeds nothing else
    go(phase::stopping, grace);
}

void job::signal_all(int number) {
    if (m_main) m_main->signal(number);
    for (const server& s : m_servers) s.process.signal(number);
    if (m_options.others != nullptr && !m_address.empty() && number != SIGCONT) m_options.others->end(number == SIGKILL);
}

void job::reap() {
    // The main process first: others that end because of it are no news then.
    if (m_main && m_main->reap()) on_main_end();
    for (server& s : m_servers) {
        if (!s.process.reap()) continue;
        pass_output(s.process.out, s.out);
        pass_output(s.process.err, s.err);
        on_server_end(s);
    }
}

void job::on_main_end() {
    const int status = m_main->status();
    if (m_options.others != nullptr) m_options.others->stop_spreading();
    if (m_phase == phase::stopping || m_phase == phase::killing) return;
    if (const std::optional<crash_report> crash = m_main_lifecycle.on_end(status, false); crash && WIFSIGNALED(status)) {
        const bool ran_call =
            !m_options.isolate && !crash->function.empty() && crash->function != covey::detail::running_calls::call{}.name();
        say("the main process was ended by " + printable(describe_crash(*crash)) +
            (ran_call ? "; peerd run --isolate keeps calls out of the main process" : ""));
    }
    if (m_phase == phase::starting && all_peers() > 1 && !WIFSIGNALED(status)) {
        say(m_options.argv[0] + " ended with " + describe_status(status) + " before it listened, so no other peer was started");
    }
    if (WIFSIGNALED(status)) {
        stop(exit_code_of(status));
    } else {
        for (const server& s : m_servers) {
            if (s.lifecycle.was_just_restarted()) s.process.signal(SIGTERM);  // it would wait for the main peer
        }
        go(phase::ending, farewell);
    }
}

void job::on_server_end(server& s) {
    if (m_phase != phase::running) return;
    const int status = s.process.status();
    const std::optional<crash_report> crash = s.lifecycle.on_end(status, true);
    m_monitor->on_end(s.number, crash ? describe_crash(*crash) : status != 0 ? describe_status(status) : "");
    if (!crash && status == 0) return;  // the main peer has left, and its process ends at any moment
    if (crash) m_main_lifecycle.notify(*crash);
    s.out.finish();
    s.err.finish();
    const std::string who = "peer " + std::to_string(s.number);
    say_lost(who + " (pid " + std::to_string(s.process.pid()) + ")", crash ? printable(describe_crash(*crash)) : describe_status(status));
    if (s.lifecycle.has_given_up())
        say("not restarting " + who + ": it has reached --max-restarts " + std::to_string(m_options.max_restarts));
}

void job::on_distant_crash(distant_server& s, const std::string& who, const std::string& encoded) {
    crash_report crash;
    try {
        covey::wire::decode_into(covey::as_bytes_view(encoded), crash);
    } catch (const covey::error&) {
        return;
    }
    m_main_lifecycle.notify(crash);
    if (!crash.is_replaced || m_phase != phase::running) return;  // its end is reported next
    s.out.finish();
    s.err.finish();
    s.is_running = false;
    say_lost(who, printable(describe_crash(crash)));
    s.is_running = true;
    say("restarting " + who);
}

void job::restart_servers() {
    for (server& s : m_servers) {
        if (m_phase != phase::running) s.lifecycle.cancel_restart();
        const std::optional<steady::time_point> due = s.lifecycle.restart_time();
        if (!due || *due > steady::now()) continue;
        const std::string who = "peer " + std::to_string(s.number);
        try {
            s.process = s.lifecycle.start(server_program(s.number));
            m_monitor->on_start(s.number, s.process.pid());
            say("restarting " + who + " (pid " + std::to_string(s.process.pid()) + ")");
            continue;
        } catch (const start_failure& failure) {
            say("cannot restart " + who + ": " + failure.what);
        } catch (const std::system_error& failure) {
            say("cannot restart " + who + ": " + failure.what());
        }
        m_main_lifecycle.notify({.worker = s.number});
    }
}

void job::say_lost(const std::string& who, const std::string& why) {
    const auto left = 1 + std::count_if(m_servers.begin(), m_servers.end(), [](const server& s) { return s.process.running(); }) +
                      std::count_if(m_distant.begin(), m_distant.end(), [](const distant_server& s) { return s.is_running; });
    say(who + " was lost: " + why + "; the job goes on with " + std::to_string(left) + (left == 1 ? " peer" : " peers"));
}

void job::suspend(bool from_terminal) {
    const auto signal_workers = [this](int number) {
        for (const server& s : m_servers) s.process.signal(number);
    };
    const auto took =
        suspend_job(*m_main, signal_workers, m_options.others != nullptr ? m_options.others->pauses() : nullptr, from_terminal);
    if (m_deadline) *m_deadline += took;
}

void job::on_deadline() {
    if (m_phase == phase::starting && has_stopped_process(m_main->pid())) return go(m_phase, std::chrono::seconds(m_options.ready_limit_s));
    switch (m_phase) {
        case phase::starting:
            say(m_options.argv[0] + " did not start listening within " + std::to_string(m_options.ready_limit_s) +
                " s: is it a covey program, one whose main() calls covey::run() or uses peer_config::from_environment()?");
            stop(1);
            break;
        case phase::ending:
            signal_all(SIGTERM);
            go(phase::stopping, grace);
            break;
        case phase::stopping:
            signal_all(SIGKILL);
            go(phase::killing, grace);
            break;
        case phase::killing:
            m_deadline.reset();
            // A machine that does not say that they have ended is out of reach, and ends them itself.
            for (distant_server& s : m_distant) s.is_running = false;
            break;
        case phase::running: m_deadline.reset(); break;
    }
}

bool job::all_ended() const {
    if (m_main->running()) return false;
    return std::none_of(m_servers.begin(), m_servers.end(), [](const server& s) { return s.process.running(); }) &&
           std::none_of(m_distant.begin(), m_distant.end(), [](const distant_server& s) { return s.is_running; });
}

}  // namespace

std::string peer_name(const std::string& program, unsigned number) {
    return program.substr(program.rfind('/') + 1).substr(0, 40) + "-" + std::to_string(number);
}

void share_machine(std::vector<std::string>& environment, unsigned threads, unsigned index, unsigned count, unsigned idle) {
    if (threads == 0 && std::getenv("COVEY_THREADS") == nullptr) threads = std::max(1u, cpus() / count);
    if (threads != 0) environment.push_back("COVEY_THREADS=" + std::to_string(threads));
    if (std::none_of(environment.begin(), environment.end(),
                     [](const std::string& each) { return each.starts_with("OMP_NUM_THREADS="); })) {
        for (std::string& each : covey::detail::compute_thread_variables(threads != 0 ? threads : covey::default_concurrency()))
            environment.push_back(std::move(each));
    }
    // Each has its part of the machine, and the first ones one more where that does not come out even.
    if (std::getenv("COVEY_MEMORY_MIB") == nullptr)
        environment.push_back("COVEY_MEMORY_MIB=" + std::to_string(covey::machine_memory_mib() / (count + idle)));
    const std::vector<std::string> gpus = std::getenv("COVEY_GPUS") == nullptr ? covey::machine_gpus() : std::vector<std::string>();
    if (gpus.empty()) return;
    std::string own = gpus[index % gpus.size()];
    for (std::size_t i = index + count; i < gpus.size(); i += count) own += "," + gpus[i];
    environment.push_back("CUDA_VISIBLE_DEVICES=" + own);
    // Those that are one too many see one as well, but offer none.
    if (index >= gpus.size()) environment.push_back("COVEY_GPUS=0");
}

int run_job(const job_options& options) {
    try {
        return job(options).run();
    } catch (const start_failure& failure) {
        std::fprintf(stderr, "peerd: %s\n", failure.what.c_str());
        return failure.exit_code;
    } catch (const std::system_error& failure) {
        std::fprintf(stderr, "peerd: %s\n", failure.what());
        return 1;
    }
}

}  // namespace peerd
