#pragma once

#include <covey/tune/detail/checkpoint_choice.hpp>

#include <algorithm>
#include <cmath>
#include <set>
#include <tuple>

namespace covey::tune::detail {

namespace {

/// Returns true if some checkpoints lack a step while some steps lack a checkpoint, as when their numbers are off by one.
bool contradicts(const attempt_losses& steps, const std::set<std::int64_t>& saved, const std::set<std::int64_t>& all_saved,
                 bool has_ended) {
    const auto unvalued = std::find_if(saved.begin(), saved.end(), [&steps](std::int64_t each) { return !steps.contains(each); });
    if (unvalued == saved.end() || steps.empty() || steps.rbegin()->first == *saved.rbegin()) return false;
    const auto unsaved = std::find_if(steps.begin(), steps.end(), [&](const auto& each) { return !all_saved.contains(each.first); });
    return unsaved != steps.end() && (has_ended || *unvalued != *saved.rbegin() || std::next(unsaved) != steps.end());
}

}  // namespace

checkpoint_ranking rank_checkpoints(std::span<const attempt_losses> attempts, std::span<const found_checkpoint> found, bool has_ended) {
    std::vector<std::set<std::int64_t>> saved(attempts.size());
    std::set<std::int64_t> all_saved;
    for (const found_checkpoint& each : found) {
        if (!saved.at(each.attempt).insert(each.step).second)
            return {{}, "saved several checkpoints with the number " + std::to_string(each.step) + ". Make `checkpoints` more exact"};
        all_saved.insert(each.step);
    }
    if (contradicts(attempts.back(), saved.back(), all_saved, has_ended)) {
        return {{},
                "saved checkpoints whose numbers are not the steps that have values. Name the right `step`, or write {step+1} or {step-1} "
                "in `checkpoints`"};
    }
    checkpoint_ranking ranking;
    for (found_checkpoint each : found) {
        const attempt_losses& own = attempts[each.attempt];
        if (!own.contains(each.step)) continue;
        const auto later = attempts.subspan(each.attempt + 1);
        const auto next = std::find_if(later.begin(), later.end(), [](const attempt_losses& steps) { return !steps.empty(); });
        const bool was_continued = next != later.end() ? next->begin()->first > each.step : has_ended;
        if (!was_continued && each.step >= std::max(own.rbegin()->first, *saved[each.attempt].rbegin())) continue;
        each.loss = std::isfinite(own.at(each.step)) ? own.at(each.step) : std::nan("");
        ranking.ranked.push_back(std::move(each));
    }
    const auto rank = [](const found_checkpoint& of) { return std::tuple(std::isnan(of.loss) ? HUGE_VAL : of.loss, of.step, ~of.attempt); };
    std::sort(ranking.ranked.begin(), ranking.ranked.end(), [&rank](const auto& a, const auto& b) { return rank(a) < rank(b); });
    return ranking;
}

}  // namespace covey::tune::detail
