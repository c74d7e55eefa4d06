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

/// Returns the trial's revision if that has its own metrics.
const revision* revision_with_metrics(const provenance& history, std::size_t trial) {
    if (history.revisions.empty()) return nullptr;
    const auto own = history.revision_of.find(trial);
    const revision& found = own != history.revision_of.end() ? history.revisions.at(own->second) : history.revisions.back();
    return found.metrics.empty() ? nullptr : &found;
}

}  // namespace

bool is_other_command(const std::string& a, const std::string& b) noexcept { return !a.starts_with(b) && !b.starts_with(a); }

bool is_same_version(const std::string& stored, const std::string& present) {
    return stored == present || present.starts_with(stored + "+");
}

const std::vector<std::string>& metrics_of_trial(const provenance& history, std::size_t trial) {
    const revision* const own = revision_with_metrics(history, trial);
    return own != nullptr ? own->metrics : history.metrics;
}

std::string describe_metrics_of_trial(const provenance& history, std::size_t trial) {
    const revision* const own = revision_with_metrics(history, trial);
    return own != nullptr ? describe_metrics(own->metrics, own->rule) : describe_metrics(history.metrics, history.rule);
}

std::string add_run(stored_study& contents, const run_description& run) {
    if (run.version.command.empty() && contents.command.empty()) return {};
    std::string other_metrics = compare_metrics(contents, run);
    provenance& known = contents.history;
    std::vector<revision>& versions = known.revisions;
    if (versions.empty() || versions.back().command != contents.command)  // no run so far, or one of an earlier release
        versions.push_back({is_other_command(contents.command, run.version.command) ? contents.command : run.version.command});
    const bool renames = other_metrics.empty() && (run.accepts_metrics || known.metrics != run.metrics || known.rule != run.rule);
    for (revision& each : versions) {
        if (is_same_version(each.command, run.version.command)) each.command = run.version.command;
        if (renames) each = revision{each.command, each.types};
    }
    revision present = run.version;
    if (!other_metrics.empty()) present = revision{run.version.command, run.version.types, run.metrics, run.rule};

    std::size_t outdated = 0;
    for (const stored_trial& each : contents.trials) {
        const std::size_t number = each.record.number;
        if (!is_finished(each.record.state) && !has_counted_values(each)) {
            known.revision_of.erase(number);
            continue;
        }
        const revision& own = versions[known.revision_of.try_emplace(number, versions.size() - 1).first->second];
        if (has_counted_values(each) && own.command != present.command) ++outdated;
        const bool has_present_metrics = own.metrics == present.metrics && own.rule == present.rule;
        if (!is_finished(each.record.state) && !has_present_metrics) known.revision_of.erase(number);  // this run gives it its result
    }
    if (versions.back() != present) versions.push_back(std::move(present));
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
