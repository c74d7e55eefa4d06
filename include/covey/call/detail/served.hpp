// A call that this peer serves for another one.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/argument_stream.hpp>
#include <covey/call/detail/credit_gate.hpp>
#include <covey/call/detail/running_calls.hpp>
#include <covey/call/function_table.hpp>
#include <covey/call/options.hpp>
#include <covey/call/statistics.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/function.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/stop.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <memory>

namespace covey {

class call_channel;
namespace net {
class lent_parts;
}

namespace detail {

class function_run;
class incoming_parts;
struct once_attempt;
struct once_entry;
struct stolen_call;

inline priority priority_of(const wire::frame_header& call) noexcept {
    return (call.flags & wire::urgent) != 0 ? priority::high : (call.flags & wire::call_patient) != 0 ? priority::low : priority::normal;
}

}  // namespace detail

/// Lives in the coroutine that serves it. Whoever takes it out of the channel's table to stop it holds it too.
/// The function's entry uses it in this order: `arguments`, `begin`, [run], `ran`, `room`, `reply`.
class served_call {
public:
    served_call(call_channel& channel, const wire::frame_header& h, bytes_view arguments, const task_context& context,
                const function_entry& function, const detail::once_attempt& once);
    served_call(const served_call&) = delete;
    served_call& operator=(const served_call&) = delete;
    ~served_call();

    /// The stop source of a served call.
    struct cancellation : stop_source {
        cancellation(stop_token parent, const served_call& of) noexcept : stop_source(parent, detail::stop_kind::served), call(of) {}
        const served_call& call;
    };

    const function_entry& function() const noexcept { return m_function; }
    detail::call_origin origin() const noexcept { return {m_context.caller(), m_slot, m_generation}; }
    /// Closure and arguments, undecoded. Valid until `begin` is awaited.
    bytes_view arguments() const noexcept { return m_arguments; }
    /// Of large arguments, which follow in parts; 0: none does.
    std::uint64_t bytes_apart() const noexcept { return m_bytes_apart; }
    void comes_in_parts(std::uint64_t bytes) noexcept {
        m_bytes_apart = bytes;
        m_bytes_in += bytes;
    }
    /// For the reading thread: so many bytes of its arguments count as held for the other side until it is destroyed.
    void holds(std::uint64_t bytes) noexcept;
    /// For the reading thread: what it takes of this peer, until it is destroyed. `has_it`: it need not wait for that.
    void takes(std::shared_ptr<detail::resource_place> what, bool has_it) noexcept {
        if (!has_it) m_place = what.get();
        m_task.ancestry.set_holder(detail::id_of(*what));
        m_context.use(std::move(what));
    }
    /// For the reading thread: this peer's scheduler starts the call, or returns it to the caller.
    void set_stolen(detail::owning_ptr<detail::stolen_call> stolen) noexcept;
    /// False: it has what it needs. Else `wait_for_place` is awaited before `begin`.
    bool has_to_wait() const noexcept { return m_place != nullptr || m_was_offered; }
    covey::task<void> wait_for_place();
    /// For the reading thread, before `begin`: they go there. Nothing of the frame is needed any more.
    void take_parts(std::shared_ptr<detail::incoming_parts> parts);
    covey::context& context() noexcept { return m_context; }
    const task_context& task() const noexcept { return m_task; }

    struct begin_awaiter : detail::schedule_awaiter {
        served_call* m_call;
        bool m_is_urgent;

        bool await_ready() const noexcept { return m_call->m_was_offered; }  // it already has a worker
        template <class Promise>
        COVEY_NOINLINE void await_suspend(std::coroutine_handle<Promise> self) {
            if (!m_is_urgent) [[likely]]
                return schedule_awaiter::await_suspend(self);
            m_context = &detail::context_of(self);
            m_call->begin_urgent(self);
        }
        void await_resume() const { m_call->has_begun(*this); }
    };
    /// Leaves the thread that reads the link, so that it can read on. Throws `stopped` if nobody waits any more; but nobody ever
    /// waits for what was told, which therefore begins in any case.
    begin_awaiter begin() noexcept {
        m_stage = stage::running;
        m_arguments = {};
        // What waited for something has left that thread.
        const bool is_urgent = m_priority == priority::high && m_bytes_apart == 0 && m_place == nullptr &&
                               !m_function.is_control.load(std::memory_order_relaxed);
        return {{.m_give_way = m_priority == priority::low, .m_context = &m_task}, this, is_urgent};
    }
    /// The function has returned: what goes wrong from here on is not its fault.
    void ran() noexcept { m_stage = stage::answering; }

    struct room_awaiter {
        served_call* m_call;
        bool await_ready() const noexcept { return m_call->has_room(); }
        bool await_suspend(std::coroutine_handle<> self) const { return m_call->wait_writable(self); }
        void await_resume() const noexcept { m_call->m_task.enter(); }
    };
    bool has_room() const noexcept;
    /// `while (!has_room()) co_await room()`: waits while the link is congested. It may be again afterwards, for all who wait there go
    /// on together, and whoever did not look again would fill the link's buffer with as many answers as there are calls.
    room_awaiter room() noexcept { return {this}; }

    struct sent_awaiter {
        served_call* m_call;
        net::lent_parts* m_parts;
        bool await_ready() const noexcept { return m_call->is_sent(*m_parts); }
        bool await_suspend(std::coroutine_handle<> self) const { return m_call->wait_sent(*m_parts, self); }
        void await_resume() const noexcept { m_call->m_task.enter(); }
    };
    /// Waits until what was lent to the link with the reply is not needed any more.
    sent_awaiter sent(net::lent_parts& parts) noexcept { return {this, &parts}; }

