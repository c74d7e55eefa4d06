#pragma once

#include <covey/core/error.hpp>
#include <covey/group/detail/inbox.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <iterator>
#include <utility>

namespace covey::detail::group_ops {

// ---- matching

COVEY_INLINE inbox::conversation& inbox::conversation_of(std::uint16_t tag, std::uint32_t from) {
    conversation*& recent = m_recent[(from * 5 + tag) % m_recent.size()];
    if (recent != nullptr && recent->from == from && recent->tag == tag) return *recent;
    conversation& with = m_conversations[std::uint64_t{tag} << 32 | from];
    with.from = from;
    with.tag = tag;
    with.source = &m_senders[from];
    return *(recent = &with);
}

/// Returns the conversation whose first free message arrived first, or null.
COVEY_INLINE inbox::conversation* inbox::earliest_sender(std::uint16_t tag) noexcept {
    conversation* found = nullptr;
    for (auto at = m_conversations.lower_bound(std::uint64_t{tag} << 32); at != m_conversations.end() && at->second.tag == tag; ++at) {
        conversation& each = at->second;
        if (each.first_free == each.messages.end()) continue;
        if (found == nullptr || each.first_free->arrival < found->first_free->arrival) found = &each;
    }
    return found;
}

COVEY_INLINE void inbox::match(conversation& with, receive& r) noexcept {
    r.m_with = &with;
    r.m_message = with.first_free;
    with.first_free++->owner = &r;
}

/// Gives the first free message to the receive that was called first, if one is queued.
COVEY_INLINE void inbox::match_queued(conversation& with) noexcept {
    receive* first = with.queued.empty() ? nullptr : with.queued.front();
    if (m_queued_for_any != 0) {
        const auto any = m_conversations.find(std::uint64_t{with.tag} << 32 | any_rank);
        receive* const other = any == m_conversations.end() || any->second.queued.empty() ? nullptr : any->second.queued.front();
        if (other != nullptr && (first == nullptr || other->m_order < first->m_order)) first = other;
    }
    if (first == nullptr) return;
    first->m_with->queued.pop_front();
    if (first->m_from == any_rank) --m_queued_for_any;
    match(with, *first);
}

/// Lets the owners of this message and of those after it go on, as far as they are awaited.
COVEY_INLINE void inbox::offer(conversation& with, list<message>::iterator at) noexcept {
    while (at != with.first_free && at->owner->m_intent != receive::intent::none) {
        // That receive is about to take its message or to be cancelled, in which case this one must get the older message.
        if (at != with.messages.begin() && std::prev(at)->owner->m_intent != receive::intent::none) return;
        if (at->owner->m_intent == receive::intent::racing) return set_stage(*at->owner, stage::ready);
        at = hand_over(with, at);
    }
}

/// Gives a message to its owner for good, and returns the next one.
COVEY_INLINE inbox::list<inbox::message>::iterator inbox::hand_over(conversation& with, list<message>::iterator at) noexcept {
    receive& r = *at->owner;
    sender& s = *with.source;
    const bool is_expected = at->of == r.m_of, is_arriving = s.filled == &*at;
    std::uint64_t cost = 0;
    for (const fragment& each : at->fragments) cost += cost_of(each.bytes);
    if (cost != 0) release(s, cost);
    if (is_arriving) s.filled = nullptr;
    if (is_arriving && is_expected) s.target = &r;
    r.m_backlog = std::move(at->fragments);
    r.m_sender = with.from;
    r.m_sent = at->of;
    r.m_with = nullptr;
    r.m_message.reset();
    set_stage(r, !is_expected ? stage::refused : is_arriving ? stage::arriving : stage::arrived);
    return with.messages.erase(at);
}

/// After its last stage, the receive may end on another thread at once.
COVEY_INLINE void inbox::set_stage(receive& r, stage now) noexcept {
    const operation_key key = r.key();
    r.m_stage.store(now);
    if (m_box.sleepers() != 0) m_box.wake(key);
}

COVEY_INLINE void inbox::post(receive& r) {
    const std::lock_guard lock(m_mutex);
    r.m_order = m_receives++;
    conversation& own = conversation_of(r.m_tag, r.m_from);
    conversation* const with = r.m_from == any_rank ? earliest_sender(r.m_tag) : &own;
    if (with != nullptr && with->first_free != with->messages.end()) return match(*with, r);
    r.m_place = own.queued.insert(own.queued.end(), &r);
    r.m_with = &own;
    if (r.m_from == any_rank) ++m_queued_for_any;
}

COVEY_INLINE void inbox::await(receive& r, bool is_racing) {
    const std::lock_guard lock(m_mutex);
    r.m_intent = is_racing ? receive::intent::racing : receive::intent::taking;
    if (r.m_message) offer(*r.m_with, *r.m_message);
}

COVEY_INLINE void inbox::take(receive& r) {
    const std::lock_guard lock(m_mutex);
    COVEY_ASSERT(r.now() == stage::ready && r.m_message);
    conversation& with = *r.m_with;
    offer(with, hand_over(with, *r.m_message));
}

COVEY_INLINE bool inbox::has_tentative_match(const receive& r) {
    const std::lock_guard lock(m_mutex);
    return r.m_message.has_value();
}

COVEY_INLINE bool inbox::withdraw(receive& r) noexcept {
    if (r.m_with == nullptr) return false;
    conversation& with = *std::exchange(r.m_with, nullptr);
    if (!r.m_message) {
        with.queued.erase(r.m_place);
        if (r.m_from == any_rank) --m_queued_for_any;
        return true;
    }
    // The later owners each move up by one message, which frees the last of theirs.
    const list<message>::iterator returned = *std::exchange(r.m_message, std::nullopt);
    list<message>::iterator last = returned;
    for (; std::next(last) != with.first_free; ++last) {
        last->owner = std::next(last)->owner;
        last->owner->m_message = last;
    }
    last->owner = nullptr;
    with.first_free = last;
    match_queued(with);
    const bool is_taken_over = last->owner != nullptr && last != returned;
    if (is_taken_over) offer(with, last);
    if (returned->owner != nullptr) offer(with, returned);
    return true;
}

COVEY_INLINE bool inbox::cancel(receive& r) noexcept {
    const std::lock_guard lock(m_mutex);
    return withdraw(r);
}

COVEY_INLINE void inbox::abandon(receive& r) noexcept {
    const std::lock_guard lock(m_mutex);
    if (!withdraw(r) && r.now() == stage::arriving) m_senders.find(r.m_sender)->second.target = nullptr;
}

// ---- parcels

COVEY_INLINE void inbox::add(std::uint32_t from, const parcel_header& header, std::span<const std::byte> payload,
                             buffer_pool::buffer owned) {
    const std::lock_guard lock(m_mutex);
    sender& s = *conversation_of(header.tag, from).source;
    if (header.number > s.next_number) {
        s.early.emplace(header.number, parcel{header, from, owned.data() != nullptr ? std::move(owned) : m_buffers.copy(payload)});
        return;
    }
    accept(from, s, header, payload, std::move(owned));
    while (!s.early.empty() && s.early.begin()->first == s.next_number) {
        parcel next = std::move(s.early.extract(s.early.begin()).mapped());
        const std::span<const std::byte> bytes(next.payload.data(), next.header.bytes);
        accept(from, s, next.header, bytes, std::move(next.payload));
    }
}

/// The usual case of `enqueue`, which needs no entry: a receive is waiting for exactly this message.
COVEY_INLINE bool inbox::take_at_once(conversation& with, sender& s, const parcel_header& h) noexcept {
    if (with.queued.empty() || !with.messages.empty() || m_queued_for_any != 0 || h.bytes != h.total) return false;
    receive& r = *with.queued.front();
    if (r.m_intent != receive::intent::taking || r.m_of != h.of) return false;
    with.queued.pop_front();
    r.m_with = nullptr;
    r.m_sender = with.from;
    s.target = &r;
    return true;
}

COVEY_INLINE void inbox::enqueue(conversation& with, sender& s, const parcel_header& h) {
    const auto at = with.messages.insert(with.messages.end(), message{h.of, m_arrivals++});
    s.filled = &*at;
    if (with.first_free != with.messages.end()) return;
    with.first_free = at;
    match_queued(with);
    offer(with, at);
}

COVEY_INLINE void inbox::accept(std::uint32_t from, sender& s, const parcel_header& h, std::span<const std::byte> payload,
                                buffer_pool::buffer owned) {
    const bool is_first = s.offset == s.total;
    const bool fits = is_first ? h.offset == 0 && h.total == h.of.count * h.of.element_bytes : h.offset == s.offset && h.total == s.total;
    if (h.number != s.next_number || !fits || payload.size() > h.total - h.offset)
        throw error(errc::bad_message, "a malformed parcel of a group");
    if (is_first) {
        conversation& with = conversation_of(h.tag, from);
        if (!take_at_once(with, s, h)) enqueue(with, s, h);
    }
    const std::size_t cost = cost_of(payload.size());
    if (s.filled != nullptr) {
        s.filled->fragments.push_back({h.offset, payload.size(), owned.data() != nullptr ? std::move(owned) : m_buffers.copy(payload)});
        m_buffered += cost;
    } else if (s.target != nullptr) {
        s.target->m_into.write(h.offset, payload);
    }
    if (s.filled != nullptr && m_buffered > m_budget) {
        s.withheld += cost;
        m_withheld += cost;
    } else {
        add_grant(s, cost);
    }
    ++s.next_number;
    s.offset = h.offset + payload.size();
    s.total = h.total;
    if (s.offset != s.total) return;
    s.filled = nullptr;
    if (s.target != nullptr) set_stage(*std::exchange(s.target, nullptr), stage::arrived);
}

// ---- the budget

COVEY_INLINE void inbox::add_grant(sender& s, std::uint64_t cost) noexcept {
    s.granted += cost;
    if (s.granted - s.announced >= min_window / 4) m_has_grants.store(true, std::memory_order_relaxed);
}

/// A sender may replace what it had buffered. Within the budget, all senders go on.
COVEY_INLINE void inbox::release(sender& s, std::uint64_t cost) noexcept {
    m_buffered -= cost;
    if (m_withheld == 0) return;
    const auto pay = [this](sender& to, std::uint64_t amount) {
        to.withheld -= amount;
        m_withheld -= amount;
        add_grant(to, amount);
    };
    pay(s, std::min(cost, s.withheld));
    if (m_buffered > m_budget) return;
    for (auto& [rank, each] : m_senders) pay(each, each.withheld);
}

COVEY_INLINE std::vector<inbox::grant> inbox::take_grants() {
    std::vector<grant> all;
    const std::lock_guard lock(m_mutex);
    for (auto& [rank, each] : m_senders) {
        if (each.granted - each.announced < min_window / 4) continue;
        all.push_back({rank, each.granted});
        each.announced = each.granted;
    }
    m_has_grants.store(false, std::memory_order_relaxed);
    return all;
}

COVEY_INLINE std::uint64_t inbox::granted(std::uint32_t to) {
    const std::lock_guard lock(m_mutex);
    return m_senders[to].granted;
}

COVEY_INLINE std::optional<inbox::unreceived_message> inbox::unreceived() {
    const std::lock_guard lock(m_mutex);
    for (const auto& [key, each] : m_conversations) {
        if (each.first_free != each.messages.end()) return unreceived_message{each.from, each.tag};
    }
    return std::nullopt;
}

COVEY_INLINE std::uint64_t inbox::buffered() {
    const std::lock_guard lock(m_mutex);
    return m_buffered;
}

}  // namespace covey::detail::group_ops
