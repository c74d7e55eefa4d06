#pragma once

#include <covey/call/service.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/outbox.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <bit>
#include <utility>

namespace covey::detail::group_ops {

static_assert(topology::max_host_ranks <= 32, "outbox::m_queued_rings has a bit for each");

COVEY_INLINE bool outbox::send::has_ended() const noexcept {
    return m_is_issued && m_offered == 0 && (m_loans == nullptr || m_loans->count == 0);
}

COVEY_INLINE outbox::outbox(group_state& group, transport& links) : m_group(group), m_links(links), m_routes(group.ranks()) {}

COVEY_INLINE outbox::route& outbox::route_to(std::uint32_t rank) {
    if (route* const known = m_routes[rank].load(std::memory_order_acquire)) return *known;
    const std::lock_guard lock(m_mutex);
    if (m_routes[rank] == nullptr) {
        m_owned.emplace_back().to = rank;
        m_routes[rank] = &m_owned.back();
    }
    return *m_routes[rank];
}

COVEY_INLINE void outbox::post(send& s) {
    route& out = route_to(s.m_key.partner);
    const std::lock_guard lock(out.mutex);
    s.m_key.number = out.messages++;
    if (out.queue.empty() && send_fragment(out, s, false) && s.m_issued == s.m_bytes.size())
        return s.m_is_issued.store(true, std::memory_order_release);
    if (out.is_closed) return;
    out.queue.push_back(&s);
    if (out.queue.size() != 1) return;
    note_queue(out);
    push(out, true);
}

COVEY_INLINE void outbox::abandon(send& s) noexcept {
    if (route* const out = m_routes[s.m_key.partner]) {
        const std::lock_guard lock(out->mutex);
        out->is_closed = true;
        out->queue.clear();
        out->offered.clear();
        note_queue(*out);
    }
    if (s.m_loans != nullptr) s.m_loans->recall();
}

COVEY_INLINE void outbox::insist(std::uint32_t to) {
    route& out = route_to(to);
    const std::lock_guard lock(out.mutex);
    if (!out.queue.empty() && !std::exchange(out.insists, true)) push(out, true);
}

COVEY_INLINE void outbox::resume(std::uint32_t to, std::uint64_t granted) {
    route& out = route_to(to);
    const std::lock_guard lock(out.mutex);
    out.granted = std::max(out.granted, granted);
    out.is_resuming = false;
    push(out, true);
}

COVEY_INLINE void outbox::on_offer_end(std::uint32_t to, const parcel_header& header, bool was_read) {
    route& out = route_to(to);
    const std::lock_guard lock(out.mutex);
    const auto at = out.offered.find(header.number);
    if (at == out.offered.end()) return;
    send& s = *at->second.of;
    out.offered.erase(at);
    if (!was_read && !send_over_link(out, s, header, false)) throw error(errc::link_lost, "the link to a rank was lost");
    const operation_key key = s.m_key;
    --s.m_offered;
    m_links.box().wake(key);
}

COVEY_INLINE bool outbox::push_rings(bool arms) {
    bool has_written = false;
    for (std::uint32_t members = m_queued_rings; members != 0; members &= members - 1) {
        route& out = route_to(m_links.hosts().neighbours(m_group.rank())[static_cast<std::size_t>(std::countr_zero(members))]);
        const std::lock_guard lock(out.mutex);
        has_written = push(out, arms) || has_written;
    }
    return has_written;
}

COVEY_INLINE void outbox::note_queue(const route& out) noexcept {
    const std::uint8_t member = m_links.member_of(out.to);
    if (member == transport::no_member) return;
    out.queue.empty() ? m_queued_rings &= ~(1U << member) : m_queued_rings |= 1U << member;
}

/// An operation that polls writes one fragment, because it also has to read. Others stop before they would hold up control work.
COVEY_INLINE bool outbox::push(route& out, bool arms) {
    const unsigned max_fragments = arms ? 64 : 1;
    unsigned fragments = 0;
    for (; fragments < max_fragments && !out.queue.empty() && send_fragment(out, *out.queue.front(), arms); ++fragments) {
        send& s = *out.queue.front();
        if (s.m_issued != s.m_bytes.size()) continue;
        out.queue.pop_front();
        const operation_key key = s.m_key;
        s.m_is_issued = true;  // it may end on another thread now
        if (m_links.box().sleepers() != 0) m_links.box().wake(key);
    }
    if (out.queue.empty()) {
        out.insists = false;
        note_queue(out);
    } else if (arms && fragments == max_fragments) {
        resume_later(out);
    }
    return fragments != 0;
}

COVEY_INLINE bool outbox::has_grant(route& out, std::size_t cost, bool arms) {
    if (out.spent + cost <= out.granted + inbox::min_window) return true;
    if (out.to == m_group.rank()) {
        out.granted = m_links.incoming().granted(out.to);
    } else if (const std::uint8_t member = m_links.member_of(out.to); member != transport::no_member) {
        out.granted = m_links.rings()->granted_by(member, false);
        if (arms && out.spent + cost > out.granted + inbox::min_window) out.granted = m_links.rings()->granted_by(member, true);
    }
    return out.spent + cost <= out.granted + std::max(inbox::min_window, m_links.window_to(out.to));
}

COVEY_INLINE bool outbox::send_fragment(route& out, send& s, bool arms) {
    if (out.is_closed || (m_group.troubles() != 0 && (m_group.has_left(out.to) || m_group.failed().is_set()))) return false;
    const bool by_ring = m_links.member_of(out.to) != transport::no_member;
    const bool by_rdma = !by_ring && m_links.prefers_rdma(out.to, s.m_bytes.size());
    const std::size_t fragment = by_ring ? m_links.rings()->max_payload() : by_rdma ? transport::rdma_fragment : transport::link_fragment;
    const std::span<const std::byte> bytes = s.m_bytes.subspan(s.m_issued, std::min(fragment, s.m_bytes.size() - s.m_issued));
    if (!has_grant(out, inbox::cost_of(bytes.size()), arms)) return false;
    const parcel_header header{.number = out.parcels,
                               .tag = s.m_key.tag,
                               .is = operation_key::role::receiver,
                               .of = s.m_of,
                               .bytes = static_cast<std::uint32_t>(bytes.size()),
                               .offset = s.m_issued,
                               .total = s.m_bytes.size()};
    if (by_ring) {
        if (!m_links.write(out.to, header, bytes, arms)) {
            if (arms && out.insists) m_links.ask_to_drain(out.to);
            return false;
        }
    } else if (out.to == m_group.rank()) {
        m_links.incoming().add(out.to, header, bytes);
    } else if (!send_over_link(out, s, header, by_rdma)) {
        resume_later(out);
        return false;
    }
    ++out.parcels;
    out.spent += inbox::cost_of(bytes.size());
    s.m_issued += bytes.size();
    return true;
}

/// Returns false if there is no link.
COVEY_INLINE bool outbox::send_over_link(route& out, send& s, const parcel_header& header, bool by_rdma) {
    std::shared_ptr<call_channel> channel = m_links.channel_to(out.to);
    if (channel == nullptr) return false;
    const std::span<const std::byte> bytes = s.m_bytes.subspan(header.offset, header.bytes);
    if (bytes.size() < transport::min_lent_bytes) {
        m_links.send(channel, out.to, header, bytes);
    } else if (auto registration = by_rdma ? m_links.offer(out.to, header, bytes, s.m_key) : std::nullopt) {
        out.offered.emplace(header.number, offered_fragment{&s, std::move(*registration)});
        ++s.m_offered;
    } else {
        if (s.m_loans == nullptr) s.m_loans = std::make_shared<loans>();
        m_links.lend(std::move(channel), out.to, header, bytes, s.m_key, s.m_loans);
    }
    return true;
}

COVEY_INLINE void outbox::resume_later(route& out) {
    if (!std::exchange(out.is_resuming, true)) m_links.when_reached(out.to, [this, to = out.to] { resume(to); });
}

}  // namespace covey::detail::group_ops
