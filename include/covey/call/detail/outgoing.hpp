// A call that waits for its reply. It lives in the frame of the coroutine that awaits it.
#pragma once

#include <covey/call/detail/abandoned_call.hpp>
#include <covey/call/detail/once_number.hpp>
#include <covey/call/detail/waiting_line.hpp>
#include <covey/call/trace.hpp>
#include <covey/core/bytes.hpp>
#include <covey/task/context.hpp>
#include <covey/task/stop.hpp>
#include <covey/wire/frame.hpp>

#include <atomic>
#include <exception>
#include <memory>
#include <optional>

namespace covey {

class call_channel;
class incoming_stream;
namespace detail {
class argument_gate;
class attempt_guard;
class incoming_parts;
class resource_place;
struct quantities;
}  // namespace detail
namespace net {
class lent_parts;
}
struct function_entry;

namespace detail {

/// An attempt that goes to a peer which is believed to be idle, and has not asked for it. The channel fills in how it went.
struct push_state {
    wire::push_kind kind = wire::push_kind::none;
    bool was_declined = false;       ///< it was returned, refused or withdrawn
    unsigned checks = 0;             ///< how often call_channel::check_pushes found it unconfirmed
    attempt_guard* guard = nullptr;  ///< if there is one, the call is withdrawn only together with it
};

/// What an attempt of a call carries besides function and arguments.
struct call_terms {
    time_point deadline = never;
    once_number once{};
    covey::priority priority = covey::priority::normal;
    const quantities* needs = nullptr;        ///< what it takes there; null: nothing
    bool was_offered = false;                 ///< its peer has asked for work
    std::shared_ptr<resource_place> taken{};  ///< the same, of this very peer
    push_state* push = nullptr;               ///< null: the attempt is not pushed
    time_point own_deadline = never;          ///< that of its options alone, which is all that a one-way call passes on
    attempt_id attempt{};                     ///< what the function must ask before it has an effect
};

/// What `thrower` throws; std::bad_alloc where there is no memory for it.
template <class Thrower>
std::exception_ptr caught(Thrower thrower) noexcept {
    try {
        thrower();
    } catch (...) {
        return std::current_exception();
    }
    return nullptr;
}

}  // namespace detail

/// What the channel sees of a waiting call. Completed exactly once, by whoever takes it out of the channel (see `claim`
/// there); then its gate lets the coroutine go on when nobody touches it any more: arrivals are the suspending thread,
/// the completion, the timer if there is one, and each sender that holds it.
class outgoing_call : timer, detail::in_line {
public:
    /// Who tells something does not wait for what becomes of it: that call is complete as soon as it is sent.
    enum class ends : bool { when_answered, when_sent };

    outgoing_call(const function_entry& function, const detail::call_terms& terms, ends when = ends::when_answered) noexcept
        : timer(&fired),
          in_line(terms.priority),
          m_function(function),
          m_deadline(terms.deadline),
          m_sent_deadline(when == ends::when_sent ? terms.own_deadline : terms.deadline),
          m_once(terms.once),
          m_attempt(terms.attempt),
          m_needs(terms.needs),
          m_push(terms.push),
          m_was_offered(terms.was_offered),
          m_is_told(when == ends::when_sent) {}

    // Awaited once.
    bool await_ready() const noexcept { return false; }
    template <class Promise>
    COVEY_NOINLINE bool await_suspend(std::coroutine_handle<Promise> self) {
        return start(self, detail::context_of(self));
    }
    void await_resume() { finish(); }

    /// Null: it wants one value.
    virtual incoming_stream* stream() noexcept { return nullptr; }
    /// Null: none of its arguments is a stream.
    virtual detail::argument_gate* argument() noexcept { return nullptr; }
    /// Where `encode` names large arguments; null: they travel with the others.
    virtual net::lent_parts* lent() noexcept { return nullptr; }
    /// Reads a result but for what is large in it. Null: nothing in it can be. For any thread, whether the call still waits or not.
    using parts_maker = std::shared_ptr<detail::incoming_parts> (*)(bytes_view body, std::uint64_t bytes_apart);
    virtual parts_maker makes_parts() const noexcept { return nullptr; }
    /// Returns what must remain if the call is abandoned now.
    virtual detail::abandoned_call remains() const noexcept { return {}; }

protected:
    ~outgoing_call();

