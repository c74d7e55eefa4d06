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

std::string folder_of(const settings& study, const trial_record& trial) { return study.folder + "/trial-" + std::to_string(trial.number); }

std::string line_of(const json& document) { return document.dump(-1, ' ', false, json::error_handler_t::replace) + "\n"; }

/// JSON has no numbers for "nan", "inf" and "-inf".
json number_json(double value) { return std::isfinite(value) ? json(value) : json(format_number(value)); }

json value_json(const covey::tune::parameter& given) {
    if (given.range.kind == covey::tune::distribution::type::choice) return given.text();
    return covey::tune::detail::is_discrete(given.range) ? json(static_cast<std::int64_t>(given.value)) : json(given.value);
}

json trial_json(const settings& study, const trial_record& trial) {
    json parameters = json::object(), values = json::array(), reports = json::array();
    for (const covey::tune::parameter& each : trial.parameters) parameters[each.name] = value_json(each);
    for (const double each : trial.values) values.push_back(number_json(each));
    for (const covey::tune::measurement& each : trial.reports) reports.push_back(json::array({each.step, number_json(each.value)}));
    return {{"number", trial.number},
            {"state", std::string(to_string(trial.state))},
            {"parameters", parameters},
            {"values", values},
            {"reports", reports},
            {"error", trial.error},
            {"restarts", trial.restarts},
            {"seconds", trial.seconds},
            {"folder", std::filesystem::absolute(folder_of(study, trial)).string()}};
}

}  // namespace

std::string summary_text(const settings& study, const covey::tune::results& found, const std::optional<best_checkpoint>& best) {
    const std::vector<std::string>& metrics = study.what.spec().metrics;
    std::string text;
    for (const trial_record& trial : metrics.size() == 1 ? std::vector{found.best()} : found.pareto_front()) {
        text.append(metrics.size() == 1 ? "best: trial " : "Pareto front: trial ").append(std::to_string(trial.number));
        for (std::size_t i = 0; i < metrics.size(); ++i)
            text.append(", ").append(metrics[i]).append(" ").append(format_number(trial.values[i]));
        text += "\n";
        for (const covey::tune::parameter& each : trial.parameters)
            text.append("  ").append(each.name).append(" = ").append(each.text()).append("\n");
        text.append("  folder: ").append(folder_of(study, trial)).append("\n");
    }
    if (best) {
        text += "checkpoint: " + best->link + " -> " + best->target + ", " + metrics.front() + " " + format_number(best->value) + "\n";
    } else if (!study.what.spec().checkpoints.empty() && metrics.size() == 1) {
        text += "checkpoint: none is known to be the best, or its host is not in this run\n";
    }
    return text + "report: " + std::string(study.how.report) + "\n";
}

std::string summary_json(const settings& study, const covey::tune::results& found, const std::optional<best_checkpoint>& best) {
    json trials = json::array(), front = json::array(), importance = json::object(), checkpoint;
    for (const trial_record& each : found.trials()) trials.push_back(trial_json(study, each));
    for (const trial_record& each : found.pareto_front()) front.push_back(each.number);
    for (const covey::tune::parameter_importance& each : found.importance()) importance[each.name] = each.share;
    if (best) checkpoint = {{"path", std::filesystem::absolute(best->link).string()}, {"value", number_json(best->value)}};
    return line_of({{"metrics", study.what.spec().metrics},
                    {"best", found.best().number},
                    {"pareto_front", front},
                    {"checkpoint", checkpoint},
                    {"importance", importance},
                    {"report", std::filesystem::absolute(std::string(study.how.report)).string()},
                    {"trials", trials}});
}

std::string error_json(const std::string& message) { return line_of(json::object({{"error", message}})); }

}  // namespace covey_tune
