// Chooses parameter values by grid, at random or by TPE, without repeating a configuration.
#pragma once

#include <covey/tune/detail/configuration_tree.hpp>
#include <covey/tune/detail/tpe.hpp>

#include <optional>

namespace covey::tune::detail {

/// A state machine without I/O.
class suggester {
public:
    explicit suggester(const options& how);

    /// Returns true if a new trial can start. If every configuration has been tried and no trial can reveal more, samplers other than the
    /// grid start another round.
    bool can_start();
    bool has_untried() const noexcept { return m_tree.has_untried(); }
    void start(std::size_t trial);
    /// Chooses the value of a parameter that the trial does not have yet.
    parameter suggest(std::size_t trial, std::string name, distribution range);
    /// Says that the trial has all its parameters.
    void settle(const trial_record& trial);
    /// Learns from a finished trial.
    void finish(const trial_record& trial);
    /// Repeats the start and the suggestions of a trial of an earlier run.
    void replay(const trial_record& trial);

    /// Returns a count of the elementary steps taken so far.
    std::uint64_t operations() const noexcept { return m_tree.operations() + (m_model ? m_model->operations() : 0); }

private:
    /// Returns the number of values.
    std::uint64_t reveal(configuration_tree::position at, const parameter& next);
    std::uint64_t open_index(configuration_tree::position at, const parameter& preferred, std::uint64_t size, random_source& random) const;
    void record(std::size_t trial, const parameter& chosen, std::uint64_t size);
    configuration_tree::position position_of(std::size_t trial) const;

    std::uint64_t m_seed;
    bool m_is_grid;
    std::size_t m_points;
    configuration_tree m_tree;
    std::unordered_map<std::size_t, configuration_tree::position> m_positions;  // of the trials that are inside the tree
    std::optional<tpe_model> m_model;
};

}  // namespace covey::tune::detail
