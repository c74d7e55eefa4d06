// Explains why a process of a job ended, and decides whether to replace it.
#pragma once

#include <peerd/launch/process_group.hpp>

#include <covey/impl/launcher_socket.hpp>

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>

namespace peerd {

using covey::detail::crash_report;

/// Reads the text of happening::what::crashed. Returns nothing if it is damaged.
std::optional<crash_report> decode_crash(const std::string& text);

/// The limit of `peerd run --max-restarts`, also in a job_order's environment.
inline constexpr const char* max_restarts_variable = "COVEY_MAX_RESTARTS";

/// Follows one peer of a job through its restarts. All supervisors of a process belong to one thread.
class supervisor {
public:
    using clock = std::chrono::steady_clock;

    /// `max_restarts` counts restarts in a row; a process that lives for ten seconds or reports progress resets the count.
    supervisor(unsigned number, unsigned max_restarts) noexcept : m_number(number), m_max_restarts(max_restarts) {}

    /// Starts the process or its replacement. Throws as `spawn` does.
    void start(program what);
    /// Returns the latest start.
    process_group& process() const noexcept { return *m_process; }
    /// Call it when the leader has ended. Returns nothing if it ended on purpose, or never ran a peer and exited.
    std::optional<crash_report> on_end(bool may_restart);

    /// As process_group::watch, but it also waits for the restart.
    clock::time_point watch(std::vector<pollfd>& fds, bool with_output, bool with_errors) const {
        return m_process->has_ended() && m_restart_time ? *m_restart_time : m_process->watch(fds, with_output, with_errors);
    }
    /// A replacement starts only when nothing is left of its predecessor.
    bool is_restart_due() const noexcept { return m_process->has_ended() && m_restart_time && *m_restart_time <= clock::now(); }
    /// Returns true if nothing runs or will run.
    bool has_ended() const noexcept { return m_process->has_ended() && !m_restart_time; }
    void cancel_restart() noexcept { m_restart_time.reset(); }
    /// Returns true for a replacement that may not have joined yet.
    bool was_just_restarted() const noexcept { return m_restarts != 0 && clock::now() < m_started + std::chrono::seconds(1); }
    /// Valid after `on_end`.
    bool has_run_peer() const noexcept { return m_has_run_peer; }
    /// Returns true if the last crash was one too many.
    bool has_given_up() const noexcept { return m_has_given_up; }

    /// Kills the process, and reports that as a lack of memory with this explanation.
    void kill_for_memory(std::string explanation);
    /// Returns why the process or a descendant was killed for memory, if that is known.
    const std::string& oom_explanation() const noexcept { return m_oom_explanation; }

    /// Tells the process about the crash of another one.
    void notify(const crash_report& report) const { m_socket.send({covey::detail::launcher_message::type::crashed, report}); }

private:
    bool was_out_of_memory() const;
    void plan_restart(covey::crash_cause cause);

    std::unique_ptr<process_group> m_process;
    unsigned m_number;
    unsigned m_max_restarts;
    unsigned m_restarts = 0;
    bool m_has_run_peer = false;  // otherwise the program cannot start here, and a restart would not help
    bool m_has_given_up = false;
    std::uint64_t m_oom_kills_at_start = 0;
    std::string m_oom_explanation;
    clock::time_point m_started{};
    std::optional<clock::time_point> m_restart_time;
    covey::detail::restart_pauses m_pauses;
    covey::detail::launcher_socket m_socket;
};

}  // namespace peerd
