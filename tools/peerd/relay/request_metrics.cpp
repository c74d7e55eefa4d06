#include <peerd/relay/request_metrics.hpp>

namespace peerd::relaying {

namespace {

constexpr std::string_view requests_series = "covey_app_requests_total";
constexpr std::string_view calls_series = "covey_app_grpc_calls_total";
constexpr std::string_view latency_series = "covey_app_request_seconds";
constexpr int max_http_status = 599, max_grpc_status = 16, unknown_grpc_status = 2;

covey::metrics::label_set status_labels(const std::string& app, int status) { return {{"app", app}, {"code", std::to_string(status)}}; }

}  // namespace

request_metrics::request_metrics(const std::string& app)
    : m_app(app), m_seconds(latency_series, "Time from a request's arrival at a gateway to the end of its response.", {{"app", app}}) {
    requests_with(200);  // so that an app without requests has a rate
}

void request_metrics::remove(const std::string& app) {
    covey::metrics::remove(latency_series, {{"app", app}});
    for (int status = 0; status <= max_http_status; ++status)
        covey::metrics::remove(status <= max_grpc_status ? calls_series : requests_series, status_labels(app, status));
}

const covey::metrics::counter& request_metrics::requests_with(int status) {
    if (const auto found = m_requests.find(status); found != m_requests.end()) return found->second;
    return m_requests.try_emplace(status, requests_series, "Requests to an app, by HTTP status.", status_labels(m_app, status))
        .first->second;
}

void request_metrics::count(int status) { requests_with(status < 100 || status > max_http_status ? 502 : status).add(); }

void request_metrics::count_grpc(int status) {
    if (status < 0 || status > max_grpc_status) status = unknown_grpc_status;
    auto found = m_calls.find(status);
    if (found == m_calls.end())
        found = m_calls.try_emplace(status, calls_series, "gRPC calls to an app, by gRPC status.", status_labels(m_app, status)).first;
    found->second.add();
}

}  // namespace peerd::relaying
