#include <peerd/launch/job.hpp>

#include <peerd/launch/job_listing.hpp>
#include <peerd/launch/output.hpp>
#include <peerd/launch/rank_job.hpp>
#include <peerd/launch/supervisor.hpp>

#include <covey/sched/compute_threads.hpp>
#include <covey/sched/concurrency.hpp>
#include <covey/sched/machine.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <optional>
#include <string_view>
#include <system_error>

#include <poll.h>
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
        : lifecycle(its_number, max_restarts), number(its_number), out(prefix(its_number), to_out), err(prefix(its_number), to_err) {
        lifecycle.start(what);
    }

    static std::string prefix(unsigned its_number) { return "[" + std::to_string(its_number) + "] "; }
    process_group& process() const noexcept { return lifecycle.process(); }

    supervisor lifecycle;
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
    process_group& main() const noexcept { return m_main.process(); }
    program peer_program(unsigned number) const;
    program server_program(unsigned number) const;
    void start_main();
    void start_servers(const std::string& address);
    void wait_for_events();
    void on_ready(const std::string& address);
    void heed_others();
    void on_signal(int number);
    void update_server(server& s);
    void on_main_end();
    void on_server_end(server& s);
    void on_distant_crash(distant_server& s, const std::string& who, const std::string& encoded);
    void restart_servers();
    void say_lost(const std::string& who, const std::string& why);
    void on_deadline();
    void suspend(bool from_terminal);
    void stop(int exit_code);
    void end_all(bool now);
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
    steady::time_point m_deadline = steady::time_point::max();
    std::optional<int> m_exit_code;  // settled before the main process ended: a signal to the launcher, or an error of its own
    descriptor m_signals;
    std::string m_address;  // of the main peer
    std::optional<job_listing> m_listing;
    supervisor m_main{0, 0};
    sink m_out{STDOUT_FILENO};
    sink m_err{STDERR_FILENO};
    std::deque<server> m_servers;
    std::deque<distant_server> m_distant;
};

program job::peer_program(unsigned number) const {
    program p;
    p.argv = m_options.argv;
    p.directory = m_options.directory;
    p.file = m_options.file;
    // Nothing of a mesh around this one: a job is a cluster of its own.
    p.environment = {
        "COVEY_BIND",     "COVEY_JOIN",         "COVEY_LEAVE_WHEN_IDLE",      "COVEY_PEERS",
        "COVEY_READY_FD", "COVEY_SCALING_FILE", "COVEY_CLUSTER=" + m_cluster, "COVEY_NAME=" + peer_name(m_options.argv[0], number)};
    p.environment.emplace_back("COVEY_ADVERTISE");
    p.environment.push_back(m_pause.variable());
    if (!m_options.key_file.empty()) p.environment.push_back("COVEY_KEY_FILE=" + m_options.key_file);
    if (m_options.others != nullptr) m_options.others->add_to(p);
    if (m_options.isolate) p.environment.emplace_back("COVEY_ISOLATE=1");
    // An isolated main process runs no calls, so the workers share all CPUs and GPUs.
    const unsigned idle = m_options.isolate && m_options.peers > 1 ? 1 : 0;
    share_machine(p.environment, m_options.threads, number - std::min(number, idle), m_options.peers - idle, idle);
    if (idle != 0 && number == 0) p.environment.emplace_back("COVEY_GPUS=0");
    const bool shares_host = number != 0 && m_options.threads == 0;
    p.environment.push_back(host_share_variable(shares_host ? number - 1 : 0, shares_host ? m_options.peers - 1 : 0));
    return p;
}

program job::server_program(unsigned number) const {
    program p = peer_program(number);
    p.environment.push_back("COVEY_ROLE=serve");
    p.environment.push_back("COVEY_JOIN=" + m_address);
    p.detached = true;
    if (m_options.adjust) m_options.adjust(p);
    return p;
}

void job::start_main() {
    program p = peer_program(0);
    p.environment.push_back("COVEY_ROLE=main");
    p.environment.push_back("COVEY_PEERS=" + std::to_string(all_peers()));
    p.reports_address = true;
    if (m_options.adjust) m_options.adjust(p);
    m_main.start(p);
    // Alone, it may be any program, and need not listen.
    if (m_options.is_ready_limit_given || m_options.peers > 1 || m_options.others != nullptr)
        go(phase::starting, std::chrono::seconds(m_options.ready_limit_s));
}

