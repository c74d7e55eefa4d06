#pragma once

#include <covey/tune/detail/database.hpp>
#include <covey/tune/detail/provenance.hpp>
#include <covey/tune/detail/stored_versions.hpp>

#include <algorithm>

namespace covey::tune::detail {

namespace {

bool is_counted(const stored_trial& trial) noexcept {
    return trial.record.state == trial_state::complete || trial.record.state == trial_state::pruned;
}

std::string describe_metrics(const std::vector<std::string>& metrics, const std::string& rule) {
    std::string text;
    for (const std::string& each : metrics) text.append(text.empty() ? "\"" : ", \"").append(each).append("\"");
    return text + rule;
}

bool has_other_metrics(const provenance& known, const run_description& run) {
    return !known.metrics.empty() && !run.metrics.empty() && (known.metrics != run.metrics || known.rule != run.rule);
}

/// Returns what `revision::types` says about the chosen alternative, or nothing.
std::string_view description_in(std::string_view types, const parameter& chosen) {
    for (const std::string& key : {chosen.name, chosen.text()}) {
        std::string quoted = "\"";
        for (const char c : key) quoted.append(c == '"' || c == '\\' || c == '\n' ? "\\" : "").push_back(c == '\n' ? 'n' : c);
        const std::size_t at = types.find(quoted.append("\": {"));
        if (at == std::string_view::npos) return {};
        types.remove_prefix(at + quoted.size());
    }
    return types.substr(0, types.find("\"}"));
}

/// Returns a choice of the trial whose Python value differs from that in the latest run that had it, or null.
const parameter* find_changed_choice(const trial_record& trial, const provenance& history, const revision& present) {
    for (const parameter& each : trial.parameters) {
        const std::string_view now = description_in(present.types, each);
        for (auto earlier = history.revisions.rbegin(); !now.empty() && earlier != history.revisions.rend(); ++earlier) {
            const std::string_view before = description_in(earlier->types, each);
            if (before.empty()) continue;
            if (before != now && !is_hash_of_format_1(earlier->command)) return &each;
            break;
        }
    }
    return nullptr;
}

bool has_more_time(const trial_record& failed, const options& how) {
    constexpr double margin = 1.05;  // the clocks of a trial and of its timeout do not start together
    return failed.error == timeout_error_text && failed.seconds > 0 &&
           std::chrono::duration<double>(how.timeout).count() > margin * failed.seconds;
}

void add_revision(stored_study& contents, const run_description& run) {
    provenance& known = contents.history;
    std::vector<revision>& versions = known.revisions;
    for (const stored_trial& each : contents.trials) {
        if (!is_finished(each.record.state)) known.revision_of.erase(each.record.number);
        if (is_finished(each.record.state) && !versions.empty()) known.revision_of.try_emplace(each.record.number, versions.size() - 1);
    }
    for (revision& each : versions) {
        if (run.accepts_metrics) each = revision{each.command, each.types};
    }
    if (versions.empty() || versions.back() != run.version) versions.push_back(run.version);
    for (const std::string& each : run.folders) std::erase(known.folders, each);
    known.folders.insert(known.folders.begin(), run.folders.begin(), run.folders.end());
    known.metrics = run.metrics;
    known.rule = run.rule;
}

}  // namespace

const std::vector<std::string>& metrics_of_trial(const provenance& history, std::size_t trial) {
    if (history.revisions.empty()) return history.metrics;
    const auto own = history.revision_of.find(trial);
    const revision& found = own != history.revision_of.end() ? history.revisions.at(own->second) : history.revisions.back();
    return found.metrics.empty() ? history.metrics : found.metrics;
}

std::vector<std::string> objective_names(const provenance& history, std::size_t count) {
    std::vector<std::string> names = history.metrics;
    while (names.size() < count) names.push_back(names.empty() ? "value" : "value_" + std::to_string(names.size()));
    return names;
}

std::string explain_refusal(const stored_study& found, const options& how, const run_description& run) {
    const provenance& known = found.history;
    const job_start &before = known.started_by, &now = run.started_by;
    const bool is_restart = !now.job.empty() && now.job == before.job && now.token != before.token;
    if (!found.trials.empty() && !how.resume && !is_restart) {
        return "already exists. To continue it with its earlier results, set `resume` (covey-tune: --resume). If the code or the data has "
               "changed, name another file";
    }
    if (std::none_of(found.trials.begin(), found.trials.end(), is_counted)) return {};
    if (has_other_metrics(known, run) && !run.accepts_metrics) {
        return "has values of " + describe_metrics(known.metrics, known.rule) + ", but this run asks for " +
               describe_metrics(run.metrics, run.rule) +
               ". Name another file, or if they mean the same, set `same_metrics` (covey-tune: --same-metrics)";
    }
    if (how.accept_changes || run.accepts_metrics) return {};
    const std::string remedy =
        ". Name another file, or if its earlier results still hold, set `accept_changes` (covey-tune: --accept-changes)";
    if (!is_same_version(found.command, run.version.command)) return "was run with another command, script or function" + remedy;
    for (const stored_trial& each : found.trials) {
        const parameter* const changed = is_counted(each) ? find_changed_choice(each.record, known, run.version) : nullptr;
        if (changed != nullptr) return "was run with another value for the choice " + changed->name + "=" + changed->text() + remedy;
    }
    return {};
}

std::vector<std::size_t> add_run(stored_study& contents, const options& how, const run_description& run) {
    const bool has_changed = !is_same_version(contents.command, run.version.command) || has_other_metrics(contents.history, run);
    const auto has_worked = [](const stored_trial& each) { return is_counted(each) || each.record.state == trial_state::paused; };
    const bool has_success = std::any_of(contents.trials.begin(), contents.trials.end(), has_worked);
    std::vector<std::size_t> changed;
    for (stored_trial& each : contents.trials) {
        trial_record& record = each.record;
        if (has_worked(each)) continue;
        const bool starts_over = has_changed || find_changed_choice(record, contents.history, run.version) != nullptr;
        if (record.state == trial_state::failed) {
            // A trial that ends the study's process must not come back in every run.
            const bool is_free =
                starts_over || has_more_time(record, how) || (!has_success && !record.error.starts_with(no_retries_prefix));
            if (!is_free && record.restarts >= how.retry_failed) continue;
            record.restarts = is_free ? 0 : record.restarts + 1;
            record.state = trial_state::waiting;
            record.error.clear();
        } else if (!starts_over) {
            continue;
        }
        if (record.checkpoint.empty()) record.reports.clear();
        changed.push_back(record.number);
    }
    if (!run.version.command.empty()) add_revision(contents, run);
    contents.command = run.version.command;
    contents.history.started_by = run.started_by;
    return changed;
}

}  // namespace covey::tune::detail
