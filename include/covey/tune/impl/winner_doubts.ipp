#pragma once

#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/winner_doubts.hpp>
#include <covey/tune/impl/errors.hpp>

#include <algorithm>
#include <cmath>

namespace covey::tune::detail {

namespace {

std::string difference_from(std::span<const parameter> space, const trial_record& winner) {
    for (const parameter& each : space) {
        const parameter* const own = winner.find(each.name);
        if (own == nullptr) return "it has no " + each.name;
        if (!value_in(*own, each.range)) return "it has " + each.name + " = " + own->text();
    }
    return !space.empty() && winner.parameters.size() > space.size() ? "it has a parameter that was removed" : "";
}

void check_winner(const trial_record& winner, const provenance& history, std::span<const parameter> space) {
    const std::string start = "the winning trial " + std::to_string(winner.number);
    if (std::any_of(winner.values.begin(), winner.values.end(), [](double value) { return std::isinf(value); }))
        warn(start + " has an infinite value; if that means a failure, report NaN instead");
    if (const std::string difference = difference_from(space, winner); !difference.empty())
        warn(start + " lies outside the present space: " + difference + "; name another study to leave it out");
    const auto own = history.revision_of.find(winner.number);
    if (own != history.revision_of.end() && history.revisions.at(own->second).command != history.revisions.back().command)
        warn(start + " comes from an earlier version of the code, data or options; name another study to leave it out");
}

void check_metrics(const results& found) {
    const std::size_t winner = found.best().number;
    const std::string own = describe_metrics_of_trial(found.history(), winner);
    for (const trial_record& each : found.trials()) {
        if (each.state != trial_state::complete) continue;
        const std::string other = describe_metrics_of_trial(found.history(), each.number);
        if (other == own) continue;
        std::string text = "the winning trial " + std::to_string(winner);
        text.append(" has values of ").append(own).append(", but is ranked with trial ").append(std::to_string(each.number));
        warn(text.append(", which has ").append(other).append("; name another study, or set `same_metrics` if they mean the same"));
        return;
    }
}

void check_tie(const results& found) {
    const trial_record& winner = found.best();
    const auto is_tied = [&winner](const trial_record& each) {
        return each.state == trial_state::complete && each.value() == winner.value() && each.parameters != winner.parameters;
    };
    const auto others = std::count_if(found.trials().begin(), found.trials().end(), is_tied);
    if (others == 0) return;
    warn("the winning trial " + std::to_string(winner.number) + " ties at " + format_number(winner.value()) + " with " +
         std::to_string(others) + (others == 1 ? " trial that has" : " trials that have") +
         " other parameters; if they should differ, check that the metric is the right one and has enough digits");
}

void check_unfinished(const results& found) {
    const direction goal = found.directions().front();
    measurement best{0, found.best().value()};
    const trial_record* owner = nullptr;
    for (const trial_record& each : found.trials()) {
        if (each.state != trial_state::pruned && each.state != trial_state::failed) continue;
        for (const measurement& point : each.reports) {
            if (!std::isfinite(point.value) || as_loss(point.value, goal) >= as_loss(best.value, goal)) continue;
            best = point;
            owner = &each;
        }
    }
    if (owner == nullptr) return;
    const std::string number = std::to_string(owner->number);
    std::string values;
    for (const parameter& each : owner->parameters) values.append(values.empty() ? " with " : ", ").append(each.name + " = " + each.text());
    warn("the " + std::string(to_string(owner->state)) + " trial " + number + values + " reported " + format_number(best.value) +
         " at step " + std::to_string(best.step) + ", which beats the winner's " + format_number(found.best().value()) +
         ", but only complete trials can win; its files are in the folder trial-" + number);
}

}  // namespace

void warn_of_doubtful_winners(const results& found, std::span<const parameter> space, bool ranks_by_best) {
    if (found.count(trial_state::complete) == 0) return;
    check_metrics(found);
    if (found.directions().size() != 1) {
        for (const trial_record& each : found.pareto_front()) check_winner(each, found.history(), space);
        return;
    }
    check_winner(found.best(), found.history(), space);
    check_tie(found);
    if (ranks_by_best) check_unfinished(found);
}

}  // namespace covey::tune::detail
