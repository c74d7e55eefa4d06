// The dashboard's summary of each app that generates tokens, from the metrics of its gateways.
#pragma once

#include <covey/core/metrics_snapshot.hpp>

#include <nlohmann/json_fwd.hpp>

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace peerd {

class language_models {
public:
    /// Takes the metrics of the live members. The rate of tokens covers the `seconds` since the last call.
    void sample(const std::vector<const covey::metrics::snapshot*>& members, double seconds);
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
