// Calls of an actor with a name, until they are answered.
#pragma once

#include <covey/actor/detail/actor_call.hpp>
#include <covey/call/detail/crash_policy.hpp>
#include <covey/call/detail/effects.hpp>
#include <covey/call/options.hpp>
#include <covey/core/error.hpp>
#include <covey/task/event.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/task.hpp>
#include <covey/task/timeout.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

namespace covey::detail {

class named_handle;

// What handles need of it; see there.

const std::string& name_of(const named_handle& to) noexcept;
std::uint64_t id_of(const named_handle& to) noexcept;
peer_id holder_of(const named_handle& to);
semaphore& room_of(named_handle& to) noexcept;
/// Ends the actor, wherever it is, after the one-way messages that this peer has sent it.
task<void> end_named(std::shared_ptr<named_handle> to);

/// One call, until it is answered, however often it is made.
class named_call {
public:
    named_call(std::shared_ptr<named_handle> to, const call_options& options) noexcept : m_to(std::move(to)), m_options(options) {}
    named_call(named_call&& from) noexcept
        : m_to(std::move(from.m_to)),
          m_options(from.m_options),
          m_is(std::exchange(from.m_is, state::over)),
          m_number(from.m_number),
          m_deadline(from.m_deadline) {}
    named_call& operator=(named_call&&) = delete;
    /// If it was begun, and has no answer, a call without a method takes its place in the order.
    ~named_call();

    /// Takes its number, which decides when it runs. The first `next` does it otherwise.
    void begin();
    /// How to make the next attempt, after a pause if there has to be one. Throws as find_holder.
    task<call_options> next();
    /// Returns what the attempt sends. Later calls wait until `gate` hears that it is in the link's buffer. Without `gate`, the result
    /// has its own.
    actor_call travelling(const actor_turn* turn, order_gate* gate = nullptr) const;
    /// The attempt as it is to be awaited, with this deadline; zero: none.
    task<void> limit(task<void> attempt, duration deadline) const;
    /// Whether the next attempt goes to the caller's own peer.
    bool is_asked_here() const noexcept;
    /// The deadline of its options, for order_gate::wait_within before the first `next`.
    duration* time_limit() noexcept { return &m_options.deadline; }
    void is_answered() noexcept;
    /// Throws errc::actor_lost if `e` says that the name belongs to a later actor than the handle's.
    void throw_if_replaced(const error& e) const;
    /// For who handles `e`, by which an attempt has failed. Rethrows if there is to be no other.
    void failed(const error& e);

private:
    enum class state : std::uint8_t { fresh, begun, over };
    static task<void> fill_gap(named_call call);

    std::shared_ptr<named_handle> m_to;
    call_options m_options;
    state m_is = state::fresh;
    std::uint64_t m_number = 0;
    time_point m_deadline = never;
    time_point m_limit = never;  // after the first failure
    int m_failures = 0;          // in a row
    peer_id m_asked;
    crash_policy m_crashes;
};

/// Runs it beside the caller, with the permit of `to` that it has. What it throws is logged.
void run_told(const std::shared_ptr<named_handle>& to, task<void> call);
template <class T>
task<void> without_result(task<T> t) {
    static_cast<void>(co_await std::move(t));
}

/// Returns the text that stands for a handle on the wire.
std::string write_named(const named_handle& to);
/// For the peer that this thread reads a message for, or runs a coroutine of. Throws errc::no_peer.
std::shared_ptr<named_handle> read_named(const std::string& text);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/actor_call.ipp>
#include <covey/actor/impl/named_handle.ipp>
#endif
