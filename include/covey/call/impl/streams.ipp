#pragma once

#include <covey/call/detail/argument_stream.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/incoming_stream.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/net/detail/path.hpp>
#include <covey/wire/codec.hpp>

#include <utility>

namespace covey {

namespace detail {

inline void write_credit(byte_buffer& out, stream_credit credit) {
    byte_writer writer(out);
    writer.number(credit.items);
    writer.number(credit.bytes);
}

inline stream_credit read_credit(byte_reader& in) {
    stream_credit credit;
    credit.items = in.number<std::uint32_t>();
    credit.bytes = in.number<std::uint64_t>();
    return credit;
}

inline stream_path path_of(const net::link& link) noexcept {
    if (link.round_trip() == duration::zero()) return {};
    const std::uint64_t bytes = path_window(link.round_trip(), stream_credit::bytes_usual, stream_credit::bytes_max);
    return {&link.control(), link.round_trip(), {stream_credit::items_max, bytes}};
}

}  // namespace detail

// ---- reading

COVEY_INLINE void incoming_stream::open(std::shared_ptr<call_channel> channel) {
    m_channel_to_grant = channel;
    m_records = channel->m_records;
    use(std::move(channel));
    if (!start(m_at_end.handle(), m_own_context)) ended();
}

COVEY_INLINE void incoming_stream::encode(byte_buffer& out) const {
    detail::write_credit(out, detail::item_queue::window);
    encode_arguments(out);
}

COVEY_INLINE void incoming_stream::deliver(bytes_view body) { wire::decode_into(body); }

COVEY_INLINE void incoming_stream::grant(const detail::item_queue::grant& again) noexcept { m_channel_to_grant->send_credit(again, 0); }

COVEY_INLINE void incoming_stream::ended() noexcept {
    const std::shared_ptr<call_channel> channel = this->channel();
    m_keeper = nullptr;
    detail::woken_list woken;
    static_cast<void>(m_items.end(take_outcome(), woken));
    woken.wake();
    channel->room().wake();  // its reader may wait there
    m_writer_stop.request_stop();
    let_go();
}

COVEY_INLINE task_context incoming_stream::begin_writer() {
    m_holders.fetch_add(1, std::memory_order_relaxed);
    task_context context = m_own_context;
    context.stop = m_writer_stop.get_token();
    return context;
}

COVEY_INLINE void incoming_stream::writer_ended(std::exception_ptr why, call_channel& channel) noexcept {
    if (why && channel.claim(*this)) give_up(std::move(why));
    let_go();
}

COVEY_INLINE void incoming_stream::leave() noexcept {
    // Nobody waits for its end any more but the peer, as for what is served.
    if (m_records != nullptr) m_records->serving.begin();
    // Whatever the call still does, it does not touch what the reader has.
    const std::shared_ptr<call_channel> channel = std::move(m_channel_to_grant);
    if (channel != nullptr && channel->claim(*this)) give_up(std::make_exception_ptr(stopped{}));
    let_go();
}

COVEY_INLINE void incoming_stream::let_go() noexcept {
    if (m_holders.fetch_sub(1, std::memory_order_acq_rel) != 1) return;
    const std::shared_ptr<detail::call_records> records = std::move(m_records);
    delete this;
    if (records != nullptr) records->serving.end();
}

// ---- the channel

COVEY_INLINE void call_channel::send_credit(const detail::item_queue::grant& g, std::uint8_t flags) noexcept {
    const wire::frame_header h{.kind = wire::frame_kind::credit, .flags = flags, .slot = g.slot, .generation = g.generation};
    try {
        m_link.send(h, [&g](byte_buffer& out) { detail::write_credit(out, g.credit); });
    } catch (const std::exception&) {
        // Either the link is gone, and with it the stream, or there is no memory, and the stream would stand still for ever.
        if (m_link.is_up()) m_link.abort(errc::overloaded, "out of memory while granting stream credit");
    }
}

COVEY_INLINE void call_channel::on_item(const wire::frame_header& h, bytes_view body) {
    if ((h.flags & wire::of_argument) != 0) return on_argument_item(h, body);
    using taken = detail::item_queue::taken;
    incoming_stream* reader = nullptr;
    {
        const std::lock_guard lock(m_mutex);
        if (!is_out(h)) reject(call_rejection::stray_item, "an item of an unknown stream");
        outgoing_call* const call = m_slots[h.slot].call;
        if (call == nullptr) return;  // nobody reads it any more, and the cancel is on its way
        reader = call->stream();
        if (reader == nullptr) reject(call_rejection::stray_item, "a stream item in reply to a non-streaming call");
        call->m_bytes_in += wire::frame_header::bytes + body.size();
        reader->hold();
    }
    const detail::at_exit let_go([reader] { reader->let_go(); });
    detail::woken_list woken;
    const taken how = reader->items().push(h, body, detail::path_of(m_link), woken);
    woken.wake();
    // One that has ended meanwhile is no fault of the other side's.
    if (how == taken::no_credit) reject(call_rejection::item_over_credit, "an item of a stream beyond the credit granted");
}

template <class Look>
bool call_channel::look_at(const wire::frame_header& h, Look look) {
    // It may have ended meanwhile. Taken out of the table it cannot go while we look at it.
    served_call* const call = m_serving.take(h.slot, h.generation);
    if (call == nullptr) return false;
    look(*call);
    if (!m_serving.put_back(h.slot, *call)) {
        // It has ended meanwhile, perhaps before we looked.
        call->release();
        return false;
    }
    if (m_closed) {
        // `close` may have missed it.
        if (served_call* const mine = m_serving.take(h.slot, h.generation)) mine->lose();
    }
    return true;
}

COVEY_INLINE void call_channel::on_argument_item(const wire::frame_header& h, bytes_view body) {
    using taken = detail::item_queue::taken;
    taken how = taken::good;
    detail::woken_list woken;
    bool has_stream = true;
    std::exception_ptr no_memory;
    const auto take = [&](served_call& call) {
        const std::shared_ptr<detail::argument_items>& items = call.argument();
        has_stream = items != nullptr;
        if (!has_stream) return;
        try {
            how = call.take_item(h, body, woken);
        } catch (const std::bad_alloc&) {
            no_memory = std::current_exception();
        }
    };
    const bool is_served = look_at(h, take);
    woken.wake();
    if (no_memory) std::rethrow_exception(no_memory);
    if (!is_served) return;  // what was on its way when the call ended is no fault
    if (!has_stream) reject(call_rejection::stray_item, "an item for a call without a stream among its arguments");
    if (how == taken::ended) reject(call_rejection::stray_item, "an item of a stream that has ended");
    if (how == taken::no_credit) reject(call_rejection::item_over_credit, "an item of a stream beyond the credit granted");
}

COVEY_INLINE void call_channel::on_argument_credit(const wire::frame_header& h, detail::stream_credit credit) {
    detail::woken_list woken;
    bool is_good = false;
    {
        const std::lock_guard lock(m_mutex);
        // It may have ended, or been given up, meanwhile.
        if (!is_out(h) || m_slots[h.slot].call == nullptr) return;
        detail::argument_gate* const gate = m_slots[h.slot].call->argument();
        if (gate == nullptr) reject(call_rejection::stray_credit, "credit for a call without a stream among its arguments");
        is_good = gate->grant(h, credit, woken);
    }
    woken.wake();
    if (!is_good) reject_overflow(credit);
}

COVEY_INLINE void call_channel::reject_overflow(detail::stream_credit credit) {
    reject(call_rejection::credit_overflow,
           detail::concat({"credit for ", credit.items, " items and ", credit.bytes, " bytes exceeds the limit of a stream"}));
}

COVEY_INLINE void call_channel::on_credit(const wire::frame_header& h, bytes_view body) {
    if ((h.flags & wire::call_arrived) != 0) return on_arrival_confirmed(h);
    byte_reader in(body);
    const detail::stream_credit credit = detail::read_credit(in);
    if ((h.flags & wire::of_argument) != 0) return on_argument_credit(h, credit);
    served_call::granted how{};
    if (!look_at(h, [&](served_call& call) { how = call.grant(credit); })) return;
    if (how == served_call::granted::no_stream) reject(call_rejection::stray_credit, "credit for a non-streaming call");
    if (how == served_call::granted::overflow) reject_overflow(credit);
}

// ---- serving

COVEY_INLINE void served_call::refuse_told_or_once(std::string_view why) const {
    if (!m_is_told && m_once == nullptr) return;
    throw error(errc::bad_argument,
                detail::concat({m_function.readable_name(), " cannot be ", (m_is_told ? "called with tell()" : "called with at_most_once"),
                                ": it ", why, (m_is_told ? "" : "")}));
}

COVEY_INLINE void served_call::begin_stream() {
    byte_reader in(m_arguments);
    const detail::stream_credit credit = detail::read_credit(in);
    m_arguments = m_arguments.last(in.left());
    refuse_told_or_once("returns a stream");
    m_credit = std::make_unique<detail::credit_gate>();
    if (m_credit->grant(credit)) return;
    throw error(errc::bad_message, detail::concat({"a call of ", m_function.readable_name(), " asks for ", credit.items, " items and ",
                                                   credit.bytes, " bytes in flight, which exceeds the limit of a stream"}));
}

COVEY_INLINE served_call::granted served_call::grant(detail::stream_credit credit) noexcept {
    if (m_credit == nullptr) return granted::no_stream;
    return m_credit->grant(credit) ? granted::good : granted::overflow;
}

COVEY_INLINE std::shared_ptr<detail::argument_items> served_call::begin_argument() {
    refuse_told_or_once("takes a stream");
    m_argument = std::make_shared<detail::argument_items>(m_channel, m_slot, m_generation);
    if ((m_argument_state.fetch_or(has_argument, std::memory_order_acq_rel) & is_stopped) != 0) {
        m_argument->call_ended();
    } else {
        m_argument->open();
    }
    return m_argument;
}

COVEY_INLINE detail::item_queue::taken served_call::take_item(const wire::frame_header& h, bytes_view body, detail::woken_list& woken) {
    using taken = detail::item_queue::taken;
    m_bytes_in += wire::frame_header::bytes + body.size();
    if ((h.flags & wire::last_item) == 0) return m_argument->queue().push(h, body, detail::path_of(m_channel->link()), woken);
    return m_argument->queue().end(nullptr, woken) ? taken::good : taken::ended;
}

namespace detail {

COVEY_INLINE bool is_up(const call_channel& channel) noexcept { return channel.link().is_up(); }
COVEY_INLINE bool is_congested(const call_channel& channel) noexcept { return channel.link().congested(); }
COVEY_INLINE task<void> wait_for_room(call_channel& channel) {
    while (channel.link().congested()) co_await channel.room().wait();
}

COVEY_INLINE wire::frame_header argument_gate::header(unsigned flags) const noexcept {
    return {.kind = wire::frame_kind::item,
            .flags = static_cast<std::uint8_t>(flags),
            .slot = m_slot.load(std::memory_order_relaxed),
            .generation = m_generation.load(std::memory_order_relaxed)};
}

COVEY_INLINE void argument_gate::send(call_channel& over, function_ref<void(byte_buffer&)> encode) {
    std::size_t bytes = 0;
    over.link().send(header(wire::of_argument), [&](byte_buffer& out) {
        const std::size_t before = out.size();
        encode(out);
        bytes = out.size() - before;
        m_credit.spend(bytes);
    });
    m_bytes.fetch_add(wire::frame_header::bytes + bytes, std::memory_order_relaxed);
}

COVEY_INLINE void argument_gate::send_end(call_channel& over) {
    over.link().send(header(wire::of_argument | wire::last_item), bytes_view{});
    m_bytes.fetch_add(wire::frame_header::bytes, std::memory_order_relaxed);
}

COVEY_INLINE task<void> wait_to_grant(std::shared_ptr<call_channel> channel, item_queue& reading) {
    while (channel->link().congested() && !reading.has_ended()) co_await channel->room().wait(reading);
}

COVEY_INLINE void argument_items::open() noexcept {
    if (const std::shared_ptr<call_channel> channel = this->channel()) grant(*channel, {item_queue::window, m_slot, m_generation});
}

COVEY_INLINE void argument_items::grant(call_channel& channel, const item_queue::grant& again) noexcept {
    channel.send_credit(again, wire::of_argument);
}

COVEY_INLINE void argument_items::call_ended() noexcept {
    std::shared_ptr<call_channel> channel;
    {
        const std::lock_guard lock(m_lock);
        channel.swap(m_channel);
    }
    if (channel == nullptr) return;
    woken_list woken;
    static_cast<void>(m_items.end(std::make_exception_ptr(stopped{}), woken));
    woken.wake();
    channel->room().wake();  // its reader may wait there
}

}  // namespace detail

}  // namespace covey
