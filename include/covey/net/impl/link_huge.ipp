// Huge frames: those that take so long to encode, transmit and decode that the link and its peer must stay responsive meanwhile.
#pragma once

#include <covey/net/link.hpp>

#include <algorithm>

#include <sys/mman.h>

namespace covey::net {

namespace detail {

inline constexpr std::size_t huge_page_bytes = std::size_t{2} << 20;

/// Gives advice for the huge pages that are entirely within a range.
inline void advise_huge_pages(std::byte* first, std::size_t bytes, int advice) noexcept {
    const std::size_t skipped = -reinterpret_cast<std::uintptr_t>(first) % huge_page_bytes;
    if (bytes < skipped + huge_page_bytes) return;
    static_cast<void>(::madvise(first + skipped, (bytes - skipped) / huge_page_bytes * huge_page_bytes, advice));
}

}  // namespace detail

// ---- encoding

COVEY_INLINE void link::frame_builder::on_growth(std::size_t size) {
    constexpr std::size_t slack = 16;  // an encoder may ask for slightly more room than it uses
    if (size - m_start <= huge_frame_min) return;
    m_needed = size - m_start - wire::frame_header::bytes - slack;
    m_link.check_size(m_header.kind, m_needed);
    if (m_long_step) return;
    m_borrowed.append(bytes.view().first(m_start));
    // The link counts as congested, so that later calls stay behind this one and few such frames exist at a time.
    m_link.m_huge_bytes += huge_frame_min;
    m_link.m_waiting.store(m_link.waiting_bytes(), std::memory_order_relaxed);
    m_lock.unlock();
    m_long_step.emplace(m_link.m_workers);
}

COVEY_INLINE void link::frame_builder::relock() {
    m_lock.lock();
    m_link.m_huge_bytes -= huge_frame_min;
}

COVEY_INLINE void link::frame_builder::abandon() {
    if (m_long_step) {
        bytes = byte_buffer();
        relock();
        m_link.release_waiters();
    } else {
        bytes.truncate(m_start);
        bytes.swap(m_borrowed);
    }
    m_link.check_size(m_header.kind, m_needed);
}

COVEY_INLINE void link::frame_builder::send_huge(lent_parts* parts) {
    bytes.consume(m_start);
    relock();
    try {
        if (!m_link.is_up()) throw error(m_link.m_why, "the link is closed: " + m_link.m_text, m_link.peer());
        m_link.set_size(m_header, bytes.size() - wire::frame_header::bytes, parts);
        wire::store(m_header, bytes.data());
        m_link.queue_huge(std::move(bytes));
    } catch (...) {
        m_link.release_waiters();
        throw;
    }
    m_link.queued(std::move(m_lock), m_header, parts);
}

// ---- sending, with the mutex held

COVEY_INLINE void link::queue_huge(byte_buffer frame) {
    std::list<byte_buffer> added(2);
    byte_buffer& earlier = added.front();
    earlier.append(m_out.view().first(m_begun));
    earlier.append(m_urgent.view());
    earlier.append(m_out.view().subspan(m_begun));
    m_out.clear();
    m_urgent.clear();
    m_begun = 0;
    m_huge_bytes += earlier.size() + frame.size();
    added.back() = std::move(frame);
    m_huge.splice(m_huge.end(), added);
}

/// Gives the writer, which has written everything so far, the next bytes of m_huge. Returns false if there are none.
COVEY_INLINE bool link::next_huge_chunk() {
    constexpr std::size_t chunk_bytes = std::size_t{256} << 10;
    for (; !m_huge.empty() && m_huge_offset == m_huge.front().size(); m_huge.pop_front()) m_huge_offset = 0;
    if (m_huge.empty() || (m_tls && m_tls->status() != tls_session::state::open)) return false;
    byte_buffer& frame = m_huge.front();
    // Sent pages are freed in small steps, because freeing gigabytes at once would hold the mutex for too long.
    constexpr std::size_t freed = 2 * detail::huge_page_bytes;
    if (m_huge_offset >= freed && m_huge_offset % detail::huge_page_bytes == 0)
        detail::advise_huge_pages(frame.data() + m_huge_offset - freed, freed, MADV_DONTNEED);
    const bytes_view chunk = frame.view().subspan(m_huge_offset, std::min(frame.size() - m_huge_offset, chunk_bytes));
    m_huge_offset += chunk.size();
    m_huge_bytes -= chunk.size();
    if (m_tls) {
        m_tls->write(chunk);
        m_tls->take(m_writing);
    } else {
        m_part = chunk;
    }
    return true;
}

// ---- receiving

COVEY_INLINE void link::expect_huge() {
    m_huge_input.store(huge_input::arriving, std::memory_order_relaxed);
    // A header alone allocates nothing. Later the buffer grows once, and its pages are still touched only as bytes arrive.
    if (m_in.size() < huge_frame_min / 2) return;
    const std::size_t room = m_missing + m_setup.config.read_bytes + (std::size_t{64} << 10);  // the last read goes beyond the frame
    const std::size_t capacity = m_in.capacity();
    std::byte* const rest = m_in.prepare(room);
    if (m_in.capacity() != capacity) detail::advise_huge_pages(rest, m_missing, MADV_HUGEPAGE);
}

COVEY_INLINE void link::handle_huge(const wire::frame_header& h) {
    const covey::detail::long_step step(m_workers);
    m_huge_input.store(huge_input::decoding, std::memory_order_relaxed);
    const byte_buffer frame = std::exchange(m_in, byte_buffer());
    m_in.append(frame.view().subspan(wire::frame_header::bytes + wire::body_size(h)));
    handle(h, frame.view().subspan(wire::frame_header::bytes, wire::body_size(h)));
    m_huge_input.store(huge_input::none, std::memory_order_relaxed);
}

/// The sender's pings wait behind its frame, so they are answered in advance. Time spent decoding is not the sender's silence.
COVEY_INLINE void link::keep_alive_during_huge_input() {
    const huge_input input = m_huge_input.load(std::memory_order_relaxed);
    if (input == huge_input::none) return;
    if (input == huge_input::decoding) m_last_heard.store(m_env.now().time_since_epoch().count(), std::memory_order_relaxed);
    lock_type lock(m_mutex);
    if (!is_up() || buffered_bytes() > m_setup.config.send_high) return;
    append_frame(wire::frame_kind::pong, {});
    flush(std::move(lock));
}

}  // namespace covey::net
