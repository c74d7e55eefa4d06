// Large values of a channel's calls and answers, as their parts come.
#pragma once

#include <covey/call/detail/channel.hpp>
#include <covey/core/detail/concat.hpp>

#include <algorithm>
#include <new>

namespace covey {

COVEY_INLINE std::uint64_t call_channel::take_parted_bytes(const wire::frame_header& h, bytes_view& body) {
    std::uint64_t bytes = 0;
    if (body.size() >= sizeof bytes) {
        bytes = byte_reader(body.last(sizeof bytes)).number<std::uint64_t>();
        body = body.first(body.size() - sizeof bytes);
    }
    const std::uint64_t limit = m_link.config().message_limit(), size = wire::body_size(h);
    if (bytes == 0 || bytes > limit - std::min(size, limit)) {
        reject(call_rejection::bad_parts,
               detail::concat({"a message of ", size, " bytes with ", bytes, " bytes of large values exceeds the limit of ", limit,
                               " bytes; send less or raise message_bytes_max"}));
    }
    return bytes;
}

COVEY_INLINE call_channel::incoming& call_channel::expect_parts(const wire::frame_header& h, std::uint8_t direction, std::uint64_t bytes) {
    // What went before in this slot was given up by its sender.
    auto at =
        std::find_if(m_incoming.begin(), m_incoming.end(), [&](const incoming& i) { return i.slot == h.slot && i.direction == direction; });
    if (at == m_incoming.end()) at = m_incoming.emplace(m_incoming.end());
    *at = {h.slot, h.generation, direction, bytes, nullptr};
    return *at;
}

COVEY_INLINE std::vector<call_channel::incoming>::iterator call_channel::find_incoming(const wire::frame_header& h) {
    const auto at = std::find_if(m_incoming.begin(), m_incoming.end(), [&](const incoming& i) {
        return i.slot == h.slot && i.generation == h.generation && i.direction == (h.flags & wire::of_argument);
    });
    if (at == m_incoming.end()) reject(call_rejection::bad_parts, "a chunk of an unknown large value");
    return at;
}

COVEY_INLINE net::part_room call_channel::on_part(const wire::frame_header& h) {
    const auto at = find_incoming(h);
    if (h.size > at->left) reject(call_rejection::bad_parts, "a chunk beyond the end of its message");
    at->left -= h.size;
    if (at->parts && !is_wanted(*at)) at->parts.reset();
    if (at->parts) {
        try {
            return {at->parts->input().room(h.size), at->parts};
        } catch (const std::bad_alloc&) {
            fail_parts(*at, std::current_exception());
        } catch (const std::length_error&) {
            fail_parts(*at, std::current_exception());
        }
    }
    if (at->left == 0) end_parts(at);
    return {};
}

COVEY_INLINE void call_channel::on_part_end(const wire::frame_header& h) {
    const auto at = find_incoming(h);
    if (at->left == 0) end_parts(at);
}

/// Somebody still waits for it.
COVEY_INLINE bool call_channel::is_wanted(const incoming& i) const {
    if (i.direction == wire::of_argument) return i.parts.use_count() > 1;
    const std::lock_guard lock(m_mutex);
    return m_slots[i.slot].call != nullptr;
}

COVEY_INLINE void call_channel::end_parts(std::vector<incoming>::iterator at) {
    const incoming done = std::move(*at);
    *at = std::move(m_incoming.back());
    m_incoming.pop_back();
    if (done.direction == wire::of_argument) {
        if (done.parts) done.parts->end();
        return;
    }
    outgoing_call* call = nullptr;
    std::unique_ptr<detail::abandoned_call> abandoned;
    bool others_wait = false;
    {
        const std::lock_guard lock(m_mutex);
        call = m_slots[done.slot].call;
        if (call != nullptr) call->m_phase = outgoing_call::phase::done;
        abandoned = release(done.slot);
        others_wait = has_waiting();
    }
    if (call != nullptr) {
        call->m_answered = m_link.last_heard();
        try {
            call->deliver_parts(*done.parts);
        } catch (...) {
            call->fail(std::current_exception());
        }
        call->complete();
    }
    if (others_wait) pump();
}

/// The rest is read and dropped.
COVEY_INLINE void call_channel::fail_parts(incoming& i, std::exception_ptr why) noexcept {
    const std::shared_ptr<detail::incoming_parts> parts = std::move(i.parts);
    if (i.direction == wire::of_argument) return parts->end(std::move(why));
    fail_answer(i.slot, std::move(why));
}

COVEY_INLINE void call_channel::fail_answer(std::uint32_t index, std::exception_ptr why) noexcept {
    outgoing_call* call = nullptr;
    {
        const std::lock_guard lock(m_mutex);
        call = std::exchange(m_slots[index].call, nullptr);  // the slot stays taken until all has come
        if (call == nullptr) return;
        call->m_phase = outgoing_call::phase::done;
    }
    call->fail(std::move(why));
    call->complete();
}

COVEY_INLINE void call_channel::on_parted_answer(const wire::frame_header& h, bytes_view body) {
    const std::uint64_t bytes = take_parted_bytes(h, body);
    outgoing_call::parts_maker make = nullptr;
    bool is_wanted = false;
    {
        const std::lock_guard lock(m_mutex);
        if (!is_out(h)) reject(call_rejection::stray_answer, "a reply to an unknown call");
        if (outgoing_call* const call = m_slots[h.slot].call) {
            is_wanted = true;
            make = call->makes_parts();
            call->m_bytes_in += wire::frame_header::bytes + wire::body_size(h) + bytes;
        }
    }
    incoming& i = expect_parts(h, 0, bytes);
    if (!is_wanted) return;
    try {
        if (make == nullptr) throw error(errc::bad_message, "unexpected out-of-band data in a result");
        i.parts = make(body, bytes);
    } catch (...) {
        fail_answer(h.slot, std::current_exception());
    }
}

}  // namespace covey
