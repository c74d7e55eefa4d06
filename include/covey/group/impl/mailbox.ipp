#pragma once

#include <covey/group/detail/mailbox.hpp>
#include <covey/util/assert.hpp>

#include <utility>

namespace covey::detail::group_ops {

COVEY_INLINE mailbox::reader::reader(mailbox& box, const operation_key& key) : m_box(box) {
    const std::lock_guard lock(box.m_mutex);
    m_slot = box.m_slots.try_emplace(key).first;
    COVEY_ASSERT(m_slot->second.owner == nullptr);
    m_slot->second.owner = this;
    box.m_readers.store(box.readers() + 1, std::memory_order_relaxed);
    if (!m_slot->second.parcels.empty()) --box.m_unclaimed;
    m_has_mail.store(!m_slot->second.parcels.empty(), std::memory_order_relaxed);
}

COVEY_INLINE mailbox::reader::~reader() {
    const std::lock_guard lock(m_box.m_mutex);
    if (m_is_asleep) --m_box.m_sleepers;
    m_box.m_readers.store(m_box.readers() - 1, std::memory_order_relaxed);
    m_box.m_slots.erase(m_slot);
}

COVEY_INLINE std::vector<parcel> mailbox::reader::take() {
    const std::lock_guard lock(m_box.m_mutex);
    m_has_mail.store(false, std::memory_order_relaxed);
    return std::exchange(m_slot->second.parcels, {});
}

COVEY_INLINE void mailbox::reader::begin_sleep(bool wants_room, const sleeper& why) noexcept {
    const std::lock_guard lock(m_box.m_mutex);
    if (m_why.since == never) m_why = why;
    m_wake.reset();
    m_wants_room = wants_room;
    if (!std::exchange(m_is_asleep, true)) ++m_box.m_sleepers;
}

COVEY_INLINE void mailbox::reader::end_sleep() noexcept {
    const std::lock_guard lock(m_box.m_mutex);
    if (std::exchange(m_is_asleep, false)) --m_box.m_sleepers;
}

COVEY_INLINE void mailbox::deliver(parcel p) {
    const operation_key key = p.header.key();
    const std::lock_guard lock(m_mutex);
    const auto at = p.header.kind == parcel_kind::data ? m_slots.try_emplace(key).first : m_slots.find(key);
    if (at == m_slots.end()) return;
    reader* const owner = at->second.owner;
    if (owner == nullptr && p.header.kind != parcel_kind::data) return;
    at->second.parcels.push_back(std::move(p));
    if (owner == nullptr && at->second.parcels.size() == 1) ++m_unclaimed;
    if (owner == nullptr) return;
    owner->m_has_mail.store(true, std::memory_order_release);
    if (owner->m_is_asleep) owner->m_wake.set();
}

COVEY_INLINE bool mailbox::is_running(const operation_key& key) {
    const std::lock_guard lock(m_mutex);
    const auto at = m_slots.find(key);
    return at != m_slots.end() && at->second.owner != nullptr;
}

COVEY_INLINE std::vector<mailbox::sleeper> mailbox::sleeping() {
    std::vector<sleeper> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& [key, each] : m_slots) {
        if (each.owner != nullptr && each.owner->m_is_asleep) all.push_back(each.owner->m_why);
    }
    return all;
}

COVEY_INLINE void mailbox::ring_doorbell() noexcept {
    const std::lock_guard lock(m_mutex);
    bool is_first = true;
    for (const auto& [key, each] : m_slots) {
        reader* const owner = each.owner;
        if (owner == nullptr || !owner->m_is_asleep) continue;
        if (std::exchange(is_first, false) || owner->m_wants_room) owner->m_wake.set();
    }
}

COVEY_INLINE void mailbox::wake(const operation_key& key) noexcept {
    const std::lock_guard lock(m_mutex);
    const auto at = m_slots.find(key);
    if (at != m_slots.end() && at->second.owner != nullptr) at->second.owner->m_wake.set();
}

COVEY_INLINE void mailbox::wake_all() noexcept {
    const std::lock_guard lock(m_mutex);
    for (const auto& [key, each] : m_slots) {
        if (each.owner != nullptr) each.owner->m_wake.set();
    }
}

}  // namespace covey::detail::group_ops
