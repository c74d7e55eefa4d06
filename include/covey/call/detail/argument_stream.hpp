// A stream that is an argument of a call: from the caller, who writes it, to the function, which reads it.
#pragma once

#include <covey/call/detail/background_reader.hpp>
#include <covey/call/detail/credit_gate.hpp>
#include <covey/call/detail/item_queue.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/core/function.hpp>
#include <covey/task/event.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/detail/unshare.hpp>

#include <atomic>
#include <cstdint>
#include <exception>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

namespace covey {
class call_channel;
}

namespace covey::detail {

// What streams need to know of their link.

bool is_up(const call_channel& channel) noexcept;
bool is_congested(const call_channel& channel) noexcept;
/// As long as it is congested. Throws `stopped`.
task<void> wait_for_room(call_channel& channel);

// ---- at the caller

/// Where the caller's items wait for credit, and which call they belong to. It lives as long as its call.
class argument_gate {
public:
    /// From the other side. False: it is too much.
    [[nodiscard]] bool grant(const wire::frame_header& h, stream_credit more, woken_list& woken) noexcept {
        m_slot.store(h.slot, std::memory_order_relaxed);
        m_generation.store(h.generation, std::memory_order_relaxed);
        return m_credit.grant(more, woken);
    }
    credit_gate::wait_awaiter wait() noexcept { return m_credit.wait(); }
    /// Sends an item, after wait(): `encode(byte_buffer&)` appends it. Throws what that throws, errc::message_too_large, and the end
    /// of the link.
    void send(call_channel& over, function_ref<void(byte_buffer&)> encode);
    void send_end(call_channel& over);
    /// Of the items sent, with their headers.
    std::size_t bytes() const noexcept { return m_bytes.load(std::memory_order_relaxed); }

private:
    wire::frame_header header(unsigned flags) const noexcept;

    credit_gate m_credit;
    std::atomic<std::uint32_t> m_slot{0};  // known with the first credit
    std::atomic<std::uint32_t> m_generation{0};
    std::atomic<std::size_t> m_bytes{0};
};

/// Sends what a stream gives, and then waits until it is stopped, which the end of the call does. What the stream throws ends it.
/// It also waits while the link is congested, for who reads nothing can grant nevertheless.
template <class T>
task<void> feed(std::shared_ptr<call_channel> channel, argument_gate& gate, stream<T>& from) {
    try {
        for (;;) {
            co_await gate.wait();
            const std::optional<T> item = co_await from.next();
            if (!item) break;
            if (is_congested(*channel)) co_await wait_for_room(*channel);
            gate.send(*channel, [&item](byte_buffer& out) { wire::encode(out, *item); });
        }
        gate.send_end(*channel);
    } catch (const error&) {
        // The end of the link ends the call as well, and says why.
        if (is_up(*channel)) throw;
    }
    event nothing_more;
    co_await nothing_more.wait();
}

/// For a call to one's own peer, whose function reads the caller's stream itself. What that throws is kept for the caller, who has it as
/// it is; and at the end of the call it is destroyed, though the function may have kept its end of it. Thread-safe.
class read_here {
public:
    virtual ~read_here() = default;

    /// What the stream has thrown, once; null: nothing.
    std::exception_ptr thrown() noexcept {
        const std::lock_guard lock(m_mutex);
        return std::exchange(m_why, nullptr);
    }
    virtual void call_ended() noexcept = 0;

protected:
    std::mutex m_mutex;
    std::exception_ptr m_why;
    bool m_is_read = false;  // the stream is the reader's for so long
    bool m_is_over = false;
};

template <class T>
class read_here_of final : public read_here {
public:
    explicit read_here_of(stream<T> from) noexcept : m_from(std::move(from)) {}

