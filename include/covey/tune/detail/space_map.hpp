// What the program asks for after each sequence of values, as earlier runs and this one have shown.
#pragma once

#include <covey/tune/detail/space.hpp>

#include <functional>
#include <unordered_map>
#include <unordered_set>

namespace covey::tune::detail {

/// The trials of a study, by number.
struct trial_list {
    std::size_t size = 0;
    std::function<const trial_record&(std::size_t)> at;
};

/// Covers the discrete beginning of each trial, as configuration_tree does, but is keyed by names and values. It therefore stays valid
/// when ranges or the order of parameters change. A state machine without I/O.
class space_map {
public:
    /// Hashes of a sequence of parameters.
    struct path {
        std::uint64_t values = 0;
        std::uint64_t names = 0;

        path after(const parameter& next) const;
    };
    /// What follows a path.
    struct question {
        std::string name;  ///< empty if the trial asks for nothing more
        distribution range;
        std::uint64_t identity = 0;
        std::uint64_t size = 0;     ///< 0 for a continuum
        bool is_confirmed = false;  ///< this run has seen it
    };
    /// Where the values of a trial lead in the space as it is known now.
    struct route {
        struct hop {
            const question* asked = nullptr;
            std::optional<std::uint64_t> index;  ///< none in the last hop if the trial has no such value
        };
        std::vector<hop> hops;
        path end;
        bool is_foreign = false;  ///< the trial has a value that the space does not
        bool is_leaf = false;     ///< it has exactly the values that are asked for
    };

    /// `points` is that of a grid, or 0.
    explicit space_map(std::size_t points) noexcept : m_points(points) {}

    question question_of(const std::string& name, const distribution& range) const;
    /// Records what follows a path, and returns true if that contradicts an earlier run.
    bool learn(path at, question next, bool is_this_run);
    /// Records that a trial ended there. Only a complete one proves that nothing follows. Returns as `learn`.
    bool learn_end(path at, trial_state state, bool is_this_run);
    const question* find(path at) const;
    /// Where nothing is known, it presumes that the trial's remaining parameters follow in their order.
    route route_of(const trial_record& trial);

    /// The sequences of names after which an earlier run asked for nothing more, and this run does.
    const std::unordered_set<std::uint64_t>& extended() const noexcept { return m_extended; }
    /// Returns true if this run has asked for such a parameter anywhere.
    bool has_confirmed(const question& asked) const { return m_confirmed.contains(asked.identity); }
    /// Returns true if this run has contradicted an earlier one.
    bool has_changed() const noexcept { return m_has_changed; }

private:
    std::size_t m_points;
    std::unordered_map<std::uint64_t, question> m_questions;  // by `path::values`
    std::unordered_set<std::uint64_t> m_successions;          // of `path::names` and the next name
    std::unordered_set<std::uint64_t> m_earlier_ends, m_extended;
    std::unordered_set<std::uint64_t> m_confirmed;
    bool m_has_changed = false;
};

}  // namespace covey::tune::detail
