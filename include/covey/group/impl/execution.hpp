// Moves the transfers of one operation in fragments.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/plan.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <cstring>
#include <map>
#include <optional>
#include <utility>
#include <vector>

namespace covey::detail::group_ops {

/// Carries out a plan. `advance` never waits; `perform` decides how to wait between its calls.
///
/// A transfer moves in fragments. Its sender may be one *window* ahead of what the receiver has consumed, and the receiver renews that
/// credit after half a window. A window is at least four fragments, so neither side waits for the other at the same time.
class execution {
public:
    enum class state : std::uint8_t { finished, progressed, needs_link, blocked };

    execution(group_state& group, std::uint64_t number, const group_request& request)
        : m_group(group),
          m_links(group.links()),
          m_request(request),
          m_key{number},
          m_uses_rings(m_links.rings() != nullptr && request.of.element_bytes <= m_links.rings()->max_payload()),
          m_plan(plan_operation(request, m_links.hosts(), group.rank())) {
        // A small operation in shared memory usually ends without the mailbox.
        const auto is_plain = [this](const transfer& t) {
            return t.what == transfer::kind::local || (is_by_ring(t.peer) && t.bytes <= transport::link_fragment);
        };
        if (!std::all_of(m_plan.transfers.begin(), m_plan.transfers.end(), is_plain)) reader();
    }
    execution(const execution&) = delete;
    execution& operator=(const execution&) = delete;

    ~execution() {
        if (m_loans != nullptr) m_loans->recall();
    }

    /// Before the first `advance`: the shortcut has done so many transfers.
    void skip(std::size_t transfers) noexcept {
        COVEY_ASSERT(transfers == 0 || transfers < m_plan.transfers.size());
        for (; m_first < transfers; ++m_first) {
            const std::size_t bytes = m_plan.transfers[m_first].bytes;
            state_of(m_first) = {.done = bytes, .issued = bytes, .is_issued = true, .is_done = true};
        }
    }

    /// Moves each transfer of the current phase by at most one fragment, so that data is passed on while it is in the cache.
    state advance() {
        // Everything that a rank sent before it left is here by the time that its departure is known.
        m_troubles = m_group.troubles();
        m_has_moved = m_awaits_ring = m_awaits_link = m_wants_room = false;
        m_unlinked = m_missed = nobody;
        if (has_mail()) take_mail();
        const std::vector<transfer>& all = m_plan.transfers;
        for (std::size_t i = m_first; i < all.size() && all[i].phase == all[m_first].phase; ++i) {
            if (!state_of(i).is_done) move(i);
            if (i == m_first && state_of(i).is_done) ++m_first;
        }
        m_links.announce_grants();  // for messages that were in the way
        if (m_first == all.size()) return state::finished;
        if (m_has_moved) return state::progressed;
        if (m_troubles != 0 && !has_mail()) {
            m_group.check_intact();
            if (m_missed != nobody) m_group.throw_left(m_missed);
        }
        return m_unlinked != nobody ? state::needs_link : state::blocked;
    }

    std::uint32_t unlinked_rank() const noexcept { return m_unlinked; }
    /// Spinning would only delay what comes over a link, because this worker may be the one to read it.
    bool awaits_only_rings() const noexcept { return m_awaits_ring && !m_awaits_link; }

    /// Returns the state after one more attempt. If that is `blocked`, `wait` ends when there is news.
    state begin_sleep(time_point time) {
        reader().begin_sleep(m_wants_room, {m_request.of, m_key, time});
        m_links.prepare_sleep();
        m_asks_for_room = true;
        const state now = advance();
        m_asks_for_room = false;
        return now;
    }
    event::wait_awaiter wait() noexcept { return m_reader->wait(); }
    void end_sleep() noexcept { m_reader->end_sleep(); }

    /// Registers the operation with the mailbox at the first call.
    mailbox::reader& reader() { return m_reader ? *m_reader : m_reader.emplace(m_links.box(), m_key); }
    bool has_reader() const noexcept { return m_reader.has_value(); }

private:
    static constexpr std::uint32_t nobody = UINT32_MAX;

