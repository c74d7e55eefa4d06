// Decides the course of a job that a launcher holds: when its processes start, start again and end, and its exit code. It does no I/O.
#pragma once

#include <peerd/launch/happening.hpp>
#include <peerd/launch/restart_policy.hpp>

#include <map>
#include <vector>

namespace peerd {

class job_controller {
public:
    using time = std::chrono::steady_clock::time_point;

    struct rules {
        std::string program;
        restart_rules restarts;  ///< without ranks, the limit is that of a worker, which its host applies
        unsigned peers = 1;      ///< of a job without ranks
        bool is_isolated = false;
        std::optional<std::chrono::seconds> ready_limit;  ///< for the main process to listen
        std::chrono::seconds stop_grace{};
        bool has_helpers = false;  ///< otherwise a job fails if its program leaves processes running
    };

    struct action {
        enum class type : std::uint8_t {
            say,             ///< `text`
            start,           ///< the main process, or all ranks
            start_others,    ///< the workers on other hosts; `text` is the main peer's address
            stop_spreading,  ///< no more of those are to be started
            stop,
            kill,
        };
        type kind;
        std::string text{};
    };

    explicit job_controller(rules given) : m_rules(std::move(given)) { act(action::type::start); }

    /// Returns what is to be done, in order.
    std::vector<action> take_actions() { return std::exchange(m_actions, {}); }
    /// Returns when to call `on_deadline`.
    time deadline() const noexcept { return m_deadline; }
    /// Returns the exit code once no process runs or will run.
    std::optional<int> result() const;
    std::uint32_t restarts() const noexcept { return m_restarts; }

    /// The processes with the numbers from `first` on run on these machines.
    void on_placed(std::uint32_t first, const std::vector<std::string>& machines);
    /// Takes all but output.
    void on_event(const happening& event, time now);
    /// Takes a request to end, such as SIGINT.
    void on_signal(int number, time now);
    /// `is_main_stopped`: as under a debugger.
    void on_deadline(time now, bool is_main_stopped);
    /// Ends the job for good. It does nothing if that is decided already.
    void fail(int exit_code, const std::string& why, time now);
    /// The next failure of a rank ends the job.
    void forbid_restarts() noexcept { m_rules.restarts.max_restarts = 0; }
    /// Extends the deadline, after a pause.
    void postpone(time::duration by) noexcept;

private:
    enum class phase : std::uint8_t {
        starting,  ///< the main process runs, and its address is awaited
        pausing,   ///< before ranks start again
        running,
        ending,  ///< the main process has gone, and the others notice that
        stopping,
        killing,
    };
    struct process {
        std::string machine{};  ///< empty for this one
        int pid = 0;
        bool is_running = true, has_ended = false;
    };

    void act(action::type kind, std::string text = {}) { m_actions.push_back({kind, std::move(text)}); }
    void say(std::string text) { act(action::type::say, std::move(text)); }
    bool has_ranks() const noexcept { return m_rules.restarts.has_ranks; }
    bool have_all_ended() const;
    std::string name_of(std::uint32_t number) const;
    void on_started(std::uint32_t number, int pid, time now);
    void on_failed_start(const happening& event, time now);
    void on_crash(const happening& event);
    void on_main_exit(int status, time now);
    void on_orphans(const happening& event);
    void on_end(const happening& event, time now);
    void say_lost(std::uint32_t number, const std::string& why);
    void note_trouble(start_trouble trouble, time now);
    void end_start_of_ranks(time now);
    void end_all(phase next, time now);

    rules m_rules;
    std::vector<action> m_actions;
    std::optional<int> m_exit_code;  // once it is set, nothing starts again
    std::uint32_t m_restarts = 0;
    std::optional<std::string> m_first_failure;

    // Of the current start.
    phase m_phase = has_ranks() ? phase::running : phase::starting;
    time m_deadline = time::max();
    std::map<std::uint32_t, process> m_processes;
    std::optional<start_trouble> m_trouble;
    bool m_has_cut_off_processes = false;
};

}  // namespace peerd
