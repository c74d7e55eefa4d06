// An actor<T> without its type, and the calls of named actors through one.
#pragma once

#include <covey/actor/detail/actor_call.hpp>
#include <covey/actor/detail/named_call.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/task/detail/untyped_task.hpp>

#include <memory>
#include <string>
#include <utility>

namespace covey::detail {

/// At most one member is set. Copying and destroying are compiled once, because they occur in most coroutines that use actors.
struct actor_handle {
    actor_handle() noexcept = default;
    explicit actor_handle(std::shared_ptr<actor_state> actor) noexcept : local(std::move(actor)) {}
    explicit actor_handle(std::shared_ptr<named_handle> actor) noexcept : named(std::move(actor)) {}
    explicit actor_handle(std::shared_ptr<object_state> object);
    actor_handle(const actor_handle& other) noexcept;
    actor_handle(actor_handle&& other) noexcept = default;
    actor_handle& operator=(const actor_handle& other) noexcept;
    actor_handle& operator=(actor_handle&& other) noexcept;
    ~actor_handle();

    explicit operator bool() const noexcept { return local != nullptr || remote != nullptr || named != nullptr; }
    peer_id where() const noexcept;
    std::shared_ptr<object_state> as_object() const;

    std::shared_ptr<actor_state> local;
    std::shared_ptr<object_state> remote;
    std::shared_ptr<named_handle> named;
};

/// The wire format: the name with the id, and if that is empty, an object handle. @{
template <class Out>
void save_actor(Out& out, const actor_handle& actor) {
    out(actor.named != nullptr ? write_named(*actor.named) : std::string());
    if (actor.named == nullptr) wire::layout<any_object>::save(out, {actor.as_object()});
}
template <class In>
actor_handle load_actor(In& in) {
    std::string name;
    in(name);
    if (!name.empty()) return actor_handle(read_named(name));
    any_object object;
    wire::layout<any_object>::load(in, object);
    return actor_handle(std::move(object.state));
}
/// @}

/// The result of one attempt of a call. A local attempt can outlive its caller, so they share it.
struct attempt_result {
    attempt_result() noexcept = default;
    attempt_result(const attempt_result&) = delete;
    attempt_result& operator=(const attempt_result&) = delete;
    virtual ~attempt_result() = default;
};

/// The method and arguments of a call of a named actor.
class named_request {
public:
    named_request() noexcept = default;
    named_request(const named_request&) = delete;
    named_request& operator=(const named_request&) = delete;
    virtual ~named_request() = default;

    /// False if the first attempt consumes the arguments.
    virtual bool can_repeat() const noexcept = 0;
    /// Copies what the arguments share with the caller.
    virtual void unshare() = 0;
    /// Prepares one attempt, and allocates the place of its result.
    virtual untyped_task attempt(const call_options& options, actor_call&& call, owning_ptr<attempt_result>& result) = 0;

    order_gate& gate() noexcept { return m_gate; }

private:
    order_gate m_gate;
};

/// Waits for a ticket of a local actor. A caller that is already cancelled still gets its turn if that comes soon, for its cleanup.
task<void> wait_for_local_turn(order_ticket* ticket);

/// Ends the actor, behind the calls that its caller has handed over.
task<void> stop_actor(const actor_handle& actor);

/// Repeats the call until it is answered. Both tasks throw errc::bad_argument if `to` has no name, because it is then empty.
task<std::shared_ptr<attempt_result>> call_named(const actor_handle& to, const call_options& options, owning_ptr<named_request> request);
task<void> tell_named(const actor_handle& to, owning_ptr<named_request> request);

}  // namespace covey::detail