    using progress = transfer::progress;
    using fragment_id = std::pair<std::size_t, std::uint64_t>;  // transfer and offset

    bool has_mail() { return (m_reader || m_links.box().has_unclaimed()) && reader().has_mail(); }
    progress& state_of(std::size_t i) noexcept { return m_plan.transfers[i].state; }
    bool is_by_ring(std::uint32_t rank) const noexcept { return m_uses_rings && m_links.member_of(rank) != transport::no_member; }
    std::size_t window(std::uint32_t rank) const noexcept { return m_links.window_to(rank, m_request.of.element_bytes); }
    std::size_t whole_elements(std::size_t bytes) const noexcept {
        const std::size_t each = m_request.of.element_bytes;
        return std::max(each, bytes - bytes % each);
    }
    /// Returns how far the gate lets a transfer go; SIZE_MAX if it is open for good.
    std::size_t gate_limit(const transfer& t) const noexcept {
        if (t.gate == transfer::no_gate) return SIZE_MAX;
        const transfer& gate = m_plan.transfers[t.gate];
        return gate.state.is_done ? SIZE_MAX : gate.what == transfer::kind::send ? 0 : gate.state.done;
    }
    bool may_reach(const transfer& t, std::size_t end) const noexcept { return gate_limit(t) >= std::max<std::size_t>(end, 1); }

    void move(std::size_t i) {
        const transfer& t = m_plan.transfers[i];
        if (gate_limit(t) == 0) return;
        switch (t.what) {
            case transfer::kind::send: return move_out(i);
            case transfer::kind::receive: return move_in(i);
            case transfer::kind::local: {
                const std::size_t done = state_of(i).done;
                const std::size_t end = std::min(t.bytes, gate_limit(t));
                if (end > done || end == t.bytes) consume(i, {t.from + done, end - done});
            }
        }
    }

    void consume(std::size_t i, std::span<const std::byte> bytes) {
        const transfer& t = m_plan.transfers[i];
        progress& p = state_of(i);
        if (!bytes.empty() && t.how != transfer::action::copy) {
            const bool is_reversed = t.how == transfer::action::combine_reversed;
            m_request.how.function(m_request.how.f, t.into + p.done, bytes.data(), bytes.size(), is_reversed);
        } else if (!bytes.empty() && t.into + p.done != bytes.data()) {
            std::memmove(t.into + p.done, bytes.data(), bytes.size());
        }
        p.done += bytes.size();
        p.is_done = p.done == t.bytes;
        m_has_moved = true;
    }

    void note_waiting_for(std::uint32_t rank) noexcept {
        (is_by_ring(rank) ? m_awaits_ring : m_awaits_link) = true;
        if (m_troubles != 0 && m_group.had_left(rank, m_troubles)) m_missed = rank;
    }

    // ---- receiving

    /// Returns the transfer that a parcel belongs to.
    std::size_t match(const parcel_header& h, std::uint32_t from) const {
        if (h.of != m_request.of) {
            const bool is_broadcast = h.of.what == collective::broadcast && m_request.of.what == collective::broadcast;
            const char* const hint = is_broadcast && h.of.count != m_request.of.count ? ", or use broadcast_value to resize a buffer" : "";
            throw error(errc::bad_argument, concat({"the ranks of a group are not at the same operation: rank ", m_group.rank(), " is at ",
                                                    describe(m_request.of), ", and rank ", from, " at ", describe(h.of),
                                                    "; all ranks must call the same operations in the same order", hint}));
        }
        const transfer::kind what = h.kind == parcel_kind::data ? transfer::kind::receive : transfer::kind::send;
        const std::vector<transfer>& all = m_plan.transfers;
        const auto is_it = [&](const transfer& t) { return t.what == what && t.peer == from && t.step == h.step; };
        const auto found = std::find_if(all.begin(), all.end(), is_it);
        const std::size_t each = m_request.of.element_bytes;
        if (found != all.end() && h.total != found->bytes) {
            throw error(errc::bad_argument,
                        concat({describe(m_request.of), ": rank ", from, " sends ", h.total / each, " elements, but rank ", m_group.rank(),
                                " expects ", found->bytes / each, "; their counts must agree"}));
        }
        if (found == all.end() || h.offset > h.total || h.bytes > h.total - h.offset || h.bytes % m_request.of.element_bytes != 0) {
            throw error(errc::bad_argument, concat({describe(m_request.of), ": rank ", from,
                                                    " follows another algorithm; all ranks must use the same element type and reduction"}));
        }
        return static_cast<std::size_t>(found - all.begin());
    }

