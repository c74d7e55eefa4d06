#include <peerd/launch/job.hpp>

#include <peerd/launch/job_controller.hpp>
#include <peerd/launch/job_listing.hpp>
#include <peerd/launch/job_processes.hpp>
#include <peerd/launch/output.hpp>

#include <covey/sched/concurrency.hpp>
#include <covey/sched/machine.hpp>
#include <covey/util/hex.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdint>
#include <map>
#include <optional>
#include <random>

#include <poll.h>
#include <sys/signalfd.h>
#include <unistd.h>

namespace peerd {

namespace {

using steady = std::chrono::steady_clock;

std::string random_name() {
    std::random_device random;
    return "run-" + covey::util::to_hex(std::uniform_int_distribution<std::uint64_t>()(random));
}

/// A rank that writes to it directly has died of that, and would again.
bool is_unread_pipe(int fd) {
    pollfd state{fd, 0, 0};
    return poll(&state, 1, 0) == 1 && (state.revents & POLLERR) != 0;
}

job_controller::rules rules_of(const job_options& options) {
    const unsigned peers = options.peers + options.other_peers;
    // Alone, the main process may be any program, and need not listen.
    const bool must_listen = options.is_ready_limit_given || peers > 1 || options.others != nullptr;
    return {options.argv[0],
            {options.max_restarts, !options.ranks.empty(), options.restarts_only_losses},
            peers,
            options.isolate,
            must_listen ? std::optional(std::chrono::seconds(options.ready_limit_s)) : std::nullopt,
            std::chrono::seconds(options.stop_grace_s),
            options.has_helpers};
}

/// Connects a job_controller to the processes, the signals and the output.
class launcher {
public:
    explicit launcher(const job_options& options) : m_options(options) {}

    int run() {
        sigset_t heeded = signals_of_a_job();
        pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
        sigdelset(&heeded, SIGCONT);  // it stays pending, for suspend_launcher
        std::signal(SIGPIPE, SIG_IGN);
        m_signals = descriptor(signalfd(-1, &heeded, SFD_CLOEXEC | SFD_NONBLOCK));
        if (!m_signals) throw_errno("signalfd");

        for (;;) {
            const std::vector<job_controller::action> actions = m_control.take_actions();
            for (const job_controller::action& each : actions) perform(each);
            if (!actions.empty()) continue;
            if (m_control.result()) break;
            wait_for_events();
        }
        const bool is_damaged = *m_control.result() == 0 && has_ranks() && isatty(STDOUT_FILENO) == 0 && output_of(0).out.has_altered();
        if (is_damaged)
            m_err.append("peerd: rank 0 has printed binary data or a line above 2 MiB, which was cut into lines; write it to a file\n");
        m_out.flush(1000);
        m_err.flush(1000);
        return is_damaged ? 1 : *m_control.result();
    }

private:
    struct output {
        line_prefixer out, err;
    };

    bool has_ranks() const noexcept { return !m_options.ranks.empty(); }
    rank_start current_start() const { return {m_monitor->job(), m_control.restarts(), m_options.max_restarts}; }

    process_plan make_plan() const {
        process_plan plan{{}, has_ranks() ? process_kind::ranks : process_kind::main_and_workers, m_options.base};
        job_order& order = plan.order;
        order.argv = plan.base.argv = m_options.argv;
        order.bind = m_options.bind;
        order.threads = m_options.threads;
        order.count = m_options.peers;
        std::vector<std::string> common{"COVEY_CLUSTER=" + m_cluster, m_pause.variable()};
        if (has_ranks()) {
            const rank_range range = parse_rank_range(m_options.ranks);
            const auto gpus = static_cast<unsigned>(covey::machine_gpus().size());
            order.count = std::clamp(gpus != 0 ? gpus : covey::available_cpus(), range.min, range.max);
            common = host_variables(current_start(), order.count, 0, 1);
        }
        order.peers = order.count + m_options.other_peers;
        plan.base.environment.insert(plan.base.environment.begin(), common.begin(), common.end());
        plan.base.grace = std::chrono::seconds(m_options.stop_grace_s);
        use_scratch(plan.base, m_scratch);
        plan.is_isolated = m_options.isolate;
        plan.pools_host = true;
        plan.key_file = m_options.key_file;
        plan.max_restarts = m_options.max_restarts;
        if (m_options.attaches) plan.attached_main = STDIN_FILENO;
        return plan;
    }

