// Finds out how the search space has changed since the earlier runs of a study.
#pragma once

#include <covey/tune/detail/space_map.hpp>

#include <utility>

namespace covey::tune::detail {

/// Only the program knows its space, and a trial that ran into a used-up part of it would repeat a configuration. A survey therefore
/// starts probes: calls of the trial's function that get the values of an earlier trial, are stopped once they have nothing more to show,
/// and are not recorded. Unless the user has asked for reruns, a probe is only started to see a request that its trial made before any
/// report, and is stopped there. One probe runs at a time. A state machine without I/O.
class survey {
public:
    /// Added to the number of a probe's trial unless it is a rerun, so that it cannot touch the files of any trial.
    static constexpr std::size_t number_offset = 1'000'000'000;

    /// Only the survey of a grid is thorough. The others check each distinct parameter once, until they find a change.
    explicit survey(const options& how)
        : m_is_thorough(how.sample.kind == sampler::method::grid),
          m_finds_appended(how.find_appended || how.find_appended_late),
          m_finds_late(how.find_appended_late) {}

    /// Includes one more trial of an earlier run.
    void add_trial() noexcept { m_left = ++m_earlier; }
    /// Says that the space has a continuum. It is never used up then, so the search for appended parameters cannot wait for `deepen`.
    void add_continuum() noexcept { m_is_endless = true; }
    /// Says that the function has asked for a parameter after a report.
    void add_late_request() noexcept { m_asks_late = true; }
    /// Says that an earlier trial asked for this parameter after a report.
    void add_late_name(const std::string& name) { m_unreachable.insert(name); }
    /// From now on, also looks for parameters that were appended. That can depend on any value, so a probe runs for each configuration,
    /// until its first report. Returns false if it already does.
    bool deepen() noexcept { return !std::exchange(m_is_deep, true); }
    /// Returns true if a probe is needed or running.
    bool has_probe(space_map& space, const trial_list& trials);
    /// Returns the number that the running probe has as a trial.
    std::size_t probe_number() const { return m_probe.value().target.number + (m_finds_appended ? 0 : number_offset); }
    /// Returns true if the function has changed in a way that only reruns could explore.
    bool has_missed_change(const space_map& space) const noexcept {
        return !m_finds_appended && (m_has_overrun || !space.extended().empty());
    }

    /// Answers the probe. Returns true in `has_contradicted` if the question differs from that of the earlier run.
    double answer(space_map& space, const std::string& name, const distribution& range, bool& has_contradicted);
    /// Returns true if the probe should stop at its request for this parameter.
    bool stops_at(std::string_view name) const noexcept;
    /// Returns true if the probe should continue after a report. One complete trial with each sequence of names runs to its end, and
    /// all of them once that sequence has grown in a function that asks after reports.
    bool report(space_map& space);
    /// Ends the probe, and returns true if that contradicts the earlier run.
    bool end(space_map& space, bool has_returned);

private:
    struct probe {
        trial_record target;
        trial_record answered{};  // without the parameter at which it should stop
        space_map::path at{};
        bool is_over = false;
        bool has_reported = false;
    };
    /// What decides which trials need a probe.
    struct scope {
        bool is_thorough = false, checks_ends = false;
        std::size_t extended = 0;

        friend bool operator==(const scope&, const scope&) = default;
    };

    scope scope_in(const space_map& space) const noexcept;
    bool needs_probe(space_map& space, const trial_record& trial) const;
    /// Says that the probe has trained instead of making the request that its trial made.
    void note_overrun(const space_map& space, const probe& late);

    bool m_is_thorough;
    bool m_finds_appended;
    bool m_finds_late;
    bool m_asks_late = false;
    std::unordered_set<std::uint64_t> m_completed;  // the `path::names` with which a probe has returned
    std::unordered_set<std::string> m_unreachable;  // the parameters that a probe could only see by training
    bool m_has_overrun = false;
    bool m_is_deep = false;
    bool m_is_endless = false;
    std::size_t m_earlier = 0;
    std::size_t m_left = 0;        // trials that the current pass has not looked at
    std::optional<scope> m_scope;  // of the current pass
    std::optional<probe> m_probe;
};

}  // namespace covey::tune::detail
