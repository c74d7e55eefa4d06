#pragma once

#include <covey/http/detail/offload.hpp>
#include <covey/http/impl/connection.hpp>
#include <covey/http/impl/failure.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <sys/socket.h>

namespace covey::http::detail {

COVEY_INLINE connection::connection(connection_set& set, poller& on, descriptor socket, const endpoint& client)
    : m_set(set), m_poller(on), m_client(client), m_socket(std::move(socket)), m_protocol(set.host, set.limits, set.calls.env().now()) {
    if (set.certificate == nullptr) return;
    m_tls.emplace(set.certificate.get());
    m_handshake_deadline = after(set.calls.env().now(), set.limits.read_timeout);
}

COVEY_INLINE void connection::start(bool is_over_limit) {
    {
        const std::lock_guard lock(m_set.mutex);
        m_set.open.emplace(this, shared_from_this());
    }
    bool is_watched = false;
    update([&](protocol& state, time_point now) {
        is_watched = m_poller.control(EPOLL_CTL_ADD, m_socket.get(), m_interest, this);
        if (is_over_limit) state.reject(429, "too many connections (max_connections); retry later", now);
    });
    if (!is_watched) remove();
}

COVEY_INLINE void connection::update(function_ref<void(protocol&, time_point)> change) noexcept {
    std::unique_lock lock(m_mutex);
    if (!m_socket) return;
    const time_point now = m_set.calls.env().now();
    try {
        change(m_protocol, now);
        advance(now);
    } catch (const std::exception&) {
        m_protocol.close();
    }
    if (m_tls && m_tls->is_open()) m_handshake_deadline = never;
    if (now >= m_handshake_deadline) m_protocol.close();
    account_for_body();
    update_socket();
    m_deadline.store(std::min(m_protocol.deadline(), m_handshake_deadline), std::memory_order_relaxed);
    const bool cancels = m_protocol.is_cancelled();
    const bool resumes = m_protocol.output().size() < protocol::max_backlog && std::exchange(m_is_stream_paused, false);
    lock.unlock();
    if (cancels) m_stop.request_stop();
    if (resumes) m_writable.set();
}

// ---- the socket

COVEY_INLINE void connection::on_ready(std::uint32_t events, std::span<char> buffer) noexcept {
    bool is_gone = false;
    update([&](protocol& state, time_point now) {
        // After an orderly close, input is read to its end first: unread input would turn the unsent response into a reset.
        const bool can_read = (events & EPOLLIN) != 0 && state.wants_input();
        is_gone = state.is_closed() || (events & EPOLLERR) != 0 || ((events & EPOLLHUP) != 0 && !can_read);
        if (is_gone) return state.close();
        if (can_read) return read(buffer, now);
        if ((events & EPOLLRDHUP) != 0 && !std::exchange(m_has_seen_fin, true)) state.probe(now);
    });
    if (is_gone) remove();
}

COVEY_INLINE void connection::remove() noexcept {
    const std::shared_ptr<connection> keep = shared_from_this();
    {
        const std::lock_guard lock(m_mutex);
        m_poller.control(EPOLL_CTL_DEL, m_socket.get(), 0, nullptr);  // closing is not enough while a forked child has a copy
        m_socket.reset();
    }
    const std::lock_guard lock(m_set.mutex);
    m_set.open.erase(this);
}

COVEY_INLINE void connection::read(std::span<char> buffer, time_point now) {
    const ssize_t count = ::recv(m_socket.get(), buffer.data(), buffer.size(), 0);
    if (count == 0) return m_protocol.end_of_input(now);
    if (count < 0) {
        if (errno != EAGAIN && errno != EINTR) m_protocol.close();
        return;
    }
    const std::string_view input(buffer.data(), static_cast<std::size_t>(count));
    if (!m_tls || m_protocol.has_output_ended()) return m_protocol.receive(input, now);
    m_tls->receive(input);
    while (const std::size_t size = m_tls->read(buffer)) m_protocol.receive({buffer.data(), size}, now);
    if (m_tls->has_input_ended()) m_protocol.end_of_input(now);
}

COVEY_INLINE std::size_t connection::write(std::string_view data) {
    if (data.empty()) return 0;
    const ssize_t count = ::send(m_socket.get(), data.data(), data.size(), MSG_NOSIGNAL);
    if (count >= 0) return static_cast<std::size_t>(count);
    if (errno != EAGAIN && errno != EINTR) m_protocol.close();
    return 0;
}

COVEY_INLINE std::size_t connection::write_encrypted(std::string_view data) {
    if (m_encrypted == 0 && !data.empty() && m_tls->is_open()) {
        m_encrypted = std::min<std::size_t>(data.size(), SSL3_RT_MAX_PLAIN_LENGTH);
        m_tls->write(data.substr(0, m_encrypted));
    }
    if (const std::size_t count = write(m_tls->output())) m_tls->sent(count);
    return m_tls->output().empty() ? std::exchange(m_encrypted, 0) : 0;
}

COVEY_INLINE void connection::flush(time_point now) {
    while (!m_protocol.has_output_ended()) {
        const std::size_t count = m_tls ? write_encrypted(m_protocol.output()) : write(m_protocol.output());
        if (count == 0) return;
        m_protocol.sent(count, now);
    }
}

COVEY_INLINE void connection::update_socket() noexcept {
    if (m_protocol.has_output_ended() && !std::exchange(m_has_sent_fin, true)) {
        if (m_tls) {
            m_tls->end_output();
            write(m_tls->output());
        }
        ::shutdown(m_socket.get(), SHUT_WR);
    }
    if (m_protocol.is_closed()) {
        ::shutdown(m_socket.get(), SHUT_RDWR);
        return;
    }
    const bool has_output = !m_has_sent_fin && !(m_tls ? m_tls->output() : m_protocol.output()).empty();
    std::uint32_t interest = has_output ? std::uint32_t{EPOLLOUT} : 0;
    if (m_protocol.wants_input() && !(m_tls && has_output)) {  // reading can add to the output of TLS
        interest |= EPOLLIN;
    } else if (!m_has_seen_fin) {
        interest |= EPOLLRDHUP;
    }
    if (std::exchange(m_interest, interest) != interest) m_poller.control(EPOLL_CTL_MOD, m_socket.get(), interest, this);
}

// ---- requests

COVEY_INLINE void connection::advance(time_point now) {
    for (;;) {
        flush(now);
        if (!account_for_body() && m_protocol.body_bytes() != 0) {
            m_protocol.reject(503, "too many large requests (max_total_body_bytes); retry later", now);
        } else if (std::unique_ptr<exchange> next = m_protocol.take_request()) {
            dispatch(std::move(next), now);
        } else {
            return;
        }
    }
}

/// Returns false if a request or response grew beyond the server's total. Small bodies are bounded by the number of connections.
COVEY_INLINE bool connection::account_for_body() noexcept {
    const std::size_t held = m_protocol.body_bytes() + m_protocol.output_bytes();
    const std::size_t size = held > protocol::max_backlog ? held : 0;
    const std::size_t before = std::exchange(m_accounted, size);
    if (size < before) m_set.body_bytes -= before - size;
    return size <= before || (m_set.body_bytes += size - before) <= m_set.limits.max_total_body_bytes;
}

COVEY_INLINE void connection::dispatch(std::unique_ptr<exchange> next, time_point now) {
    const route& matched = *next->matched;
    if (m_set.body_bytes > m_set.limits.max_total_body_bytes && !matched.is_probe)
        return m_protocol.fail(503, "too many large responses (max_total_body_bytes); retry later", now);
    task_context where = m_set.calls.root_context();
    where.stop = m_stop.get_token();
    if (matched.options.never_blocks) {
        where.scheduler = &where.scheduler->control();
        next->offload_slots = &m_set.offload_slots;
    }
    next->message.client = m_client;
    task<void> work = handle(shared_from_this(), std::move(next), m_accounted);
    if (++m_set.in_flight > m_set.limits.max_in_flight && !matched.is_probe) {
        --m_set.in_flight;
        return m_protocol.fail(503, "too many requests in flight (max_in_flight); retry later", now);
    }
    m_accounted = 0;  // the handler has the body now, and may outlive the socket
    m_set.calls.run_detached(std::move(work), where);
}

COVEY_INLINE task<void> connection::handle(std::shared_ptr<connection> self, std::unique_ptr<exchange> current, std::size_t accounted) {
    std::optional<response> answer;
    std::optional<status_error> failure;
    try {
        const duration limit = current->matched->options.timeout;
        task<std::optional<response>> work = self->produce(current.get());
        if (limit > duration::zero()) work = timeout(std::move(work), limit);
        answer = co_await std::move(work);
    } catch (...) {
        failure = current_failure(*current->matched, self->m_set.calls.env());
    }
    accounted += current->expanded_bytes;
    current.reset();
    self->m_set.body_bytes -= accounted;
    // The client's next request must not count this one. From here on only an open socket keeps the set alive.
    --self->m_set.in_flight;
    self->update([&](protocol& state, time_point now) {
        if (failure) return state.fail(failure->status(), failure->what(), now);
        if (!answer) return state.end_events(now);
        state.respond(*answer, now);
    });
}

COVEY_INLINE void connection::expand(exchange& current) {
    expand_body(current.message, current.coding, m_set.limits.max_body_bytes, [&](std::size_t count) {
        current.expanded_bytes += count;
        const std::size_t total = m_set.body_bytes += count;
        if (total > m_set.limits.max_total_body_bytes)
            throw status_error(503, "too many large requests (max_total_body_bytes); retry later");
    });
}

/// Returns the handler's response, or nothing if it was a stream whose events have been sent.
COVEY_INLINE task<std::optional<response>> connection::produce(exchange* current) {
    if (m_stop.stop_requested()) throw stopped{};
    if (current->coding != content_coding::identity && current->offload_slots != nullptr) {
        co_await offload(current, [this, current] { expand(*current); });
    } else if (current->coding != content_coding::identity) {
        expand(*current);
    }
    response answer = co_await current->matched->handler(current);
    if (!answer.m_events) co_return std::move(answer);
    if (current->message.method == "HEAD") {
        answer.m_events.emplace();
        co_return std::move(answer);
    }
    update([&](protocol& state, time_point now) { state.respond(answer, now); });
    co_await send_events(current, std::move(*answer.m_events));
    co_return std::nullopt;
}

/// Refuses what clients would receive changed.
inline std::string encode_unchanged(const server_event& item) {
    if (!is_utf8(item.data) || !is_utf8(item.name) || !is_utf8(item.id) || item.data.find('\r') != std::string::npos)
        throw status_error(500, "an event has a carriage return or is not UTF-8; encode it, or yield it as a std::string");
    return encode_event(item);
}

COVEY_INLINE task<void> connection::send_events(const exchange* current, stream<server_event> events) {
    for (unsigned count = 1;; ++count) {
        const std::optional<server_event> item = co_await events.next();
        if (!item) co_return;
        std::string encoded;
        if (must_offload(*current, item->data)) {
            co_await offload(current, [&] { encoded = encode_unchanged(*item); });
        } else {
            encoded = encode_unchanged(*item);
        }
        bool must_wait = false;
        update([&](protocol& state, time_point now) {
            state.send_event(encoded, now);
            must_wait = m_is_stream_paused = state.output().size() >= protocol::max_backlog;
            if (must_wait) m_writable.reset();
        });
        if (must_wait) co_await m_writable.wait();
        if (count % 16 == 0) co_await schedule();  // the stream may never suspend
    }
}

}  // namespace covey::http::detail
