#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/tell.hpp>
#include <covey/place/detail/work_calls.hpp>
#include <covey/place/detail/work_stealer.hpp>
#include <covey/place/placement.hpp>

namespace covey::detail {

COVEY_INLINE work_stealer::work_stealer(call_service& calls, pending_queue& queue, work_pusher& pusher)
    : m_calls(calls),
      m_queue(queue),
      m_pusher(pusher),
      m_finder(calls.self(), calls.env().concurrency()),
      m_timer(calls.services().add_maintenance([this] { maintain(); })) {}

// ---- as the peer with calls

/// Returns how many members one sweep notifies. Each needs a link, so in a large mesh a few calls rely on the lifelines, and reach other
/// members slowly. Otherwise every peer with a share of a map would connect to every other.
inline std::size_t sweep_size(std::size_t others, std::size_t calls, duration longest_wait) noexcept {
    constexpr std::size_t max_size = 16;
    if (others <= place::work_finder::many || calls >= others) return std::min(max_size, others);
    return longest_wait >= std::chrono::seconds(1) ? 1 : 0;
}

COVEY_INLINE place::answer work_stealer::serve(peer_id thief, steal_request request) {
    // Any authenticated peer may ask, but only an eligible member gets the arguments of calls.
    place::answer reply;
    if (request.group != 0) {
        const auto group = m_queue.inspect([&request](const fair_queue&, const group_queue& groups) { return groups.find(request.group); });
        const std::shared_ptr<const mesh::view> view = m_calls.members();
        const member* const m = view->find(thief);
        if (group == nullptr || m == nullptr || !call_service::is_in_reach(*m, group->request.among) || !group->request.suits(*m))
            return reply;
    } else {
        const std::lock_guard lock(m_mutex);
        refresh_members();
        if (!m_finder.is_other(thief)) return reply;
    }
    // A call that waits for a slot of the link could not go to another peer.
    const auto slots = static_cast<std::uint32_t>(m_calls.slots_to(thief));
    request.ready = std::min(request.ready, slots);
    request.prefetch = std::min(request.prefetch, slots - request.ready);
    const pending_queue::steal_result stolen = m_pusher.serve(thief, request);
    reply.given = static_cast<std::uint32_t>(stolen.calls);
    reply.job = stolen.job;
    reply.has_more = stolen.has_more;
    if (request.group != 0) return reply;

    const std::lock_guard lock(m_mutex);
    reply.stands = m_finder.on_question(thief, stolen.calls, request.job);
    reply.lead = m_finder.lead();
    const std::uint64_t job = m_queue.inspect([](const fair_queue& calls, const group_queue&) { return calls.only_job(); });
    if (m_finder.has_listeners(job)) m_queue.await_backlog();
    if (stolen.calls != 0) m_queue.await_free_worker();  // the stolen calls may have children to steal back
    return reply;
}

COVEY_INLINE void work_stealer::announce(bool sweeps) noexcept {
    try {
        std::array<std::pair<std::uint64_t, std::size_t>, job_shares::jobs_max> counts;
        std::size_t jobs = 0, queued = 0;
        time_point oldest = never;
        const std::uint64_t only_job = m_queue.inspect([&](const fair_queue& calls, const group_queue&) {
            calls.for_each_list([&](std::uint64_t job, const call_list& list) {
                if (jobs == 0 || counts[jobs - 1].first != job) counts[jobs++].first = job;
                counts[jobs - 1].second += list.size;
                queued += list.size;
                if (list.oldest != nullptr) oldest = std::min(oldest, list.oldest->queued_at);
            });
            return calls.only_job();
        });
        const std::lock_guard lock(m_mutex);
        refresh_members();
        bool has_listeners = m_finder.has_listeners(only_job);
        for (const auto& [job, count] : std::span(counts).first(jobs)) {
            send_all(m_finder.on_backlog(count, job));
            has_listeners = has_listeners || m_finder.has_listeners(job);
        }
        if (has_listeners) m_queue.await_backlog();
        const std::size_t swept = sweeps && queued != 0 ? sweep_size(m_finder.other_count(), queued, m_calls.env().now() - oldest) : 0;
        const auto notify = [&](peer_id to) {
            if (std::find(m_announcing.begin(), m_announcing.end(), to) != m_announcing.end()) return;
            send_all({{to, {m_calls.self(), 1, counts[m_calls.env().random() % jobs].first}}});
        };
        for (std::size_t i = 0; i < swept; ++i) notify(*m_finder.next_in_turn());
        if (!sweeps || queued == 0 || swept == m_finder.other_count()) return;
        for (const peer_id each : m_pusher.avoided_peers(std::max<std::size_t>(2 * queued, 16))) {
            if (m_finder.is_other(each)) notify(each);
        }
    } catch (const std::bad_alloc&) {
        m_queue.await_backlog();
    }
}

COVEY_INLINE void work_stealer::send_all(const std::vector<place::work_finder::message>& messages) {
    for (const place::work_finder::message& each : messages) {
        m_announcing.reserve(m_announcing.size() + 1);
        m_calls.services().spawn_control(send(each));
        m_announcing.push_back(each.to);
        m_announcements.fetch_add(1, std::memory_order_relaxed);
    }
}

COVEY_INLINE task<void> work_stealer::send(place::work_finder::message message) {
    try {
        // Not covey::tell, for which the end of every job would poll its peers.
        const auto& what = message.what;
        co_await start_remote<told_call>(on(message.to), control_fn<announce_calls>(), what.where, what.threads, what.job);
    } catch (const std::exception&) {
        // A later sweep reaches that peer if it is alive.
    }
    const std::lock_guard lock(m_mutex);
    m_announcing.erase(std::find(m_announcing.begin(), m_announcing.end(), message.to));
}

// ---- as the thief

COVEY_INLINE void work_stealer::on_announcement(peer_id from, place::work_finder::notice what) {
    {
        const std::lock_guard lock(m_mutex);
        refresh_members();
        send_all(m_finder.on_notice(from, what));
    }
    m_queue.await_turn(what.job, m_calls.env().now());
    m_queue.await_free_worker();
}

COVEY_INLINE bool work_stealer::on_arrival(const pending_call& call) noexcept {
    m_taken.fetch_add(1, std::memory_order_relaxed);
    if (!call.push) return true;
    const std::lock_guard lock(m_mutex);
    if (m_is_leaving || m_calls.records().leaves.load(std::memory_order_relaxed)) return false;
    return m_current == 0 || !m_queue.inspect([](const fair_queue& calls, const group_queue&) { return calls.has_several_jobs(); });
}

COVEY_INLINE void work_stealer::search(std::uint64_t job, bool is_prefetch) noexcept {
    const std::lock_guard lock(m_mutex);
    if (m_calls.is_closed() || m_is_leaving || m_finder.takes_none()) return m_queue.end_turn();
    if (is_prefetch && (m_current != 0 || !m_finder.lead())) return;
    try {
        if (m_current != 0) {
            const bool is_covered = job == m_finder.wanted_job() && !m_is_prefetching;
            if (!is_covered && std::find(m_deferred.begin(), m_deferred.end(), job) == m_deferred.end()) m_deferred.push_back(job);
            return;
        }
        refresh_members();
    } catch (const std::bad_alloc&) {
        return;  // the next announcement starts another search
    }
    const std::uint64_t first =
        job != fair_queue::any_job ? job : m_queue.inspect([](fair_queue& calls, const group_queue&) { return calls.next_job(); });
    m_finder.begin_search(place::work_finder::short_time, job, first);  // the queue decides the batch size
    m_is_prefetching = is_prefetch;
    ask_next();
}

COVEY_INLINE void work_stealer::ask_next() noexcept {
    try {
        const std::optional<peer_id> victim = m_is_leaving ? std::nullopt : m_finder.next(m_calls.env().random());
        if (!victim) return end_search();
        m_current = ++m_last_number;
        const duration patience = place::placement::patience + 2 * m_calls.round_trip_to(*victim);
        m_ask_next_at = m_calls.env().now() + patience;
        m_calls.services().spawn_control(ask(*victim, m_finder.wanted_job(), m_current, m_is_prefetching));
        m_timer.schedule(patience);
    } catch (const std::bad_alloc&) {
        end_search();
    }
}

COVEY_INLINE void work_stealer::end_search() noexcept {
    m_current = 0;
    for (const std::uint64_t job : m_deferred) {
        if (job == fair_queue::any_job) {
            m_queue.await_free_worker();
        } else {
            m_queue.await_turn(job);
        }
    }
    m_deferred.clear();
    m_queue.end_turn();
}

COVEY_INLINE task<place::answer> work_stealer::steal_from(peer_id victim, steal_request request) {
    constexpr duration max_hold = std::chrono::seconds(1);  // an invitation holds resources meanwhile
    const call_options options = on(victim, {.deadline = request.group != 0 ? max_hold : duration::zero()});
    m_requests.fetch_add(1, std::memory_order_relaxed);
    m_in_flight.fetch_add(1, std::memory_order_relaxed);
    place::answer reply;
    try {
        reply = co_await remote(options, control_fn<steal_calls>(), request);
    } catch (...) {
        m_in_flight.fetch_sub(1, std::memory_order_relaxed);
        throw;
    }
    m_in_flight.fetch_sub(1, std::memory_order_relaxed);
    if (reply.given != 0) m_queue.set_round_trip(m_calls.round_trip_to(victim));
    co_return reply;
}

COVEY_INLINE task<void> work_stealer::ask(peer_id victim, std::uint64_t job, std::uint64_t number, bool is_prefetch) {
    steal_request request = m_queue.capacity();
    request.job = job;
    if (is_prefetch) {
        request.prefetch = std::max(request.prefetch, 1u);
    } else {
        request.ready = std::max(request.ready, 1u);
    }
    std::optional<place::answer> reply;
    try {
        reply = co_await steal_from(victim, request);
    } catch (const std::exception&) {
        // The search continues with another peer.
    }

    std::unique_lock lock(m_mutex);
    const bool is_current = m_current == number;
    if (!reply || reply->given == 0) {
        if (reply) {
            m_finder.on_answer(victim, 0, reply->stands, reply->lead, reply->job, job);
            // It may have calls that cannot be prefetched.
            if (is_prefetch && reply->has_more) m_finder.on_notice(victim, {victim, 0, job});
        } else {
            m_finder.on_silence(victim);
        }
        if (is_current && is_prefetch) end_search();
        if (is_current && !is_prefetch) ask_next();
        co_return;
    }
    // A full batch makes the victim the first peer to be asked next time.
    m_finder.on_answer(victim, m_finder.appetite(), reply->stands, reply->lead, reply->job, job);
    const std::uint64_t first = m_finder.first_job();
    if (m_current != 0 && (is_current || m_finder.wanted_job() == job)) end_search();
    lock.unlock();
    if (is_current && first != fair_queue::any_job && first != reply->job) search(first);  // another job was due
    m_queue.await_turn(reply->job, m_calls.env().now());
    m_queue.await_free_worker();
}

// ---- life cycle

COVEY_INLINE void work_stealer::begin() {
    const std::lock_guard lock(m_mutex);
    if (m_calls.members()->members.front().threads() == 0) return m_finder.take_none();
    m_startup_checks = 4;
    m_next_check = m_calls.env().now() + place::placement::look_interval;
    m_timer.schedule(place::placement::look_interval);
}

COVEY_INLINE void work_stealer::maintain() {
    constexpr std::size_t max_searched_at_start = 16;
    const std::lock_guard lock(m_mutex);
    const time_point now = m_calls.env().now();
    if (m_current != 0 && m_ask_next_at <= now) {
        if (m_is_prefetching) {
            m_finder.on_silence(m_finder.lead());  // no more prefetching until it replies
            end_search();
        } else {
            ask_next();
        }
    }
    if (m_next_check <= now) {
        const std::shared_ptr<const mesh::view> view = m_calls.members();
        const auto busy = std::find_if(view->members.begin() + 1, view->members.end(), [](const member& m) { return m.load().cores != 0; });
        const bool is_any_busy = busy != view->members.end();
        if (is_any_busy && view->members.size() <= max_searched_at_start) {
            m_queue.await_free_worker();
        } else if (is_any_busy && !m_is_leaving) {
            // One request instead of a search, which would open a link to every lifeline. Other peers with calls announce them.
            const auto is_main = [](const member& m) { return m.role() == member_role::main && call_service::is_in_reach(m, {}); };
            const auto main = std::find_if(view->members.begin() + 1, view->members.end(), is_main);
            const member& victim = main != view->members.end() ? *main : *busy;
            if (call_service::is_in_reach(victim, {}))
                m_calls.services().spawn_control(ask(victim.id(), fair_queue::any_job, ++m_last_number, false));
        }
        m_next_check = is_any_busy || --m_startup_checks == 0 ? never : now + place::placement::look_interval;
    }
    if (m_current != 0) m_timer.schedule(m_ask_next_at - now);
    if (m_next_check != never) m_timer.schedule(m_next_check - now);
}

COVEY_INLINE task<void> work_stealer::drain() {
    {
        const std::lock_guard lock(m_mutex);
        if (std::exchange(m_is_leaving, true)) co_return;
    }
    constexpr duration interval = std::chrono::milliseconds(2), quiet_time = std::chrono::milliseconds(20),
                       reply_timeout = std::chrono::seconds(1);
    const time_point began = m_calls.env().now();
    for (time_point last_busy = began;;) {
        const time_point now = m_calls.env().now();
        const bool may_receive = m_in_flight.load(std::memory_order_relaxed) != 0 && now < began + reply_timeout;
        if (may_receive || m_calls.records().asked_for.load(std::memory_order_relaxed) != 0) last_busy = now;
        if (last_busy + quiet_time <= now) co_return;
        co_await schedule_after(interval);
    }
}

COVEY_INLINE void work_stealer::refresh_members() {
    if (!m_has_new_members.exchange(false, std::memory_order_acq_rel)) return;
    const std::shared_ptr<const mesh::view> view = m_calls.members();
    std::vector<place::work_finder::other> others;
    for (const member& m : view->members) {
        if (m.id() == m_calls.self() || !call_service::is_in_reach(m, {}) || m.is_flaky()) continue;
        others.push_back({m.id(), m.address().address == view->members.front().address().address});
    }
    m_finder.set_others(std::move(others));
}

COVEY_INLINE void work_stealer::on_members_changed() noexcept {
    m_has_new_members.store(true, std::memory_order_release);
    m_queue.await_backlog();
}

COVEY_INLINE placement_statistics work_stealer::statistics() const noexcept {
    return {.given = m_pusher.given(),
            .taken = m_taken.load(std::memory_order_relaxed),
            .again = m_calls.records().retries.load(std::memory_order_relaxed),
            .questions = m_requests.load(std::memory_order_relaxed),
            .notices = m_announcements.load(std::memory_order_relaxed)};
}

}  // namespace covey::detail
