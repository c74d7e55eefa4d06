#pragma once

#include <covey/actor/detail/mailbox.hpp>
#include <covey/sched/detail/processor.hpp>

#include <algorithm>
#include <mutex>

namespace covey::detail {

COVEY_INLINE letter_block* actor_mailbox::lock_with_room(std::size_t bytes) {
    letter_block* made = nullptr;
    for (;;) {
        m_lock.lock();
        if (m_last != nullptr && m_last->size - m_last->written >= bytes) return made;
        if (made != nullptr) {
            (m_last != nullptr ? m_last->next : m_first) = made;
            m_last = made;
            return nullptr;
        }
        // The more there is the larger they become.
        const std::size_t twice = m_last != nullptr ? std::size_t{2} * m_last->size : 0;
        const std::size_t size = std::clamp(twice, letter_block::least_bytes, letter_block::most_bytes);
        m_lock.unlock();
        made = letter_block::make(std::max(size, sizeof(letter_block) + bytes));
    }
}

COVEY_INLINE std::shared_ptr<actor_place> actor_mailbox::stand(letter_reader& reader) {
    auto place = std::make_shared<actor_place>();
    // If it is his turn by now, his letter is the first.
    if (write(nullptr, std::shared_ptr<actor_place>(place))) static_cast<void>(next(reader));
    return place;
}

COVEY_INLINE letter* actor_mailbox::next(letter_reader& reader) noexcept {
    for (;;) {
        while (reader.from != nullptr && reader.at == reader.from->written) {
            if (reader.from->next == nullptr) gather(reader);
            letter_block::free(std::exchange(reader.from, reader.from->next));
            reader.at = sizeof(letter_block);
        }
        if (reader.from == nullptr && !take_all(reader)) return nullptr;
        auto& found = *reinterpret_cast<letter*>(reader.from->at(reader.at));
        reader.at += found.bytes;
        ++reader.count;
        if (found.open != nullptr) {
            reader.unread.store(reader.unread.load(std::memory_order_relaxed) - 1, std::memory_order_relaxed);
            return &found;
        }
        if (written_letter<std::shared_ptr<actor_place>>::take(found)->grant()) return nullptr;
    }
}

/// Somebody who writes on another core, and the one who reads, lose a microsecond with each look. So some letters are let come first, unless the last was alone:
/// then there may be no more.
COVEY_INLINE void actor_mailbox::gather(const letter_reader& reader) noexcept {
    constexpr int pauses = 100;  // some two microseconds
    constexpr std::uint32_t enough = 64;
    if (reader.from->by == &this_thread_state() || reader.count < 2 || reader.count >= enough) return;
    for (int i = 0; i < pauses; ++i) pause();
}

COVEY_INLINE bool actor_mailbox::is_taken() noexcept {
    const std::lock_guard lock(m_lock);
    return m_is_taken;
}

COVEY_INLINE std::size_t actor_mailbox::backlog(const letter_reader& reader) noexcept {
    const std::lock_guard lock(m_lock);
    return std::size_t{m_letters} + reader.unread.load(std::memory_order_relaxed);
}

COVEY_INLINE bool actor_mailbox::take_all(letter_reader& reader) noexcept {
    m_lock.lock();
    letter_block* const all = std::exchange(m_first, nullptr);
    const std::uint32_t letters = std::exchange(m_letters, 0);
    m_last = nullptr;
    m_is_taken = all != nullptr;
    // Others may have the turn as soon as this is unlocked.
    if (all != nullptr) {
        reader.from = all;
        reader.at = sizeof(letter_block);
        reader.count = 0;
        reader.unread.store(letters, std::memory_order_relaxed);
    }
    m_lock.unlock();
    if (letters != 0) m_room.release(letters);
    return all != nullptr;
}

}  // namespace covey::detail
