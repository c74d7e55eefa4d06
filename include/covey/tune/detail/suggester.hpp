// Chooses parameter values by grid, at random or by TPE, without repeating a configuration.
#pragma once

#include <covey/tune/detail/configuration_tree.hpp>
#include <covey/tune/detail/survey.hpp>
#include <covey/tune/detail/tpe.hpp>

#include <optional>

namespace covey::tune::detail {

/// A state machine without I/O. Its methods take all trials, because it places them again when the space turns out to have changed.
class suggester {
public:
    explicit suggester(const options& how);

    /// Returns true if a new trial can start. If every configuration has been tried and no trial can reveal more, samplers other than the
    /// grid start another round.
    bool can_start();
    bool has_untried() const noexcept { return m_tree.has_untried(); }
    void start(std::size_t trial);
    /// Chooses the value of a parameter that the trial does not have yet, unless one is given.
    parameter suggest(const trial_list& all, std::size_t trial, std::string name, distribution range, std::optional<double> given);
    /// Says that the range or the value of a trial's parameter has changed.
    void update(std::size_t trial, const parameter& changed);
    /// Says that a waiting trial has lost its parameters.
    void forget(std::size_t trial);
    /// Says that the trial has all its parameters.
    void settle(const trial_record& trial, bool is_this_run);
    /// Learns from a finished trial.
    void finish(const trial_record& trial, bool is_this_run);
    /// Repeats the start and the suggestions of a trial of an earlier run.
    void replay(const trial_record& trial, const std::vector<std::string>& late_names);
    /// Brings the untried configurations up to date with the space.
    void refresh(const trial_list& all);

    /// Returns true if a probe must run before the next trial. See `survey` for this and the next six. @{
    bool has_probe(const trial_list& all);
    std::size_t probe_number() const { return m_survey.probe_number(); }
    bool has_missed_change() const noexcept { return m_survey.has_missed_change(m_space); }
    double answer_probe(const std::string& name, const distribution& range) { return m_survey.answer(m_space, name, range, m_is_stale); }
    bool stops_probe_at(std::string_view name) const noexcept { return m_survey.stops_at(name); }
    bool report_probe() { return m_survey.report(m_space); }
    void end_probe(bool has_returned) { m_is_stale = m_survey.end(m_space, has_returned) || m_is_stale; }
    /// @}
    /// Returns true if this run has contradicted an earlier one.
    bool has_changed() const noexcept { return m_space.has_changed(); }

    /// Returns a count of the elementary steps taken so far.
    std::uint64_t operations() const noexcept { return m_tree.operations() + (m_model ? m_model->operations() : 0); }

private:
    struct place {
        configuration_tree::position node = 0;
        space_map::path path{};
    };

    bool is_exhausted() const noexcept { return !m_tree.has_untried() && m_places.empty(); }
    void learn(std::size_t trial, const space_map::question& asked, bool is_this_run);
    void reveal(std::size_t trial, const space_map::question& asked);
    std::uint64_t open_index(configuration_tree::position at, const parameter& preferred, std::uint64_t size, random_source& random) const;
    void record(std::size_t trial, const parameter& chosen, std::uint64_t size);
    void place_again(const trial_record& trial);
    configuration_tree::position position_of(std::size_t trial) const;

    std::uint64_t m_seed;
    bool m_is_grid;
    space_map m_space;
    survey m_survey;
    configuration_tree m_tree;
    bool m_is_stale = false;                          // the tree contradicts the space
    std::unordered_map<std::size_t, place> m_places;  // of the trials that are inside the tree
    std::optional<tpe_model> m_model;
};

}  // namespace covey::tune::detail
