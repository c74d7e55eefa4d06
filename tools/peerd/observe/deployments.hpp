// The dashboard's summary of each deployment, from the metrics of covey::serve.
#pragma once

#include <covey/core/metrics_snapshot.hpp>

#include <nlohmann/json_fwd.hpp>

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace peerd {

/// Returns an empty text if the series lacks that label.
std::string label_in(const covey::metrics::sample& series, const char* name);
/// Adds the counts of a histogram, by upper bound. Those above all bounds count for the highest.
void add_buckets(std::map<double, double>& to, const covey::metrics::family& family, const covey::metrics::sample& series);
/// Returns the upper bound of the bucket that has the quantile, or 0 without observations.
double quantile_ns(const std::map<double, double>& buckets, double quantile);

class deployments {
public:
    /// Takes the metrics of the live members. Rates and latencies cover the `seconds` since the last call.
    void sample(const std::vector<const covey::metrics::snapshot*>& members, double seconds);
    /// Returns the deployments that have a controller, up to 200.
    nlohmann::json to_json() const;

private:
    struct summary {
        double instances = -1;
        double requests = 0, errors = 0;
        double batches = 0, batched_requests = 0;
        std::map<double, double> latencies;  // counts by upper bound
    };
    using by_name = std::map<std::string, summary>;

    static by_name totals_of(const covey::metrics::snapshot& process);

    std::map<std::uint64_t, by_name> m_totals;  // by process
    by_name m_recent;
    double m_seconds = 1;
};

}  // namespace peerd
