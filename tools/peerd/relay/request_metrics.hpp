// The rate, statuses and latency of an app's requests at this gateway, and the tokens of a language model with an OpenAI-style API.
#pragma once

#include <covey/core/metrics.hpp>

#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

namespace peerd::relaying {

/// Stops exporting all series of the app.
void remove_metrics_of(const std::string& app);

class request_metrics {
public:
    /// The status of a request whose client has left before the response.
    static constexpr int abandoned = 499;

    explicit request_metrics(const std::string& app);

    void count(int status);
    void count_grpc(int status);
    void observe(covey::duration latency) const noexcept { m_seconds.observe(latency); }

private:
    const covey::metrics::counter& requests_with(int status);

    std::string m_app;
    covey::metrics::histogram m_seconds;
    std::map<int, covey::metrics::counter> m_requests, m_calls;  // by status
};

/// The series of one app.
struct token_metrics {
    explicit token_metrics(const std::string& app);

    covey::metrics::counter tokens;
    covey::metrics::histogram first_token_seconds;
    covey::metrics::histogram tokens_per_second;
};

/// Reads one response in constant space. Each event of a stream that has generated text counts as a token, unless the response
/// reports more in `completion_tokens` or `output_tokens`.
class token_meter {
public:
    using time_point = std::chrono::steady_clock::time_point;

    /// `has_deltas`: only that member is new text, as in the Responses API, whose last events repeat all of it.
    token_meter(token_metrics metrics, bool is_stream, bool has_deltas, time_point arrival) noexcept
        : m_metrics(std::move(metrics)), m_arrival(arrival), m_is_stream(is_stream), m_has_deltas(has_deltas) {}
    /// Records the rate of a stream, also of one that was cut off.
    ~token_meter();
    token_meter(const token_meter&) = delete;
    token_meter& operator=(const token_meter&) = delete;

    /// Takes the next bytes of the body, without its chunk framing. They may be anything.
    void read(std::string_view bytes, time_point now);

private:
    enum class value : std::uint8_t { other, text, count };

    void read_in_string(char next, time_point now);
    void read_between_strings(char next);

    token_metrics m_metrics;
    time_point m_arrival, m_first{}, m_last{};
    std::string m_string;  // the beginning of the current or last one
    std::uint64_t m_events = 0;
    std::uint64_t m_reported = 0;
    std::uint64_t m_tokens = 0;  // added to the metric so far
    value m_value = value::other;
    bool m_is_stream;
    bool m_has_deltas;
    bool m_is_in_string = false;
    bool m_is_escaped = false;
    bool m_line_has_text = false;
};

}  // namespace peerd::relaying