void job::start_servers(const std::string& address) {
    m_address = address;
    m_monitor->on_start(0, main().pid());
    m_listing.emplace(address, peer_program(0), m_options.others != nullptr ? m_options.others->address() : "", m_monitor);
    for (unsigned i = 1; i < m_options.peers; ++i) m_servers.emplace_back(server_program(i), i, m_options.max_restarts, m_out, m_err);
    for (server& s : m_servers) {
        m_monitor->on_start(s.number, s.process().pid());
        m_monitor->follow(s.number, s.out, s.err);
    }
    if (m_options.others != nullptr) {
        for (unsigned i = m_options.peers; i < all_peers(); ++i) m_distant.emplace_back(i, m_options.others->machine_of(i), m_out, m_err);
        say(m_options.others->start(m_cluster, address, m_pause, m_monitor, all_peers()));
    }
    m_phase = phase::running;
    m_deadline = steady::time_point::max();
}

int job::run() {
    sigset_t heeded = signals_of_a_job();
    sigprocmask(SIG_BLOCK, &heeded, nullptr);
    sigdelset(&heeded, SIGCONT);  // it stays pending, for suspend_launcher
    std::signal(SIGPIPE, SIG_IGN);
    m_signals = descriptor(signalfd(-1, &heeded, SFD_CLOEXEC | SFD_NONBLOCK));
    if (!m_signals) throw_errno("signalfd");

    start_main();
    while (!all_ended()) wait_for_events();
    m_out.flush(1000);
    m_err.flush(1000);
    return m_exit_code.value_or(exit_code_of(main().status()));
}

void job::wait_for_events() {
    const bool hears_others = m_options.others != nullptr && !m_out.full() && !m_err.full();
    std::vector<pollfd> fds{{m_signals.get(), POLLIN, 0},  // poll skips negative numbers
                            {m_out.empty() ? -1 : m_out.fd(), POLLOUT, 0},
                            {m_err.empty() ? -1 : m_err.fd(), POLLOUT, 0},
                            {hears_others ? m_options.others->news() : -1, POLLIN, 0}};
    steady::time_point wake_at = std::min(m_deadline, main().watch(fds));
    for (const server& s : m_servers) wake_at = std::min(wake_at, s.lifecycle.watch(fds, !m_out.full(), !m_err.full()));
    poll_until(fds, wake_at);

    if (fds[1].revents != 0) m_out.write_some();
    if (fds[2].revents != 0) m_err.write_some();
    if (fds[3].revents != 0) heed_others();
    // Signals are handled before the end of the main process, which the same Ctrl-C may have caused.
    const bool has_main_ended = main().update();
    signalfd_siginfo info;
    while (read(m_signals.get(), &info, sizeof info) == static_cast<ssize_t>(sizeof info)) {
        if (info.ssi_signo == SIGTSTP) {
            suspend(info.ssi_code == SI_KERNEL);
        } else if (info.ssi_signo != SIGCHLD) {
            on_signal(static_cast<int>(info.ssi_signo));
        }
    }
    if (has_main_ended) on_main_end();  // others that end because of it are no news then
    for (server& s : m_servers) update_server(s);
    reap_orphans([this](pid_t pid) {
        const auto leads = [pid](const process_group& group) { return group.pid() == pid && !group.has_ended(); };
        return leads(main()) || std::any_of(m_servers.begin(), m_servers.end(), [&](const server& s) { return leads(s.process()); });
    });
    if (const auto address = main().read_address(); address && m_phase == phase::starting) on_ready(*address);
    if (steady::now() >= m_deadline) on_deadline();
    restart_servers();
}

void job::update_server(server& s) {
    const bool has_just_ended = s.process().update();
    const bool is_last = has_just_ended || s.process().has_ended();  // its last words stand before the line about its end
    for (line_prefixer* const lines : {&s.out, &s.err}) {
        const bool is_error = lines == &s.err;
        if (is_last || !(is_error ? m_err : m_out).full())
            s.process().read_output(is_error, [lines](std::string_view bytes) { lines->feed(bytes); });
        if (is_last) lines->finish();
    }
    if (has_just_ended) on_server_end(s);
}

