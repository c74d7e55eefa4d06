// The requests of each app, from the metrics of its gateways.
#pragma once

#include <covey/core/metrics_snapshot.hpp>

#include <nlohmann/json_fwd.hpp>

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <vector>

namespace peerd {

class app_traffic {
public:
    /// Takes the metrics of the live members, `seconds` after the last call.
    void sample(const std::vector<const covey::metrics::snapshot*>& members, double seconds);
    /// Returns null for an app that no gateway measures.
    nlohmann::json to_json(const std::string& app) const;

private:
    /// Rates cover the first so many samples, and the curve the second.
    static constexpr std::size_t rate_samples = 5, curve_samples = 150;

    struct counts {
        double seconds = 0;
        double requests = 0, errors = 0, grpc_errors = 0;
        std::map<double, double> latencies;  // by upper bound
    };
    struct history {
        std::deque<counts> recent;
        std::deque<double> curve;
        std::map<std::string, double> statuses, grpc_statuses;  // since the live gateways started
    };
    using by_app = std::map<std::string, counts>;

    by_app add_totals(const covey::metrics::snapshot& process);

    std::map<std::uint64_t, by_app> m_totals;  // by process
    std::map<std::string, history> m_apps;
};

}  // namespace peerd
