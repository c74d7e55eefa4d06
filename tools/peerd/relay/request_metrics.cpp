#include <peerd/relay/request_metrics.hpp>

#include <algorithm>
#include <utility>

namespace peerd::relaying {

namespace {

constexpr std::string_view requests_series = "covey_app_requests_total";
constexpr std::string_view calls_series = "covey_app_grpc_calls_total";
constexpr std::string_view latency_series = "covey_app_request_seconds";
constexpr int max_http_status = 599, max_grpc_status = 16, unknown_grpc_status = 2;

covey::metrics::label_set status_labels(const std::string& app, int status) { return {{"app", app}, {"code", std::to_string(status)}}; }

constexpr std::string_view tokens_series = "covey_app_tokens_total";
constexpr std::string_view first_token_series = "covey_app_first_token_seconds";
constexpr std::string_view token_rate_series = "covey_app_tokens_per_second";
constexpr std::size_t max_member_name = 20;
constexpr std::uint64_t max_reported_tokens = 1'000'000'000;

bool names_generated_text(std::string_view member) {
    return member == "content" || member == "text" || member == "reasoning_content" || member == "reasoning" || member == "arguments";
}

}  // namespace

request_metrics::request_metrics(const std::string& app)
    : m_app(app), m_seconds(latency_series, "Time from a request's arrival at a gateway to the end of its response.", {{"app", app}}) {
    requests_with(200);  // so that an app without requests has a rate
}

void remove_metrics_of(const std::string& app) {
    for (const std::string_view name : {latency_series, tokens_series, first_token_series, token_rate_series})
        covey::metrics::remove(name, {{"app", app}});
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

token_metrics::token_metrics(const std::string& app)
    : tokens(tokens_series, "Tokens that an app's language model has generated.", {{"app", app}}),
      first_token_seconds(first_token_series, "Time from a request's arrival to the first token of its stream.", {{"app", app}}),
      tokens_per_second(token_rate_series, "Rate of each stream after its first token.", {{"app", app}},
                        {1, 2, 5, 10, 20, 30, 50, 75, 100, 150, 200, 500, 1000}) {}

token_meter::~token_meter() {
    if (m_last > m_first)
        m_metrics.tokens_per_second.observe(static_cast<double>(m_tokens - 1) / std::chrono::duration<double>(m_last - m_first).count());
}

void token_meter::read(std::string_view bytes, time_point now) {
    for (const char next : bytes) {
        if (next == '\n' || next == '\r') {
            m_is_in_string = m_is_escaped = m_line_has_text = false;
        } else if (m_is_in_string) {
            read_in_string(next, now);
        } else {
            read_between_strings(next);
        }
    }
    const std::uint64_t tokens = std::max({m_tokens, m_events, m_reported});
    m_metrics.tokens.add(static_cast<double>(tokens - std::exchange(m_tokens, tokens)));
}

void token_meter::read_in_string(char next, time_point now) {
    const bool was_escaped = std::exchange(m_is_escaped, !m_is_escaped && next == '\\');
    const bool is_text = std::exchange(m_value, value::other) == value::text;
    m_is_in_string = was_escaped || next != '"';
    if (!m_is_in_string) return;
    if (m_string.size() < max_member_name) m_string += next;
    if (!is_text || !m_is_stream || std::exchange(m_line_has_text, true)) return;
    m_last = now;
    if (++m_events != 1) return;
    m_first = now;
    m_metrics.first_token_seconds.observe(std::chrono::duration<double>(now - m_arrival).count());
}

void token_meter::read_between_strings(char next) {
    if (next == '"') {
        m_is_in_string = true;
        m_string.clear();
    } else if (next == ':') {
        const bool is_text = m_has_deltas ? m_string == "delta" : names_generated_text(m_string);
        m_value = m_string == (m_has_deltas ? "output_tokens" : "completion_tokens") ? value::count : is_text ? value::text : value::other;
        m_string.clear();
        if (m_value == value::count) m_reported = 0;
    } else if (m_value == value::count && next >= '0' && next <= '9') {
        m_reported = std::min((10 * m_reported) + static_cast<std::uint64_t>(next - '0'), max_reported_tokens);
    } else if (next != ' ' && next != '\t') {
        m_value = value::other;
    }
}

}  // namespace peerd::relaying
