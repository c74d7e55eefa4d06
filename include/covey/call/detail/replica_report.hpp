// The metric and the warning for copies that are on too few hosts.
#pragma once

#include <covey/call/service.hpp>
#include <covey/core/metrics.hpp>
#include <covey/core/time.hpp>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>

namespace covey::detail {

/// Returns the series of `covey_under_replicated` for "actor", "object" or "lease". Peers in one process share it.
metrics::gauge under_replicated(const char* kind);

/// Reports on one kind for one peer. Not thread-safe.
class replica_report {
public:
    /// A shorter lack of hosts, as while peers join or leave, is not logged.
    static constexpr duration grace = std::chrono::seconds(1);

    explicit replica_report(const char* kind) noexcept : m_kind(kind) {}
    replica_report(const replica_report&) = delete;
    replica_report& operator=(const replica_report&) = delete;
    ~replica_report() { clear(); }

    /// `count` of this peer's actors or objects have too few hosts, and `to_log` of those ask for a warning. Call it periodically. It
    /// warns once for each number of hosts.
    void update(call_service& calls, std::size_t count, std::size_t to_log);
    /// Removes this peer's share from the metric.
    void clear() noexcept;
    /// Returns true if it has no share. Thread-safe.
    bool is_clear() const noexcept { return m_count == 0; }

private:
    const char* m_kind;
    std::optional<metrics::gauge> m_gauge;  // registered at the first shortfall
    std::atomic<std::size_t> m_count{0};
    time_point m_since = never;
    std::uint64_t m_checked_view = 0;
    std::size_t m_logged_hosts = 0;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/replica_report.ipp>
#endif
