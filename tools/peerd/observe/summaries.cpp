#include <peerd/observe/summaries.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <numeric>
#include <utility>

namespace peerd {

namespace {

/// Returns an empty text if the series lacks that label.
std::string label_in(const covey::metrics::sample& series, const char* name) {
    const auto at = std::find_if(series.labels.begin(), series.labels.end(), [name](const auto& each) { return each.first == name; });
    return at != series.labels.end() ? at->second : std::string();
}

/// Adds the counts of a histogram, by upper bound. Those above all bounds count for the highest.
void add_buckets(std::map<double, double>& to, const covey::metrics::family& family, const covey::metrics::sample& series) {
    for (std::size_t i = 0; i < series.buckets.size() && !family.bounds.empty(); ++i)
        to[family.bounds[std::min(i, family.bounds.size() - 1)]] += static_cast<double>(series.buckets[i]);
}

/// Returns the upper bound of the bucket that has the quantile, or 0 without observations.
double quantile_ns(const std::map<double, double>& buckets, double quantile) {
    double left = 0;
    for (const auto& [bound, count] : buckets) left += quantile * count;
    for (const auto& [bound, count] : buckets) {
        left -= count;
        if (count > 0 && left <= 0) return bound * 1e9;
    }
    return 0;
}

/// UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS. The others blame the client, as HTTP's 4xx do.
bool is_grpc_server_error(std::string_view code) {
    constexpr std::string_view codes[] = {"2", "4", "12", "13", "14", "15"};
    return std::ranges::count(codes, code) != 0;
}

}  // namespace

void request_counts::add_growth(const request_counts& now, request_counts before) {
    using self = request_counts;
    for (const auto count : {&self::requests, &self::errors, &self::grpc_errors, &self::batches, &self::batched_requests})
        this->*count += std::max(now.*count - before.*count, 0.0);
    for (const auto& [bound, count] : now.latencies) latencies[bound] += std::max(count - before.latencies[bound], 0.0);
}

nlohmann::json request_counts::rates(double seconds) const {
    return {{"requests_per_second", requests / seconds},
            {"errors_per_second", errors / seconds},
            {"p50_ns", quantile_ns(latencies, 0.5)},
            {"p99_ns", quantile_ns(latencies, 0.99)}};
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

void deployments::sample(const live_metrics& members, double seconds) {
    std::map<std::uint64_t, by_name> earlier = std::exchange(m_totals, {});
    for (const covey::metrics::snapshot* each : members) m_totals[each->process] = totals_of(*each);
    m_recent.clear();
    m_seconds = seconds;
    for (const auto& [process, totals] : m_totals) {
        for (const auto& [name, now] : totals) {
            summary& recent = m_recent[name];
            recent.instances = std::max(recent.instances, now.instances);
            if (!earlier.contains(process)) continue;  // its totals may cover days
            recent.add_growth(now, earlier[process][name]);
        }
    }
}

nlohmann::json deployments::to_json() const {
    constexpr std::size_t max_shown = 200;
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [name, each] : m_recent) {
        if (each.instances < 0 || all.size() == max_shown) continue;
        all.push_back(each.rates(m_seconds));
        all.back().update(
            {{"name", name}, {"instances", each.instances}, {"batch_size", each.batched_requests / std::max(each.batches, 1.0)}});
    }
    return all;
}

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

void app_traffic::sample(const live_metrics& members, double seconds) {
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
            sum.add_growth(now, earlier[each->process][name]);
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
        sum.seconds += each.seconds;
        sum.add_growth(each, {});
    }
    nlohmann::json all = sum.rates(sum.seconds);
    all.update({{"grpc_errors_per_second", sum.grpc_errors / sum.seconds},
                {"curve", found->second.curve},
                {"statuses", found->second.statuses},
                {"grpc_statuses", found->second.grpc_statuses}});
    return all;
}

void language_models::sample(const live_metrics& members, double seconds) {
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