    /// Returns true if a fragment of transfer i can be consumed now.
    bool is_due(std::size_t i, const parcel_header& h) const noexcept {
        const transfer& t = m_plan.transfers[i];
        return t.phase == m_plan.transfers[m_first].phase && h.offset == t.state.done && may_reach(t, h.offset + h.bytes);
    }

    void take_mail() {
        for (parcel& each : m_reader->take()) {
            const parcel_header& h = each.header;
            const fragment_id id{match(h, each.from), h.offset};
            if (h.kind == parcel_kind::data) {
                if (is_due(id.first, h)) {
                    consume(id.first, {each.payload.data(), h.bytes});
                } else {
                    m_waiting.emplace(id, std::move(each));
                }
                continue;
            }
            m_has_moved = true;
            if (h.kind == parcel_kind::credit) {
                add_credit(id.first, h.offset);
                continue;
            }
            m_registrations.erase(id);
            if (h.kind == parcel_kind::arrived) count_sent(id.first, h.bytes);
            if (h.kind == parcel_kind::declined) m_declined.emplace(id, h.bytes);
        }
    }

    void add_credit(std::size_t i, std::size_t offset) noexcept { state_of(i).credited = std::max(state_of(i).credited, offset); }

    void move_in(std::size_t i) {
        const transfer& t = m_plan.transfers[i];
        if (const auto at = m_waiting.find({i, state_of(i).done}); at != m_waiting.end()) {
            const parcel& next = at->second;
            if (is_due(i, next.header)) {
                consume(i, {next.payload.data(), next.header.bytes});
                m_waiting.erase(at);
            }
        } else if (!read_ring(i)) {
            note_waiting_for(t.peer);
        }
        progress& p = state_of(i);
        const std::size_t size = window(t.peer);
        if (p.credited + size >= t.bytes || p.done - p.credited < size / 2) return;
        if (send_copy(t.peer, header_of(t, parcel_kind::credit, p.done, 0), {})) p.credited = p.done;
    }

    /// Looks in shared memory for what transfer i needs, and reduces or copies it in place. A parcel that is in the way is set aside.
    /// Returns false if there is none.
    bool read_ring(std::size_t i) {
        const std::uint32_t from = m_plan.transfers[i].peer;
        if (!is_by_ring(from) || !m_links.rings()->has_parcel(m_links.member_of(from))) return false;
        shared_rings::oldest head(*m_links.rings(), m_links.member_of(from));
        if (!head) return false;
        const parcel_header& h = head.header();
        if (h.key() == m_key) {
            const std::size_t owner = match(h, from);
            if (h.kind == parcel_kind::credit || is_due(owner, h)) {
                h.kind == parcel_kind::credit ? add_credit(owner, h.offset) : consume(owner, head.payload());
                m_links.pop(head, from);
                return m_has_moved = true;
            }
            if (owner == i && h.offset == state_of(i).done) return true;  // its gate is behind
        }
        m_links.set_aside(head, from);
        return m_has_moved = true;
    }

    // ---- sending

    parcel_header header_of(const transfer& t, parcel_kind kind, std::size_t offset, std::size_t bytes) const noexcept {
        parcel_header h{.kind = kind,
                        .of = m_request.of,
                        .step = t.step,
                        .bytes = static_cast<std::uint32_t>(bytes),
                        .offset = offset,
                        .total = t.bytes};
        h.address(m_key);
        return h;
    }

    std::shared_ptr<call_channel> channel_to(std::uint32_t rank) {
        std::shared_ptr<call_channel> channel = m_links.channel_to(rank);
        if (channel == nullptr) m_unlinked = rank;
        return channel;
    }

