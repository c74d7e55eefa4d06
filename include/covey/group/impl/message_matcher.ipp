#pragma once

#include <covey/group/detail/message_matcher.hpp>
#include <covey/util/assert.hpp>

#include <iterator>
#include <utility>

namespace covey::detail::group_ops {

COVEY_INLINE message_matcher::position message_matcher::post(const operation& of, std::uint32_t from, std::uint16_t tag) {
    const std::lock_guard lock(m_mutex);
    tag_queue& queue = m_tags[tag];
    const operation_key waiter{.number = m_receives++, .is = operation_key::role::waiter};
    const auto at = queue.receives.insert(queue.receives.end(), receive{of, from, tag, waiter});
    if (queue.unmatched == queue.receives.end()) queue.unmatched = at;
    match_receives(queue);
    return at;
}

COVEY_INLINE message_matcher::status message_matcher::poll(position at) {
    const std::lock_guard lock(m_mutex);
    if (at->is_ready) return status::ready;
    const bool was_awaited = std::exchange(at->is_awaited, true);
    if (!at->message) return status::absent;
    if (!was_awaited) clear_due(*at->message);
    messages& open = conversation_of(*at->message).open;
    const auto mine = open.find(at->message->number);
    COVEY_ASSERT(mine != open.end() && mine->second.owner == &*at);
    if (mine->second.arrival == 0) return status::absent;
    if (mine->second.is_being_staged) return status::arriving;
    if (mine != open.begin()) {
        // That receive is about to take its message or to be cancelled, in which case this one must get the older message.
        const message& older = std::prev(mine)->second;
        if (older.arrival != 0 && older.owner != nullptr && older.owner->is_awaited) return status::arriving;
    }
    at->is_ready = true;
    return status::ready;
}

COVEY_INLINE message_matcher::match message_matcher::take(position at) {
    const std::lock_guard lock(m_mutex);
    COVEY_ASSERT(at->is_ready);
    messages& open = conversation_of(*at->message).open;
    const auto mine = open.find(at->message->number);
    match result{*at->message, std::move(mine->second.staged)};
    if (const auto newer = open.erase(mine); newer != open.end()) notify(newer->second);
    m_tags[result.key.tag].receives.erase(at);
    return result;
}

COVEY_INLINE void message_matcher::cancel(position at) {
    const std::lock_guard lock(m_mutex);
    tag_queue& queue = m_tags[at->tag];
    if (at->message) {
        // The later receives of this conversation each move up by one message.
        conversation& with = queue.senders[at->message->partner];
        auto freed = with.open.find(at->message->number);
        for (auto newer = std::next(freed); newer != with.open.end(); freed = newer++) {
            receive* const successor = newer->second.owner;
            if (successor == nullptr || successor->is_ready) break;
            successor->message->number = freed->first;
            freed->second.owner = successor;
            notify(freed->second);
        }
        freed->second.owner = nullptr;
        with.returned.insert(freed->first);
    }
    if (queue.unmatched == at) ++queue.unmatched;
    queue.receives.erase(at);
    match_receives(queue);
}

COVEY_INLINE void message_matcher::note_arrival(const operation_key& key) {
    const std::lock_guard lock(m_mutex);
    tag_queue& queue = m_tags[key.tag];
    conversation& with = queue.senders[key.partner];
    const auto at = key.number < with.next ? with.open.find(key.number) : with.open.try_emplace(key.number).first;
    if (at == with.open.end() || at->second.arrival != 0) return;
    at->second.arrival = ++m_arrivals;
    notify(at->second);
    match_receives(queue);
}

COVEY_INLINE std::set<operation_key> message_matcher::take_due() {
    const std::lock_guard lock(m_mutex);
    m_has_due = false;
    return std::exchange(m_due, {});
}

COVEY_INLINE std::optional<operation> message_matcher::begin_staging(const operation_key& key) {
    const std::lock_guard lock(m_mutex);
    messages& open = conversation_of(key).open;
    const auto at = open.find(key.number);
    if (at == open.end() || !is_due(at->second)) return std::nullopt;
    at->second.is_being_staged = true;
    return at->second.owner->of;
}

COVEY_INLINE void message_matcher::end_staging(const operation_key& key, staged_message staged) {
    const std::lock_guard lock(m_mutex);
    message& m = conversation_of(key).open[key.number];
    COVEY_ASSERT(m.is_being_staged);
    m.is_being_staged = false;
    m.staged = std::move(staged);
    notify(m);
}

/// Returns the rank whose next message arrived first, or `any_rank` if there is none.
COVEY_INLINE std::uint32_t message_matcher::earliest_sender(const tag_queue& queue) {
    std::uint32_t sender = any_rank;
    std::uint64_t earliest = UINT64_MAX;
    for (const auto& [rank, with] : queue.senders) {
        const auto next = with.open.find(with.first_free());
        if (next == with.open.end() || next->second.arrival == 0 || next->second.arrival > earliest) continue;
        sender = rank;
        earliest = next->second.arrival;
    }
    return sender;
}

COVEY_INLINE bool message_matcher::is_due(const message& m) noexcept {
    return m.arrival != 0 && m.owner != nullptr && !m.owner->is_awaited && !m.is_being_staged && !m.staged;
}

/// A receive from any rank that finds no message holds up the later ones, but there is no message for those either.
COVEY_INLINE void message_matcher::match_receives(tag_queue& queue) {
    for (; queue.unmatched != queue.receives.end(); ++queue.unmatched) {
        receive& first = *queue.unmatched;
        const std::uint32_t sender = first.from != any_rank ? first.from : earliest_sender(queue);
        if (sender == any_rank) return;
        conversation& with = queue.senders[sender];
        const std::uint64_t number = with.first_free();
        message& m = with.open[number];
        COVEY_ASSERT(m.owner == nullptr);
        if (with.returned.erase(number) == 0) ++with.next;
        first.message = operation_key{number, sender, first.tag, operation_key::role::receiver};
        m.owner = &first;
        notify(m);
    }
}

/// Wakes the message's receive, or records that the message is due.
COVEY_INLINE void message_matcher::notify(const message& m) {
    if (m.arrival == 0 || m.owner == nullptr) return;
    if (is_due(m)) {
        m_due.insert(*m.owner->message);
        m_has_due = true;
    } else if (m_box.sleepers() != 0) {
        m_box.wake(m.owner->waiter);
    }
}

COVEY_INLINE void message_matcher::clear_due(const operation_key& key) noexcept {
    if (m_due.erase(key) != 0 && m_due.empty()) m_has_due = false;
}

}  // namespace covey::detail::group_ops
