// Supervises a program and everything that it starts. Local runs, jobs, apps and tools all end by these rules.
#pragma once

#include <peerd/launch/process.hpp>

#include <optional>
#include <set>
#include <string_view>

#include <poll.h>

namespace peerd {

/// Between a request to end and SIGKILL.
inline constexpr std::chrono::seconds grace{3};

/// What makes a process a member of a process_group.
struct group_membership {
    pid_t leader = 0;
    std::uint64_t mark = 0;
    std::shared_ptr<control_group> cgroup;  ///< may be null

    /// Makes the calling process one. It is safe after fork.
    bool join() const noexcept;
};

/// A started program, the leader, with its descendants, including those that move to another group or session. When the leader ends, the
/// others are stopped. When this process dies, all are killed. It belongs to the thread that made it, which must outlive the leader.
class process_group {
public:
    using clock = std::chrono::steady_clock;

    /// Throws as `spawn` does.
    explicit process_group(program what);
    process_group(const process_group&) = delete;
    process_group& operator=(const process_group&) = delete;
    /// Kills what still runs.
    ~process_group();

    pid_t pid() const noexcept { return m_pid; }
    bool is_leader_running() const noexcept { return !m_status; }
    /// Returns the wait status of a leader that has ended.
    int status() const noexcept { return m_status.value_or(0); }
    bool has_ended() const noexcept { return m_phase == phase::ended; }
    /// Returns true if a process was killed because its time to stop was over.
    bool has_timed_out() const noexcept { return m_has_timed_out; }
    /// Returns the names of some descendants that were stopped after their leader had succeeded.
    const std::set<std::string>& stopped_orphans() const noexcept { return m_stopped_orphans; }
    /// May be null.
    const control_group* cgroup() const noexcept { return m_cgroup.get(); }
    group_membership membership() const { return {m_pid, m_mark, m_cgroup}; }

    void signal(int number) const;
    /// Signals only the program, and neither its wrapper nor its descendants, which may have no handler.
    void signal_program(int number) const;
    /// Sends SIGTERM to all, once, and SIGKILL to those that remain after `limit`.
    void stop(clock::duration limit = grace);
    void kill();
    /// Extends the time to stop, after a pause.
    void postpone(clock::duration by) noexcept;

    /// Adds the descriptors to wait for, and returns when to call `update` at the latest.
    clock::time_point watch(std::vector<pollfd>& fds, bool with_output = true, bool with_errors = true) const;
    /// Returns true once, when the leader has ended.
    bool update();
    /// Passes on a bounded amount of output or error output; once the leader has ended, as much as a pipe can hold.
    void read_output(bool is_error, const std::function<void(std::string_view)>& take);
    /// Returns the address that the program has reported, once.
    std::optional<std::string> read_address();

private:
    enum class phase { running, lingering, stopping, killing, ended };

    bool has_member(pid_t pid) const noexcept;
    void end_lingering();
    void enter(phase next, clock::duration limit) noexcept;

    const bool m_is_detached, m_is_wrapped;
    const clock::duration m_orphan_grace;  // for the descendants of a leader that ends by itself
    const std::shared_ptr<control_group> m_cgroup;
    pid_t m_pid = 0;  // the leader is reaped last, so that nobody else gets this number meanwhile
    std::uint64_t m_mark = 0;
    std::optional<int> m_status;
    phase m_phase = phase::running;
    clock::time_point m_deadline = clock::time_point::max();
    bool m_has_timed_out = false;
    unsigned m_lingers_left = 12;  // further ones, for descendants that are busy
    std::set<std::string> m_stopped_orphans;
    descriptor m_awaited;  // a pidfd of the leader, and later of any remaining process
    pipe_ends m_tie;
    descriptor m_out, m_err;
    descriptor m_ready;  // stays open, because a late writer would get SIGPIPE
    bool m_awaits_address = false;
};

/// Reads the non-blocking pipe of COVEY_READY_FD. Clears `is_awaited` once it has had a line or its end.
std::optional<std::string> read_reported_address(const descriptor& pipe, bool& is_awaited);
/// Returns an empty descriptor if the process is gone, or before Linux 5.3.
descriptor open_pidfd(pid_t pid) noexcept;

/// Waits until a descriptor is ready or the time has come.
void poll_until(std::vector<pollfd>& fds, process_group::clock::time_point until);

/// Has all in that cgroup killed when this process dies. Call it before the first process_group is made.
void guard_cgroup(const std::string& folder);

/// Returns the processes of the process_groups with these leaders, which must not have ended. Any thread may call it.
std::vector<pid_t> members_of_groups(const std::vector<pid_t>& leaders);

/// Lets the calling process outlive the process_group that it descends from, if it also calls setsid. It is safe after fork.
void clear_mark() noexcept;

/// Reaps the ended children of the main thread, which include all orphans if this is process 1. It stops at one that `is_leader`.
void reap_orphans(const std::function<bool(pid_t)>& is_leader);
/// Blocks SIGINT, SIGTERM and SIGCHLD. Call it before there are threads.
void block_stop_signals();
/// After that, on the main thread: reaps orphans until SIGINT or SIGTERM arrives, and returns which.
int wait_for_stop_signal();

}  // namespace peerd
