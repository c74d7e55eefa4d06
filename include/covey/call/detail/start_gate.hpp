// Lets the owner of many queued calls hold some back.
#pragma once

#include <covey/task/task.hpp>

namespace covey::detail {

/// Is asked when a worker on any peer is ready for a queued call. That is the last moment at which the call can wait without having
/// produced anything. Calls with a target are not queued, and do not ask.
class start_gate {
public:
    /// Returns false if the call must leave the queue and await `wait`. Called for each attempt. Must not block.
    virtual bool try_start() noexcept = 0;
    /// Ends when the call may be queued again. The gate must outlive the task.
    virtual task<void> wait() = 0;
    /// Returns true if earlier results suggest that many such calls may run before any has ended.
    virtual bool expects_small_result() const noexcept { return false; }
    /// Called when the call is in a link's buffer, also for calls with a target. Must not block.
    virtual void on_sent() noexcept {}

    /// The call carries a message that its sender has accepted, so the end of the link must not stop it.
    bool outlives_link = false;
    /// The gate's owner repeats the call after errc::link_lost, so it may be pushed although it has no retries.
    bool is_retried = false;
    /// The call changes something that others can see; see effects.hpp.
    bool has_effect = false;

protected:
    ~start_gate() = default;
};

}  // namespace covey::detail
