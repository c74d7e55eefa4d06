// A call of a method that returns a stream, at the actor's peer.
#pragma once

#include <covey/actor/detail/actor_call.hpp>
#include <covey/actor/detail/actor_state.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <optional>
#include <typeinfo>
#include <vector>

namespace covey::detail {

class named_actor;

/// Runs the method's body one item at a time, each in a turn of its own. The body refers to the instance, so it is destroyed in a turn too:
/// when the reader has gone, or just before the instance.
class method_stream {
public:
    method_stream(const std::type_info& type, bool is_const, bool is_concurrent) noexcept
        : m_type(type), m_is_const(is_const), m_is_concurrent(is_concurrent) {}
    method_stream(const method_stream&) = delete;
    method_stream& operator=(const method_stream&) = delete;
    virtual ~method_stream() = default;

    /// The deleter of its shared_ptr.
    static void release(method_stream* self) noexcept;

    /// Attaches it to the instance, in order with the caller's other calls. `is_local`: exceptions become remote_error here.
    static task<void> open(std::shared_ptr<method_stream> self, actor_call call, peer_id caller, bool is_local);
    static task<void> open(std::shared_ptr<method_stream> self, std::shared_ptr<actor_state> at);
    /// Produces the next item. Throws what the method throws, and errc::actor_lost if the instance has ended.
    task<void> step();

private:
    friend class actor_state;

    /// Starts or resumes the body.
    virtual task<void> advance(void* instance, context* about) = 0;
    virtual void destroy_body() noexcept = 0;

    /// These require the turn.
    void attach(std::shared_ptr<actor_state> to, peer_id caller);
    void close() noexcept;
    static task<void> close_in_turn(std::shared_ptr<actor_state> at, std::shared_ptr<actor_place> place, owning_ptr<method_stream> self);
    /// Returns false if it ran inside the turn of a method that waits for it.
    task<bool> step_in_turn();

    const std::type_info& m_type;
    const bool m_is_const;
    bool m_is_concurrent;
    bool m_is_local = true;
    bool m_is_open = false;
    std::shared_ptr<actor_state> m_actor;
    std::shared_ptr<named_actor> m_named;
    method_stream* m_next = nullptr;  // in the actor's list
    method_stream* m_previous = nullptr;
    std::vector<turn_mark> m_waiting_turns;  // on other peers
    task_context m_task;                     // of the current step
    std::optional<context> m_context;
};

}  // namespace covey::detail

// The implementation comes with method.hpp.
