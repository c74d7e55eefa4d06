// What a coroutine carries and hands to what it awaits: scheduler, stop token, deadline, peer.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/task/stop.hpp>
#include <covey/task/work.hpp>

#include <concepts>
#include <coroutine>
#include <cstdint>

namespace covey {

class peer;
struct actor_turn;
struct trace_context;

namespace detail {

/// Names one attempt of a call that is retried only while it has had no effect; see call/detail/effects.hpp.
struct attempt_id {
    std::uint64_t caller = 0;  ///< the peer that would retry it
    std::uint64_t number = 0;  ///< 0: none

    explicit operator bool() const noexcept { return number != 0; }
};

/// Links a coroutine to the remote calls that it is part of. These are ids, not pointers, so a copy may outlive the calls. 0: none.
struct call_ancestry {
    static constexpr std::uint64_t max_holder = (std::uint64_t{1} << 40) - 1;
    static constexpr std::uint32_t max_ticket = (std::uint32_t{1} << 24) - 1;

    std::uint64_t bits = 0;
    std::uint64_t call = 0;  ///< the innermost running call on this peer; see call/detail/running_calls.hpp
    attempt_id attempt{};    ///< the innermost such attempt, on whichever peer

    /// The resources of the nearest enclosing call that holds any, on whichever peer.
    std::uint64_t holder() const noexcept { return bits & max_holder; }
    void set_holder(std::uint64_t id) noexcept { bits = (bits & ~max_holder) | (id & max_holder); }
    /// The admission ticket of the enclosing call on this peer.
    std::uint32_t ticket() const noexcept { return static_cast<std::uint32_t>(bits >> 40); }
    void set_ticket(std::uint32_t number) noexcept { bits = holder() | (std::uint64_t{number} << 40); }
};

}  // namespace detail

/// The circumstances a coroutine runs under. Promises hold a pointer to one; whoever changes something for its children
/// (when_all, timeout, scope, the root) owns a copy that outlives them.
struct task_context {
    covey::scheduler* scheduler = nullptr;  ///< runs it, its timers too
    stop_token stop;                        ///< says when it is asked to stop
    time_point deadline = never;            ///< by when all that it awaits has to end
    covey::peer* peer = nullptr;            ///< opaque here: the peer that `remote` calls start from
    const trace_context* trace = nullptr;   ///< opaque here: the span that calls from here are within; null: none
    const actor_turn* turn = nullptr;       ///< opaque here: the turn of an actor that this is a part of; null: none
    std::uint64_t job = 0;                  ///< opaque here: whose work this is, where several share the mesh
    detail::call_ancestry ancestry{};       ///< opaque here: the remote calls that this is part of

    /// Tells this thread that it runs under this context now. Awaiters that may resume on another thread or under
    /// another context than they suspended on call it when they resume.
    void enter() const noexcept {
        detail::thread_state& state = detail::this_thread_state();
        state.context = this;
        state.set_call(ancestry.call);
    }
};

namespace detail {

inline constexpr task_context empty_context{};

/// The context of the coroutine that this thread is running; null outside of one, and where somebody else's code resumed
/// it, for then nobody takes the pointer back when it suspends. Valid until that coroutine suspends.
inline const task_context* running_context() noexcept {
    const thread_state& state = this_thread_state();
    return state.running() ? static_cast<const task_context*>(state.context) : nullptr;
}

/// The context behind a handle: that of its promise, or an empty one for other libraries' coroutines.
template <class Promise>
const task_context& context_of(std::coroutine_handle<Promise> handle) noexcept {
    if constexpr (requires {
                      { handle.promise().context() } -> std::convertible_to<const task_context&>;
                  }) {
        return handle.promise().context();
    } else {
        return empty_context;
    }
}

struct context_awaiter {
    const task_context* m_context = nullptr;

    bool await_ready() const noexcept { return false; }
    template <class Promise>
    bool await_suspend(std::coroutine_handle<Promise> self) noexcept {
        m_context = &context_of(self);
        return false;
    }
    const task_context& await_resume() const noexcept { return *m_context; }
};

struct stop_token_awaiter : context_awaiter {
    stop_token await_resume() const noexcept { return m_context->stop; }
};

}  // namespace detail

/// `co_await get_context()`: the context of the awaiting coroutine. Never suspends.
inline detail::context_awaiter get_context() noexcept { return {}; }

/// `co_await get_stop_token()`: asks whether this coroutine was requested to stop. Never suspends.
inline detail::stop_token_awaiter get_stop_token() noexcept { return {}; }

}  // namespace covey
