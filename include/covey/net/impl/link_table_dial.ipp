// The dialling part of a link_table: one dial an endpoint, shared by all who want it, with backoff.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/net/link_table.hpp>

#include <covey/core/random.hpp>
#include <covey/net/detail/overload.hpp>
#include <covey/net/impl/link.ipp>
#include <covey/net/impl/link_table_core.ipp>
#include <covey/util/backoff.hpp>

#include <algorithm>

namespace covey::net {

namespace detail {

/// Asio's category for system errors is not the standard's and does not compare with std::errc, but the numbers are the same.
inline bool means(const std::error_code& code, std::errc what) noexcept { return code == what || code.value() == static_cast<int>(what); }

/// What a failed dial means to a caller who wants a certain peer. If another cluster has its port, that peer is gone.
inline errc dial_failure_for(peer_id expected, errc why) noexcept {
    return expected && why == errc::wrong_cluster ? errc::unreachable : why;
}

}  // namespace detail

COVEY_INLINE void link_table::core::connect(const endpoint& where, peer_id expected, duration timeout, connected done, link_use use) {
    const target to(where, use);
    std::shared_ptr<link> live;
    errc why{};
    std::string text;
    const time_point now = m_env.now();
    {
        const std::lock_guard lock(m_mutex);
        const auto dial_under_way = m_dials.find(to);
        const auto failed = m_failures.find(where);
        const auto refuse = [&](errc code, std::string words) {
            why = code;
            text = std::move(words);
        };
        if (m_closed) {
            refuse(errc::shut_down, covey::detail::concat({"not connecting to ", to_string(where), ": this peer is shutting down"}));
        } else if ((live = usable(to, expected)) != nullptr) {
            // found
        } else if (m_waiting >= m_limits.waiting_max) {
            refuse(errc::overloaded,
                   covey::detail::concat({"not connecting to ", to_string(where), ": ", m_waiting, " callers wait already (waiting_max)"}));
        } else if (dial_under_way != m_dials.end()) {
            dial& d = dial_under_way->second;
            if (d.waiters.empty() && d.reports != 0 && d.why == errc{}) {  // the earlier reports were for nobody
                d.reports = 0;
                d.next_report = now;
            }
            d.waiters.push_back({expected, std::move(done)});
            ++m_waiting;
            return;
        } else if (failed != m_failures.end() && now < failed->second.until) {
            refuse(detail::dial_failure_for(expected, failed->second.why), failed->second.text);
        } else if (link_count() >= m_limits.links_max) {
            refuse(errc::overloaded, covey::detail::concat({"not connecting to ", to_string(where), ": there are ", m_limits.links_max,
                                                            " links already (links_max)"}));
        } else {
            add_dial(to, timeout).waiters.push_back({expected, std::move(done)});
            ++m_waiting;
        }
    }
    if (live) return done(std::move(live), {}, {});
    if (why != errc{}) return done(nullptr, make_error_code(why), std::move(text));
    start_dial(to, timeout);
}

COVEY_INLINE void link_table::core::call_back(const endpoint& where, duration timeout) {
    const target to(where, link_use::calls);
    bool has_failed = false;
    {
        const std::lock_guard lock(m_mutex);
        const auto d = m_dials.find(to);
        has_failed = d != m_dials.end() && d->second.why != errc{};
        if (m_closed || (d != m_dials.end() && !has_failed) || direct(where) != nullptr || link_count() >= m_limits.links_max) return;
        if (!has_failed) add_dial(to, timeout);
    }
    if (!has_failed) return start_dial(to, timeout);
    // Both sides were refused at the same time, and each waits for the other to connect.
    const detail::event_gate::pass pass(m_gate);
    if (pass) m_user.on_dial_unanswered({where, 1, true, false});
}

/// With the mutex held.
COVEY_INLINE link_table::core::dial& link_table::core::add_dial(const target& to, duration timeout) {
    const time_point now = m_env.now();
    dial& d = m_dials[to];
    d.begun = now;
    d.timeout = timeout;
    d.until = after(now, timeout);
    d.next_report = after(now, m_report_after);
    ++m_counts.dials;
    arm_dial_timer();
    return d;
}

/// With the mutex held.
COVEY_INLINE void link_table::core::arm_dial_timer() {
    if (m_report_after == duration{} || m_dial_timer_self || m_closed || m_dials.empty()) return;
    m_dial_timer_self = shared_from_this();
    m_env.arm(m_dial_timer, after(m_env.now(), m_report_after / 2));
}

COVEY_INLINE void link_table::core::on_dial_timer() noexcept {
    std::shared_ptr<core> self;
    std::vector<unanswered_dial> slow;
    std::vector<std::tuple<target, errc, std::string>> failed;
    {
        const std::lock_guard lock(m_mutex);
        self = std::move(m_dial_timer_self);
        const time_point now = m_env.now();
        for (auto& [to, d] : m_dials) {
            if (now < d.next_report || (d.made && d.why == errc{})) continue;
            if (d.why != errc{}) {
                d.next_report = never;
                failed.emplace_back(to, d.why, d.text);
            } else {
                d.next_report = after(now, m_report_after * (1 << std::min(d.reports, 3u)));
                slow.push_back({to.first, ++d.reports, false, !d.waiters.empty()});
            }
        }
        arm_dial_timer();
    }
    for (const auto& [to, why, text] : failed) fail_dial(to, why, text);
    const detail::event_gate::pass pass(m_gate);
    if (!pass) return;
    for (const unanswered_dial& each : slow) m_user.on_dial_unanswered(each);
}

/// With the mutex held.
COVEY_INLINE std::vector<link_table::core::waiter> link_table::core::take_bypassed(const link& l) {
    std::vector<waiter> waiters;
    if (m_report_after == duration{}) return waiters;
    for (const link_use use : {link_use::calls, link_use::membership}) {
        const auto d = m_dials.find({l.address(), use});
        if (d == m_dials.end() || d->second.made || (use == link_use::calls && l.is_for_membership())) continue;
        std::vector<waiter> others;
        for (waiter& w : d->second.waiters) (!w.expected || w.expected == l.peer() ? waiters : others).push_back(std::move(w));
        d->second.is_bypassed =
            d->second.is_bypassed || (others.size() != d->second.waiters.size() && !l.initiated_by_us()) || l.is_relayed();
        d->second.waiters = std::move(others);
    }
    m_waiting -= waiters.size();
    return waiters;
}

COVEY_INLINE void link_table::core::start_dial(const target& to, duration timeout) {
    const auto connected = [weak = weak_from_this(), to, timeout](std::unique_ptr<stream_socket> socket, std::error_code problem) {
        if (const std::shared_ptr<core> self = weak.lock()) self->on_connected(to, timeout, std::move(socket), problem);
    };
    try {
        if (to.second == link_use::calls) {
            m_env.connect_closely(to.first, timeout, connected);
        } else {
            m_env.connect(to.first, timeout, connected);
        }
    } catch (const error& e) {
        fail_dial(to, errc::unreachable, covey::detail::concat({"connecting to ", to_string(to.first), ": ", e.what()}));
    }
}

COVEY_INLINE void link_table::core::on_connected(const target& to, duration timeout, std::unique_ptr<stream_socket> socket,
                                                 std::error_code problem) {
    if (!to.first.is_loopback() && (!problem || detail::means(problem, std::errc::connection_refused))) {
        const std::lock_guard lock(m_mutex);
        if (const auto d = m_dials.find(to); d != m_dials.end())
            m_longest_round_trip = std::max<duration>(m_longest_round_trip, m_env.now() - d->second.begun);
    }
    if (problem || !socket) {
        const std::string where = to_string(to.first);
        if (detail::means(problem, std::errc::connection_refused)) {
            return fail_dial(
                to, errc::unreachable,
                covey::detail::concat({"connection refused: nothing listens on ", where, "; is the peer running, and is that its port?"}));
        }
        if (detail::means(problem, std::errc::timed_out) && (to.first.is_loopback() || detail::is_overloaded(m_env))) {
            {
                const std::lock_guard lock(m_mutex);
                if (const auto d = m_dials.find(to); d != m_dials.end()) d->second.was_slow = true;
            }
            return fail_dial(to, errc::unreachable,
                             covey::detail::concat({"no answer from ", where, " within ", detail::milliseconds(timeout),
                                                    "; is that process stopped, or this host overloaded?"}));
        }
        if (detail::means(problem, std::errc::timed_out)) {
            return fail_dial(to, errc::unreachable,
                             covey::detail::concat({"no answer from ", where, " within ", detail::milliseconds(timeout),
                                                    "; is the machine up, and does no firewall stand between?"}));
        }
        return fail_dial(to, errc::unreachable,
                         covey::detail::concat({"connecting to ", where, ": ", problem.message(), "; check the address and the network"}),
                         detail::means(problem, std::errc::host_unreachable));
    }
    std::shared_ptr<link> fresh;
    {
        const std::lock_guard lock(m_mutex);
        const auto d = m_dials.find(to);
        if (m_closed || d == m_dials.end()) return;
        // A second link could take over in the middle of a sequence of calls.
        if (m_report_after != duration{} && d->second.waiters.empty() && direct(to.first) != nullptr)
            return static_cast<void>(take_waiters(d));
        const duration left = std::max<duration>(d->second.until - m_env.now(), std::chrono::milliseconds(1));
        const duration limit = std::min(left, m_config.handshake_timeout);
        fresh = make_link(std::move(socket), true, limit, to.second);
        d->second.handshake_until = after(m_env.now(), limit);
        d->second.made = fresh;
    }
    fresh->start();
}

/// `is_hearsay`: the kernel says so, perhaps by a search for the host's Ethernet address that began before a cut was mended.
COVEY_INLINE void link_table::core::fail_dial(const target& to, errc why, const std::string& text, bool is_hearsay) {
    const detail::event_gate::pass pass(m_gate);
    if (!pass) return;  // `close` answers those who wait
    std::vector<waiter> waiters;
    duration again{};
    std::optional<unanswered_dial> report;
    std::shared_ptr<link> bypass;
    {
        const std::lock_guard lock(m_mutex);
        const auto d = m_dials.find(to);
        if (d == m_dials.end()) return;
        if (d->second.why == errc{}) ++m_counts.dial_failures;
        if (why == errc::unreachable && (d->second.once_more || (is_hearsay && !d->second.repeated))) {
            again = d->second.timeout;
            d->second.once_more = false;
            d->second.repeated = true;
            d->second.made = nullptr;
            d->second.begun = m_env.now();
            d->second.until = after(d->second.begun, again);
            d->second.why = {};
            d->second.reports = 0;
            d->second.next_report = after(m_env.now(), m_report_after);
            ++m_counts.dials;
        } else if (why == errc::unreachable && m_report_after != duration{} && d->second.why == errc{}) {
            d->second.why = why;
            d->second.text = text;
            d->second.made = nullptr;
            d->second.next_report = never;
            report = {to.first, d->second.reports + 1, true, !d->second.waiters.empty()};
        } else {
            if (d->second.is_bypassed && !d->second.was_slow) bypass = usable(to, {});
            waiters = take_waiters(d);
            // After a failed call_back a relayed link may be on its way, for which a caller should wait.
            if (!waiters.empty()) remember_failure(to.first, why, text);
        }
    }
    if (report) {
        if (m_user.on_dial_unanswered(*report) && wait_for_bypass(to)) return;
        return fail_dial(to, why, text);
    }
    if (bypass != nullptr) {
        m_env.log(log_level::warning,
                  covey::detail::concat({bypass->description(), " accepts no connection from this peer, and is reached ",
                                         bypass->is_relayed() ? "through a third peer" : "over its own connection",
                                         "; open its port for TCP and UDP, or give it --covey-advertise if it is behind NAT"}));
    }
    if (again != duration{}) return start_dial(to, again);
    for (waiter& w : waiters) w.done(nullptr, make_error_code(detail::dial_failure_for(w.expected, why)), text);
}

/// Keeps a failed dial, so that its callers can get a link that comes up another way. Returns false if no time is left for that.
/// A killed process refuses connections too, so the wait is short on a fast network, and for the membership, which detects kills.
COVEY_INLINE bool link_table::core::wait_for_bypass(const target& to) {
    constexpr int round_trips = 32;  // to ask, and for two links to a relay and a handshake through it
    constexpr int timeouts_max = 5;
    const std::lock_guard lock(m_mutex);
    const auto found = m_dials.find(to);
    if (found == m_dials.end()) return true;
    dial& d = found->second;
    const time_point now = m_env.now();
    d.next_report = d.reports == 0 ? after(now, 2 * m_report_after) : now;
    if (to.second == link_use::calls) {
        using covey::detail::times;
        const time_point latest = after(d.begun, times(timeouts_max, d.timeout));
        d.next_report = std::max(d.next_report, std::min(latest, after(now, times(round_trips, m_longest_round_trip))));
    }
    return d.next_report > now;
}

/// With the mutex held: ends a dial.
COVEY_INLINE std::vector<link_table::core::waiter> link_table::core::take_waiters(std::map<target, dial>::iterator d) {
    std::vector<waiter> waiters = std::move(d->second.waiters);
    m_waiting -= waiters.size();
    m_dials.erase(d);
    return waiters;
}

/// With the mutex held. Exponential backoff with jitter, so that peers that lost the same one do not return in step.
COVEY_INLINE void link_table::core::remember_failure(const endpoint& to, errc why, const std::string& text) {
    const time_point now = m_env.now();
    auto known = m_failures.find(to);
    if (known == m_failures.end() && m_failures.size() >= std::max<std::size_t>(m_limits.failures_max, 1)) {
        m_failures.erase(std::min_element(m_failures.begin(), m_failures.end(),
                                          [](const auto& a, const auto& b) { return a.second.until < b.second.until; }));
    }
    failure& f = m_failures[to];
    const bool in_a_row = known != m_failures.end() && now < after(f.until, covey::detail::times(4, m_limits.backoff_max));
    f.delay = in_a_row ? util::backoff{m_limits.backoff_min, m_limits.backoff_max}.after(f.delay) : duration(m_limits.backoff_min);
    const auto half = static_cast<std::uint64_t>(f.delay.count() / 2);
    random_source jitter(m_env.random());
    f.until = after(now, duration(static_cast<duration::rep>(half + jitter.below(half + 1))));
    f.why = why;
    f.text = text;
}

}  // namespace covey::net
