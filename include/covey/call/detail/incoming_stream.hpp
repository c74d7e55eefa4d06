// The reader's end of a stream that a called function gives.
#pragma once

#include <covey/call/detail/item_queue.hpp>
#include <covey/call/detail/outgoing.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/frame_pool.hpp>
#include <covey/task/work.hpp>

#include <atomic>
#include <exception>
#include <memory>
#include <optional>

namespace covey {

class call_channel;
namespace detail {
struct call_records;
}

/// A call that gets items before its answer. Its end (reply, failure, deadline, loss of the link) comes after the items that came
/// before it. It is held by its reader, one coroutine, by the call while that is under way, and by who writes its argument, if that is a
/// stream.
class incoming_stream : public outgoing_call, public detail::recycled_frame {
public:
    /// `context`: that of who opens it. Only its scheduler, peer, job and trace count, for who reads may change.
    incoming_stream(const function_entry& function, const detail::call_terms& terms, const task_context& context) noexcept
        : outgoing_call(function, terms), m_keeper(detail::keeper_of(context.stop)) {
        m_own_context.scheduler = context.scheduler;
        m_own_context.peer = context.peer;
        m_own_context.job = context.job;
        m_own_context.ancestry = context.ancestry;
        if (context.trace == nullptr) return;
        m_caller = *context.trace;
        m_own_context.trace = &m_caller;
    }
    incoming_stream(const incoming_stream&) = delete;
    incoming_stream& operator=(const incoming_stream&) = delete;

    /// Makes the call. Once, before anything else of the reader's.
    void open(std::shared_ptr<call_channel> channel);

    // For who writes a stream that is its argument: a coroutine of its own, for whoever reads the answer need not be at it.

    /// What it runs under: it is asked to stop when the call ends. It holds the call from here until `writer_ended`.
    task_context begin_writer();
    /// Null: it has nothing to say. What went wrong ends the call, if that has not ended.
    void writer_ended(std::exception_ptr why, call_channel& channel) noexcept;

    // For the reader; see item_queue.

    bool has_item() const noexcept { return m_items.has_item(); }
    detail::item_queue::arrival_awaiter arrival() noexcept { return m_items.arrival(); }
    std::optional<bytes_view> front() { return m_items.front(); }
    /// The item is done with. What to grant, when there is room.
    detail::item_queue::grant consumed() { return m_items.consumed(); }
    void grant(const detail::item_queue::grant& again) noexcept;

    /// The reader has gone: cancels the call if it is under way. Usable as a deleter.
    struct close {
        void operator()(incoming_stream* s) const noexcept { s->leave(); }
    };

    // For the channel.

    incoming_stream* stream() noexcept final { return this; }
    /// With the channel's mutex held, and `let_go` afterwards.
    void hold() noexcept { m_holders.fetch_add(1, std::memory_order_relaxed); }
    void let_go() noexcept;
    detail::item_queue& items() noexcept { return m_items; }

protected:
    virtual ~incoming_stream() = default;

    /// Appends closure and arguments, as for any call.
    virtual void encode_arguments(byte_buffer& out) const = 0;

private:
    struct at_end : work_item {
        explicit at_end(incoming_stream& s) noexcept : work_item(&at_end::run), owner(s) {}
        static void run(work_item* self) { static_cast<at_end*>(self)->owner.ended(); }
        incoming_stream& owner;
    };

    void encode(byte_buffer& out) const final;
    void deliver(bytes_view body) final;
    detail::abandoned_call remains() const noexcept final { return {nullptr, m_keeper}; }
    void ended() noexcept;
    void leave() noexcept;

    std::shared_ptr<detail::call_keeper> m_keeper;  // until the call ends
    trace_context m_caller;                         // the span that the stream was opened in
    task_context m_own_context;
    std::shared_ptr<call_channel> m_channel_to_grant;  // the reader's
    std::shared_ptr<detail::call_records> m_records;   // once it was opened
    at_end m_at_end{*this};
    std::atomic<int> m_holders{2};
    stop_source m_writer_stop;
    detail::item_queue m_items;
};

}  // namespace covey
