#pragma once

#include <covey/actor/detail/actor_call.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/actor/impl/actor_state.ipp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>

namespace covey::detail {

COVEY_INLINE actor_call::actor_call() noexcept = default;
COVEY_INLINE actor_call::actor_call(const numbered_actor& to) : m_number(to.number) {
    if (to.caller != nullptr) m_extra = std::make_unique<call_extra>(call_extra{marks_of(to.caller), {}, {}});
}
COVEY_INLINE actor_call::actor_call(const std::string& name, std::uint64_t id, delivery_number number, std::vector<turn_mark> before)
    : m_id(id), m_extra(std::make_unique<call_extra>(call_extra{std::move(before), name, number})) {}
COVEY_INLINE actor_call::actor_call(actor_call&&) noexcept = default;

COVEY_INLINE actor_call& actor_call::operator=(actor_call&& other) noexcept {
    std::swap(m_number, other.m_number);
    std::swap(m_id, other.m_id);
    std::swap(m_extra, other.m_extra);
    m_actor.swap(other.m_actor);
    m_place.swap(other.m_place);
    std::swap(m_refusal, other.m_refusal);
    std::swap(m_own_gate, other.m_own_gate);
    std::swap(m_gate, other.m_gate);
    std::swap(m_has_begun, other.m_has_begun);
    return *this;
}

COVEY_INLINE actor_call::~actor_call() {
    if (m_actor == nullptr || m_has_begun || !m_has_own_turn) return;
    if (m_place != nullptr) {
        m_actor->give_up(*m_place);
    } else {
        m_actor->leave();
    }
}

COVEY_INLINE order_ticket* actor_call::order_by(const void* target) {
    m_own_gate = std::make_unique<order_gate>();
    m_gate = m_own_gate.get();
    m_gate->ticket().set_target(target);
    return &m_gate->ticket();
}

COVEY_INLINE std::uint32_t actor_call::links_lost() {
    const call_service* const calls = call_service::receiving();
    return calls != nullptr ? calls->links_lost() : 0;
}

COVEY_INLINE void actor_call::arrive(std::uint32_t links_lost) {
    call_service* const calls = call_service::receiving();
    if (calls == nullptr) throw error(errc::no_peer, "an actor call was deserialized outside a peer");
    if (is_named()) {
        if (m_extra == nullptr) throw error(errc::bad_message, "an actor call names no actor");
        return;
    }
    const auto refuse = [&](errc code, const std::string& why) { m_refusal = std::make_unique<const refusal>(code, why, calls->self()); };
    std::shared_ptr<actor_state> to = actors_of(*calls)->find(m_number);
    if (to == nullptr) {
        return refuse(errc::actor_lost,
                      concat({"actor ", m_number, " of peer ", to_string(calls->self()), " does not exist or has ended"}));
    }
    if (!all_at(to->home()).is_in_time(links_lost)) return refuse(errc::link_lost, "an actor call arrived out of order over a lost link");
    m_place = to->enter_call();
    m_actor = std::move(to);
}

COVEY_INLINE task<method_outcome> actor_call::deliver(peer_id caller, const std::type_info& type, method_kind kind, named_method method) {
    method_outcome how = co_await deliver_here(caller, &type, kind, method);
    if (how.how == method_outcome::outcome::exception) throw carried_exception(how.type, how.bytes);
    if (how.how == method_outcome::outcome::refusal) {
        const errc code = errc_from(how.code, errc::deadlock_suspected);
        throw refusal(code, without_code(make_error_code(code), how.bytes));
    }
    co_return how;
}

COVEY_INLINE task<void> actor_call::skip(peer_id caller) {
    const named_method nothing = [](void*, context&, encoded_value*) -> task<void> { co_return; };
    static_cast<void>(co_await deliver_here(caller, nullptr, method_kind::reads, nothing));
}

/// Not under the caller's context: what has begun goes on when he or his link is lost, for he may ask again.
COVEY_INLINE task<method_outcome> actor_call::deliver_here(peer_id caller, const std::type_info* type, method_kind kind,
                                                           const named_method& method) {
    call_service& calls = calls_of(co_await get_context());
    if (!m_extra) throw refusal(errc::bad_message, "a message for a named actor has no name", calls.self());
    const std::shared_ptr<named_actor> to = names::of(calls)->find_here(m_extra->name);
    if (to == nullptr) throw refusal(errc::actor_lost, concat({"the actor \"", m_extra->name, "\" is not at this peer"}), calls.self());
    // A call without a method still takes its place in the order, which the handles of all actors of a name share.
    if (type != nullptr && m_id != 0 && !to->record()->identity.answers_to(m_id) && !to->is_over())
        throw refusal(errc::name_taken, "another actor has the name now", calls.self());
    task_context context = actor_context(calls);
    const task_context& of_caller = co_await get_context();
    if (of_caller.deadline != never) calls.records().running.clear_deadline(of_caller.ancestry.call);
    context.job = of_caller.job;
    context.ancestry = of_caller.ancestry;
    actor_turn outer = before();
    outer.caller = &of_caller;
    outer.method = m_method;
    context.turn = &outer;
    task<method_outcome> running = to->deliver(caller, m_extra->number, type, kind, method);
    std::exception_ptr failure;
    try {
        co_return co_await with_context(running, context);
    } catch (const refusal&) {
        failure = std::current_exception();
    }
    co_await names::redirect_handles(to);  // before the caller tries again
    std::rethrow_exception(failure);
}

COVEY_INLINE task<void> actor_call::wait() {
    task_context context = co_await get_context();
    const actor_turn outer = before();
    context.turn = &outer;
    task<bool> waits = m_actor->wait(m_place, true, m_method);
    m_has_own_turn = co_await with_context(waits, context);
    m_place = nullptr;
}

COVEY_INLINE actor_state& actor_call::begin(const std::type_info& type) {
    if (m_refusal != nullptr) throw refusal(*m_refusal);
    if (m_actor->type() != type)
        throw refusal(errc::bad_message, concat({"the handle's type does not match the actor ", m_actor->name()}), m_actor->home().self());
    if (m_actor->discards()) m_actor->throw_discarded();
    m_has_begun = true;
    return *m_actor;
}

COVEY_INLINE void save_members(wire::detail::native_output& out, const call_extra& value) { wire::with_members(value, out); }
COVEY_INLINE void load_members(wire::detail::native_input& in, call_extra& value) { wire::with_members(value, in); }

}  // namespace covey::detail
