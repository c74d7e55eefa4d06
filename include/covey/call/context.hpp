// What a served function may ask about the call it serves.
#pragma once

#include <covey/call/trace.hpp>
#include <covey/core/id.hpp>
#include <covey/mesh/member.hpp>
#include <covey/task/context.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

namespace covey {

namespace net {
enum class link_role : std::uint8_t;
}

namespace detail {
class actor_state;
class resource_place;
std::uint64_t devices_of(const resource_place& place) noexcept;
std::uint64_t id_of(const resource_place& place) noexcept;
void detach_from_caller(resource_place& place) noexcept;
/// Specialized by <covey/stop_token.hpp>.
template <class T>
struct made_of_context {};
}  // namespace detail

/// A function that other peers call may take one as its first parameter: `int f(covey::context& ctx, int x)`. The caller
/// does not pass it. Valid until the function has returned (for a coroutine: until it has ended).
class context {
public:
    /// For the library. `role`: the caller's, as the link says that the call came over.
    context(peer_id caller, peer_id self, const task_context& task, std::optional<net::link_role> role = std::nullopt) noexcept
        : m_caller(caller), m_self(self), m_task(task), m_role(role) {}
    context(const context&) = delete;
    context& operator=(const context&) = delete;

    /// The peer that called.
    peer_id caller() const noexcept { return m_caller; }
    /// What the caller may do by its certificate (net/certificate.hpp). link_role::peer where peers prove a key, and for a call of the peer to
    /// itself; link_role::call when the caller is gone by now.
    net::link_role caller_role() const;
    /// The peer that this runs on.
    peer_id self() const noexcept { return m_self; }
    /// Returns what `peer::members()` does on this peer: the live members that run this program, this peer first.
    std::vector<member> members() const;
    /// Returns what `peer::mesh_members()` does on this peer: all live members, whatever they run.
    std::vector<member> mesh_members() const;
    /// When the caller stops waiting, on this peer's clock; `never` if it waits as long as it takes. Calls made from here
    /// end by then too.
    time_point deadline() const noexcept { return m_task.deadline; }
    /// Stop is requested when the caller cancels, gives up, or is lost.
    covey::stop_token stop_token() const noexcept { return m_task.stop; }
    /// The span that this function is; none when the call is not traced. Calls made from here are spans within it.
    trace_context trace() const noexcept { return m_task.trace != nullptr ? *m_task.trace : trace_context{}; }
    /// Which GPUs of this peer the call has, if it was made with `gpus`: a bit for each, the lowest for number 0. With a part of one it has that bit.
    std::uint64_t gpus() const noexcept { return m_taken != nullptr ? detail::devices_of(*m_taken) : 0; }
    /// What the call takes of this peer, for who goes on using it after the function's end: it is given back when the last copy of this is gone. Null:
    /// it takes nothing.
    std::shared_ptr<const void> resources() const noexcept { return m_taken; }
    /// The same for the library.
    const std::shared_ptr<detail::resource_place>& place() const noexcept { return m_taken; }
    /// For the library.
    void use(std::shared_ptr<detail::resource_place> taken) noexcept { m_taken = std::move(taken); }
    /// For the library: the actor whose method this is, or null. @{
    detail::actor_state* actor() const noexcept { return m_actor; }
    void set_actor(detail::actor_state* of_method) noexcept { m_actor = of_method; }
    /// @}
    /// For the library: the argument of a function that takes a std::stop_token instead.
    template <class T>
        requires requires { &detail::made_of_context<T>::make; }
    operator T() {
        return detail::made_of_context<T>::make(*this, m_stop_link);
    }

private:
    peer_id m_caller;
    peer_id m_self;
    const task_context& m_task;
    std::optional<net::link_role> m_role;
    std::shared_ptr<detail::resource_place> m_taken;
    detail::actor_state* m_actor = nullptr;
    std::shared_ptr<void> m_stop_link;
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/detail/resource_ledger.hpp>
#endif
