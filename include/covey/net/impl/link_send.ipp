// The sending half of a link.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/net/link.hpp>

#include <algorithm>
#include <chrono>
#include <new>
#include <utility>

namespace covey::net {

namespace detail {

inline constexpr std::size_t link_encrypt_bytes = std::size_t{256} * 1024;  // encrypted at a time, with the mutex held
inline constexpr std::size_t link_urgent_bytes = std::size_t{4} * 1024;     // the largest frame that goes before others
inline constexpr std::size_t link_keep_bytes = std::size_t{1024} * 1024;    // capacity that an empty outgoing buffer keeps

}  // namespace detail

COVEY_INLINE std::size_t link::begin_frame(const wire::frame_header& h, byte_buffer& out) {
    const state s = m_state.load(std::memory_order_relaxed);
    if (s != state::up) {
        if (s == state::handshaking) throw error(errc::link_lost, covey::detail::concat({"the link to ", description(), " is not up yet"}));
        throw error(m_why, covey::detail::concat({"the link is closed: ", m_text}), peer());
    }
    const bool may_be_refused = h.kind == wire::frame_kind::call || h.kind == wire::frame_kind::mesh;
    if (may_be_refused && buffered_bytes() > m_setup.config.send_max) {
        throw error(errc::overloaded,
                    covey::detail::concat({waiting_bytes(), " bytes wait to be sent to ", description(), "; send_max is ",
                                           m_setup.config.send_max, ": send less at a time, or wait until the link is writable"}),
                    peer());
    }
    const std::size_t start = out.size();
    out.prepare(wire::frame_header::bytes);
    out.commit(wire::frame_header::bytes);
    return start;
}

COVEY_INLINE bool link::overloaded() const {
    if (!congested()) return false;
    const std::lock_guard lock(m_mutex);
    return buffered_bytes() > m_setup.config.send_max;
}

COVEY_INLINE void link::check_size(wire::frame_kind kind, std::uint64_t bytes) const {
    const bool has_message_limit = m_remote.message_bytes_max != 0 && wire::carries_values(kind);
    const std::uint64_t limit = has_message_limit ? m_remote.message_bytes_max : m_remote.body_bytes_max;
    if (bytes <= limit) return;
    throw error(errc::message_too_large,
                covey::detail::concat({"a message of at least ", bytes, " bytes to ", description(), ", which takes at most ", limit,
                                       "; split it, or raise ", (has_message_limit ? "message_bytes_max" : "body_bytes_max"),
                                       " there (--covey-limit)"}),
                peer());
}

COVEY_INLINE void link::set_size(wire::frame_header& h, std::size_t size, const lent_parts* parts) const {
    const std::uint64_t apart = parts != nullptr ? parts->values.bytes() : 0;
    if (apart != 0) h.flags |= wire::in_parts;
    if (size + apart > hello::body_bytes_least) check_size(h.kind, size + apart);
    h.size = static_cast<std::uint32_t>(size);
    if (size <= m_remote.body_bytes_max) return;
    h.further |= wire::extended_size;
    h.reserved = static_cast<std::uint8_t>(size >> 32);
}

COVEY_INLINE void link::end_frame(lock_type lock, wire::frame_header h, byte_buffer& out, std::size_t start, lent_parts* parts) {
    const std::uint64_t apart = parts != nullptr ? parts->values.bytes() : 0;
    const std::size_t size = out.size() - start - wire::frame_header::bytes;
    try {
        set_size(h, size, parts);
    } catch (...) {
        out.truncate(start);
        throw;
    }
    wire::store(h, out.data() + start);
    if (&out == &m_urgent && (apart != 0 || size > detail::link_urgent_bytes)) {
        // Large ones take their turn; a part must not come before its frame.
        const bytes_view frame = m_urgent.view().subspan(start);
        try {
            m_out.append(frame);
        } catch (...) {
            m_urgent.truncate(start);
            throw;
        }
        m_urgent.truncate(start);
    }
    queued(std::move(lock), h, parts);
}

COVEY_INLINE void link::send_lazily(wire::frame_header h) {
    constexpr std::size_t max_held = 8;
    constexpr std::chrono::milliseconds max_delay(4);
    lock_type lock(m_mutex);
    const std::size_t start = begin_frame(h, m_out);
    h.size = 0;
    wire::store(h, m_out.data() + start);
    // Each reply that is held back occupies a part of the other side's credit.
    if (start >= max_held * wire::frame_header::bytes || m_setup.self.call_credit < 8 * max_held)
        return queued(std::move(lock), h, nullptr);
    count_queued(h);
    if (m_flush_by != never) return;
    m_flush_by = after(m_env.now(), max_delay);
    arm_timer();
}

COVEY_INLINE void link::count_queued(const wire::frame_header& h) noexcept {
    m_sent.frames.add(1);
    m_sent.work_frames.add(1);
    if (h.kind == wire::frame_kind::call) m_sent.calls.add(1);
    if (h.kind == wire::frame_kind::reply || h.kind == wire::frame_kind::failure) m_sent.answers.add(1);
    m_waiting.store(waiting_bytes(), std::memory_order_relaxed);
}

COVEY_INLINE void link::queued(lock_type lock, const wire::frame_header& h, lent_parts* parts) {
    count_queued(h);
    if (parts != nullptr && parts->values.bytes() != 0) {
        lend(*parts, h);
        return flush(std::move(lock));
    }
    flush_after_others(std::move(lock));
}

COVEY_INLINE void link::append_frame(wire::frame_kind kind, bytes_view body, byte_buffer& out) {
    wire::frame_header h;
    h.kind = kind;
    h.size = static_cast<std::uint32_t>(body.size());
    wire::store(h, out.prepare(wire::frame_header::bytes));
    out.commit(wire::frame_header::bytes);
    out.append(body);
    m_sent.frames.add(1);
}

/// Before all that is urgent: the other side may have greeted already, and an urgent call may come before this hello has gone.
COVEY_INLINE void link::append_hello() {
    byte_buffer body;
    encode(m_setup.self, body);
    append_frame(wire::frame_kind::hello, body, m_urgent);
    m_hello_sent = true;
}

/// Moves bytes from the outgoing buffers to the writer's, which is empty, and a part of a large value behind them. False: there are none.
/// Urgent frames go first, and all others at once behind them: so they keep nobody waiting, and no cancel, which is never urgent,
/// overtakes its call.
COVEY_INLINE bool link::fill_writing() {
    m_writing.shrink(detail::link_keep_bytes);
    if (!m_huge.empty() && next_huge_chunk()) return true;
    if (!m_tls) {
        if (!m_urgent.empty()) [[unlikely]] {
            m_urgent.append(m_out.view());
            m_out.clear();
            m_out.swap(m_urgent);
            m_urgent.shrink(detail::link_keep_bytes);
        }
        m_writing.swap(m_out);
        return next_part() || !m_writing.empty();
    }
    if (m_tls->status() == tls_session::state::open) encrypt_frames();
    m_tls->take(m_writing);
    return !m_writing.empty();
}

COVEY_INLINE void link::encrypt_frames() {
    std::size_t n = std::min(m_out.size(), detail::link_encrypt_bytes);
    if (!m_urgent.empty()) {
        if (m_begun == 0) {
            m_tls->write(m_urgent.view());
            m_urgent.clear();
        } else {
            n = std::min(n, m_begun);
        }
    }
    if (n == 0) {
        next_part();
        return;
    }
    std::size_t whole = n == m_out.size() ? n : m_begun;
    while (whole < n) whole += wire::frame_header::bytes + wire::body_size(wire::load_frame_header(m_out.data() + whole));
    m_begun = whole - n;
    m_tls->write(m_out.view().first(n));
    m_out.consume(n);
    m_out.shrink(detail::link_keep_bytes);
}

/// Nothing is left that could be sent.
COVEY_INLINE bool link::drained() const noexcept {
    if (!m_writing.empty() || !m_part.empty()) return false;
    const bool is_empty = m_out.empty() && m_urgent.empty() && m_huge.empty();
    if (!m_tls) return is_empty;
    return !m_tls->has_output() && (is_empty || m_tls->status() != tls_session::state::open);
}

/// Writes until all is written or the socket is full. The mutex is free while the socket is being written, so other threads
/// append to m_out meanwhile, and find what they appended sent by this thread.
COVEY_INLINE void link::write_out(lock_type& lock) {
    if (!m_started || m_flushing || m_blocked) return;
    m_flushing = true;
    const std::uint64_t sent_before = m_sent.bytes.get();
    std::optional<covey::detail::long_step> step;  // a receiver that keeps up holds this thread until the end of a value
    while (!m_socket_closed && (!m_writing.empty() || !m_part.empty() || fill_writing())) {
        m_room_again = false;
        m_is_writing = true;
        lock.unlock();
        const std::size_t n = m_part.empty() ? m_socket->write_some(m_writing.view()) : m_socket->write_both(m_writing.view(), m_part);
        lock.lock();
        m_is_writing = false;
        if (m_takers != 0) m_written.notify_all();
        m_sent.bytes.add(n);
        if (!step && m_sent.bytes.get() - sent_before > huge_frame_min) step.emplace(m_workers);
        const std::size_t front = std::min(n, m_writing.size());
        m_writing.consume(front);
        m_part = m_part.subspan(n - front);
        if (m_part_of != nullptr) part_written();
        release_waiters();
        if ((!m_writing.empty() || !m_part.empty()) && !m_room_again) {
            m_blocked = true;
            break;
        }
    }
    m_flushing = false;
}

COVEY_INLINE void link::release_waiters() noexcept {
    m_waiting.store(waiting_bytes(), std::memory_order_relaxed);
    if (m_waiters.empty()) return;
    if (m_state.load(std::memory_order_relaxed) == state::up && waiting_bytes() > m_setup.config.send_low) return;
    for (const auto& [waiter, on] : m_waiters) on->post(waiter);
    m_waiters.clear();
}

COVEY_INLINE void link::flush(lock_type lock) {
    bool is_broken = false;
    try {
        write_out(lock);
    } catch (const std::bad_alloc&) {
        // What was to be written next may be written in part, and whoever sent it must not think that it was not sent.
        m_flushing = false;
        is_broken = !std::exchange(m_socket_closed, true);
    }
    if (m_tls && m_tls->status() == tls_session::state::failed)
        begin_closing(m_tls->failure(), covey::detail::concat({description(), ": ", m_tls->reason()}));
    release_waiters();
    const bool has_said_all =
        m_state.load(std::memory_order_relaxed) == state::closing && m_started && !m_flushing && !m_socket_closed && drained();
    const bool over = is_broken || (has_said_all && !m_waits_for_end);
    const bool ends_writing = has_said_all && !over && !std::exchange(m_has_ended_writing, true);
    if (over) m_socket_closed = true;
    if (m_socket_closed && !m_flushing) drop_output();  // whoever closes the socket while another thread writes leaves this to that thread
    lock.unlock();
    if (ends_writing) m_socket->end_writing();
    if (over) m_socket->close();
}

/// As flush, but what else this thread is about to run may have something to send, too: then one system call is for all.
COVEY_INLINE void link::flush_after_others(lock_type lock) {
    if (m_out.size() < m_gather && !m_flushing && !m_blocked) {
        const void* const here = &covey::detail::this_thread_state();
        if (m_put_off_by == here) return;
        if (m_put_off_by == nullptr && m_workers.post_after(m_put_off.handle())) {
            m_put_off_by = here;
            m_put_off_self = shared_from_this();
            return;
        }
    }
    flush(std::move(lock));
}

COVEY_INLINE void link::flush_now() {
    lock_type lock(m_mutex);
    m_put_off_by = nullptr;
    const std::shared_ptr<link> self = std::move(m_put_off_self);
    flush(std::move(lock));
}

COVEY_INLINE bool link::wait_writable(std::coroutine_handle<> waiter, scheduler& on) {
    const std::lock_guard lock(m_mutex);
    if (m_state.load(std::memory_order_relaxed) != state::up || waiting_bytes() <= m_setup.config.send_high) return false;
    m_waiters.emplace_back(waiter, &on);
    return true;
}

COVEY_INLINE void link::on_writable() {
    lock_type lock(m_mutex);
    m_room_again = true;
    m_blocked = false;
    flush(std::move(lock));
}

}  // namespace covey::net
