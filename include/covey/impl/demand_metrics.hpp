// Demand as a metric, which is how it reaches `peerd dashboard`.
#pragma once

#include <covey/call/demand.hpp>
#include <covey/call/detail/resource_request.hpp>
#include <covey/core/metrics_snapshot.hpp>

#include <algorithm>
#include <cmath>
#include <map>
#include <span>

namespace covey::detail {

inline constexpr const char* demand_metric = "covey_demand_requests";

/// Returns one series for each kind of request. `source`: replaces that of the demand, unless it is null.
inline metrics::family demand_family(std::span<const demand> all, const char* source = nullptr) {
    const auto number = [](double amount) { return decimal(static_cast<std::uint64_t>(std::llround(amount * 1000))); };
    const auto append = [](std::string& list, const std::string& name, const char* sign, const std::string& value) {
        list.append(list.empty() ? "" : ",").append(name).append(sign).append(value);
    };
    std::map<metrics::label_set, double> counts;
    for (const demand& each : all) {
        const char* const from = each.from == demand::source::call ? "call" : each.from == demand::source::actor ? "actor" : "gang";
        std::string resources, where;
        for (const auto& [name, count] : each.resources) append(resources, name, "=", std::to_string(count));
        for (const auto& [name, value] : each.labels) append(where, name, "=", value);
        for (const auto& [name, value] : each.not_labels) append(where, name, "!=", value);
        metrics::label_set labels{{"cores", number(each.cores)},
                                  {"function", each.function},
                                  {"gpus", number(each.gpus)},
                                  {"memory_mib", std::to_string(each.memory_mib)},
                                  {"resources", resources},
                                  {"source", source != nullptr ? source : from},
                                  {"where", where}};
        std::erase_if(labels, [](const auto& label) { return label.second.empty(); });
        counts[labels] += static_cast<double>(each.count);
    }
    metrics::family family{
        demand_metric, "Requests that wait for capacity; the labels give what each needs.", metrics::kind::gauge, {}, {}};
    family.samples.reserve(counts.size());
    for (const auto& [labels, count] : counts) family.samples.push_back({labels, count, {}});
    return family;
}

}  // namespace covey::detail
