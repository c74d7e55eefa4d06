#pragma once

#include <covey/tune/detail/database.hpp>
#include <covey/tune/detail/provenance.hpp>

#include <algorithm>

namespace covey::tune::detail {

namespace {

bool has_counted_values(const stored_trial& trial) noexcept {
    return trial.record.state != trial_state::failed && !(trial.record.values.empty() && trial.record.reports.empty());
}

std::string describe_metrics(const std::vector<std::string>& metrics, const std::string& rule) {
    std::string text;
    for (const std::string& each : metrics) text.append(text.empty() ? "\"" : ", \"").append(each).append("\"");
    return text + rule;
}

/// Returns a warning, or nothing. The run may be right, because a metric may only have been renamed.
std::string compare_metrics(const stored_study& contents, const run_description& run) {
    const provenance& known = contents.history;
    if (known.metrics.empty() || run.metrics.empty() || (known.metrics == run.metrics && known.rule == run.rule)) return {};
    if (run.accepts_metrics || std::none_of(contents.trials.begin(), contents.trials.end(), has_counted_values)) return {};
    return "the study has values of " + describe_metrics(known.metrics, known.rule) + ", but this run asks for " +
           describe_metrics(run.metrics, run.rule) +
           ", and ranks both together; name another study, or set `same_metrics` if they mean the same";
}

}  // namespace

bool is_other_command(const std::string& a, const std::string& b) noexcept { return !a.starts_with(b) && !b.starts_with(a); }

std::string add_run(stored_study& contents, const run_description& run) {
    if (run.version.command.empty() && contents.command.empty()) return {};
    std::string other_metrics = compare_metrics(contents, run);
    provenance& known = contents.history;
    std::vector<revision>& versions = known.revisions;
    if (versions.empty() || versions.back().command != contents.command)  // no run so far, or one of an earlier release
        versions.push_back({is_other_command(contents.command, run.version.command) ? contents.command : run.version.command});

    std::size_t outdated = 0;
    for (const stored_trial& each : contents.trials) {
        const std::size_t number = each.record.number;
        if (!is_finished(each.record.state) && !has_counted_values(each)) {
            known.revision_of.erase(number);
            continue;
        }
        const std::string& own = versions[known.revision_of.try_emplace(number, versions.size() - 1).first->second].command;
        if (has_counted_values(each) && own != run.version.command) ++outdated;
    }
    if (versions.back() != run.version) versions.push_back(run.version);
    contents.command = run.version.command;
    known.folder = run.folder;
    if (!other_metrics.empty()) return other_metrics;  // the study keeps its names, so each such run warns
    known.metrics = run.metrics;
    known.rule = run.rule;
    if (outdated == 0) return {};
    return "the command, its script or its metrics have changed, or code or data that its function uses, and the earlier results of " +
           std::to_string(outdated) + (outdated == 1 ? " trial" : " trials") + " still count; name another study if they should not";
}

}  // namespace covey::tune::detail
