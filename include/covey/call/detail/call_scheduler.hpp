// The interface through which the transport asks the scheduler (place/) where and when a call runs.
#pragma once

#include <covey/call/detail/locality.hpp>
#include <covey/call/detail/outgoing.hpp>
#include <covey/call/detail/resource_request.hpp>
#include <covey/call/function_table.hpp>
#include <covey/call/waiting.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <optional>
#include <span>
#include <vector>

namespace covey::detail {

class pending_call;
struct call_group;

/// Resources that are reserved on a peer until this is destroyed or its own peer is lost.
struct held_place {
    peer_id where;
    quantities number;           ///< what a call requests to use the reservation
    stream<std::uint64_t> held;  ///< never read to its end
};

/// Thread-safe. Lives as long as its peer serves calls.
class call_scheduler {
public:
    /// Queues a call. Returns false if the call already has its outcome and will not be resumed.
    virtual bool submit(pending_call& call) = 0;
    virtual void cancel(pending_call& call) noexcept = 0;
    /// A stolen call has begun to arrive. It is submitted once its arguments are complete.
    virtual void expect(pending_call& call) noexcept = 0;
    /// A call that was expected, has started here or was assigned to another peer is over.
    virtual void finish(pending_call& call) noexcept = 0;
    /// A running call begins (1) or ends (-1) fetching an object, and will then need its worker back.
    virtual void count_fetch(int change) noexcept = 0;
    /// Reserves resources on the first eligible peer that has them free. The arguments must outlive the task. Throws as `remote` does.
    virtual task<held_place> reserve(const resource_request& request, const function_entry& function, const call_terms& terms) = 0;
    /// Holds another peer that suits the request, so that it steals nothing, once its stolen calls have ended. Prefers the replacement
    /// of the peer `crashed`. Returns nothing if there is no such peer. Throws errc::timed_out.
    virtual task<std::optional<held_place>> hold_worker(resource_request request, peer_id crashed, time_point deadline) = 0;
    /// This process is about to end: it starts no more calls of other peers.
    virtual void stop_stealing() noexcept = 0;
    /// Appends what the queued calls wait for.
    virtual void describe_waiting(std::vector<waiting_calls>& out) const = 0;
    /// The peer is closing: no call may keep waiting for another peer or a timer.
    virtual void close() noexcept = 0;

protected:
    ~call_scheduler() = default;
};

/// Preferences that delay a call briefly on other peers, but never keep it from running.
struct placement_hints {
    locality near;                ///< where its object arguments are stored
    std::vector<peer_id> failed;  ///< peers on which an attempt has failed
    duration avoid_self{};        ///< how long to leave the call to other peers
};

/// A call from when it is queued until it has ended here or was assigned to another peer. Lives in a coroutine frame.
class pending_call {
public:
    enum class origin : std::uint8_t {
        local,
        stolen,     ///< from another peer, which gets it back if it cannot start soon
        invitation  ///< stands for the calls of another peer; starting it means stealing some
    };
    enum class state : std::uint8_t {
        created,
        queued,
        started,     ///< here: resumed on a worker, with `resources`
        assigned,    ///< to another peer
        direct,      ///< no peer will steal it: the caller picks one, which also gives the proper error if there is none
        returned,    ///< a stolen call that has not started in time
        deadlocked,  ///< its resources can never become free
        stopped
    };

    pending_call(call_scheduler& by, const function_entry& entry, covey::priority urgency, origin source = origin::local) noexcept
        : function(entry), rank(urgency), from(source), m_scheduler(by) {}
    pending_call(const pending_call&) = delete;
    pending_call& operator=(const pending_call&) = delete;
    ~pending_call() {
        if (is_expected || outcome == state::started || outcome == state::assigned) m_scheduler.finish(*this);
    }

    struct awaiter {
        pending_call* call;

        bool await_ready() const noexcept { return false; }
        COVEY_NOINLINE bool await_suspend(std::coroutine_handle<> self) const {
            call->waiter = self;
            if (call->context->stop.stop_possible()) call->m_on_stop.emplace(call->context->stop, on_stop{call});
            try {
                return call->m_scheduler.submit(*call);
            } catch (...) {
                call->m_on_stop.reset();
                throw;
            }
        }
        void await_resume() const {
            call->m_on_stop.reset();
            call->context->enter();
            if (call->outcome == state::stopped || call->context->stop.stop_requested()) throw stopped{};
        }
    };
    /// Waits for the outcome. Unless that is `started`, the caller is resumed as control work. Throws `stopped`.
    awaiter wait(const task_context& under) noexcept {
        context = &under;
        return {this};
    }

    // Set by the caller.
    const function_entry& function;
    const covey::priority rank;
    const origin from;
    bool may_prefetch = true;   ///< a peer may steal it before it has a free worker
    bool may_push = false;      ///< it may go to a peer that has not asked, because it can be retried if that peer is silent
    bool may_go_ahead = false;  ///< the same, before that peer has a free worker
    bool was_returned = false;  ///< it goes to the front of the queue
    bool runs_function = true;  ///< false: it only finds a peer, so its duration says nothing about `function`
    const resource_request* request = nullptr;
    placement_hints* hints = nullptr;
    peer_id caller{};

    // Set by the scheduler.
    state outcome = state::created;
    std::uint32_t ticket = 0;
    peer_id peer{};
    std::shared_ptr<resource_place> resources;
    time_point queued_at{};
    std::optional<push_state> push;  ///< at both peers of a pushed call

    // For the scheduler only.
    const task_context* context = nullptr;
    std::coroutine_handle<> waiter;
    std::shared_ptr<call_group> group;
    pending_call* older = nullptr;
    pending_call* newer = nullptr;
    time_point started_at{};  // or was assigned
    time_point return_at{};   // of a stolen call
    std::uint32_t expected_ns = 0;
    std::uint8_t job_slot = 0;
    bool is_expected = false;

private:
    struct on_stop {
        pending_call* call;
        void operator()() const noexcept { call->m_scheduler.cancel(*call); }
    };

    call_scheduler& m_scheduler;
    std::optional<stop_callback<on_stop>> m_on_stop;
};

/// What a served call needs in addition if this peer has stolen it.
struct stolen_call : recycled_frame {
    stolen_call(call_scheduler& by, const function_entry& function, priority rank, quantities needs) noexcept
        : pending(by, function, rank, pending_call::origin::stolen) {
        request.needs = std::move(needs);
        pending.request = &request;
    }

    resource_request request;
    pending_call pending;
};

/// Thrown at both peers when a stolen call goes back to its caller without having started.
class call_returned : public error {
public:
    explicit call_returned(peer_id by) : error(errc::overloaded, "the peer had no free worker and returned the call", by) {}
};

/// Thrown at the caller when a peer has not confirmed a pushed call in time. The call has probably not started, but it may have.
class call_withdrawn : public error {
public:
    explicit call_withdrawn(peer_id from) : error(errc::link_lost, "the peer did not confirm the arrival of the call", from) {}
};

/// Counts a fetch of the running call for as long as it lives; see call_scheduler::count_fetch. `scheduler` may be null.
class fetch_guard {
public:
    explicit fetch_guard(call_scheduler* scheduler) noexcept : m_scheduler(scheduler) {
        if (m_scheduler != nullptr) m_scheduler->count_fetch(1);
    }
    fetch_guard(const fetch_guard&) = delete;
    fetch_guard& operator=(const fetch_guard&) = delete;
    ~fetch_guard() {
        if (m_scheduler != nullptr) m_scheduler->count_fetch(-1);
    }

private:
    call_scheduler* m_scheduler;
};

}  // namespace covey::detail
