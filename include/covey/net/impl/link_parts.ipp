// Large values of a link: sent in parts from where they lie, read to where they belong.
#pragma once

#include <covey/net/link.hpp>

#include <algorithm>
#include <cstring>
#include <new>

namespace covey::net {

namespace detail {

inline constexpr std::size_t link_part_bytes = std::size_t{256} * 1024;  // so long others wait at most for a large value's next turn

}  // namespace detail

// ---- sending, all with the mutex held

COVEY_INLINE void link::lend(lent_parts& parts, const wire::frame_header& h) {
    parts.m_is_lent = true;
    parts.m_header = {};
    parts.m_header.kind = wire::frame_kind::part;
    parts.m_header.flags = h.kind == wire::frame_kind::call ? wire::of_argument : std::uint8_t{0};
    parts.m_header.slot = h.slot;
    parts.m_header.generation = h.generation;
    parts.m_value = parts.m_sent = 0;
    parts.m_next = nullptr;
    (m_last_parts != nullptr ? m_last_parts->m_next : m_first_parts) = &parts;
    m_last_parts = &parts;
}

/// Puts a part behind what the writer is about to write. False: there is none.
COVEY_INLINE bool link::next_part() {
    if (m_first_parts == nullptr || m_state.load(std::memory_order_relaxed) != state::up) return false;
    lent_parts& parts = *m_first_parts;
    const bytes_view value = parts.values.ranges()[parts.m_value];
    const bytes_view part = value.subspan(parts.m_sent, std::min(value.size() - parts.m_sent, detail::link_part_bytes));
    wire::frame_header h = parts.m_header;
    h.size = static_cast<std::uint32_t>(part.size());
    std::byte header[wire::frame_header::bytes];
    wire::store(h, header);
    if (m_tls) {
        m_tls->write(header);
        m_tls->write(part);
    } else {
        m_writing.append(header);
        m_part = part;
    }
    m_sent.frames.add(1);
    parts.m_sent += part.size();
    if (parts.m_sent == value.size()) {
        parts.m_sent = 0;
        ++parts.m_value;
    }
    // The others' turn.
    if (parts.m_next != nullptr) {
        m_first_parts = parts.m_next;
        m_last_parts->m_next = &parts;
        m_last_parts = &parts;
        parts.m_next = nullptr;
    }
    m_part_of = &parts;
    if (m_tls) part_written();
    return true;
}

COVEY_INLINE void link::part_written() {
    if (!m_part.empty()) return;
    lent_parts& parts = *m_part_of;
    m_part_of = nullptr;
    if (parts.m_value == parts.values.ranges().size()) give_back(parts);
}

COVEY_INLINE void link::give_back(lent_parts& parts) noexcept {
    lent_parts* before = nullptr;
    for (lent_parts* p = m_first_parts; p != &parts; p = p->m_next) before = p;
    (before != nullptr ? before->m_next : m_first_parts) = parts.m_next;
    if (m_last_parts == &parts) m_last_parts = before;
    parts.m_next = nullptr;
    parts.m_is_lent = false;
    if (parts.m_waiter) parts.m_resume_on->post(std::exchange(parts.m_waiter, nullptr));
}

/// The socket is closed, and nobody writes.
COVEY_INLINE void link::drop_output() noexcept {
    m_out = byte_buffer();
    m_urgent = byte_buffer();
    m_writing = byte_buffer();
    for (const byte_buffer& each : m_huge) m_huge_bytes -= each.size() - std::exchange(m_huge_offset, 0);
    m_huge.clear();
    m_part = {};
    m_part_of = nullptr;
    while (m_first_parts != nullptr) give_back(*m_first_parts);
}

COVEY_INLINE bool link::wait_sent(lent_parts& parts, std::coroutine_handle<> waiter, scheduler& on) {
    const std::lock_guard lock(m_mutex);
    if (!parts.m_is_lent) return false;
    parts.m_waiter = waiter;
    parts.m_resume_on = &on;
    return true;
}

COVEY_INLINE void link::take_back(lent_parts& parts) noexcept {
    bool is_broken = false;
    {
        lock_type lock(m_mutex);
        if (!parts.m_is_lent) return;
        ++m_takers;
        m_written.wait(lock, [this, &parts] { return m_part_of != &parts || !m_is_writing; });
        --m_takers;
        if (!parts.m_is_lent) return;
        if (m_part_of == &parts) {
            // The other side waits for the rest of this one.
            try {
                m_writing.append(m_part);
            } catch (const std::bad_alloc&) {
                is_broken = m_socket_closed = true;
            }
            m_part = {};
            m_part_of = nullptr;
        }
        give_back(parts);
    }
    if (is_broken) m_socket->close();
}

// ---- receiving

COVEY_INLINE void link::begin_part(const wire::frame_header& h) {
    if (h.size == 0) return refuse(errc::protocol_error, "a part without bytes");
    m_part_in.room = m_events->on_part(*this, h);
    m_part_in.is_wanted = !m_part_in.room.bytes.empty();
    m_part_in.header = h;
    m_part_in.left = h.size;
}

/// n more bytes of a part lie where they belong.
COVEY_INLINE void link::read_part(std::size_t n) {
    m_part_in.left -= static_cast<std::uint32_t>(n);
    if (m_part_in.is_wanted) m_part_in.room.bytes = m_part_in.room.bytes.subspan(n);
    if (takes_part()) return;
    const part_room done = std::move(m_part_in.room);
    m_part_in.room = {};
    if (m_part_in.is_wanted) m_events->on_part_end(*this, m_part_in.header);
}

/// Those bytes of it that came with other frames.
COVEY_INLINE void link::copy_part() {
    const std::size_t n = std::min<std::size_t>(m_part_in.left, m_in.size());
    if (n == 0) return;
    if (m_part_in.is_wanted) std::memcpy(m_part_in.room.bytes.data(), m_in.data(), n);
    m_in.consume(n);
    read_part(n);
}

}  // namespace covey::net