    void perform(const job_controller::action& what) {
        using type = job_controller::action::type;
        switch (what.kind) {
            case type::say: return m_err.append("peerd: " + covey::util::printable(what.text) + "\n");
            case type::start: return start();
            case type::start_others:
                if (m_options.cluster.empty())
                    m_listing.emplace(what.text, describe_process(*m_plan, 0, {}), m_options.launched_at, m_monitor);
                return start_others(what.text);
            case type::stop_spreading: return m_others != nullptr ? m_others->stop_spreading() : void();
            case type::stop:
            case type::kill:
                m_monitor->on_stop();
                if (m_processes && what.kind == type::kill) m_processes->kill();
                if (m_processes && what.kind == type::stop) m_processes->stop(std::chrono::seconds(m_options.stop_grace_s));
                if (m_others != nullptr) m_others->end(what.kind == type::kill);
        }
    }

    void start() {
        m_outputs.clear();
        m_count = 0;
        if (has_ranks() && m_options.others != nullptr) return start_others({});
        m_plan = std::make_shared<const process_plan>(make_plan());
        m_count = m_plan->order.count;
        m_processes.emplace(m_plan);
        for (const happening& each : m_processes->update(false, false)) take(each, true);
    }

    void start_others(const std::string& main_address) try {
        if (m_options.others == nullptr) return;
        m_others = m_options.others;
        const other_hosts::placed started = m_others->start({current_start(), m_cluster, main_address, m_pause, m_monitor});
        m_control.on_placed(static_cast<std::uint32_t>(m_count), started.machines);
        m_count += started.machines.size();
        perform({job_controller::action::type::say, started.line});
    } catch (const start_failure& failure) {
        m_control.fail(failure.exit_code, failure.what, steady::now());
    } catch (const std::runtime_error& failure) {
        m_control.fail(1, std::string("cannot start the ") + (has_ranks() ? "ranks: " : "workers: ") + failure.what(), steady::now());
    }

    void wait_for_events() {
        constexpr int max_events_of_others = 16;
        const auto has_room = [this] { return !m_out.full() && !m_err.full(); };
        std::vector<pollfd> fds{{m_signals.get(), POLLIN, 0},  // poll skips negative numbers
                                {m_out.empty() ? -1 : m_out.fd(), POLLOUT, 0},
                                {m_err.empty() ? -1 : m_err.fd(), POLLOUT, 0},
                                {m_others != nullptr && has_room() ? m_others->news() : -1, POLLIN, 0}};
        steady::time_point wake_at = m_control.deadline();
        if (m_processes) wake_at = std::min(wake_at, m_processes->watch(fds, !m_out.full(), !m_err.full()));
        poll_until(fds, wake_at);

        if (fds[1].revents != 0) m_out.write_some();
        if (fds[2].revents != 0) m_err.write_some();
        if (has_ranks() && m_out.has_lost_reader())
            m_control.fail(128 + SIGPIPE, "standard output is closed; stopping all ranks", steady::now());
        // Signals are handled before the end of process 0, which the same Ctrl-C may have caused.
        const std::vector<happening> events = m_processes ? m_processes->update(!m_out.full(), !m_err.full()) : std::vector<happening>();
        read_signals();
        for (const happening& each : events) take(each, true);
        for (int i = 0; i < max_events_of_others && fds[3].revents != 0 && has_room(); ++i) {
            if (const std::optional<happening> next = m_others->next()) take(*next, false);
        }
        reap_orphans([this](pid_t pid) {
            return m_processes &&
                   std::ranges::any_of(m_processes->running(), [pid](const auto& each) { return each.second->process().pid() == pid; });
        });
        if (steady::now() >= m_control.deadline()) m_control.on_deadline(steady::now(), m_main_pid != 0 && has_stopped_process(m_main_pid));
    }

