#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/pause_file.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/impl/crash_monitor.hpp>
#include <covey/impl/first_members.hpp>
#include <covey/impl/gpu_processes.hpp>
#include <covey/impl/job_end.hpp>
#include <covey/impl/scaling_agent.hpp>
#include <covey/impl/serve_job.hpp>
#include <covey/impl/simulate_flag.hpp>
#include <covey/run.hpp>
#include <covey/sched/compute_threads.hpp>
#include <covey/sched/concurrency.hpp>
#include <covey/sched/detail/monitored_thread.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <iostream>
#include <thread>

#include <fcntl.h>
#include <unistd.h>

namespace covey::detail {

/// Turns SIGINT and SIGTERM into a call on an ordinary thread. One at a time in a process.
class signal_watch {
public:
    /// Before there is a peer, for others may give it something as soon as it is there. A signal waits for begin(), a second one ends the process.
    signal_watch() {
        if (pipe2(m_pipe, O_CLOEXEC) != 0)
            throw error(errc::overloaded, detail::concat({"cannot create the signal pipe: ", std::strerror(errno)}));
        write_end = m_pipe[1];
        stage = early;
        owner = ::getpid();
        struct sigaction action{};
        action.sa_handler = &signal_watch::handle;
        action.sa_flags = SA_RESTART;
        sigaction(SIGINT, &action, &m_before[0]);
        sigaction(SIGTERM, &action, &m_before[1]);
    }
    /// `serves`: then only what waits for `told` is to end, for what is handed over to others needs the rest of the peer. `is_patient`: a second
    /// signal does not end the process.
    void begin(peer& self, bool serves, bool is_patient) {
        stage = watched;
        m_serves = serves;
        m_is_patient = is_patient;
        m_thread = std::thread([this, &self] { watch(self); });
    }
    ~signal_watch() {
        sigaction(SIGINT, &m_before[0], nullptr);
        sigaction(SIGTERM, &m_before[1], nullptr);
        if (m_thread.joinable()) {
            handle(0);
            m_thread.join();
        }
        write_end = -1;
        ::close(m_pipe[0]);
        ::close(m_pipe[1]);
    }
    /// 0: none.
    int received() const noexcept { return m_received.load(std::memory_order_acquire); }
    /// Set by the first one.
    event& told() noexcept { return m_told; }

private:
    enum stages { early, told_early, watched };

    static inline std::atomic<int> write_end{-1};
    static inline std::atomic<stages> stage{early};
    static inline std::atomic<pid_t> owner{0};
    static void handle(int number) {
        if (::getpid() != owner.load()) {  // a forked child shares the pipe, but has no peer
            std::signal(number, SIG_DFL);
            ::raise(number);
            return;
        }
        stages now = early;
        if (!stage.compare_exchange_strong(now, told_early) && now == told_early) _exit(128 + number);
        const int saved = errno;
        const auto byte = static_cast<unsigned char>(number);
        static_cast<void>(!::write(write_end.load(), &byte, 1));
        errno = saved;
    }
    void watch(peer& self) {
        unsigned char number = 0;
        unsigned seen = 0;
        while (::read(m_pipe[0], &number, 1) == 1 && number != 0) {
            // Only a repeat forces the end: one Ctrl-C brings SIGINT from the terminal and SIGTERM from the launcher.
            const unsigned before = std::exchange(seen, seen | 1U << number);
            if (seen == before && !m_is_patient) _exit(128 + number);
            if (before != 0) continue;
            m_received.store(number, std::memory_order_release);
            m_told.set();
            if (!m_serves) self.request_stop();
        }
    }