void job::heed_others() {
    using what = happening::what;
    while (!m_out.full() && !m_err.full()) {
        const std::optional<happening> next = m_options.others->next();
        if (!next) return;
        if (next->kind == what::stopped) {
            if (m_phase != phase::running) continue;
            say("stopped by " + next->text);
            stop(128 + SIGTERM);
            continue;
        }
        if (next->kind == what::added) {
            m_distant.emplace_back(next->peer, covey::util::printable(next->text), m_out, m_err);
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
}

void job::on_ready(const std::string& address) {
    try {
        start_servers(address);
    } catch (const start_failure& failure) {
        say(failure.what);
        stop(failure.exit_code);
    } catch (const std::system_error& failure) {
        say("cannot start peer " + std::to_string(m_servers.size() + 1) + " of " + std::to_string(all_peers()) + ": " + failure.what());
        stop(1);
    }
}

void job::on_signal(int number) {
    if (is_passed_on(number)) return main().signal_program(number);
    if (m_phase == phase::killing) return;
    if (m_phase == phase::stopping) {
        say("killing all processes");
        return end_all(true);
    }
    say(std::string(number == SIGINT ? "interrupted" : "asked to end") + "; stopping all processes");
    stop(128 + number);
}

void job::stop(int exit_code) {
    if (m_phase < phase::ending) m_exit_code = exit_code;
    end_all(false);
}

void job::end_all(bool now) {
    const std::chrono::seconds limit = now ? grace : std::chrono::seconds(m_options.stop_grace_s);
    go(now ? phase::killing : phase::stopping, limit);
    const auto end = [now, limit](process_group& group) { now ? group.kill() : group.stop(limit); };
    end(main());
    for (const server& s : m_servers) end(s.process());
    if (m_options.others != nullptr && !m_address.empty()) m_options.others->end(now);
}

void job::on_main_end() {
    const int status = main().status();
    if (m_options.others != nullptr) m_options.others->stop_spreading();
    if (m_phase == phase::stopping || m_phase == phase::killing) return;
    if (const std::optional<crash_report> crash = m_main.on_end(false); crash && WIFSIGNALED(status)) {
        const bool ran_call =
            !m_options.isolate && !crash->function.empty() && crash->function != covey::detail::running_calls::call{}.name();
        say("the main process was ended by " + covey::util::printable(describe_crash(*crash)) +
            (ran_call ? "; peerd run --isolate keeps calls out of the main process" : ""));
    }
    if (m_phase == phase::starting && all_peers() > 1 && !WIFSIGNALED(status)) {
        say(m_options.argv[0] + " ended with " + describe_status(status) + " before it listened, so no other peer was started");
    }
    if (WIFSIGNALED(status)) {
        stop(exit_code_of(status));
    } else {
        for (const server& s : m_servers) {
            if (s.lifecycle.was_just_restarted()) s.process().stop();  // it would wait for the main peer
        }
        go(phase::ending, farewell);
    }
}

void job::on_server_end(server& s) {
    if (m_phase != phase::running) return;
    const int status = s.process().status();
    const std::optional<crash_report> crash = s.lifecycle.on_end(true);
    m_monitor->on_end(s.number, crash ? describe_crash(*crash) : status != 0 ? describe_status(status) : "");
    if (!crash && status == 0) return;  // the main peer has left, and its process ends at any moment
    if (crash) m_main.notify(*crash);
    const std::string who = "peer " + std::to_string(s.number);
    say_lost(who + " (pid " + std::to_string(s.process().pid()) + ")",
             crash ? covey::util::printable(describe_crash(*crash)) : describe_status(status));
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
    m_main.notify(crash);
    if (!crash.is_replaced || m_phase != phase::running) return;  // its end is reported next
    s.out.finish();
    s.err.finish();
    s.is_running = false;
    say_lost(who, covey::util::printable(describe_crash(crash)));
    s.is_running = true;
    say("restarting " + who);
}

void job::restart_servers() {
    for (server& s : m_servers) {
        if (m_phase != phase::running) s.lifecycle.cancel_restart();
        if (!s.lifecycle.is_restart_due()) continue;
        const std::string who = "peer " + std::to_string(s.number);
        try {
            s.lifecycle.start(server_program(s.number));
            m_monitor->on_start(s.number, s.process().pid());
            say("restarting " + who + " (pid " + std::to_string(s.process().pid()) + ")");
            continue;
        } catch (const start_failure& failure) {
            say("cannot restart " + who + ": " + failure.what);
        } catch (const std::system_error& failure) {
            say("cannot restart " + who + ": " + failure.what());
        }
        m_main.notify({.worker = s.number});
    }
}

void job::say_lost(const std::string& who, const std::string& why) {
    const auto left = 1 +
                      std::count_if(m_servers.begin(), m_servers.end(), [](const server& s) { return s.process().is_leader_running(); }) +
                      std::count_if(m_distant.begin(), m_distant.end(), [](const distant_server& s) { return s.is_running; });
    say(who + " was lost: " + why + "; the job goes on with " + std::to_string(left) + (left == 1 ? " peer" : " peers"));
}

void job::suspend(bool from_terminal) {
    const steady::time_point begin = steady::now();
    if (!from_terminal) main().signal(SIGSTOP);  // a terminal signals the main process too, which may have its own handler
    for (const server& s : m_servers) s.process().signal(SIGSTOP);
    if (m_options.others != nullptr) m_options.others->set_suspended(true);
    suspend_launcher(from_terminal);
    for (const server& s : m_servers) s.process().signal(SIGCONT);
    main().signal(SIGCONT);
    if (m_options.others != nullptr) m_options.others->set_suspended(false);
    const steady::duration took = steady::now() - begin;
    if (m_deadline != steady::time_point::max()) m_deadline += took;
    main().postpone(took);
    for (const server& s : m_servers) s.process().postpone(took);
}

void job::on_deadline() {
    if (m_phase == phase::starting && has_stopped_process(main().pid())) return go(m_phase, std::chrono::seconds(m_options.ready_limit_s));
    switch (m_phase) {
        case phase::starting:
            say(m_options.argv[0] + " did not start listening within " + std::to_string(m_options.ready_limit_s) +
                " s: is it a covey program, one whose main() calls covey::run() or uses peer_config::from_environment()?");
            stop(1);
            break;
        case phase::ending: end_all(false); break;
        case phase::stopping:
            if (!all_ended()) say("killing the processes that have not ended within --stop-grace");
            end_all(true);
            break;
        case phase::killing:
            m_deadline = steady::time_point::max();
            // A machine that does not say that they have ended is out of reach, and ends them itself.
            for (distant_server& s : m_distant) s.is_running = false;
            break;
        case phase::running: m_deadline = steady::time_point::max(); break;
    }
}

bool job::all_ended() const {
    return main().has_ended() && std::all_of(m_servers.begin(), m_servers.end(), [](const server& s) { return s.process().has_ended(); }) &&
           std::none_of(m_distant.begin(), m_distant.end(), [](const distant_server& s) { return s.is_running; });
}

}  // namespace

std::string peer_name(const std::string& program, unsigned number) {
    return program.substr(program.rfind('/') + 1).substr(0, 40) + "-" + std::to_string(number);
}

void share_cpus_and_memory(std::vector<std::string>& environment, unsigned threads, unsigned count, unsigned idle) {
    if (threads == 0 && std::getenv("COVEY_THREADS") == nullptr) threads = std::max(1u, covey::available_cpus() / count);
    if (threads != 0) environment.push_back("COVEY_THREADS=" + std::to_string(threads));
    if (!value_in(environment, "OMP_NUM_THREADS")) {
        for (std::string& each : covey::detail::compute_thread_variables(threads != 0 ? threads : covey::default_concurrency()))
            environment.push_back(std::move(each));
    }
    // Each has its part of the machine, and the first ones one more where that does not come out even.
    if (std::getenv("COVEY_MEMORY_MIB") == nullptr)
        environment.push_back("COVEY_MEMORY_MIB=" + std::to_string(covey::machine_memory_mib() / (count + idle)));
}

void share_machine(std::vector<std::string>& environment, unsigned threads, unsigned index, unsigned count, unsigned idle) {
    share_cpus_and_memory(environment, threads, count, idle);
    const std::vector<std::string> gpus = std::getenv("COVEY_GPUS") == nullptr ? covey::machine_gpus() : std::vector<std::string>();
    if (gpus.empty()) return;
    std::string own = gpus[index % gpus.size()];
    for (std::size_t i = index + count; i < gpus.size(); i += count) own += "," + gpus[i];
    environment.push_back("CUDA_VISIBLE_DEVICES=" + own);
    // Those that are one too many see one as well, but offer none.
    if (index >= gpus.size()) environment.push_back("COVEY_GPUS=0");
}

std::string host_share_variable(unsigned index, unsigned count) {
    std::string variable = "COVEY_HOST_SHARE";
    if (count == 0 || std::getenv("COVEY_THREADS") != nullptr) return variable;
    variable += "=" + std::to_string(index) + " " + std::to_string(count);
    if (std::getenv("COVEY_GPUS") != nullptr) return variable;
    for (const std::string& each : covey::machine_gpus()) variable += " " + each;
    return variable;
}

int run_job(job_options options) {
    options.adjust = [earlier = std::move(options.adjust), scratch = launching::make_temporary_folder(),
                      limit = std::chrono::seconds(options.stop_grace_s)](program& what) {
        what.grace = limit;
        if (earlier) earlier(what);
        use_scratch(what, scratch);
    };
    return options.ranks.empty() ? job(options).run() : run_ranks(options);
}

}  // namespace peerd
