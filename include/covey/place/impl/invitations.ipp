#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/hash.hpp>
#include <covey/place/detail/invitations.hpp>

namespace covey::detail {

// ---- at the peer with the calls

COVEY_INLINE inviter::inviter(call_service& calls, pending_queue& queue, work_pusher& pusher)
    : m_calls(calls), m_queue(queue), m_pusher(pusher), m_timer(calls.services().add_maintenance([this] { maintain(); })) {}

COVEY_INLINE void inviter::on_new_group(const call_group& group) noexcept {
    constexpr duration head_start = std::chrono::microseconds(500);  // calls that start here or are pushed need no invitations
    const bool may_go_at_once = group.calls.oldest->may_push || (group.suits_self && group.prefers(m_calls.self()));
    m_timer.schedule(may_go_at_once ? head_start : duration::zero());
}

COVEY_INLINE void inviter::maintain() {
    std::vector<std::pair<std::shared_ptr<call_group>, std::size_t>> groups;
    m_queue.inspect([&groups](const fair_queue&, const group_queue& all) {
        for (const std::shared_ptr<call_group>& each : all.all()) {
            if (!each->is_invitation) groups.emplace_back(each, each->calls.size);
        }
    });
    if (!groups.empty()) m_timer.schedule(max_interval);
    const std::shared_ptr<const mesh::view> view = m_calls.members();
    const time_point now = m_calls.env().now();

    const std::lock_guard lock(m_mutex);
    std::map<std::uint64_t, campaign> previous = std::exchange(m_campaigns, {});
    for (const auto& [group, size] : groups) {
        campaign& state = m_campaigns[group->id];
        if (const auto at = previous.find(group->id); at != previous.end() && at->second.group == group) {
            state = std::move(at->second);
        } else {
            state.group = group;
            state.began = state.had_eligible = now;
        }
        state.fanout = std::min(std::max(state.fanout, size), max_fanout);
        if (state.next_round <= now && m_pusher.has_dealt(group->id)) state.next_round = now + min_interval;
        // A member that has joined meanwhile would get all the calls, though more members may follow.
        if (state.next_round <= now && !run_round(state, *view, now) && m_calls.members() == view)
            m_queue.resolve(group->id, pending_call::state::direct, [](const pending_call&) { return true; });
        m_timer.schedule(state.next_round - now);
    }
}

COVEY_INLINE bool inviter::run_round(campaign& state, const mesh::view& view, time_point now) {
    const call_group& group = *state.group;
    const time_point opens = state.began + group.preference_time;
    state.next_round = now < opens ? std::min(opens, now + state.interval) : now + state.interval;
    state.interval = std::min(2 * state.interval, max_interval);
    std::erase_if(state.peers, [&view](const auto& each) { return view.find(each.first) == nullptr; });

    // Where nodes are added on demand, the first one may be slow to answer, and the calls should still spread over the later ones.
    const duration timeout = m_calls.records().demand.has_node_types() ? 15 * unreachable_timeout : unreachable_timeout;
    bool has_eligible = group.suits_self;
    bool has_reachable = group.suits_self;
    std::size_t invited = 0;
    const std::size_t count = view.members.size(), first = m_calls.env().random() % count;
    for (std::size_t i = 0; i < count; ++i) {
        const member& m = view.members[(first + i) % count];
        if (m.id() == m_calls.self() || !call_service::is_in_reach(m, group.request.among) || !group.request.suits(m)) continue;
        invitee& known = state.peers[m.id()];
        has_eligible = true;
        has_reachable = has_reachable || known.failing_since == never || now < known.failing_since + timeout;
        if (invited == state.fanout || known.next_invitation > now || (now < opens && !group.prefers(m.id()))) continue;
        m_calls.services().spawn_control(invite(state.group, m.id()));
        known.next_invitation = never;
        ++invited;
    }
    state.fanout *= 2;
    if (!has_eligible && !m_calls.awaited_node_types(group.request).empty()) state.had_eligible = now;
    if (!has_eligible) return m_calls.should_wait_for(group.request) && now < state.had_eligible + gpu_process_patience;
    state.had_eligible = now;
    return has_reachable;
}

COVEY_INLINE task<void> inviter::invite(std::shared_ptr<call_group> group, peer_id peer) {
    const time_point sent = m_calls.env().now();
    bool is_accepted = false;
    try {
        const invitation what{group->id, encode_needs(group->request.needs), group->function->index.load(std::memory_order_relaxed),
                              group->rank, group->is_nested};
        is_accepted = co_await remote(on(peer), control_fn<invite_to_steal>(), what);
    } catch (const std::exception&) {
        // The next round tries again.
    }
    const std::lock_guard lock(m_mutex);
    const auto at = m_campaigns.find(group->id);
    if (at == m_campaigns.end() || at->second.group != group) co_return;
    invitee& known = at->second.peers[peer];
    known.next_invitation = is_accepted ? sent + renew_after : sent;
    known.failing_since = is_accepted ? never : std::min(known.failing_since, sent);
}

// ---- at an eligible peer

COVEY_INLINE invitation_inbox::invitation_inbox(call_service& calls, pending_queue& queue, work_stealer& stealer)
    : m_calls(calls), m_queue(queue), m_stealer(stealer), m_timer(calls.services().add_maintenance([this] { expire(); })) {}

COVEY_INLINE bool invitation_inbox::accept(peer_id from, const invitation& what) {
    if (m_calls.records().leaves.load(std::memory_order_relaxed)) return false;
    const std::uint64_t id = hash_combine(from.value, what.group) | 1;
    const std::lock_guard lock(m_mutex);
    if (const auto at = m_entries.find(id); at != m_entries.end()) {
        at->second->renewed_at = m_calls.env().now();
        at->second->is_renewed = true;
        return true;
    }
    const auto group = std::make_shared<call_group>();
    bytes_view needs = as_bytes_view(what.needs);
    group->request.needs = quantities::take(needs);
    group->function = function_table::instance().at(what.function);
    if (m_entries.size() == max_size || group->function == nullptr || !m_calls.records().resources.has(group->request.needs)) return false;
    group->id = id;
    group->rank = std::min(what.rank, priority::low);
    group->is_nested = what.is_nested;
    group->is_invitation = group->suits_self = true;

    const auto accepted = std::make_shared<entry>(m_calls.root_context().stop);
    accepted->from = from;
    accepted->remote_group = what.group;
    accepted->group = group;
    accepted->renewed_at = m_calls.env().now();
    m_calls.services().spawn_control(serve(accepted));
    m_entries.emplace(id, accepted);
    m_timer.schedule(expire_after);
    return true;
}

COVEY_INLINE task<place::answer> invitation_inbox::steal_once(entry* accepted) {
    const call_group& group = *accepted->group;
    task_context context = co_await get_context();
    context.ancestry.set_holder(group.is_nested ? 1 : 0);  // any holder lets it use lent cores
    pending_call slot(m_calls.call_scheduler(), *group.function, group.rank, pending_call::origin::invitation);
    slot.request = &group.request;
    slot.group = accepted->group;
    slot.caller = accepted->from;
    slot.runs_function = false;
    co_await slot.wait(context);
    if (slot.outcome != pending_call::state::started || m_calls.records().leaves.load(std::memory_order_relaxed)) throw stopped{};
    {
        const std::lock_guard lock(m_mutex);
        accepted->is_renewed = false;
    }
    steal_request request = m_queue.capacity();
    const std::size_t fitting = group.request.needs.times_in(m_calls.records().resources.free(group.is_nested));
    request.ready = 1 + static_cast<std::uint32_t>(std::min<std::size_t>(request.ready, fitting));  // one for what `slot` holds
    request.group = accepted->remote_group;
    co_return co_await m_stealer.steal_from(accepted->from, request);
}

COVEY_INLINE task<void> invitation_inbox::serve(std::shared_ptr<entry> accepted) {
    constexpr duration retry_delay = std::chrono::milliseconds(10);  // the calls prefer other peers, or the link is full
    task_context context = co_await get_context();
    context.stop = accepted->stop.get_token();
    for (bool has_failed = false;;) {
        try {
            task<place::answer> stealing = steal_once(accepted.get());
            const place::answer reply = co_await with_context(stealing, context);
            if (reply.has_more && reply.given != 0) {
                const std::lock_guard lock(m_mutex);
                accepted->may_prefetch = true;
            }
            if (reply.has_more && reply.given == 0) co_await schedule_after(retry_delay);
            if (reply.has_more) continue;
        } catch (...) {
            has_failed = true;  // if the calls still wait, this peer is invited again
        }
        const std::lock_guard lock(m_mutex);
        if (accepted->is_renewed && !has_failed) continue;
        m_entries.erase(accepted->group->id);
        co_return;
    }
}

COVEY_INLINE void invitation_inbox::prefetch() noexcept {
    const std::uint64_t id = m_queue.inspect(
        [](const fair_queue&, const group_queue& groups) { return groups.all().size() == 1 ? groups.all().front()->id : 0; });
    if (id == 0 || m_calls.records().leaves.load(std::memory_order_relaxed)) return;
    const std::lock_guard lock(m_mutex);
    const auto at = m_entries.find(id);
    if (at == m_entries.end() || !at->second->may_prefetch) return;
    try {
        m_calls.services().spawn_control(steal_ahead(at->second));
        at->second->may_prefetch = false;
    } catch (const std::bad_alloc&) {
        // The invitation steals when a worker is free.
    }
}

COVEY_INLINE task<void> invitation_inbox::steal_ahead(std::shared_ptr<entry> accepted) {
    const steal_request request{.prefetch = std::max(m_queue.capacity().prefetch, 1u), .group = accepted->remote_group};
    try {
        const place::answer reply = co_await m_stealer.steal_from(accepted->from, request);
        const std::lock_guard lock(m_mutex);
        accepted->may_prefetch = reply.given != 0 && reply.has_more;
    } catch (const std::exception&) {
        // The invitation's own next request handles that.
    }
}

COVEY_INLINE bool invitation_inbox::is_current(std::uint64_t id) const {
    const std::lock_guard lock(m_mutex);
    const auto at = m_entries.find(id);
    return at != m_entries.end() && m_calls.env().now() < at->second->renewed_at + 2 * inviter::renew_after;
}

COVEY_INLINE void invitation_inbox::expire() {
    const time_point now = m_calls.env().now();
    const std::lock_guard lock(m_mutex);
    for (const auto& [id, each] : m_entries) {
        if (each->renewed_at + expire_after <= now) each->stop.request_stop();
    }
    if (!m_entries.empty()) m_timer.schedule(expire_after / 2);
}

}  // namespace covey::detail
