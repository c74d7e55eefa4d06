#pragma once

#include <covey/core/random.hpp>
#include <covey/mesh/detail/reach_service.hpp>

#include <algorithm>
#include <span>

namespace covey::detail {

/// Returns up to `count` members that follow `id` on the ring of ids, nearest first.
inline std::vector<const member*> ring_successors(const mesh::view& view, peer_id id, std::size_t count) {
    std::vector<const member*> all;
    for (const member& m : view.members) {
        if (m.id() != id) all.push_back(&m);
    }
    const auto last = all.begin() + static_cast<std::ptrdiff_t>(std::min(count, all.size()));
    std::partial_sort(all.begin(), last, all.end(),
                      [id](const member* a, const member* b) { return a->id().value - id.value < b->id().value - id.value; });
    all.erase(last, all.end());
    return all;
}

COVEY_INLINE reach_service::reach_service(environment& env, net::link_table& links, mesh::driver& membership, const cluster_id& cluster,
                                          peer_id self, const mesh::config& timing)
    : m_env(env),
      m_links(links),
      m_membership(membership),
      m_cluster(cluster),
      m_self(self),
      m_relay(std::make_shared<net::detail::relay>(env, links, self, [&membership](peer_id id) -> std::optional<endpoint> {
          const std::optional<member> found = membership.find(id);
          if (!found || !found->is_live()) return std::nullopt;
          return found->address();
      })) {
    // Short enough for the TCP probe of a member to get through before it is suspected.
    links.report_unanswered_dials(std::clamp<duration>(timing.probe_timeout / 4, std::chrono::milliseconds(100), dial_timeout / 8));
}

// ---- at the peer that wants a link

COVEY_INLINE bool reach_service::on_dial_unanswered(const net::unanswered_dial& dial) {
    constexpr unsigned rounds_before_relay = 3;                   // the other side's dial gets its chance first
    if (dial.to.is_loopback() && !dial.has_failed) return false;  // the target is busy, and other ways would make it busier
    const std::shared_ptr<const mesh::view> view = m_membership.members();
    if (view->members.front().role() == member_role::observer) return false;  // nobody knows its address
    const auto target =
        std::find_if(view->members.begin() + 1, view->members.end(), [&](const member& m) { return m.address() == dial.to; });
    if (target == view->members.end() || m_links.find(target->id()) != nullptr) return false;
    if (dial.is_awaited) ask(*view, *target);
    if ((dial.has_failed || dial.round >= rounds_before_relay) && has_asked(target->id()))
        m_relay->open(pick_linked(*view, target->id(), helpers_max), target->id());
    return dial.is_awaited && target->state() == member_state::alive;
}

COVEY_INLINE void reach_service::ask(const mesh::view& view, const member& target) {
    request what{m_cluster, m_self, target.id(), 0};
    send(target, what);
    // A member probes its successor every other interval, so its firewall admits that one's datagrams.
    for (const member* each : ring_successors(view, target.id(), helpers_max)) {
        ++what.hops;
        if (each->id() != m_self) send(*each, what);
    }
    what.hops = 1;
    for (const peer_id each : pick_linked(view, target.id(), helpers_max)) send(*view.find(each), what);
}

COVEY_INLINE std::vector<peer_id> reach_service::pick_linked(const mesh::view& view, peer_id target, std::size_t count) {
    std::vector<std::shared_ptr<net::link>> links = m_links.links();
    random_source(m_env.random()).shuffle(std::span(links));
    std::vector<peer_id> picked;
    for (const bool was_dialled : {true, false}) {
        for (const std::shared_ptr<net::link>& each : links) {
            if (picked.size() == count) return picked;
            const member* const other = view.find(each->peer());
            if (other == nullptr || other->id() == target || other->state() != member_state::alive) continue;
            if (each->initiated_by_us() != was_dialled || each->is_relayed() || !each->is_up()) continue;
            if (std::find(picked.begin(), picked.end(), other->id()) == picked.end()) picked.push_back(other->id());
        }
    }
    if (!picked.empty()) return picked;
    for (const member& m : view.members) {
        if (m.id() != m_self && m.id() != target && m.state() == member_state::alive) picked.push_back(m.id());
    }
    random_source(m_env.random()).shuffle(std::span(picked));
    picked.resize(std::min(picked.size(), count));
    return picked;
}

COVEY_INLINE void reach_service::send(const member& to, const request& what) {
    byte_buffer bytes = what.encode();
    for (const std::shared_ptr<net::link>& each : m_links.links()) {
        if (each->peer() != to.id()) continue;
        try {
            return each->send({.kind = wire::frame_kind::mesh}, bytes.view());
        } catch (const error&) {
            // It is closing or full.
        }
    }
    m_membership.send(to.address(), std::move(bytes));
}

// ---- at the others

COVEY_INLINE void reach_service::on_message(net::link& from, bytes_view bytes) {
    if (mesh::detail::is_callback_request(bytes)) return on_request(bytes);
    m_relay->on_message(from, bytes);
}

COVEY_INLINE void reach_service::on_request(bytes_view bytes) {
    const request what = request::decode(bytes);
    if (what.cluster != m_cluster) return;
    const std::shared_ptr<const mesh::view> view = m_membership.members();
    if (what.target != m_self) return forward(*view, what);
    const member* const origin = view->find(what.origin);
    if (origin != nullptr && what.origin != m_self) answer(*origin);
}

COVEY_INLINE void reach_service::forward(const mesh::view& view, request what) {
    const member* const target = view.find(what.target);
    if (target == nullptr || what.hops == 0 || what.hops > helpers_max) return;
    const std::size_t remaining = --what.hops;
    if (remaining == 0 || m_links.find(what.target) != nullptr) return send(*target, what);
    const std::vector<const member*> ring = ring_successors(view, what.target, remaining);
    if (!ring.empty() && ring.back()->id() != m_self) send(*ring.back(), what);
}

COVEY_INLINE void reach_service::answer(const member& origin) {
    // If the origin has lost its end of a link, sending on it reveals that. A request without hops goes no further.
    if (m_links.find(origin.id()) != nullptr) return send(origin, {m_cluster, m_self, peer_id{}, 0});
    const time_point now = m_env.now();
    {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_asked_by, [now](const auto& each) { return each.second <= now; });
        m_asked_by[origin.id()] = after(now, dial_timeout);
    }
    m_links.call_back(origin.address(), dial_timeout);
}

COVEY_INLINE bool reach_service::has_asked(peer_id origin) {
    const std::lock_guard lock(m_mutex);
    const auto at = m_asked_by.find(origin);
    return at != m_asked_by.end() && m_env.now() < at->second;
}

// ---- at a peer that not even datagrams may reach

COVEY_INLINE void reach_service::on_suspected() {
    m_may_be_hidden.store(true, std::memory_order_relaxed);
    on_members_changed();
}

COVEY_INLINE void reach_service::on_members_changed() {
    if (!m_may_be_hidden.load(std::memory_order_relaxed)) return;
    const std::shared_ptr<const mesh::view> view = m_membership.members();
    for (const member* each : ring_successors(*view, m_self, helpers_max)) {
        if (m_links.find(each->id()) == nullptr) m_links.call_back(each->address(), dial_timeout);
    }
}

}  // namespace covey::detail
