#include <peerd/observe/deployments.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <numeric>
#include <utility>

namespace peerd {

std::string label_in(const covey::metrics::sample& series, const char* name) {
    const auto at = std::find_if(series.labels.begin(), series.labels.end(), [name](const auto& each) { return each.first == name; });
    return at != series.labels.end() ? at->second : std::string();
}

void add_buckets(std::map<double, double>& to, const covey::metrics::family& family, const covey::metrics::sample& series) {
    for (std::size_t i = 0; i < series.buckets.size() && !family.bounds.empty(); ++i)
        to[family.bounds[std::min(i, family.bounds.size() - 1)]] += static_cast<double>(series.buckets[i]);
}

double quantile_ns(const std::map<double, double>& buckets, double quantile) {
    double left = 0;
    for (const auto& [bound, count] : buckets) left += quantile * count;
    for (const auto& [bound, count] : buckets) {
        left -= count;
        if (count > 0 && left <= 0) return bound * 1e9;
    }
    return 0;
}

deployments::by_name deployments::totals_of(const covey::metrics::snapshot& process) {
    by_name all;
    for (const covey::metrics::family& family : process.families) {
        if (!family.name.starts_with("covey_serve_")) continue;
        for (const covey::metrics::sample& series : family.samples) {
            summary& sum = all[label_in(series, "deployment")];
            if (family.name == "covey_serve_instances") {
                sum.instances = series.value;
            } else if (family.name == "covey_serve_requests_total") {
                sum.requests += series.value;
                if (label_in(series, "outcome") != "ok") sum.errors += series.value;
            } else if (family.name == "covey_serve_batch_size") {
                sum.batched_requests = series.value;
                sum.batches = static_cast<double>(std::reduce(series.buckets.begin(), series.buckets.end()));
            } else if (family.name == "covey_serve_request_seconds") {
                add_buckets(sum.latencies, family, series);
            }
        }
    }
    return all;
}

void deployments::sample(const std::vector<const covey::metrics::snapshot*>& members, double seconds) {
    std::map<std::uint64_t, by_name> earlier = std::exchange(m_totals, {});
    for (const covey::metrics::snapshot* each : members) m_totals[each->process] = totals_of(*each);
    m_recent.clear();
    m_seconds = seconds;
    for (const auto& [process, totals] : m_totals) {
        for (const auto& [name, now] : totals) {
            summary& recent = m_recent[name];
            recent.instances = std::max(recent.instances, now.instances);
            if (!earlier.contains(process)) continue;  // its totals may cover days
            summary& before = earlier[process][name];
            for (const auto count : {&summary::requests, &summary::errors, &summary::batches, &summary::batched_requests})
                recent.*count += std::max(now.*count - before.*count, 0.0);
            for (const auto& [bound, count] : now.latencies) recent.latencies[bound] += std::max(count - before.latencies[bound], 0.0);
        }
    }
}

nlohmann::json deployments::to_json() const {
    constexpr std::size_t max_shown = 200;
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [name, each] : m_recent) {
        if (each.instances < 0 || all.size() == max_shown) continue;
        all.push_back({{"name", name},
                       {"instances", each.instances},
                       {"requests_per_second", each.requests / m_seconds},
                       {"errors_per_second", each.errors / m_seconds},
                       {"p50_ns", quantile_ns(each.latencies, 0.5)},
                       {"p99_ns", quantile_ns(each.latencies, 0.99)},
                       {"batch_size", each.batched_requests / std::max(each.batches, 1.0)}});
    }
    return all;
}

}  // namespace peerd
