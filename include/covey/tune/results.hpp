// The results of a study.
#pragma once

#include <covey/task/task.hpp>
#include <covey/tune/detail/provenance.hpp>
#include <covey/tune/detail/state_format.hpp>
#include <covey/tune/error.hpp>
#include <covey/tune/options.hpp>
#include <covey/tune/record.hpp>

#include <memory>
#include <span>
#include <string>
#include <vector>

namespace covey::tune {

/// How much one parameter matters.
struct parameter_importance {
    std::string name;  ///< The name of the parameter.
    double share = 0;  ///< Its share of the differences between trials that the parameters explain, from 0 to 1.
};

/// All trials of a study. Serializable.
class results {
public:
    /// No trials.
    results() = default;
    /// For the library. `lease` keeps a temporary directory of checkpoints alive.
    results(std::vector<direction> directions, std::vector<trial_record> trials, std::string checkpoints = {},
            std::shared_ptr<const void> lease = {}, detail::provenance history = {}) noexcept
        : m_directions(std::move(directions)),
          m_trials(std::move(trials)),
          m_checkpoints(std::move(checkpoints)),
          m_lease(std::move(lease)),
          m_history(std::move(history)) {}

    /// Reads a study, also while it runs on this host. Blocks. Throws study_error.
    /// `folder` is that of a command's trials, if it has moved.
    static results load(const std::string& study, const std::string& folder = {});

    /// Returns the direction of each objective.
    const std::vector<direction>& directions() const noexcept { return m_directions; }
    /// Returns the name of each objective if the trials ran a command, otherwise nothing. The names are not serialized.
    const std::vector<std::string>& metrics() const noexcept { return m_history.metrics; }
    /// Returns all trials, by number.
    const std::vector<trial_record>& trials() const noexcept { return m_trials; }
    /// Returns the number of trials in a state.
    std::size_t count(trial_state state) const noexcept;
    /// Returns true if the trial has finite values of the study's metrics: it is complete, or was pruned after it had saved a model.
    bool competes(const trial_record& trial) const;
    /// Returns the trial that is best in one objective; of equal ones, the first. Throws study_error, which quotes a trial's error, if
    /// none competes.
    const trial_record& best(std::size_t objective = 0) const;
    /// Returns the competing trials that no other beats in one objective without losing in another, best first by the first objective.
    std::vector<trial_record> pareto_front() const;
    /// Returns a self-contained HTML page with plots and tables.
    std::string html() const;
    /// Returns a header and a row for each trial in the format of RFC 4180. The columns have the names of `metrics`, or else
    /// `value`, and `param_NAME`.
    std::string csv() const;
    /// Estimates which parameters decide one objective, most important first. It uses the ranks of up to 2,000 complete trials, and for
    /// the first objective also of pruned ones. The shares add up to 1, or are all 0 if the trials show nothing. Throws errc::bad_argument.
    std::vector<parameter_importance> importance(std::size_t objective = 0) const;

    /// Loads the last state that a trial committed, or for a pruned one the state with which it competes. Returns false if it has none.
    /// `state` must outlive the task. Throws errc::bad_argument if another type was committed, study_error if the checkpoint is missing,
    /// and storage::corrupt.
    template <wire::serializable State>
    task<bool> restore(const trial_record& of, State& state) const {
        if (of.state == trial_state::pruned && !of.values.empty()) return restore_best(of, state);
        return detail::load_state(detail::read_state(m_checkpoints, of.checkpoint), &state);
    }
    /// The same for the commit with the best value; of equal ones, the last. With `pbt`, only the last commit is kept.
    template <wire::serializable State>
    task<bool> restore_best(const trial_record& of, State& state) const {
        return detail::load_state(read_best_state(of), &state);
    }

    /// For the library.
    const detail::provenance& history() const noexcept { return m_history; }
    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_directions, m_trials, m_checkpoints);
    }

private:
    task<std::optional<detail::state_bytes>> read_best_state(const trial_record& of) const;

    std::vector<direction> m_directions;
    std::vector<trial_record> m_trials;
    std::string m_checkpoints;
    std::shared_ptr<const void> m_lease;
    detail::provenance m_history;
};

}  // namespace covey::tune
