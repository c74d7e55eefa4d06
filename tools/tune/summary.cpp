#include <tune/summary.hpp>

#include <covey/tune/detail/space.hpp>

#include <nlohmann/json.hpp>

#include <cmath>
#include <filesystem>

namespace covey_tune {

namespace {

using json = nlohmann::ordered_json;
using covey::tune::trial_record;
using covey::tune::detail::format_number;

/// Shortens a path within the working directory.
std::string shown(const std::filesystem::path& path) {
    const std::string inner = path.lexically_relative(std::filesystem::current_path()).string();
    return inner.empty() || inner.starts_with("..") ? path.string() : inner;
}

std::string line_of(const json& document) { return document.dump(-1, ' ', false, json::error_handler_t::replace) + "\n"; }

/// JSON has no numbers for "nan", "inf" and "-inf".
json number_json(double value) { return std::isfinite(value) ? json(value) : json(format_number(value)); }

json value_json(const covey::tune::parameter& given) {
    if (given.range.kind == covey::tune::distribution::type::choice) return given.text();
    return covey::tune::detail::is_discrete(given.range) ? json(static_cast<std::int64_t>(given.value)) : json(given.value);
}

json trial_json(const trial_record& trial) {
    json parameters = json::object(), values = json::array(), reports = json::array();
    for (const covey::tune::parameter& each : trial.parameters) parameters[each.name] = value_json(each);
    for (const double each : trial.values) values.push_back(number_json(each));
    for (const covey::tune::measurement& each : trial.reports) reports.push_back(json::array({each.step, number_json(each.value)}));
    return {{"number", trial.number},     {"state", std::string(to_string(trial.state))},
            {"parameters", parameters},   {"values", values},
            {"reports", reports},         {"error", trial.error},
            {"restarts", trial.restarts}, {"seconds", trial.seconds},
            {"folder", trial.folder}};
}

/// A study without names has those of its CSV.
std::vector<std::string> metrics_of(const covey::tune::results& found) {
    return covey::tune::detail::objective_names(found.history(), found.directions().size());
}

std::vector<std::string> metrics_of(const covey::tune::results& found, const trial_record& trial) {
    const std::vector<std::string>& own = covey::tune::detail::metrics_of_trial(found.history(), trial.number);
    return own.empty() ? metrics_of(found) : own;
}

std::string absolute_or_empty(const std::string& path) { return path.empty() ? path : std::filesystem::absolute(path).string(); }

void add_types(json& document, const covey::tune::detail::provenance& history) {
    json types = json::array();
    for (const covey::tune::detail::revision& each : history.revisions) types.push_back(each.types);
    document["types"] = std::move(types);
    for (const auto& each : history.revision_of) document["trials"][each.first]["revision"] = each.second;
}

}  // namespace

std::string summary_text(const study_files& study, const covey::tune::results& found) {
    const trial_record& winner = found.best();
    const std::vector<std::string> metrics = metrics_of(found);
    std::string text;
    for (const trial_record& trial : winners_of(found)) {
        text.append(metrics.size() == 1 ? "best: trial " : "Pareto front: trial ").append(std::to_string(trial.number));
        for (std::size_t i = 0; i < metrics.size(); ++i)
            text.append(", ").append(metrics[i]).append(" ").append(format_number(trial.values[i]));
        text += "\n";
        for (const covey::tune::parameter& each : trial.parameters)
            text.append("  ").append(each.name).append(" = ").append(covey::tune::detail::typed_text(each)).append("\n");
        if (!trial.folder.empty()) text.append("  folder: ").append(shown(trial.folder)).append("\n");
        if (metrics.size() != 1 && study.winners.contains(trial.number))
            text.append("  checkpoint: ").append(shown(study.winners.at(trial.number).path)).append("\n");
    }
    if (metrics.size() == 1 && study.winners.contains(winner.number)) {
        const best_checkpoint& best = study.winners.at(winner.number);
        const std::string place =
            study.link.empty() ? shown(best.path) : study.link + " -> " + std::filesystem::read_symlink(study.link).string();
        text += "checkpoint: " + place + ", " + metrics.front() + " " + format_number(best.value) + "\n";
    } else if (study.has_checkpoints && metrics.size() == 1) {
        text += "checkpoint: none is known to be the best, or its host is not in this run\n";
    }
    return study.report.empty() ? text : text + "report: " + shown(std::filesystem::absolute(study.report)) + "\n";
}

std::string summary_json(const study_files& study, const covey::tune::results& found, bool has_types) {
    json trials = json::array(), front = json::array(), importance = json::object(), checkpoint;
    for (const trial_record& each : found.trials()) trials.push_back(trial_json(each));
    for (const trial_record& each : found.trials()) trials[each.number]["metrics"] = metrics_of(found, each);
    for (const trial_record& each : found.pareto_front()) front.push_back(each.number);
    for (const covey::tune::parameter_importance& each : found.importance()) importance[each.name] = each.share;
    for (const auto& each : study.winners) trials[each.first]["checkpoint"] = each.second.path;
    if (found.directions().size() == 1 && !study.winners.empty()) {
        const best_checkpoint& best = study.winners.begin()->second;
        checkpoint = {{"path", best.path}, {"value", number_json(best.value)}, {"file", best.path}};
    }
    json document{{"metrics", metrics_of(found)},
                  {"best", front.empty() ? json() : json(found.best().number)},
                  {"pareto_front", front},
                  {"checkpoint", checkpoint},
                  {"importance", importance},
                  {"report", absolute_or_empty(study.report)},
                  {"trials", trials}};
    if (has_types) add_types(document, found.history());
    return line_of(document);
}

std::string error_json(const std::string& message) { return line_of(json::object({{"error", message}})); }

}  // namespace covey_tune
