// Where an actor lives, for its methods.
#pragma once

#include <covey/call/detail/actor_shutdown.hpp>
#include <covey/core/id.hpp>

#include <atomic>
#include <memory>
#include <typeinfo>

namespace covey {
class call_service;
struct task_context;
}  // namespace covey

namespace covey::detail {

class actors;

/// The part of `actors` that calls of them need.
class actor_home {
public:
    peer_id self() const noexcept { return m_here; }
    /// Null: the peer has gone.
    call_service* calls() const noexcept { return m_calls.load(std::memory_order_acquire); }

protected:
    actor_home(call_service& calls, peer_id here) noexcept : m_calls(&calls), m_here(here) {}
    ~actor_home() = default;

    std::atomic<call_service*> m_calls;

private:
    const peer_id m_here;
};

const std::shared_ptr<actors>& actors_of(call_service& calls);

/// Returns the context for an actor's work that starts now. That outlasts an earlier peer::request_stop, so `on_stop` can run after a
/// signal, and call other actors.
task_context actor_context(call_service& calls);

/// In a handler: logs what `on_stop` has thrown, and counts it for the job's exit code. `calls` may be null.
void note_failed_stop(call_service* calls, const std::type_info& type) noexcept;

/// Counts an `on_stop` that is due or running, for as long as this lives. The end of a job waits for it.
class pending_stop {
public:
    explicit pending_stop(std::shared_ptr<actors> home) noexcept;
    pending_stop(pending_stop&&) noexcept = default;
    pending_stop& operator=(pending_stop&&) = delete;
    ~pending_stop();

private:
    std::shared_ptr<actors> m_home;
};

/// Applies a step to the actors of a peer. It runs no user code and does not wait.
shutdown_report apply_shutdown_step(call_service& calls, const shutdown_step& step);
/// Code that can create an actor or tell one anything uses this, which sets actor_shutdown before `main`.
template <class T>
inline const bool announces_actor_code = actor_shutdown.exchange(&apply_shutdown_step) == nullptr;

}  // namespace covey::detail
