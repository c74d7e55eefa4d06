// Changes the steps of a partition so that it computes only some of its rows. No I/O.
#pragma once

#include <covey/data/impl/logical_plan.ipp>
#include <covey/util/assert.hpp>

namespace covey::data::detail {

/// Inserts a step before the function or pool with this id.
inline void pick_before(std::vector<segment>& segments, std::uint32_t id, pick_step how) {
    for (std::size_t i = 0; i < segments.size(); ++i) {
        std::vector<step>& steps = segments[i].steps;
        const auto at = std::ranges::find(steps, id, &step::id);
        if (at == steps.end() && (i + 1 == segments.size() || segments[i + 1].pool_id != id)) continue;
        steps.insert(at, {std::move(how), not_counted});
        return;
    }
    throw data_error("the records of the earlier run name a function that the plan lacks; write again without `resume`");
}

/// The user's code at whose input a new attempt of a stream can start, so that its earlier results need not be the same again.
struct restart_point {
    std::uint32_t id = 0;
    std::optional<std::uint64_t> step{};  ///< its index in the first segment, unless it is the first pool
};

/// Returns true if the step holds no rows back.
inline bool works_by_row(const step& one) {
    return is_any_of<function_step, filter_step, column_step, select_step, drop_step, rename_step, conform_step, explode_step>(one.what);
}

/// That is the first pool, whose input is compared by its digests, or else the first function, if its input cannot vary.
inline std::optional<restart_point> find_restart_point(const std::vector<segment>& segments) {
    COVEY_ASSERT(!segments.empty());
    if (segments.size() > 1) {
        const auto holds_nothing = [](const segment& each) { return std::ranges::all_of(each.steps, works_by_row); };
        if (!std::all_of(segments.begin() + 1, segments.end(), holds_nothing)) return std::nullopt;
        return restart_point{segments[1].pool_id};
    }
    const std::vector<step>& steps = segments[0].steps;
    const auto first = std::ranges::find_if(steps, is_function);
    const auto is_random = [](const step& each) { return draws_numbers(each.what); };
    if (first == steps.end() || std::any_of(steps.begin(), first, is_random) || !std::all_of(first, steps.end(), works_by_row))
        return std::nullopt;
    return restart_point{first->id, static_cast<std::uint64_t>(first - steps.begin())};
}

/// Returns the number of rows that the operator with this id has taken.
inline std::int64_t rows_taken(const std::vector<operator_counts>& counts, std::uint32_t id) {
    const auto found = std::ranges::find(counts, id, &operator_counts::id);
    return found == counts.end() ? 0 : found->outcomes.passed + found->outcomes.skipped;
}

}  // namespace covey::data::detail
