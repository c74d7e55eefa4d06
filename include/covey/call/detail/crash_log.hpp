// The crashes that a peer has heard of, and the replacements that it expects.
#pragma once

#include <covey/call/detail/crash_report.hpp>
#include <covey/call/detail/resource_request.hpp>
#include <covey/core/function.hpp>

#include <algorithm>
#include <atomic>
#include <deque>
#include <mutex>
#include <optional>

namespace covey::detail {

/// Thread-safe.
class crash_log {
public:
    /// How long a replacement may take to join.
    static constexpr duration replacement_timeout = std::chrono::seconds(30);
    /// How long the calls on a broken link wait for the launcher's report.
    static constexpr duration report_timeout = std::chrono::seconds(2);

    struct crash {
        crash_report report;
        std::optional<member> subject;  ///< none: it was no longer a member when the report came
        time_point at{};
    };

    std::atomic<bool> has_launcher{false};    ///< it reports every worker that crashes
    std::atomic<int> suspects{0};             ///< calls that are retried alone here; what they call may crash too
    bool is_isolated = false;                 ///< this is a main peer that leaves calls to workers; set before the first call
    unique_function<void(peer_id)> on_crash;  ///< tells the membership; set before the first call

    /// The launcher's report replaces that of the process itself.
    void add(crash what) {
        const std::lock_guard lock(m_mutex);
        const auto same =
            std::find_if(m_crashes.begin(), m_crashes.end(), [&](const crash& each) { return each.report.peer == what.report.peer; });
        if (same != m_crashes.end()) {
            if (what.report.worker == 0) return;
            if (!what.subject) what.subject = same->subject;
            m_crashes.erase(same);
        }
        for (crash& earlier : m_crashes) {
            if (what.report.worker != 0 && earlier.report.worker == what.report.worker && !what.report.is_replaced)
                earlier.report.is_replaced = false;
        }
        if (m_crashes.size() == max_size) m_crashes.pop_front();
        m_crashes.push_back(std::move(what));
        m_is_empty.store(false, std::memory_order_release);
    }
    bool empty() const noexcept { return m_is_empty.load(std::memory_order_acquire); }

    std::optional<crash> find(peer_id id) const {
        if (empty()) return std::nullopt;
        const std::lock_guard lock(m_mutex);
        const auto at = std::find_if(m_crashes.begin(), m_crashes.end(), [id](const crash& each) { return each.report.peer == id; });
        return at != m_crashes.end() ? std::optional(*at) : std::nullopt;
    }

    /// Returns true if a worker that suits the request has recently been restarted, or is about to be.
    bool expects_replacement(const resource_request& request, time_point now) const {
        const std::lock_guard lock(m_mutex);
        return request.among.empty() && std::any_of(m_crashes.begin(), m_crashes.end(), [&](const crash& each) {
                   return each.report.is_replaced && now < each.at + replacement_timeout && (!each.subject || request.suits(*each.subject));
               });
    }
    /// Returns true if the last worker that crashed is not replaced.
    bool has_given_up() const {
        const std::lock_guard lock(m_mutex);
        return !m_crashes.empty() && !m_crashes.back().report.is_replaced;
    }

private:
    static constexpr std::size_t max_size = 256;

    mutable std::mutex m_mutex;
    std::deque<crash> m_crashes;  // oldest first
    std::atomic<bool> m_is_empty{true};
};

}  // namespace covey::detail
