// What makes a metric valid. The registry applies these rules to registrations, and peerd to what members report.
#pragma once

#include <covey/core/metrics_snapshot.hpp>

#include <algorithm>
#include <cmath>
#include <string_view>

namespace covey::detail {

inline bool is_metric_name(std::string_view name) noexcept {
    const auto is_letter = [](char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_'; };
    return !name.empty() && name.size() <= 128 && is_letter(name[0]) && !name.starts_with("__") &&
           std::all_of(name.begin(), name.end(), [&](char c) { return is_letter(c) || (c >= '0' && c <= '9'); });
}

/// Returns the rule that a family breaks, or null. Ignores its samples.
inline const char* metric_fault(const metrics::family& f) noexcept {
    if (!is_metric_name(f.name)) return "a name has 1 to 128 letters, digits and underscores, and starts with neither a digit nor __";
    if (f.type > metrics::kind::histogram) return "unknown type";
    if (f.help.size() > 1024) return "the help text has more than 1024 bytes";
    if (f.bounds.size() > 64) return "a histogram has at most 64 bounds";
    for (std::size_t i = 0; i < f.bounds.size(); ++i) {
        if (!std::isfinite(f.bounds[i]) || (i != 0 && f.bounds[i] <= f.bounds[i - 1])) return "bounds must be finite and ascending";
    }
    return nullptr;
}

/// Returns the rule that sorted labels break, or null.
inline const char* metric_fault(const metrics::label_set& labels) noexcept {
    if (labels.size() > 16) return "a series has at most 16 labels";
    std::string_view previous;
    for (const auto& [name, value] : labels) {
        if (!is_metric_name(name))
            return "a label name has 1 to 128 letters, digits and underscores, and starts with neither a digit nor __";
        if (name == "peer" || name == "le") return "the labels peer and le are reserved; choose another name";
        if (name <= previous) return "a label appears twice";
        if (value.size() > 256) return "a label value has more than 256 bytes";
        previous = name;
    }
    return nullptr;
}

/// Returns the names that a family occupies in Prometheus.
inline std::vector<std::string> exported_names(const std::string& name, bool is_histogram) {
    if (!is_histogram) return {name};
    return {name, name + "_bucket", name + "_sum", name + "_count"};
}

}  // namespace covey::detail
