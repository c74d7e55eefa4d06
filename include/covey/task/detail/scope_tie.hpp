// Lets a scope outlive the actor method that first uses it. The actor module implements this.
#pragma once

#include <covey/core/detail/owning_ptr.hpp>
#include <covey/task/context.hpp>

#include <atomic>
#include <cstddef>
#include <exception>
#include <memory>
#include <utility>

namespace covey::detail {

class actor_state;

/// Connects one scope with an actor. The scope owns it, and destroys it first.
class scope_tie {
public:
    scope_tie() noexcept = default;
    scope_tie(const scope_tie&) = delete;
    scope_tie& operator=(const scope_tie&) = delete;
    virtual ~scope_tie() = default;

    /// Replaces what the scope's tasks must not inherit, or must not refer to.
    virtual void adapt(task_context& context) = 0;
    /// Follows `adapt`. `left` is above 1 while the scope has tasks that nobody joins.
    virtual void attach(stop_source& stop, const std::atomic<std::size_t>& left) = 0;
    /// Called with the joiner's token before `join` waits, and with an empty one afterwards.
    virtual void set_joiner(stop_token joiner) noexcept = 0;
    /// Reports an exception for which no `join` waits.
    virtual void report(const std::exception_ptr& failure) noexcept = 0;
};

/// Returns the tie of a scope that an actor owns.
inline owning_ptr<scope_tie> (*tie_to_actor)(actor_state& owner) = nullptr;
/// Returns the tie of a scope that is bound during a turn, or null.
inline owning_ptr<scope_tie> (*tie_to_turn)(const actor_turn& turn, const void* scope) = nullptr;

/// Marks an actor's code that cannot await, such as its constructor. It cannot join a scope either, so the actor owns those that it
/// constructs. A mark must not span a suspension.
class scope_owner {
public:
    explicit scope_owner(actor_state* actor) noexcept
        : m_actor(actor), m_context(this_thread_state().context), m_outer(std::exchange(innermost, this)) {}
    scope_owner(const scope_owner&) = delete;
    scope_owner& operator=(const scope_owner&) = delete;
    ~scope_owner() { innermost = m_outer; }

    /// Returns the tie of a scope that is being constructed, or null.
    static owning_ptr<scope_tie> tie() {
        const scope_owner* const mark = innermost;
        if (mark == nullptr || mark->m_actor == nullptr || mark->m_context != this_thread_state().context) return nullptr;
        return tie_to_actor(*mark->m_actor);
    }

private:
    static inline constinit thread_local const scope_owner* innermost = nullptr;

    actor_state* m_actor;
    const void* m_context;  // another one means that the code has resumed a coroutine
    const scope_owner* m_outer;
};

}  // namespace covey::detail