    /// What the function reads.
    static stream<T> read(std::shared_ptr<read_here_of> all) {
        for (;;) {
            std::optional<T> item;
            std::exception_ptr why;
            bool is_stopped = false;
            all->begin_reading();
            try {
                item = co_await all->m_from.next();
                if (item) wire::detail::unshare(*item);
            } catch (const stopped&) {
                is_stopped = true;
            } catch (...) {
                why = std::current_exception();
            }
            all->end_reading(std::move(why));
            if (is_stopped) {
                co_yield interruption<T>();
                continue;
            }
            if (!item) co_return;
            co_yield std::move(*item);
        }
    }
    void call_ended() noexcept override {
        stream<T> last;
        const std::lock_guard lock(m_mutex);
        m_is_over = true;
        if (!m_is_read) last.swap(m_from);
    }

private:
    void begin_reading() {
        const std::lock_guard lock(m_mutex);
        if (m_is_over) throw stopped{};
        m_is_read = true;
    }
    /// Throws `stopped` if the stream has thrown, or the call has ended.
    void end_reading(std::exception_ptr why = nullptr) {
        stream<T> last;
        const std::lock_guard lock(m_mutex);
        m_is_read = false;
        if (m_is_over) {
            last.swap(m_from);
        } else if (why) {
            m_why = std::move(why);
        } else {
            return;
        }
        throw stopped{};
    }

    stream<T> m_from;
};

/// What the caller has of it, from the beginning of the call to its end.
class own_writer {
public:
    own_writer() noexcept = default;
    own_writer(const own_writer&) = delete;
    own_writer& operator=(const own_writer&) = delete;
    ~own_writer() { call_ended(); }

    /// The stream for the function. Once.
    template <class T>
    stream<T> begin(stream<T> from) {
        auto producer = std::make_shared<background_reader_of<T>>(std::move(from), false);
        m_producer = producer;
        auto all = std::make_shared<read_here_of<T>>(background_reader_of<T>::read(std::move(producer)));
        m_read = all;
        return read_here_of<T>::read(std::move(all));
    }
    void call_ended() noexcept {
        if (m_read == nullptr) return;
        m_read->call_ended();
        m_producer->request_stop();
    }
    /// After the end of the call: waits for a producer that a cancelled read has left running. Empty if there is none.
    task<void> wait_until_idle() { return m_producer->is_idle() ? task<void>() : m_producer->wait_shielded(); }
    std::exception_ptr thrown() noexcept { return m_read != nullptr ? m_read->thrown() : nullptr; }

private:
    std::shared_ptr<read_here> m_read;  // null: no argument is a stream
    std::shared_ptr<background_reader> m_producer;
};

// ---- at the function

/// Before a grant that is sent while much else is not read: without this a peer that writes and never reads would fill our memory with
/// grants. Goes on when there is room, or `reading` has ended. Throws `stopped`.
task<void> wait_to_grant(std::shared_ptr<call_channel> channel, item_queue& reading);

/// Items for a function that is being served. Shared by its call and the stream that it reads, which may outlive the call.
class argument_items {
public:
    argument_items(std::shared_ptr<call_channel> channel, std::uint32_t slot, std::uint32_t generation) noexcept
        : m_channel(std::move(channel)), m_slot(slot), m_generation(generation) {}

    item_queue& queue() noexcept { return m_items; }
    /// Null: the call has ended.
    std::shared_ptr<call_channel> channel() const {
        const std::lock_guard lock(m_lock);
        return m_channel;
    }
    /// Grants the first credit.
    void open() noexcept;
    /// Grants credit again.
    void grant(call_channel& channel, const item_queue::grant& again) noexcept;
    /// The call has ended, and with it the stream, unless that had ended before. The link is held no longer.
    void call_ended() noexcept;

private:
    mutable spin_lock m_lock;
    std::shared_ptr<call_channel> m_channel;
    const std::uint32_t m_slot;
    const std::uint32_t m_generation;
    item_queue m_items;
};

template <class T>
stream<T> decode_argument_items(std::shared_ptr<argument_items> items) {
    for (;;) {
        if (!items->queue().has_item()) co_await items->queue().arrival();
        const std::optional<bytes_view> body = items->queue().front();
        if (!body) co_return;
        T item = wire::make_placeholder<T>();
        wire::decode_into(*body, item);
        const item_queue::grant again = items->queue().consumed();
        if (again.credit.items != 0) {
            if (const std::shared_ptr<call_channel> channel = items->channel()) {
                if (is_congested(*channel)) co_await wait_to_grant(channel, items->queue());
                items->grant(*channel, again);
            }
        }
        co_yield std::move(item);
    }
}

/// What the function reads.
template <class T>
stream<T> argument_stream(std::shared_ptr<argument_items> items) {
    return detail::read_in_background(decode_argument_items<T>(std::move(items)));
}

}  // namespace covey::detail
