// The bookkeeping of a study: which trial runs next, what it is told, and which checkpoints are still needed.
#pragma once

#include <covey/tune/detail/messages.hpp>
#include <covey/tune/detail/pruner.hpp>
#include <covey/tune/detail/suggester.hpp>

#include <deque>
#include <set>
#include <utility>

namespace covey::tune::detail {

/// Everything that is stored about a trial.
struct stored_trial {
    trial_record record;
    measurement committed{};                ///< the step and value of `record.checkpoint`
    std::vector<double> unperturbed{};      ///< the donor's values, until the trial has trained with its own
    bool is_suspect = false;                ///< it runs in the study's process and has made no progress since it began
    std::vector<std::string> late_names{};  ///< the parameters that it asked for after a report
};

/// What has changed since the last call of `take_changes`. It must be stored atomically.
struct study_changes {
    /// Each has only its new reports, and its parameters and donors only if those have changed.
    std::vector<stored_trial> trials;
    bool has_checkpoints = false;
};

/// A state machine without I/O. Calls that name an attempt other than its trial's latest change nothing, and tell it to stop.
class study {
public:
    static constexpr std::size_t max_leaders = 5;
    static constexpr std::size_t max_failures = 3;
    static constexpr std::uint32_t max_bystander_restarts = 8;

    /// Keeps no string of `how`. The earlier trials must be numbered from 0. A command cannot end the study's process, and may be
    /// ahead of its reports, so with `runs_commands` a trial that was told to stop may still return its result.
    explicit study(const options& how, std::vector<stored_trial> earlier = {}, bool runs_commands = false);

    /// Launches a probe, a trial that waits, or a new one. Returns nothing if none can run now. Each launch needs one call of `end`.
    std::optional<attempt_id> next();
    /// Returns true if no trial is left to run.
    bool is_done();
    /// Starts no new trials from now on.
    void stop_growing() noexcept { m_limit = m_trials.size(); }
    /// Returns true for an attempt that is no trial; see `survey`.
    bool is_probe(const attempt_id& attempt) const noexcept { return m_probe && m_probe->launch == attempt.launch; }
    /// Returns true if a probe should be stopped instead of being given this value.
    bool stops_probe_at(std::string_view name) const noexcept { return m_suggester.stops_probe_at(name); }
    /// Returns false if the attempt must not run. A later epoch of the same launch counts as a restart.
    bool begin(const attempt_id& attempt, bool is_in_this_process = false);
    /// Returns the value of a parameter, which stays the same across restarts. Throws errc::bad_argument.
    std::optional<double> suggest(const attempt_id& attempt, std::string name, distribution range);
    /// Records an intermediate value and, unless the key is empty, a checkpoint. Returns false if the attempt must stop.
    bool report(const attempt_id& attempt, measurement point, const std::string& checkpoint = {});
    /// Returns the key of the state to restore, which is empty if there is none.
    std::optional<std::string> checkpoint_of(const attempt_id& attempt) const;
    void set_folder(const attempt_id& attempt, std::string folder);
    /// An attempt that was stopped may have a value, with which its trial competes.
    void end(const attempt_id& attempt, outcome how, double seconds = 0);

    /// Returns the trials that were launched and have not ended.
    const std::set<std::size_t>& active() const noexcept { return m_active; }
    bool runs_commands() const noexcept { return m_runs_commands; }
    std::size_t size() const noexcept { return m_trials.size(); }
    const trial_record& operator[](std::size_t trial) const { return m_trials[trial].record; }
    std::size_t count(trial_state state) const noexcept { return m_counts[static_cast<std::size_t>(state)]; }
    /// Returns true if a launch that has not ended has begun.
    bool has_begun(const attempt_id& attempt) const {
        return is_probe(attempt) ? m_probe->has_begun : m_trials.at(attempt.trial).epoch.has_value();
    }
    /// Returns true if any has.
    bool is_busy() const;
    /// Returns true if the trial has lost its process so often that it should not share one.
    bool should_run_alone(std::size_t trial) const { return trial < size() && m_trials[trial].record.restarts >= 2; }
    /// Return the best trials by the first objective, and the latest failed ones. @{
    const std::vector<std::size_t>& leaders() const noexcept { return m_leaders; }
    const std::deque<std::size_t>& failures() const noexcept { return m_failures; }
    /// @}
    /// Returns true if so many trials of this run have failed in the same way, and no trial has got further.
    bool fails_alike(std::uint32_t at_least) const;
    /// The same for `max_initial_failures`, if that is set.
    bool gives_up() const { return m_max_initial_failures != 0 && fails_alike(m_max_initial_failures); }
    /// Returns the lowest step at which a complete trial has ended, or 0 if none is known.
    std::int64_t earliest_end() const noexcept { return m_earliest_end.value_or(0); }
    /// Returns true if a new trial is sure to get an untried configuration.
    bool has_untried() const noexcept { return m_suggester.has_untried(); }
    /// Returns true if configurations may have been left out, because only reruns could have found them.
    bool has_missed_change() const noexcept { return m_suggester.has_missed_change(); }
    /// Returns the number of enqueued configurations that no trial has got.
    std::size_t enqueued() const noexcept { return m_enqueued.size(); }
    std::uint64_t operations() const noexcept { return m_suggester.operations(); }