    /// Answers with what the function has given; null: with nothing, at the end of a stream. Large values may be named in `parts`, if that is
    /// there; then `sent` must be awaited. Throws what encoding throws, errc::message_too_large, ...: then it is not answered yet. A result
    /// that nobody waits for is not encoded.
    void reply(const detail::function_run* run, net::lent_parts* parts = nullptr);
    /// Answers with nothing, for a caller that is not waiting; see link::send_lazily.
    void reply_lazily();

    // A function that gives a stream: `begin_stream`, `arguments`, `begin`, [run], then for each item `may_send_item`, `room`, `item`.

    /// Reads from the arguments what the caller grants at the beginning.
    void begin_stream();
    /// Waits for credit. Throws `stopped`.
    detail::credit_gate::wait_awaiter may_send_item() noexcept { return m_credit->wait(); }
    /// Sends an item: `encode(byte_buffer&)` appends it. What this throws is not the function's fault.
    void item(function_ref<void(byte_buffer&)> encode);

    // A function that reads a stream: `begin_argument` before `begin`.

    /// What it reads; the caller is granted the first credit.
    std::shared_ptr<detail::argument_items> begin_argument();
    /// Null: it reads none.
    const std::shared_ptr<detail::argument_items>& argument() const noexcept { return m_argument; }
    /// For the reading thread, which holds it.
    detail::item_queue::taken take_item(const wire::frame_header& h, bytes_view body, detail::woken_list& woken);

    enum class granted : unsigned char { good, overflow, no_stream };
    /// For the reading thread, which holds it.
    granted grant(detail::stream_credit credit) noexcept;
    /// For who has taken it out of the table and could not put it back.
    void release() noexcept;

    /// Of a call that must not run twice: this is not its first attempt, so the answer of that one is waited for and sent.
    bool is_again() const noexcept { return m_once != nullptr && !m_is_first; }
    covey::task<void> reply_again();
    /// Answers with the exception being handled.
    void fail() noexcept;

    /// A call that is to be served by `function`, detached: every outcome becomes an answer. It begins with `serve`.
    static served_call& make(call_channel& channel, const wire::frame_header& h, bytes_view arguments, const task_context& context,
                             const function_entry& function, const detail::once_attempt& once);
    void serve();

    /// For who has taken it out of the table, and does not touch it afterwards.
    void stop() noexcept;
    /// The same when its link is lost: a call that must not run twice goes on, for its caller may come back for the answer.
    /// One that outlives its link runs until it ends or this peer stops.
    void lose() noexcept;
    bool outlives_link() const noexcept { return m_outlives_link; }
    /// True: nobody else holds it.
    bool let_go() noexcept {
        return m_holders.load(std::memory_order_acquire) == 1 || m_holders.fetch_sub(1, std::memory_order_acq_rel) == 1;
    }

private:
    enum class stage : unsigned char { decoding, running, answering };

    using stop_forwarder = detail::stop_forwarder<stop_source>;

    /// Makes the call stop with this peer instead of its link. Returns false if too many calls do that already.
    bool detach() noexcept;
    void begin_urgent(std::coroutine_handle<> self);
    /// On the thread that it runs on.
    void has_begun(const detail::schedule_awaiter& after);
    bool wait_writable(std::coroutine_handle<> self) const;
    static bool is_sent(const net::lent_parts& parts) noexcept;
    bool wait_sent(net::lent_parts& parts, std::coroutine_handle<> self) const;
    void refuse_told_or_once(std::string_view why) const;
    void leave() noexcept;
    void reply_once(const wire::frame_header& h, bytes_view body);
    /// Of a call that was told: how it ended is nobody's concern.
    void acknowledge(wire::frame_kind how) noexcept;

    std::shared_ptr<call_channel> m_channel;
    const std::uint32_t m_slot;
    const std::uint32_t m_generation;
    const bool m_is_told;
    const bool m_outlives_link;
    bool m_was_offered = false;
    const covey::priority m_priority;
    bytes_view m_arguments;
    const std::shared_ptr<detail::once_entry> m_once;  // null: it may run any number of times
    const bool m_is_first;
    detail::resource_place* m_place = nullptr;         // of m_context, if it has to wait for that
    detail::owning_ptr<detail::credit_gate> m_credit;  // of a stream, from before it begins to its end
    std::shared_ptr<detail::argument_items> m_argument;
    detail::owning_ptr<detail::stolen_call> m_stolen;
    enum : unsigned { has_argument = 1, is_stopped = 2 };
    std::atomic<unsigned> m_argument_state{0};  // who stops the call looks at m_argument only once it is there
    cancellation m_stop;
    detail::owning_ptr<stop_callback<stop_forwarder>> m_on_peer_stop;  // set once it is detached
    task_context m_task;
    trace_context m_trace;            // within the caller's span; none: the call is not traced
    std::uint64_t m_parent_span = 0;  // the caller's
    std::uint8_t m_worker = 0;        // thread that read it, if its span is kept
    covey::context m_context;
    const function_entry& m_function;
    detail::running_calls::entry m_running;
    const time_point m_begun;
    const unsigned m_times;  // see detail::call_end
    std::size_t m_bytes_in;  // written by the reading thread
    std::uint64_t m_bytes_apart = 0;
    std::uint64_t m_held = 0;
    std::size_t m_bytes_out = 0;
    std::size_t m_how = call_counts::value;  // it ended; a place of call_counts::ends
    stage m_stage = stage::decoding;
    bool m_left = false;
    bool m_is_returned = false;     // to its caller, so it does not count as served
    std::atomic<int> m_holders{2};  // the coroutine, and the table or who took it from there
};

}  // namespace covey
