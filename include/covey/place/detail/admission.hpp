// Limits how many calls a peer starts while earlier ones are suspended.
#pragma once

#include <covey/core/time.hpp>
#include <covey/task/context.hpp>

#include <algorithm>
#include <vector>

namespace covey::detail {

/// A call that has started cannot move to another peer. If a worker took a new call whenever one suspends, a peer would collect all calls
/// that fetch an input and then compute. So a started call holds a ticket, and there is one ticket for each worker. If a worker stays
/// idle for that reason, the calls are evidently asynchronous: their tickets are dropped and the window doubles.
/// A state machine; not thread-safe.
class admission {
public:
    static constexpr duration grace = std::chrono::milliseconds(5);         ///< how long a worker is kept free for a suspended call
    static constexpr duration fetch_grace = std::chrono::seconds(1);        ///< the same while a call fetches an object
    static constexpr duration reset_after = std::chrono::milliseconds(20);  ///< without a free worker, the window shrinks back
    static constexpr std::size_t max_window = 1024;

    explicit admission(unsigned workers) : m_workers(std::max(workers, 1u)), m_window(m_workers) { m_tickets.reserve(limit()); }

    /// A worker is free. Returns true if it may start a call; otherwise call `probe` at `probe_time()`.
    bool admit(time_point now) noexcept {
        if (m_occupied >= m_workers) return false;
        if (now - std::exchange(m_last_free, now) > reset_after) m_window = m_workers;
        const bool is_probe = std::exchange(m_is_probing, false);
        if (free_tickets() != 0) return true;
        if (m_fetches != 0 ? now - m_last_start >= fetch_grace : is_probe || now - std::max(m_last_start, m_last_fetch) >= grace) {
            m_tickets.clear();
            m_window = std::min(2 * m_window, limit());
            return true;
        }
        m_probe_time = std::min(m_probe_time, now + grace);
        return false;
    }
    time_point probe_time() const noexcept { return m_probe_time; }
    /// Returns true if a free worker should call `admit` again. Sampling like this also finds calls that each wait less than `grace`.
    bool probe(time_point now) noexcept {
        if (now < m_probe_time) return false;
        m_probe_time = never;
        m_is_probing = free_tickets() == 0;
        return true;
    }

    std::size_t free_tickets() const noexcept {
        const std::size_t free = m_window - std::min(m_window, m_tickets.size() + m_occupied);
        return m_occupied == 0 ? free : std::min(free, m_workers - std::min(m_workers, m_occupied));
    }
    /// Counts workers whose calls are suspended while they compute elsewhere. Unlike a ticket, this is never dropped.
    void occupy(int change) noexcept { m_occupied += static_cast<std::size_t>(change); }
    /// Returns a ticket, or 0 if none is free.
    std::uint32_t start(time_point now) noexcept {
        if (free_tickets() == 0) return 0;
        m_last_start = now;
        m_last_ticket = m_last_ticket % call_ancestry::max_ticket + 1;
        m_tickets.push_back(m_last_ticket);
        return m_last_ticket;
    }
    /// The call has ended, or has queued a child call. Returns false if the ticket was not held any more.
    bool release(std::uint32_t ticket) noexcept {
        if (ticket == 0) return false;
        const auto at = std::find(m_tickets.begin(), m_tickets.end(), ticket);
        if (at == m_tickets.end()) return false;
        *at = m_tickets.back();
        m_tickets.pop_back();
        return true;
    }
    void count_fetch(int change, time_point now) noexcept {
        m_fetches += change;
        if (change < 0) m_last_fetch = now;  // the call continues
    }

private:
    std::size_t limit() const noexcept { return std::max(max_window, m_workers); }

    std::size_t m_workers;
    std::size_t m_window;
    std::size_t m_occupied = 0;
    std::vector<std::uint32_t> m_tickets;
    std::uint32_t m_last_ticket = 0;
    int m_fetches = 0;
    bool m_is_probing = false;
    time_point m_last_free{};
    time_point m_last_start{};
    time_point m_last_fetch{};
    time_point m_probe_time = never;
};

}  // namespace covey::detail
