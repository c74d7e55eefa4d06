// The tree-structured Parzen estimator (Bergstra et al., 2011), with joint kernels and a bounded history.
#pragma once

#include <covey/tune/detail/space.hpp>

#include <map>
#include <unordered_map>

namespace covey::tune::detail {

/// Proposes positions in [0, 1] that are likely under the best trials and unlikely under the others. Trials count by their values, which
/// are placed in the latest range of each parameter, and ignored while they lie outside it. A state machine without I/O.
class tpe_model {
public:
    /// The history holds the best `max_good` trials and the latest others, which bounds the cost of a proposal.
    static constexpr std::size_t max_history = 192;
    static constexpr std::size_t max_good = 25;
    static constexpr std::size_t max_liars = 64;

    tpe_model(objective_list objectives, std::size_t startup_trials) noexcept : m_objectives(objectives), m_startup(startup_trials) {}

    /// Proposes a position for a parameter of a trial, and plans those that have always accompanied it.
    double propose(std::size_t trial, std::string_view name, const distribution& range, random_source& random);
    /// Records a value of an unfinished trial. Until the trial finishes it counts as bad (the constant liar), so that others avoid it.
    void assign(std::size_t trial, const parameter& chosen);
    /// Drops the values of an unfinished trial.
    void forget(std::size_t trial) { m_pending.erase(trial); }
    /// Learns from a finished trial. Pruned trials rank behind complete ones, by how far they came, and failed trials rank last.
    void observe(const trial_record& finished);

    /// Returns the number of kernel terms and comparisons evaluated so far.
    std::uint64_t operations() const noexcept { return m_operations; }

    struct coordinate {
        std::uint64_t parameter = 0;
        double unit = 0;
        double cell = 0;  ///< the width of one value, or 0 in a continuum
        bool is_choice = false;
    };
    using point = std::vector<coordinate>;  ///< sorted by parameter

private:
    struct observation {
        std::vector<parameter> given;
        point where;
        std::vector<std::uint64_t> outside;  // the parameters that `where` lacks
        std::vector<double> losses;
        std::array<double, 3> rank{};  // lower is better: the state, then two keys that depend on it
        std::uint64_t sequence = 0;
    };
    struct pending {
        std::vector<parameter> given;
        point assigned;
        point planned;  // includes `assigned`
    };

    void use_range(std::string_view name, const distribution& range);
    void plan(std::size_t trial, std::uint64_t wanted, std::size_t uses, random_source& random);
    void drop_oldest();
    void rank_by_dominance();

    objective_list m_objectives;
    std::size_t m_startup;
    std::vector<observation> m_history;  // best first
    std::map<std::size_t, pending> m_pending;
    std::unordered_map<std::uint64_t, std::size_t> m_uses;  // finished trials per parameter
    std::unordered_map<std::uint64_t, distribution> m_ranges;
    std::uint64_t m_observed = 0;
    std::uint64_t m_operations = 0;
};

}  // namespace covey::tune::detail