    /// Returns false if there is no room or no link.
    bool send_copy(std::uint32_t to, const parcel_header& h, std::span<const std::byte> bytes) {
        if (is_by_ring(to)) {
            if (!m_links.write(to, h, bytes, m_asks_for_room)) {
                m_wants_room = true;
                note_waiting_for(to);
                return false;
            }
        } else if (const std::shared_ptr<call_channel> channel = channel_to(to)) {
            m_links.send(channel, to, h, bytes);
        } else {
            return false;
        }
        return m_has_moved = true;
    }

    /// Returns false if there is no link.
    bool lend(const transfer& t, std::size_t offset, std::size_t size) {
        std::shared_ptr<call_channel> channel = channel_to(t.peer);
        if (channel == nullptr) return false;
        if (m_loans == nullptr) m_loans = std::make_shared<loans>();
        m_links.lend(std::move(channel), t.peer, header_of(t, parcel_kind::data, offset, size), {t.from + offset, size}, m_key, m_loans);
        return m_has_moved = true;
    }

    void count_sent(std::size_t i, std::size_t bytes) noexcept {
        progress& p = state_of(i);
        p.done += bytes;
        p.is_done = p.is_issued && p.done == p.issued;
    }

    void move_out(std::size_t i) {
        const transfer& t = m_plan.transfers[i];
        progress& p = state_of(i);
        if (const auto at = m_declined.lower_bound({i, 0}); at != m_declined.end() && at->first.first == i) {
            if (lend(t, at->first.second, at->second)) m_declined.erase(at);
            return;
        }
        if (p.issued != p.done) m_awaits_link = true;
        if (p.is_issued) return;
        if (m_troubles != 0 && m_group.has_left(t.peer)) {
            m_group.check_intact();
            m_group.throw_left(t.peer);
        }
        const bool by_ring = is_by_ring(t.peer);
        const bool by_rdma = !by_ring && m_links.prefers_rdma(t.peer, t.bytes);
        const std::size_t fragment = by_ring   ? m_links.rings()->max_payload()
                                     : by_rdma ? transport::rdma_fragment
                                               : transport::link_fragment;
        const std::size_t offset = p.issued;
        const std::size_t size = t.bytes - offset <= fragment ? t.bytes - offset : whole_elements(fragment);
        if (!may_reach(t, offset + size)) return;
        if (offset + size > p.credited + window(t.peer)) {
            if (!read_ring(i)) note_waiting_for(t.peer);
            return;
        }
        const std::span<const std::byte> bytes(t.from + offset, size);
        const parcel_header h = header_of(t, parcel_kind::data, offset, size);
        const bool is_copied = by_ring || size < transport::min_lent_bytes;
        if (is_copied) {
            if (!send_copy(t.peer, h, bytes)) return;
        } else if (auto registration = by_rdma ? m_links.offer(t.peer, h, bytes, m_key) : std::nullopt) {
            m_registrations.emplace(fragment_id{i, offset}, std::move(*registration));
            m_has_moved = true;
        } else if (!lend(t, offset, size)) {
            return;
        }
        p.issued += size;
        p.is_issued = p.issued == t.bytes;
        count_sent(i, is_copied ? size : 0);
    }

    group_state& m_group;
    transport& m_links;
    const group_request& m_request;
    const operation_key m_key;
    const bool m_uses_rings;
    plan m_plan;
    std::size_t m_first = 0;  // the first transfer that is not done
    std::map<fragment_id, parcel> m_waiting;
    std::map<fragment_id, std::size_t> m_declined;
    std::map<fragment_id, std::shared_ptr<const void>> m_registrations;
    std::shared_ptr<loans> m_loans;
    std::optional<mailbox::reader> m_reader;  // ends before the scratch buffer, because an RDMA read is valid only while it exists

    // What the last `advance` found.
    std::uint32_t m_troubles = 0;
    std::uint32_t m_unlinked = nobody, m_missed = nobody;
    bool m_has_moved = false, m_awaits_ring = false, m_awaits_link = false, m_wants_room = false;
    bool m_asks_for_room = false;
};

}  // namespace covey::detail::group_ops
