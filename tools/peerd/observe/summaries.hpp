// The dashboard's summaries of deployments and apps, from the metrics of the members.
#pragma once

#include <covey/core/metrics_snapshot.hpp>

#include <nlohmann/json_fwd.hpp>

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <vector>

namespace peerd {

/// Of an app or a deployment.
struct request_counts {
    double requests = 0, errors = 0, grpc_errors = 0;
    double batches = 0, batched_requests = 0;
    std::map<double, double> latencies;  ///< counts by upper bound

    /// Adds what `now` has beyond `before`.
    void add_growth(const request_counts& now, request_counts before);
    /// Returns the rates of requests and errors over that time, and the quantiles of latency.
    nlohmann::json rates(double seconds) const;
};
using live_metrics = std::vector<const covey::metrics::snapshot*>;

/// Each deployment of covey::serve.
class deployments {
public:
    /// Takes the metrics of the live members. Rates and latencies cover the `seconds` since the last call.
    void sample(const live_metrics& members, double seconds);
    /// Returns the deployments that have a controller, up to 200.
    nlohmann::json to_json() const;

private:
    struct summary : request_counts {
        double instances = -1;
    };
    using by_name = std::map<std::string, summary>;

    static by_name totals_of(const covey::metrics::snapshot& process);

    std::map<std::uint64_t, by_name> m_totals;  // by process
    by_name m_recent;
    double m_seconds = 1;
};

/// The requests of each app, from the metrics of its gateways.
class app_traffic {
public:
    /// Takes the metrics of the live members, `seconds` after the last call.
    void sample(const live_metrics& members, double seconds);
    /// Returns null for an app that no gateway measures.
    nlohmann::json to_json(const std::string& app) const;

private:
    /// Rates cover the first so many samples, and the curve the second.
    static constexpr std::size_t rate_samples = 5, curve_samples = 150;

    struct counts : request_counts {
        double seconds = 0;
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

/// Each app that generates tokens, from the metrics of its gateways.
class language_models {
public:
    /// Takes the metrics of the live members. The rate of tokens covers the `seconds` since the last call.
    void sample(const live_metrics& members, double seconds);
    nlohmann::json to_json() const;

private:
    struct total {
        double sum = 0;
        double count = 0;  // of a histogram
    };
    /// The means are those of the latest sample that had streams.
    struct summary {
        double tokens_per_second = 0;
        double first_token_seconds = 0;
        double stream_tokens_per_second = 0;
    };
    using by_metric = std::map<std::string, total>;

    std::map<std::pair<std::uint64_t, std::string>, by_metric> m_totals;  // by process and app
    std::map<std::string, summary> m_apps;
};

}  // namespace peerd
