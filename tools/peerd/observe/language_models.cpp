#include <peerd/observe/language_models.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <numeric>
#include <utility>

namespace peerd {

void language_models::sample(const std::vector<const covey::metrics::snapshot*>& members, double seconds) {
    auto earlier = std::exchange(m_totals, {});
    std::map<std::string, by_metric> recent;
    for (const covey::metrics::snapshot* member : members) {
        for (const covey::metrics::family& family : member->families) {
            if (!family.name.starts_with("covey_app_") || family.name.find("token") == std::string::npos) continue;
            for (const covey::metrics::sample& series : family.samples) {
                if (series.labels.size() != 1) continue;
                const std::pair key(member->process, series.labels[0].second);
                const total now{series.value, static_cast<double>(std::reduce(series.buckets.begin(), series.buckets.end()))};
                m_totals[key][family.name] = now;
                // The first totals of a process may cover days, which suits a mean but not a rate.
                const total before = earlier[key].try_emplace(family.name, series.buckets.empty() ? now : total()).first->second;
                total& added = recent[key.second][family.name];
                added.sum += std::max(now.sum - before.sum, 0.0);
                added.count += std::max(now.count - before.count, 0.0);
            }
        }
    }
    std::erase_if(m_apps, [&recent](const auto& each) { return !recent.contains(each.first); });
    const auto mean = [](const total& added, double last) { return added.count > 0 ? added.sum / added.count : last; };
    for (auto& [name, added] : recent) {
        summary& app = m_apps[name];
        app.tokens_per_second = added["covey_app_tokens_total"].sum / seconds;
        app.first_token_seconds = mean(added["covey_app_first_token_seconds"], app.first_token_seconds);
        app.stream_tokens_per_second = mean(added["covey_app_tokens_per_second"], app.stream_tokens_per_second);
    }
}

nlohmann::json language_models::to_json() const {
    constexpr std::size_t max_shown = 200;
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [name, app] : m_apps) {
        if (all.size() == max_shown) break;
        all.push_back({{"name", name},
                       {"tokens_per_second", app.tokens_per_second},
                       {"first_token_ns", app.first_token_seconds * 1e9},
                       {"stream_tokens_per_second", app.stream_tokens_per_second}});
    }
    return all;
}

}  // namespace peerd
