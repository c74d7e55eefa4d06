// The dashboard's summary of each deployment, from the metrics of covey::serve.
#pragma once

#include <covey/core/metrics_snapshot.hpp>

#include <nlohmann/json_fwd.hpp>

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace peerd {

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
