// Items of a stream that have arrived from another peer, and wait for their reader.
#pragma once

#include <covey/call/detail/credit.hpp>
#include <covey/core/bytes.hpp>
#include <covey/core/environment.hpp>
#include <covey/task/detail/waiters.hpp>
#include <covey/wire/frame.hpp>

#include <cstdint>
#include <exception>
#include <mutex>
#include <optional>

namespace covey::detail {

/// The link that a stream's items come over.
struct stream_path {
    const scheduler* clock = nullptr;
    duration round_trip{};  ///< zero: the first window is enough
    stream_credit max_window;
};

/// They wait as bytes, never more than the credit granted and one body. The window doubles while the reader consumes half of it within
/// two round trips, so a slow reader keeps the first one. The thread that reads the link writes; one coroutine reads.
class item_queue {
public:
    static constexpr stream_credit window{stream_credit::items_usual, stream_credit::bytes_usual};

    // For the reader.

    class arrival_awaiter : waiter {
    public:
        explicit arrival_awaiter(item_queue& q) noexcept : m_queue(q) {}

        using waiter::await_ready;
        template <class Promise>
        bool await_suspend(std::coroutine_handle<Promise> self) {
            const task_context& context = context_of(self);
            if (!may_start(context)) return false;
            item_queue& q = m_queue;
            q.m_lock.lock();
            if (q.m_has_arrived || q.m_ended) {
                q.m_lock.unlock();
                return false;
            }
            return park(q.m_lock, q.m_waiters, self, context);
        }
        void await_resume() { resumed(); }

    private:
        item_queue& m_queue;
    };
    /// An item can be taken without waiting.
    bool has_item() const noexcept { return !m_reading.empty(); }
    /// `co_await q.arrival()`: goes on when there is an item, or none will come. Throws `stopped`.
    arrival_awaiter arrival() noexcept { return arrival_awaiter(*this); }
    /// The next item, valid until `consumed`; none: the stream has ended, after an arrival. Throws what ended it, once.
    std::optional<bytes_view> front();

    /// What to grant to whom.
    struct grant {
        stream_credit credit;  ///< no items: nothing
        std::uint32_t slot = 0;
        std::uint32_t generation = 0;
    };
    /// The item is done with.
    grant consumed();
    /// Nothing is granted any more.
    bool has_ended() const noexcept;

    /// For any thread: calls `look` with the context of the reader while that waits for an item, and otherwise with null.
    template <class Look>
    void with_reader(Look look) const {
        const std::lock_guard lock(m_lock);
        look(m_waiters.empty() ? nullptr : &m_waiters.first()->context());
    }

    // For the writer.

    enum class taken : unsigned char { good, no_credit, ended };
    /// An item; the reader, if it waits, is in `woken`. May throw std::bad_alloc.
    [[nodiscard]] taken push(const wire::frame_header& h, bytes_view body, const stream_path& path, woken_list& woken);
    /// Nothing comes any more; null: that is all. Only the first end counts. False: it was not the first.
    bool end(std::exception_ptr why, woken_list& woken) noexcept;

private:
    byte_buffer m_reading;  // the reader's: each item after its size

    std::mutex m_arriving_mutex;  // while a body is copied, which may take long; taken before the other one
    byte_buffer m_arriving;

    mutable spin_lock m_lock;    // guards what follows
    bool m_has_arrived = false;  // m_arriving is not empty
    credit_window m_window{window};
    stream_path m_path;
    time_point m_renewed_at = never;
    std::uint32_t m_slot = 0;  // of the last item
    std::uint32_t m_generation = 0;
    bool m_ended = false;
    std::exception_ptr m_why;
    waiter_list m_waiters{"a stream from another peer"};
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/item_queue.ipp>
#endif
