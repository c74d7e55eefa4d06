#include <peerd/launch/local_ranks.hpp>

#include <covey/sched/concurrency.hpp>
#include <covey/sched/machine.hpp>

#include <algorithm>

#include <unistd.h>

namespace peerd {

std::vector<std::string> local_ranks::start(const rank_start& how) {
    const rank_range range = parse_rank_range(m_options.ranks);
    const auto gpus = static_cast<unsigned>(covey::machine_gpus().size());
    const unsigned count = std::clamp(gpus != 0 ? gpus : covey::available_cpus(), range.min, range.max);
    m_running.clear();
    m_is_ending = false;
    m_port.emplace();
    for (unsigned i = 0; i < count; ++i) {
        program p;
        p.argv = m_options.argv;
        p.detached = i != 0;
        // The lines of other ranks must not get between the pieces of one of rank 0. On a terminal, Python writes whole lines by itself.
        p.pipes_output = count > 1 && isatty(STDOUT_FILENO) == 0;
        p.pipes_errors = count > 1 && isatty(STDERR_FILENO) == 0;
        if (i == 0 && count > 1 && !p.pipes_output) p.defaults.emplace_back("PYTHONUNBUFFERED");
        p.environment = host_variables(how, count, 0, 1);
        // A rank that uses covey must not join a mesh around the launcher.
        p.environment.insert(p.environment.end(), {"COVEY_BIND", "COVEY_JOIN", "COVEY_ROLE", "COVEY_PEERS", "COVEY_READY_FD"});
        add_rendezvous(p.environment, "127.0.0.1:" + std::to_string(m_port->number()));
        add_rank_variables(p, i, i, count);
        name_network_interface(p, "127.0.0.1", true);
        share_cpus_and_memory(p.environment, m_options.threads, count);
        if (m_options.adjust) m_options.adjust(p);
        supervisor lifecycle(i, 0);
        lifecycle.start(std::move(p));
        m_running.push_back({i, std::move(lifecycle)});
    }
    return std::vector<std::string>(count);
}

void local_ranks::end(bool now) {
    m_is_ending = true;
    const std::chrono::seconds limit(m_options.stop_grace_s);
    for (const rank& each : m_running) now ? each.lifecycle.process().kill() : each.lifecycle.process().stop(limit);
}

void local_ranks::signal(int number) {
    for (const rank& each : m_running) each.lifecycle.process().signal_program(number);
}

void local_ranks::set_suspended(bool suspended) {
    for (const rank& each : m_running) each.lifecycle.process().signal(suspended ? SIGSTOP : SIGCONT);
}

process_group::clock::time_point local_ranks::watch(std::vector<pollfd>& fds, bool has_room) {
    auto wake_at = process_group::clock::time_point::max();
    for (const rank& each : m_running) wake_at = std::min(wake_at, each.lifecycle.watch(fds, has_room, has_room));
    return wake_at;
}

std::vector<happening> local_ranks::take_events(bool has_room) {
    using what = happening::what;
    std::vector<happening> events;
    const std::int64_t now_us = wall_clock_us();
    m_running.remove_if([&](rank& each) {
        process_group& process = each.lifecycle.process();
        const bool has_just_ended = process.update();
        for (const what stream : {what::output, what::error_output}) {
            const auto take = [&](std::string_view bytes) { events.push_back({stream, each.number, 0, std::string(bytes)}); };
            if (has_room || has_just_ended || process.has_ended()) process.read_output(stream == what::error_output, take);
        }
        if (const int status = process.status(); has_just_ended && status != 0 && !m_is_ending) {
            const std::optional<crash_report> crash = each.lifecycle.on_end(false);
            const std::string how = crash ? describe_crash(*crash) : describe_status(status);
            events.push_back({what::rank_failed, each.number, status, rank_failure::of(status, now_us, how).encode()});
        }
        if (process.has_ended()) events.push_back({what::ended, each.number, process.status(), {}});
        return process.has_ended();
    });
    reap_orphans([this](pid_t pid) {
        return std::any_of(m_running.begin(), m_running.end(), [pid](const rank& each) { return each.lifecycle.process().pid() == pid; });
    });
    return events;
}

}  // namespace peerd
