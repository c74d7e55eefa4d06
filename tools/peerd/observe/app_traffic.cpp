#include <peerd/observe/app_traffic.hpp>

#include <peerd/observe/deployments.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <utility>

namespace peerd {

namespace {

/// UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS. The others blame the client, as HTTP's 4xx do.
bool is_grpc_server_error(std::string_view code) {
    constexpr std::string_view codes[] = {"2", "4", "12", "13", "14", "15"};
    return std::ranges::count(codes, code) != 0;
}

}  // namespace

/// Adds the process's counts by status to `m_apps`, and returns its other totals.
app_traffic::by_app app_traffic::add_totals(const covey::metrics::snapshot& process) {
    by_app all;
    for (const covey::metrics::family& family : process.families) {
        const bool is_http = family.name == "covey_app_requests_total", is_grpc = family.name == "covey_app_grpc_calls_total";
        if (!is_http && !is_grpc && family.name != "covey_app_request_seconds") continue;
        for (const covey::metrics::sample& series : family.samples) {
            const std::string app = label_in(series, "app"), code = label_in(series, "code");
            counts& sum = all[app];
            history& kept = m_apps[app];
            if (is_http) {
                sum.requests += series.value;
                if (code.starts_with('5')) sum.errors += series.value;
                if (series.value > 0) kept.statuses[code] += series.value;
            } else if (is_grpc) {
                if (is_grpc_server_error(code)) sum.grpc_errors += series.value;
                kept.grpc_statuses[code] += series.value;
            } else {
                add_buckets(sum.latencies, family, series);
            }
        }
    }
    return all;
}

void app_traffic::sample(const std::vector<const covey::metrics::snapshot*>& members, double seconds) {
    std::map<std::uint64_t, by_app> earlier = std::exchange(m_totals, {});
    for (auto& [name, app] : m_apps) {
        app.statuses.clear();
        app.grpc_statuses.clear();
    }
    by_app added;
    for (const covey::metrics::snapshot* each : members) {
        if (m_totals.contains(each->process)) continue;
        const by_app& totals = m_totals[each->process] = add_totals(*each);
        for (const auto& [name, now] : totals) {
            counts& sum = added[name];
            if (!earlier.contains(each->process)) continue;  // its totals may cover days
            sum.seconds = seconds;
            counts& before = earlier[each->process][name];
            for (const auto count : {&counts::requests, &counts::errors, &counts::grpc_errors})
                sum.*count += std::max(now.*count - before.*count, 0.0);
            for (const auto& [bound, count] : now.latencies) sum.latencies[bound] += std::max(count - before.latencies[bound], 0.0);
        }
    }
    std::erase_if(m_apps, [&added](const auto& each) { return !added.contains(each.first); });
    for (auto& [name, sum] : added) {
        if (sum.seconds <= 0) continue;
        history& app = m_apps[name];
        app.curve.push_back(sum.requests / sum.seconds);
        app.recent.push_back(std::move(sum));
        if (app.curve.size() > curve_samples) app.curve.pop_front();
        if (app.recent.size() > rate_samples) app.recent.pop_front();
    }
}

nlohmann::json app_traffic::to_json(const std::string& app) const {
    const auto found = m_apps.find(app);
    if (found == m_apps.end() || found->second.recent.empty()) return nullptr;
    counts sum;
    for (const counts& each : found->second.recent) {
        for (const auto count : {&counts::seconds, &counts::requests, &counts::errors, &counts::grpc_errors}) sum.*count += each.*count;
        for (const auto& [bound, count] : each.latencies) sum.latencies[bound] += count;
    }
    return {{"requests_per_second", sum.requests / sum.seconds},
            {"errors_per_second", sum.errors / sum.seconds},
            {"grpc_errors_per_second", sum.grpc_errors / sum.seconds},
            {"p50_ns", quantile_ns(sum.latencies, 0.5)},
            {"p99_ns", quantile_ns(sum.latencies, 0.99)},
            {"curve", found->second.curve},
            {"statuses", found->second.statuses},
            {"grpc_statuses", found->second.grpc_statuses}};
}

}  // namespace peerd
