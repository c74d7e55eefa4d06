#pragma once

#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/expose.hpp>
#include <covey/place/detail/work_calls.hpp>
#include <covey/place/detail/work_pusher.hpp>
#include <covey/task/local_queue.hpp>

#include <algorithm>

namespace covey::detail {

inline constexpr duration push_check_interval = std::chrono::milliseconds(20);

inline bool shares_host(const member& m, const mesh::view& view) noexcept {
    return m.address().address == view.members.front().address().address;
}

/// Returns about how much later a call ends if it is sent. `link` is null if there is none yet.
inline duration cost_of_sending(const net::link* link, bool is_near) noexcept {
    if (link != nullptr && link->way() == stream_way::memory) return std::chrono::microseconds(5);
    return std::chrono::microseconds(link != nullptr && is_near ? 25 : 100) + (link != nullptr ? link->round_trip() : duration::zero());
}

/// A confirmation of its own would cost a system call, which shows in calls shorter than this.
inline duration brief_time(const net::link& link) noexcept {
    return link.way() == stream_way::memory ? duration::zero() : std::chrono::milliseconds(1);
}

/// Withdraws the pushed calls that have been unconfirmed for too long. Returns true if others are still waiting.
inline bool check_pushes(call_channel& channel, bool is_near) noexcept {
    const auto checks_in = [&channel](int milliseconds) {
        return static_cast<unsigned>((std::chrono::milliseconds(milliseconds) + 4 * channel.link().round_trip()) / push_check_interval);
    };
    // Between hosts, the retransmission of a packet must not count as silence. Nor must a short stall during a brief call.
    return channel.check_pushes(checks_in(is_near ? 100 : 500), checks_in(1000));
}

/// Any named function finds a link.
inline const function_entry& link_function() noexcept { return expose<steal_calls>::entry; }

COVEY_INLINE work_pusher::work_pusher(call_service& calls, pending_queue& queue)
    : m_calls(calls), m_queue(queue), m_timer(calls.services().add_maintenance([this] { check_arrivals(); })) {}

// ---- choosing peers

COVEY_INLINE void work_pusher::refresh_members() {
    std::shared_ptr<const mesh::view> view = m_calls.members();
    if (view == m_view) return;
    std::vector<const member*> order;
    for (const member& m : std::span(view->members).subspan(1)) order.push_back(&m);
    const auto position = [&view, self = m_calls.self().value](const member* m) {
        return std::pair(!shares_host(*m, *view), m->id().value - self);
    };
    std::sort(order.begin(), order.end(), [&position](const member* a, const member* b) { return position(a) < position(b); });
    m_order = std::move(order);
    m_view = std::move(view);
    m_ledger.keep_only([this](peer_id each) { return m_view->find(each) != nullptr; });
}

COVEY_INLINE void work_pusher::read_queue(const local_workers& here) {
    const std::size_t workers = m_calls.env().concurrency();
    m_queue.inspect([&](const fair_queue& calls, const group_queue& groups) {
        for (const std::shared_ptr<call_group>& each : groups.all()) {
            if (m_sources.size() == max_groups) break;
            if (each->is_invitation || !each->calls.oldest->may_push) continue;
            m_sources.push_back({{each->calls.size, duration(each->calls.oldest->expected_ns), workers, here.free, here.next_free}, each});
        }
        if (calls.size() <= here.free) return;
        // Calls with constraints have fewer peers to choose from.
        const auto goes_first = [top = calls.top_rank()](const source& each) { return each.group->rank <= top; };
        const auto later = std::partition(m_sources.begin(), m_sources.end(), goes_first);
        const duration mean = calls.backlog() / static_cast<std::int64_t>(calls.size());
        m_sources.insert(later, {{calls.size(), mean, workers, here.free, here.next_free}, nullptr});
    });
    for (source& each : m_sources) {
        if (each.group == nullptr) continue;
        const quantities& needs = each.group->request.needs;
        if (!each.group->suits_self || !each.group->prefers(m_calls.self())) {
            each.local_workers = each.local_free = 0;
        } else if (!needs.empty()) {
            each.local_workers = std::min(workers, needs.times_in(quantities::of_member(m_view->members.front())));
            each.local_free =
                std::min({here.free, each.local_workers, needs.times_in(m_calls.records().resources.free(each.group->is_nested))});
        }
    }
}

COVEY_INLINE std::span<const member* const> work_pusher::candidates(const call_group* group) {
    if (group == nullptr || (group->preferred.empty() && group->request.among.empty())) return m_order;
    m_named.clear();
    for (const peer_id each : group->preferred.empty() ? group->request.among : group->preferred) {
        const member* const m = each != m_calls.self() ? m_view->find(each) : nullptr;
        if (m != nullptr) m_named.push_back(m);
    }
    std::sort(m_named.begin(), m_named.end());
    m_named.erase(std::unique(m_named.begin(), m_named.end()), m_named.end());
    return m_named;
}

COVEY_INLINE std::size_t work_pusher::workers_of(const member& m, const call_group* group) const {
    if (!call_service::is_in_reach(m, {}) || m.state() != member_state::alive || m.is_flaky()) return 0;
    if (group == nullptr) return m.threads();
    const resource_request& request = group->request;
    if (!request.suits(m)) return 0;
    const std::size_t threads = std::max<std::size_t>(m.threads(), 1);
    return request.needs.empty() ? threads : std::min(threads, request.needs.times_in(quantities::of_member(m)));
}

COVEY_INLINE void work_pusher::assign_from(const source& from, pass& state) {
    std::size_t wanted = from.surplus({}), found = 0, all_workers = 0, eligible = 0;
    m_targets.clear();
    for (const member* m : candidates(from.group.get())) {
        if (found >= wanted) break;
        const std::size_t workers = workers_of(*m, from.group.get());
        if (workers == 0) continue;
        all_workers += workers;
        ++eligible;
        const std::size_t free = m_ledger.free_workers(m->id(), workers, state.burst, state.now);
        if (free == 0 || (state.only_thieves && !m_ledger.has_asked(m->id())) || m_calls.records().crashes.find(m->id())) continue;

        const std::shared_ptr<call_channel> channel = m_calls.find(m->id(), link_function());
        const std::size_t surplus =
            from.surplus(cost_of_sending(channel != nullptr ? &channel->link() : nullptr, shares_host(*m, *m_view)));
        if (surplus <= found) {
            wanted = found;  // the peers that follow are no nearer
            break;
        }
        if (channel != nullptr) {
            const std::size_t slots = channel->slots_for_pushes();
            if (slots != 0)
                found += m_targets.emplace_back(target{m->id(), std::min({free, slots, surplus - found}), slots, channel}).workers;
        } else if (eligible <= 2 * wanted) {  // so that a few calls open a few links, however many peers are busy
            found += free;
            if (m_connecting.contains(m->id())) continue;
            m_calls.services().spawn_control(connect(m->id()));
            m_connecting.insert(m->id());
            m_ledger.on_connecting(state.now);
        }
    }
    state.lacks_workers = state.lacks_workers || found < wanted;

    const std::size_t ahead = found < wanted ? from.calls_ahead(all_workers) : 0;
    for (const target& each : m_targets) {
        const steal_request request{.ready = static_cast<std::uint32_t>(each.workers),
                                    .prefetch = static_cast<std::uint32_t>(std::min(each.workers * ahead, each.slots - each.workers)),
                                    .group = from.group != nullptr ? from.group->id : 0};
        m_unconfirmed[each.channel.get()] = {each.channel};
        const std::size_t count = m_queue.assign(each.id, request, brief_time(each.channel->link()), state.assigned);
        if (count == 0) return;
        m_ledger.on_pushed(each.id, count, std::min(count, each.workers), state.now);
    }
}

COVEY_INLINE call_list work_pusher::assign(const local_workers& here) noexcept {
    constexpr duration full_time = std::chrono::milliseconds(1);
    // Were each share of a large job to try unknown peers, every peer would connect to every other.
    pass state{m_queue.burst(), m_calls.env().now(), m_calls.records().asked_for.load(std::memory_order_relaxed) != 0};
    const std::lock_guard lock(m_mutex);
    if (!m_has_new_group.exchange(false, std::memory_order_relaxed) && state.burst == m_full_in && state.now < m_full_until) return {};
    try {
        refresh_members();
        if (m_order.empty() || !call_service::is_in_reach(m_view->members.front(), {})) return {};
        read_queue(here);
        for (const source& each : m_sources) assign_from(each, state);
    } catch (const std::exception&) {
        // The other calls are stolen.
    }
    m_sources.clear();
    m_targets.clear();
    m_full_in = state.lacks_workers ? state.burst : 0;
    m_full_until = state.now + full_time;
    if (state.assigned.size == 0) return {};
    m_given.fetch_add(state.assigned.size, std::memory_order_relaxed);
    m_timer.schedule(push_check_interval);
    return state.assigned;
}

COVEY_INLINE bool work_pusher::has_dealt(std::uint64_t group_id) noexcept {
    if (!m_queue.may_push()) return false;
    const time_point now = m_calls.env().now();
    const std::lock_guard lock(m_mutex);
    if (!m_ledger.has_pushed_lately(now)) return false;
    const auto [group, queued] = m_queue.inspect([group_id](const fair_queue& calls, const group_queue& groups) {
        std::shared_ptr<call_group> found = groups.find(group_id);
        return std::pair(found, found != nullptr ? found->calls.size : calls.size());
    });
    std::size_t workers = 0, calls = 0, promised = 0;
    try {
        refresh_members();
        for (const member* m : candidates(group.get())) {
            const std::size_t its_workers = workers_of(*m, group.get()), its_calls = m_ledger.recent_calls(m->id(), now);
            const bool awaits_link = its_calls < its_workers && m_connecting.contains(m->id());
            if (its_calls < its_workers && !awaits_link) return false;
            if (awaits_link) promised += its_workers;
            workers += its_workers;
            calls += its_calls;
        }
    } catch (const std::bad_alloc&) {
        return false;
    }
    return workers != 0 && queued <= promised + workers + m_calls.env().concurrency() * (1 + calls / workers);
}

COVEY_INLINE std::vector<peer_id> work_pusher::avoided_peers(std::size_t max) {
    const std::lock_guard lock(m_mutex);
    return m_ledger.avoided(max);
}

COVEY_INLINE void work_pusher::push() noexcept {
    if (m_queue.may_push()) pending_queue::send_all(assign({}));
}

COVEY_INLINE void work_pusher::push_soon() noexcept {
    if (m_is_posted.exchange(true)) return;
    try {
        m_calls.services().spawn_control(push_later());
    } catch (const std::bad_alloc&) {
        m_is_posted.store(false);
    }
}

COVEY_INLINE task<void> work_pusher::push_later() {
    m_is_posted.store(false);
    push();
    co_return;
}

COVEY_INLINE task<void> work_pusher::connect(peer_id peer) {
    bool is_linked = false;
    try {
        is_linked = co_await m_calls.connect(peer, never, link_function()) != nullptr;
    } catch (const std::exception&) {
        // Other peers get the calls.
    }
    {
        const std::lock_guard lock(m_mutex);
        m_connecting.erase(peer);
        m_full_in = 0;
        if (!is_linked) m_ledger.on_unreachable(peer, m_calls.env().now());
    }
    push_soon();
}

// ---- afterwards

COVEY_INLINE void work_pusher::check_arrivals() {
    decltype(m_unconfirmed) channels;
    {
        const std::lock_guard lock(m_mutex);
        channels.swap(m_unconfirmed);
    }
    const std::shared_ptr<const mesh::view> view = m_calls.members();
    // By peer, because the order of addresses would differ between equal simulations.
    std::multimap<peer_id, std::shared_ptr<call_channel>> open;
    for (auto each = channels.begin(); each != channels.end();) {
        const std::shared_ptr<call_channel> channel = each->second.channel.lock();
        if (channel != nullptr) open.emplace(channel->link().peer(), channel);
        each = channel != nullptr ? std::next(each) : channels.erase(each);
    }
    for (const auto& [id, channel] : open) {
        const member* const m = view->find(id);
        const bool was_new = std::exchange(channels.at(channel.get()).is_new, false);
        if (m == nullptr || !(check_pushes(*channel, shares_host(*m, *view)) || was_new)) channels.erase(channel.get());
    }
    if (channels.empty()) return;
    m_timer.schedule(push_check_interval);
    const std::lock_guard lock(m_mutex);
    m_unconfirmed.merge(channels);
}

COVEY_INLINE void work_pusher::on_end(const pending_call& call) noexcept {
    const time_point now = call.push ? m_calls.env().now() : time_point{};
    const duration took = now - call.started_at, typical = m_queue.typical(call.function);
    const duration expected = typical != duration::zero() ? std::max(typical, duration(call.expected_ns)) : took;
    const push_ledger::timing times{expected + m_calls.max_round_trip(), took};
    const std::lock_guard lock(m_mutex);
    m_ledger.on_end(call.peer, call.push ? &*call.push : nullptr, times, now);
    m_full_in = 0;
}

COVEY_INLINE pending_queue::steal_result work_pusher::serve(peer_id thief, steal_request request) {
    if (request.prefetch != 0 && has_dealt(request.group)) request.prefetch = 0;
    call_list taken;
    std::unique_lock lock(m_mutex);
    if (m_ledger.size() > 2 * m_order.size()) refresh_members();  // forgets the thieves that have gone
    const push_ledger::crossing crossed = m_ledger.on_request(thief, request.ready, m_calls.env().now());
    request.ready -= static_cast<std::uint32_t>(crossed.workers);
    pending_queue::steal_result result = m_queue.steal(thief, request, taken);
    m_ledger.on_stolen(thief, result.calls, result.has_more, m_queue.burst());
    lock.unlock();
    m_given.fetch_add(result.calls, std::memory_order_relaxed);
    pending_queue::send_all(taken);  // at once, so that the calls arrive before the reply

    if (result.has_more && crossed.is_news) result.calls += crossed.workers;  // so the thief comes back
    return result;
}

}  // namespace covey::detail