    study_changes take_changes();
    /// Returns the checkpoints that have lost their last reference. They may be deleted once all changes until now are stored.
    std::vector<std::string> take_garbage() { return std::exchange(m_garbage, {}); }
    /// Keeps a checkpoint that an earlier run has left, if it is the best of its trial.
    void adopt(const std::string& checkpoint);
    bool is_referenced(const std::string& checkpoint) const { return m_references.contains(checkpoint); }

private:
    struct entry : stored_trial {
        std::uint64_t launch = 0;
        std::optional<std::uint64_t> epoch{};  // none until the launch has begun
        std::uint32_t free_restarts = 0;
        pruner::progress progress{};
        std::size_t stored_reports = 0;
        bool is_changed = false;
        bool has_new_parameters = false;
        bool is_stopping = false;  // it is pruned, unless its command finishes
        std::vector<parameter> enqueued{};
        std::string best_checkpoint{};
    };
    struct probe {
        std::uint64_t launch = 0;
        bool has_begun = false;
    };

    trial_list all() const;
    void enqueue(const configuration& values);
    bool needs_probe();
    bool can_add_trial();
    void end_probe(outcome::type how);
    /// Returns the enqueued value of a parameter, if the trial has one. Throws errc::bad_argument if the range lacks it.
    static std::optional<double> enqueued_value(const entry& trial, const std::string& name, const distribution& range);

    void replay(entry& trial);
    bool is_current(const attempt_id& attempt) const noexcept;
    void mark_changed(entry& trial);
    void set_state(entry& trial, trial_state state);
    void set_checkpoint(entry& trial, const std::string& key, measurement committed);
    void keep_if_best(entry& trial, const std::string& key);
    void release(const std::string& key);
    void discard(const std::string& key);
    /// Returns true if the commit ends the trial's generation.
    bool commit(entry& trial, measurement point, const std::string& key);
    /// Counts a restart, or fails the trial and returns false if it has none left.
    bool restart(entry& trial, const std::string& why);
    void complete(entry& trial, std::vector<double> values);
    void fail(entry& trial, std::string why);
    void finish(entry& trial, trial_state state);
    void learn_from(const trial_record& finished, bool is_this_run);
    void start_generation();
    void inherit(entry& trial, const entry& donor);

    std::size_t m_limit;
    std::uint64_t m_seed;
    std::uint32_t m_retries;
    std::uint32_t m_retry_failed;
    std::uint32_t m_max_initial_failures;
    bool m_runs_commands;
    objective_list m_objectives;
    scheduler m_scheduler;
    suggester m_suggester;
    pruner m_pruner;

    std::deque<entry> m_trials;
    std::array<std::size_t, 6> m_counts{};
    std::deque<std::size_t> m_waiting;
    std::set<std::size_t> m_active;
    std::set<std::size_t> m_paused;
    std::deque<std::vector<parameter>> m_enqueued;  // for the next new trials
    std::optional<probe> m_probe;
    std::uint32_t m_lost_probes = 0;
    bool m_has_redrawn = false;
    std::uint64_t m_launches = 0;
    std::vector<std::size_t> m_leaders;
    std::deque<std::size_t> m_failures;
    std::optional<std::int64_t> m_earliest_end;
    std::string m_first_failure;       // its signature
    std::size_t m_alike_failures = 0;  // of this run
    bool m_has_other_failure = false;
    std::size_t m_longest_failure = 0;  // in reports

    std::unordered_map<std::string, std::size_t> m_references;
    std::vector<std::string> m_garbage;
    std::vector<std::size_t> m_changed;
    bool m_has_new_checkpoints = false;
};

}  // namespace covey::tune::detail