    /// Appends closure and arguments. May throw.
    virtual void encode(byte_buffer& out) const = 0;
    /// How many optional arguments at the end have no value: a build that lacks these parameters can do without.
    virtual std::uint8_t unused_optionals() const noexcept = 0;
    /// Decodes the result. May throw errc::bad_message.
    virtual void deliver(bytes_view body) = 0;
    /// The same with what `makes_parts()` made, which is complete.
    virtual void deliver_parts(detail::incoming_parts&) {}
    /// Called once the call is in the link's buffer.
    virtual void on_sent() noexcept {}

    /// Before `start`: what it goes over.
    void use(std::shared_ptr<call_channel> channel) noexcept { m_channel = std::move(channel); }
    /// Queues the call. False: it is complete already, do not suspend. What goes wrong is the outcome of the call, memory that is
    /// missing too.
    bool start(std::coroutine_handle<> waiter, const task_context& context) noexcept;
    /// On the resumed thread: rethrows what went wrong.
    void finish();
    /// The same for who is no coroutine: what went wrong, or null.
    std::exception_ptr take_outcome() noexcept;
    /// Ends it, for who has claimed it from the channel.
    void give_up(std::exception_ptr why) noexcept;
    /// From `use` to `finish` or `take_outcome`.
    const std::shared_ptr<call_channel>& channel() const noexcept { return m_channel; }

    const function_entry& function() const noexcept { return m_function; }
    /// See start_gate::outlives_link.
    void outlive_link() noexcept { m_outlives_link = true; }
    /// From `start` on.
    const task_context& caller() const noexcept { return *m_context; }

private:
    friend class call_channel;

    enum class phase : unsigned char { idle, waiting, sending, sent, done };

    struct on_stop {
        outgoing_call* call;
        void operator()() const noexcept;
    };

    static void fired(timer& t) noexcept;
    void complete() noexcept;
    [[noreturn]] void throw_timed_out() const;
    void fail(std::exception_ptr why) noexcept { m_failure = std::move(why); }
    void arrive(int n) noexcept {
        scheduler* const resume_on = m_context->scheduler;
        const std::coroutine_handle<> waiter = m_waiter;
        if (m_gate.fetch_sub(n, std::memory_order_acq_rel) == n) resume_on->post(waiter);
    }

    const function_entry& m_function;
    const time_point m_deadline;
    const time_point m_sent_deadline;  // that of the function
    const detail::once_number m_once;
    const detail::attempt_id m_attempt;
    const detail::quantities* const m_needs;
    detail::push_state* const m_push;
    const bool m_was_offered;
    const bool m_is_told;
    bool m_outlives_link = false;
    std::shared_ptr<call_channel> m_channel;
    std::coroutine_handle<> m_waiter;
    const task_context* m_context = nullptr;
    std::atomic<int> m_gate{0};
    std::optional<stop_callback<on_stop>> m_on_stop;
    std::exception_ptr m_failure;
    bool m_is_returned = false;  // by the peer that stole it, so it does not count as made
    time_point m_begun{};
    unsigned m_times = 0;           // see detail::call_end
    time_point m_answered = never;  // it was not
    std::size_t m_bytes_out = 0;
    std::size_t m_bytes_in = 0;
    trace_context m_trace;      // none: the call is not traced
    std::uint8_t m_worker = 0;  // thread that made it, if its span is kept

    // Guarded by the channel's mutex, but for the step from sending to sent.
    std::atomic<phase> m_phase{phase::idle};
    std::uint32_t m_slot = 0;
};

}  // namespace covey