    void read_signals() {
        signalfd_siginfo info;
        while (read(m_signals.get(), &info, sizeof info) == static_cast<ssize_t>(sizeof info)) {
            const auto number = static_cast<int>(info.ssi_signo);
            if (number == SIGTSTP) {
                suspend(info.ssi_code == SI_KERNEL);
            } else if (is_passed_on(number)) {
                if (m_processes) m_processes->signal_programs(number, !has_ranks());
                if (m_others != nullptr) m_others->signal(number);
            } else if (number != SIGCHLD) {
                m_control.on_signal(number, steady::now());
            }
        }
    }

    void suspend(bool from_terminal) {
        const steady::time_point begin = steady::now();
        if (m_processes) m_processes->set_suspended(true, from_terminal);
        if (m_others != nullptr) m_others->set_suspended(true);
        suspend_launcher(from_terminal);
        if (m_processes) m_processes->set_suspended(false);
        if (m_others != nullptr) m_others->set_suspended(false);
        const steady::duration took = steady::now() - begin;
        m_control.postpone(took);
        if (m_processes) m_processes->postpone(took);
    }

    void take(const happening& event, bool is_local) {
        using what = happening::what;
        if (is_local) m_monitor->record(event);
        if (event.kind == what::output && m_options.ranks == "1") return m_out.continue_line(event.text);
        if (event.kind == what::output) return output_of(event.peer).out.feed(event.text);
        if (event.kind == what::error_output) return output_of(event.peer).err.feed(event.text);
        if (event.kind == what::crashed || event.kind == what::ended) {
            output_of(event.peer).out.finish();
            output_of(event.peer).err.finish();
        }
        if (event.kind == what::started && event.peer == 0) m_main_pid = event.status;
        // Without a report, the main peer learns of the loss from the mesh.
        if (const auto crash = event.kind == what::crashed && !is_local && m_processes ? decode_crash(event.text) : std::nullopt)
            m_processes->notify_main(*crash);
        if (has_ranks() && is_unread_pipe(STDOUT_FILENO)) m_control.forbid_restarts();
        m_control.on_event(event, steady::now());
    }

    output& output_of(std::uint32_t number) {
        if (const auto known = m_outputs.find(number); known != m_outputs.end()) return known->second;
        // A main process writes to the same outputs by itself.
        const std::size_t max_bytes = has_ranks() ? line_prefixer::max_own_line_bytes : line_prefixer::max_shared_line_bytes;
        const std::string prefix = number == 0 ? "" : "[" + std::to_string(number) + "] ";
        output& added = m_outputs.emplace(number, output{{prefix, m_out, max_bytes}, {prefix, m_err, max_bytes}}).first->second;
        if (has_ranks() && m_count == 1) {
            for (line_prefixer* const each : {&added.out, &added.err}) each->show_unfinished_lines();
        }
        return added;
    }

    const job_options& m_options;
    const std::string m_cluster = m_options.cluster.empty() ? random_name() : m_options.cluster;
    const std::shared_ptr<job_monitor> m_monitor = job_monitor::for_launcher(m_cluster, m_options.argv[0]);
    const scratch_folder m_scratch = launching::make_temporary_folder();
    job_controller m_control{rules_of(m_options)};
    job_pause m_pause;
    descriptor m_signals;
    sink m_out{STDOUT_FILENO};
    sink m_err{STDERR_FILENO};
    std::optional<job_listing> m_listing;

    // Of the current start.
    std::shared_ptr<const process_plan> m_plan;
    std::optional<job_processes> m_processes;
    other_hosts* m_others = nullptr;  // once they have been started
    std::size_t m_count = 0;
    int m_main_pid = 0;
    std::map<std::uint32_t, output> m_outputs;
};

}  // namespace

int run_job(const job_options& options) { return launcher(options).run(); }

}  // namespace peerd
