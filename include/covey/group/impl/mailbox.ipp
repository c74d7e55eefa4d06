#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/group/detail/mailbox.hpp>

#include <utility>

namespace covey::detail {

COVEY_INLINE std::shared_ptr<mailbox::meeting> mailbox::meet(const parcel_key& key, const operation& of) {
    if (m_gone[key.from]) m_gone[key.from]->raise();
    auto [at, is_first] = m_waiting.try_emplace(key);
    if (is_first) {
        try {
            at->second = std::make_shared<meeting>(of);
        } catch (...) {
            m_waiting.erase(at);
            throw;
        }
        return at->second;
    }
    std::shared_ptr<meeting> other = std::move(at->second);
    other->place = m_waiting.extract(at);
    if (other->of == of) return other;
    other->failure = std::make_shared<const ending>(
        ending{errc::bad_argument,
               concat({"the ranks of a group are not at the same operation: one is at ", describe(other->of), ", and one at ", describe(of),
                       "; all ranks must call the same operations in the same order"}),
               peer_id()});
    other->has_come.set();
    other->is_done.set();
    other->failure->raise();
}

COVEY_INLINE void mailbox::part(const parcel_key& key, const std::shared_ptr<meeting>& m) noexcept {
    if (m->is_read || m->failure) return;
    if (!m->has_sender && !m->has_receiver) {
        if (const auto at = m_waiting.find(key); at != m_waiting.end() && at->second == m) m_waiting.erase(at);
        return;
    }
    if (!m->has_sender) m->has_come.reset();
    m->failure = m_gone[key.from];
    if (!m->failure) {
        m->place.mapped() = m;
        m_waiting.insert(std::move(m->place));
        return;
    }
    m->has_come.set();
    m->is_done.set();
}

COVEY_INLINE bool mailbox::begin_reading(meeting& m, bytes_view& bytes) {
    const std::lock_guard lock(m_mutex);
    if (m.failure) m.failure->raise();
    bytes = m.bytes;
    return m.has_sender;
}

COVEY_INLINE void mailbox::end_reading(meeting& m) noexcept {
    const std::lock_guard lock(m_mutex);
    m.is_read = true;
}

template <class Which>
void mailbox::end(Which which, const ending_ptr& why) {
    const std::lock_guard lock(m_mutex);
    for (std::uint32_t rank = 0; rank < m_gone.size(); ++rank) {
        if (which(rank) && !m_gone[rank]) m_gone[rank] = why;
    }
    for (auto at = m_waiting.begin(); at != m_waiting.end();) {
        if (!which(at->first.from)) {
            ++at;
            continue;
        }
        meeting& m = *at->second;
        m.failure = why;
        m.has_come.set();
        m.is_done.set();
        at = m_waiting.erase(at);
    }
}

COVEY_INLINE void mailbox::lose(std::uint32_t rank, const ending_ptr& why) {
    end([rank](std::uint32_t from) { return from == rank; }, why);
}
COVEY_INLINE void mailbox::close(const ending_ptr& why) {
    end([](std::uint32_t) { return true; }, why);
}

COVEY_INLINE mailbox::arrival::arrival(mailbox& box, const parcel_key& key, const operation& of)
    : m_box(box), m_key(key), m_meeting([&] {
          const std::lock_guard lock(box.m_mutex);
          std::shared_ptr<meeting> m = box.meet(key, of);
          m->has_receiver = true;
          return m;
      }()) {}

COVEY_INLINE mailbox::arrival::~arrival() {
    const std::lock_guard lock(m_box.m_mutex);
    m_meeting->has_receiver = false;
    m_box.part(m_key, m_meeting);
}

COVEY_INLINE mailbox::departure::departure(mailbox& box, const parcel_key& key, const operation& of, bytes_view bytes)
    : m_box(box), m_key(key), m_meeting([&] {
          const std::lock_guard lock(box.m_mutex);
          std::shared_ptr<meeting> m = box.meet(key, of);
          m->has_sender = true;
          m->bytes = bytes;
          m->has_come.set();
          return m;
      }()) {}

COVEY_INLINE mailbox::departure::~departure() {
    const std::lock_guard nobody_reads(m_meeting->reading);
    const std::lock_guard lock(m_box.m_mutex);
    m_meeting->has_sender = false;
    m_box.part(m_key, m_meeting);
}

COVEY_INLINE void mailbox::departure::check() const {
    const std::lock_guard lock(m_box.m_mutex);
    if (m_meeting->failure) m_meeting->failure->raise();
}

}  // namespace covey::detail
