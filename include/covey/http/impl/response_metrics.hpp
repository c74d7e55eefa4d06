// Counts a server's responses by route and status.
#pragma once

#include <covey/core/metrics.hpp>
#include <covey/http/routes.hpp>
#include <covey/util/assert.hpp>

#include <array>
#include <atomic>
#include <deque>
#include <mutex>
#include <unordered_map>

namespace covey::http::detail {

/// A series appears with its first response, and later ones take no lock. Labels never come from a request. Thread-safe.
class response_metrics {
public:
    /// The routes must outlive it.
    explicit response_metrics(const routes& table) {
        m_routes.try_emplace(nullptr);
        for (const auto& each : table.all()) m_routes.try_emplace(each.get());
    }

    /// The route is null if none has matched.
    void record(const route* matched, int status, std::optional<duration> time) {
        COVEY_ASSERT(status >= min_status && status <= max_status);
        std::atomic<const series*>& slot = m_routes.at(matched)[static_cast<std::size_t>(status - min_status)];
        const series* known = slot.load(std::memory_order_acquire);
        if (known == nullptr) {
            const std::lock_guard lock(m_mutex);
            if (slot == nullptr) slot = &m_series.emplace_back(matched, status);
            known = slot;
        }
        known->count.add();
        if (time && known->seconds) known->seconds->observe(*time);
    }

private:
    static constexpr int min_status = 200;
    static constexpr int max_status = 599;

    struct series {
        series(const route* matched, int status)
            : count("covey_http_responses_total", "HTTP responses, by route and status.",
                    {{"route", label_of(matched)}, {"status", std::to_string(status)}}) {
            if (matched == nullptr) return;
            seconds = metrics::histogram("covey_http_request_seconds", "Time from a request's first byte until its response is complete.",
                                         {{"route", label_of(matched)}});
        }
        static std::string label_of(const route* matched) { return matched != nullptr ? matched->method + " " + matched->path : "none"; }

        metrics::counter count;
        std::optional<metrics::histogram> seconds;
    };

    std::unordered_map<const route*, std::array<std::atomic<const series*>, max_status - min_status + 1>> m_routes;
    std::mutex m_mutex;
    std::deque<series> m_series;
};

}  // namespace covey::http::detail