    int m_pipe[2]{-1, -1};
    struct sigaction m_before[2]{};
    std::atomic<int> m_received{0};
    bool m_serves = false;
    bool m_is_patient = false;
    event m_told;
    std::thread m_thread;
};

inline constexpr const char* flags_help =
    "  --covey-bind A:P          listen address (default 127.0.0.1:0); non-loopback needs a key\n"
    "  --covey-advertise A[:P]   address that others are told, behind NAT or port mapping (default: the listen address)\n"
    "  --covey-join A:P[,A:P…]   seed addresses of the mesh to join; may be repeated\n"
    "  --covey-key-file FILE     the cluster key (peerd keygen FILE)\n"
    "  --covey-certificate-file FILE, --covey-private-key-file FILE, --covey-authority-file FILE\n"
    "                            authenticate links with certificates (peerd certs)\n"
    "  --covey-cluster NAME      peers of other clusters are refused (default covey)\n"
    "  --covey-build-tag TEXT    share untargeted work with other builds that have this tag\n"
    "  --covey-name NAME         display name\n"
    "  --covey-threads N         worker threads\n"
    "  --covey-busy-poll         workers never sleep: lower latency, one full CPU each\n"
    "  --covey-label NAME=VALUE  placement label; may be repeated\n"
    "  --covey-resource NAME=N   custom resource and its count; may be repeated\n"
    "  --covey-gpus N            GPUs to offer\n"
    "  --covey-gpu-processes     one process per GPU, restarted when its GPU fails\n"
    "  --covey-allow-unencrypted-rdma\n"
    "                            use RDMA for large objects although the cluster has a key, or\n"
    "                            the provider lets others overwrite them (EFA before libfabric 2.5,\n"
    "                            verbs with its registration cache)\n"
    "  --covey-memory-mib N      memory to offer\n"
    "  --covey-limit NAME=V      one limit, e.g. message_bytes_max=8GiB; may be repeated\n"
    "  --covey-profile NAME      membership timing: local, lan or wan (default: local on loopback, else lan)\n"
    "  --covey-membership S=V    one setting, e.g. probe_interval=200ms; may be repeated (see peerd settings)\n"
    "  --covey-simulate[=S=V,…]  check the program under simulated faults; needs covey::sim (see --covey-simulate=help)\n"
    "  --covey-serve             serve calls instead of running the main coroutine\n";

/// Takes the library's flags out of the arguments.
inline peer_config parse_program_arguments(int argc, char** argv, peer_config defaults = {}) {
    peer_config config = peer_config::from_environment(std::move(defaults));
    bool has_seeds = false;
    for (int i = 0; i < argc; ++i) {
        const std::string_view argument = argv[i];
        const std::size_t equals = argument.find('=');
        const std::string flag = folded_name(argument.substr(0, equals), '-');
        if (i == 0 || !argument.starts_with("--") || !flag.starts_with("--covey-")) {
            config.args.emplace_back(argument);
            if (argument == "--") {
                config.args.insert(config.args.end(), argv + i + 1, argv + argc);
                break;
            }
            continue;
        }
        const auto is_on = [&] { return equals == std::string_view::npos || parse_switch(argument.substr(equals + 1), flag.c_str()); };
        if (flag == "--covey-serve") {
            config.role = is_on() ? member_role::serve : member_role::main;
            continue;
        }
        if (flag == "--covey-busy-poll") {
            config.busy_poll = is_on();
            continue;
        }
        if (flag == "--covey-allow-unencrypted-rdma") {
            config.allow_unencrypted_rdma = is_on();
            continue;
        }
        if (flag == "--covey-gpu-processes") {
            config.gpu_processes = is_on();
            continue;
        }
        if (flag == "--covey-help") {
            std::printf("Flags of every covey program:\n%s", flags_help);
            std::exit(0);
        }
        constexpr std::string_view with_value[] = {
            "--covey-bind",           "--covey-join",      "--covey-key-file",   "--covey-certificate-file", "--covey-private-key-file",
            "--covey-authority-file", "--covey-cluster",   "--covey-name",       "--covey-threads",          "--covey-label",
            "--covey-resource",       "--covey-gpus",      "--covey-memory-mib", "--covey-profile",          "--covey-membership",
            "--covey-limit",          "--covey-build-tag", "--covey-advertise"};
        const bool known = std::find(std::begin(with_value), std::end(with_value), flag) != std::end(with_value);
        if (!known && !argument.starts_with("--covey-")) {  // only that exact prefix is reserved
            config.args.emplace_back(argument);
            continue;
        }
        if (!known) throw error(errc::bad_argument, detail::concat({"unknown flag ", flag, "; valid flags:\n", flags_help}));
        if (equals == std::string_view::npos && i + 1 == argc) throw error(errc::bad_argument, detail::concat({flag, " needs a value"}));
        const std::string value(equals != std::string_view::npos ? argument.substr(equals + 1) : std::string_view(argv[++i]));
        if (flag == "--covey-bind") config.bind = value;
        if (flag == "--covey-advertise") config.advertise = value;
        if (flag == "--covey-join" && !std::exchange(has_seeds, true)) config.join.clear();  // flags replace the variable
        if (flag == "--covey-key-file") config.key_file = value;
        if (flag == "--covey-certificate-file") config.certificate_file = value;
        if (flag == "--covey-private-key-file") config.private_key_file = value;
        if (flag == "--covey-authority-file") config.authority_file = value;
        if (flag == "--covey-cluster") config.cluster = value;
        if (flag == "--covey-build-tag") config.build_tag = value;
        if (flag == "--covey-name") config.name = value;
        if (flag == "--covey-threads") config.threads = parse_threads(value);
        if (flag == "--covey-label") config.add_label(value);
        if (flag == "--covey-gpus") config.gpus = parse_gpus(value);
        if (flag == "--covey-memory-mib") config.memory_mib = parse_memory(value);
        if (flag == "--covey-profile") config.profile = value;
        for (const std::string& item : split_list(value)) {
            if (flag == "--covey-join") config.join.push_back(item);
            if (flag == "--covey-resource") config.add_resource(item);
            if (flag == "--covey-limit") config.set_limit(item);
            if (flag == "--covey-membership") config.settings.push_back(item);
        }
    }
    return config;
}

/// A worker's output usually goes to a pipe, for which stdio would hold it back until the process exits.
inline void flush_output_by_line() {
    static std::array<char, BUFSIZ> buffer;
    std::fflush(stdout);
    std::setvbuf(stdout, buffer.data(), _IOLBF, buffer.size());
    if (!std::ios::sync_with_stdio()) std::cout << std::unitbuf << std::flush;  // it has a buffer of its own
}

inline constexpr duration main_join_limit = std::chrono::seconds(10);

/// The same, but not after this process was told to end, or has lost the GPU that it is there for: 1. Nor after it was `idle`: 0.
inline task<int> serve_until(peer& self, event& told, event& idle) {
    const auto first = co_await when_any(serve_job(self), idle.wait(), told.wait(), gpu_has_failed().wait());
    co_return first.index() == 0 ? std::get<0>(first) : first.index() == 1 ? 0 : 1;
}

/// Whether so many peers are there, and the processes that they have for their GPUs. `peers` is 0: those of this one.
inline bool are_all_there(const std::vector<member>& members, std::size_t peers) {
    std::size_t there = 0;
    for (const member& m : members) {
        if (m.label(gpu_process_label)) continue;
        ++there;
        if ((peers != 0 || m.id() == members.front().id()) && are_gpu_processes_missing(m, members)) return false;
    }
    return there >= peers;
}

inline task<int> main_job(peer& self, unique_function<task<int>(peer&)>& main_task) {
    co_await self.wait_until_joined(main_join_limit);
    const char* const text = std::getenv("COVEY_PEERS");
    const std::size_t peers =
        text != nullptr && *text != '\0' ? std::max<std::size_t>(1, parse_count(text, "peers in COVEY_PEERS", 0, 2'000'000)) : 0;
    if (!co_await wait_for_membership(&self, [&] { return are_all_there(self.members(), peers); }, std::chrono::seconds(30))) {
        self.env().log(log_level::warning, detail::concat({"starting with fewer peers than asked for: ", self.members().size(),
                                                           " members (including GPU processes) joined within 30 s"}));
    }
    co_await share_first_members(&self);
    co_return co_await run_main_coroutine(&self, main_task);
}

/// Returns the exit code of the simulation that the arguments ask for, or nothing if they ask for none.
inline std::optional<int> simulate_if_asked(int argc, char** argv, unique_function<task<int>(peer&)>& main_task, peer_config defaults,
                                            bool has_main_function) {
    std::optional<std::string> settings;
    std::vector<char*> others;
    std::size_t position = 0;
    bool takes_flags = true;
    for (int i = 0; i < argc; ++i) {
        const std::string_view argument = argv[i], flag = argument.substr(0, argument.find('='));
        takes_flags = takes_flags && argument != "--";
        if (i != 0 && takes_flags && folded_name(flag, '-') == simulate_flag) {
            settings = argument.substr(std::min(flag.size() + 1, argument.size()));
            position = others.size();
        } else {
            others.push_back(argv[i]);
        }
    }
    if (!settings) return std::nullopt;
    try {
        if (&covey_simulate_program == nullptr)
            throw error(errc::bad_argument, "--covey-simulate needs the simulator: link the program with the CMake target covey::sim");
        if (has_main_function)
            throw error(errc::bad_argument, "--covey-simulate cannot run a main function that blocks: give covey::run a coroutine");
        if (defaults.memory_mib == 0) defaults.memory_mib = 16384;  // the same on every machine
        const simulated_program program{main_task, parse_program_arguments(static_cast<int>(others.size()), others.data(), defaults),
                                        *settings, std::vector<std::string>(others.begin(), others.end()), position};
        return covey_simulate_program(&program);
    } catch (const std::exception& e) {
        std::fprintf(stderr, "%s: %s\n", argv[0], e.what());
        return 2;
    }
}

COVEY_INLINE const peer_config& default_config() {
    static const peer_config config;
    return config;
}

COVEY_INLINE int run_program(int argc, char** argv, unique_function<task<int>(peer&)> main_task, const peer_config& defaults,
                             unique_function<int(peer&)> main_function) {
    if (const auto code = simulate_if_asked(argc, argv, main_task, defaults, static_cast<bool>(main_function))) return *code;
    const char* const name = argc > 0 ? argv[0] : "covey";
    const std::optional<std::string> parent = begin_gpu_process();
    launcher_socket launcher = launcher_socket::inherit();
    const monitored_thread main_thread;
    std::optional<fatal_signals> faults;
    std::optional<peer> self;
    std::optional<crash_monitor> monitor;
    std::optional<signal_watch> signals;
    bool serves = false;
    gpu_shares shares;
    scaling_settings scaling;
    duration actor_end_timeout{};
    try {
        peer_config config = parse_program_arguments(argc, argv, defaults);
        if (parent) describe_gpu_process(config, *parent);
        shares = share_gpus(config);
        serves = config.role == member_role::serve;
        scaling = scaling_settings::from_environment();
        actor_end_timeout = actor_end_timeout_from_environment();
        if (parent || !shares.devices.empty()) scaling.idle_limit.reset();  // none of these processes knows whether the others are idle
        config.log_refusal = false;                                         // it ends the program with the same words
        if (serves) flush_output_by_line();
        const bool enforces_deadlines = serves && config.isolate;
        share_compute_threads(config.threads != 0 ? config.threads : default_concurrency());
        faults.emplace();
        signals.emplace();
        self.emplace(std::move(config), [&launcher, &scaling, serves](peer& made) {
            made.services().get<job_membership>()->follows_main = serves;
            announce_to_launcher(service_of<call_service>(made), launcher);
            if (scaling.types) made.set_node_types(*scaling.types);
        });
        self->services().get<scaling_agent>()->start(scaling, !serves);
        monitor.emplace(*self, *faults, std::move(launcher), enforces_deadlines);
    } catch (const std::exception& e) {
        launcher.send({.kind = launcher_message::type::failed_to_start});
        std::fprintf(stderr, "%s: %s\n", name, e.what());
        return 2;
    }
    int code = 1;
    {
        std::optional<gpu_processes> processes;
        event& idle = self->services().get<scaling_agent>()->has_been_idle();
        bool has_returned = false;
        try {
            // A service manager signals all processes of a service, and the peer then its own ones once more; it also kills those that take too long.
            // A preemption does likewise to a daemon and its workers, which have a time limit.
            signals->begin(*self, serves, parent.has_value() || (serves && scaling.drain_limit));
            const bool is_member = self->mesh_view()->members.front().role() != member_role::observer;
            if (is_member && !shares.devices.empty()) processes.emplace(*self, std::move(shares), argv);
            if (serves) {
                // As control work, so that the process notices the end of the job while its workers are busy.
                code = sync_wait(self->services().control_context(), serve_until(*self, signals->told(), idle));
                if (code == 0 && !idle.is_set() && !finish_own_work(*self)) code = 1;
            } else {
                code = self->run(main_job(*self, main_task));
                if (main_function) code = main_function(*self);
                has_returned = true;
            }
        } catch (const stopped&) {
            code = 1;
        } catch (const std::exception& e) {
            std::fprintf(stderr, "%s: %s\n", name, e.what());
            code = 1;
        } catch (...) {
            std::fprintf(stderr, "%s: the main coroutine threw an exception not derived from std::exception\n", name);
            code = 1;
        }
        if (!serves) {
            const bool is_aborted = !has_returned || self->root_context().stop.stop_requested();
            if (!run_job_end(*self, end_job(&self->services().calls(), actor_end_timeout, is_aborted)) && code == 0) code = 1;
        }
        monitor->on_leaving();
        const bool has_gpu_failed = parent && gpu_has_failed().is_set();
        const bool is_told_to_end = signals->received() != 0;
        if (is_told_to_end) code = 128 + signals->received();
        // One that serves and is told to end leaves a job that goes on.
        const peer::farewell how = serves && (is_told_to_end || idle.is_set()) ? peer::farewell::hand_over : peer::farewell::give_up;
        const std::optional<duration> limit = serves && is_told_to_end ? scaling.time_to_drain() : std::nullopt;
        const time_point leave_by = after(self->env().now(), limit.value_or(duration::zero()));
        if (processes) processes->start_end();
        if (processes && how == peer::farewell::hand_over)
            static_cast<void>(processes->end({}, limit.value_or(2 * call_service::hand_over_limit)));
        if (has_gpu_failed) {
            // Whose call has failed with the GPU is to hear why, and nobody else is to have one that does.
            service_of<call_service>(*self).refuse_calls();
            static_cast<void>(self->drain(std::chrono::milliseconds(300)));
        }
        if (limit) {
            self->leave(leave_by - self->env().now());
        } else {
            self->leave(how);
        }
        const bool has_ended = !has_gpu_failed && (!processes || processes->end(std::chrono::seconds(1), std::chrono::seconds(3)));
        if (!has_ended) {
            // What a broken driver still does when a program ends nobody can wait for.
            std::fflush(nullptr);
            _exit(code);
        }
        signals.reset();
    }
    if (!self->drain(std::chrono::seconds(2))) {
        // Functions that ignore their stop token must not keep a finished program alive.
        std::fflush(nullptr);
        _exit(code);
    }
    return code;
}

}  // namespace covey::detail

COVEY_INLINE int covey::serve_until_job_ends(peer& self) {
    try {
        self.services().get<detail::job_membership>()->follows_main = true;
        const int code = sync_wait(self.services().control_context(), detail::serve_job(self));
        return code == 0 && detail::finish_own_work(self) ? 0 : 1;
    } catch (const stopped&) {
        return 1;
    }
}
