#include <peerd/observe/durable_steps.hpp>

#include <peerd/storage/journals.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>

namespace peerd {

nlohmann::json steps_json(const covey::durable::detail::table& journal) {
    constexpr std::size_t max_steps_shown = 200, max_detail_bytes = 1000;
    const std::vector<recorded_step> steps = steps_in(journal);
    nlohmann::json all = nlohmann::json::array();
    for (const std::string_view state : {"failed", "sleeping", "recorded", "done"}) {
        for (const recorded_step& each : steps) {
            if (all.size() == max_steps_shown) break;
            const step_summary summary = summarize(each);
            if (summary.state == state)
                all.push_back({{"name", std::string(each.name)},
                               {"kind", summary.kind},
                               {"state", summary.state},
                               {"detail", summary.detail.substr(0, max_detail_bytes)}});
        }
    }
    return {{"steps", std::move(all)}, {"step_count", steps.size()}};
}

void add_unrecorded_failures(nlohmann::json& job) {
    constexpr std::string_view before = "the step \"", after = "\" failed in attempt ", of_map = " of ";
    // A job that goes on or has succeeded may have passed the step since, which its list need not show.
    if (job.value("outcome", nlohmann::json()) != "failed" || !job.contains("steps") || !job.contains("log")) return;
    const nlohmann::json& log = job["log"];
    nlohmann::json& steps = job["steps"];
    for (auto line = log.rbegin(); line != log.rend(); ++line) {
        const auto& text = line->at("text").get_ref<const std::string&>();
        const std::size_t begin = text.find(before), end = text.find(after, begin);
        if (end == std::string::npos || end < begin + before.size()) continue;
        const std::string name = text.substr(begin + before.size(), end - begin - before.size());
        const bool is_map = std::string_view(text).substr(0, begin).ends_with(of_map);
        const auto known =
            std::find_if(steps.begin(), steps.end(), [&name](const nlohmann::json& each) { return each.at("name") == name; });
        if (known == steps.end()) {
            job["step_count"] = job.value("step_count", std::size_t{0}) + 1;
        } else if (known->at("state") == "recorded") {
            steps.erase(known);
        } else {
            return;
        }
        const std::size_t start = is_map ? std::min(text.rfind("input ", begin), begin) : begin;
        nlohmann::json failed{{"name", name}, {"kind", is_map ? "map" : "step"}, {"state", "failed"}, {"detail", text.substr(start)}};
        steps.insert(steps.begin(), std::move(failed));
        return;
    }
}

}  // namespace peerd
