// The rate, statuses and latency of an app's requests at this gateway.
#pragma once

#include <covey/core/metrics.hpp>

#include <map>
#include <string>

namespace peerd::relaying {

class request_metrics {
public:
    /// The status of a request whose client has left before the response.
    static constexpr int abandoned = 499;

    explicit request_metrics(const std::string& app);
    static void remove(const std::string& app);

    void count(int status);
    void count_grpc(int status);
    void observe(covey::duration latency) const noexcept { m_seconds.observe(latency); }

private:
    const covey::metrics::counter& requests_with(int status);

    std::string m_app;
    covey::metrics::histogram m_seconds;
    std::map<int, covey::metrics::counter> m_requests, m_calls;  // by status
};

}  // namespace peerd::relaying
