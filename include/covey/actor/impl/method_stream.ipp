#pragma once

#include <covey/actor/detail/method.hpp>
#include <covey/actor/detail/method_stream.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/call/detail/background_reader.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/core/detail/concat.hpp>

#include <exception>
#include <utility>

namespace covey::detail {

/// Refers to the turns by their marks, as a call from another peer does.
struct saved_marks final : saved_turn {
    saved_marks() noexcept { turn = &copy; }

    static void save(const actor_turn& innermost, owning_ptr<saved_turn>& to) {
        if (to == nullptr) to = std::make_unique<saved_marks>();
        auto& self = static_cast<saved_marks&>(*to);
        self.marks = marks_of(&innermost);
        self.is_reentrant = false;
        for (const actor_turn* each = &innermost; each != nullptr && each->lasts(); each = each->outer) {
            if (each->actor != nullptr && each->actor->is_reentrant()) self.is_reentrant = true;
        }
    }

    std::vector<turn_mark> marks;
    const actor_turn copy{.outer = nullptr, .actor = nullptr, .number = 0, .before = &marks};
};
[[maybe_unused]] inline const bool saves_turns = (save_turn = &saved_marks::save) != nullptr;

COVEY_INLINE void method_stream::attach(std::shared_ptr<actor_state> to, peer_id caller) {
    static_cast<void>(to->instance());  // throws if it has ended
    m_actor = std::move(to);
    m_context.emplace(caller, m_actor->home().self(), m_task);
    m_actor->show_resources(*m_context);
    m_next = std::exchange(m_actor->m_streams, this);
    if (m_next != nullptr) m_next->m_previous = this;
    m_is_open = true;
}

COVEY_INLINE void method_stream::close() noexcept {
    if (!std::exchange(m_is_open, false)) return;
    (m_previous != nullptr ? m_previous->m_next : m_actor->m_streams) = m_next;
    if (m_next != nullptr) m_next->m_previous = m_previous;
    m_task = {};
    destroy_body();
    m_context.reset();
}

COVEY_INLINE void actor_state::close_streams() noexcept {
    while (m_streams != nullptr) m_streams->close();
}

COVEY_INLINE task<void> method_stream::close_in_turn(std::shared_ptr<actor_state> at, std::shared_ptr<actor_place> place,
                                                     owning_ptr<method_stream> self) {
    if (place != nullptr) co_await at->wait(std::move(place));
    const held_turn turn(*at);
    self->close();
}

COVEY_INLINE void method_stream::release(method_stream* self) noexcept {
    owning_ptr<method_stream> owned(self);
    const std::shared_ptr<actor_state> at = self->m_actor;
    call_service* const calls = at != nullptr ? at->home().calls() : nullptr;
    if (calls == nullptr) return;  // never opened, or closed with the peer
    task_context uncancelled = calls->root_context();
    uncancelled.stop = {};
    calls->run_detached(close_in_turn(at, at->enter(), std::move(owned)), uncancelled);
}

COVEY_INLINE task<void> method_stream::open(std::shared_ptr<method_stream> self, std::shared_ptr<actor_state> at) {
    bool has_own_turn = true;
    if (std::shared_ptr<actor_place> place = at->enter_call()) has_own_turn = co_await at->wait(std::move(place), true);
    const held_turn turn(*at, has_own_turn);
    self->attach(at, at->home().self());
}

COVEY_INLINE task<void> method_stream::open(std::shared_ptr<method_stream> self, actor_call call, peer_id caller, bool is_local) {
    self->m_is_local = is_local;
    if (const std::vector<turn_mark>* const marks = call.before().before) self->m_waiting_turns = *marks;
    if (!call.is_named()) {
        if (call.has_to_wait()) co_await call.wait();
        actor_state& at = call.begin(self->m_type);
        const held_turn turn(at, call.has_own_turn());
        self->attach(at.shared_from_this(), caller);
        co_return;
    }
    call_service& calls = calls_of(co_await get_context());
    self->m_named = names::of(calls)->find_here(call.name());
    named_method attach_in_turn = [&](void* /*instance*/, context&, encoded_value*) {
        const bool is_current = self->m_named != nullptr && !self->m_named->is_over();
        if (is_current) self->attach(self->m_named->instance(), caller);
        return []() -> task<void> { co_return; }();
    };
    try {
        co_await call.deliver(caller, self->m_type, method_kind::reads, std::move(attach_in_turn));
    } catch (const carried_exception&) {
        rethrow_from_method(calls.self(), is_local);
    }
    if (self->m_actor == nullptr) throw refusal(errc::actor_lost, concat({"the actor \"", call.name(), "\" has moved"}), calls.self());
}

COVEY_INLINE task<bool> method_stream::step_in_turn() {
    actor_state& at = *m_actor;
    bool has_own_turn = true;
    // A full mailbox refuses only new calls.
    if (std::shared_ptr<actor_place> place = at.enter()) has_own_turn = co_await at.wait(std::move(place), !at.refuses());
    held_turn turn(at, has_own_turn);
    if (!m_is_open) throw refusal(errc::actor_lost, concat({at.name(), " ended or restarted during a stream"}), at.home().self());
    if (m_named != nullptr) m_named->begin_item(!m_is_const);
    void* const instance = at.instance();
    const task_context& reader = co_await get_context();
    m_task = reader;
    const actor_turn mine{
        .outer = m_task.turn, .actor = &at, .number = m_is_concurrent ? 0 : at.begin_turn(), .before = nullptr, .caller = &reader};
    std::optional<company> concurrent;
    if (m_is_concurrent) {
        concurrent.emplace(at, turn);
    } else {
        m_task.turn = &mine;
    }
    const std::optional<core_loan> loan = at.nest_calls(m_task);
    std::exception_ptr failure;
    std::string why;
    try {
        const listed_turn listed(at, mine, m_task);
        task<void> running = advance(instance, &*m_context);
        co_await with_context(running, m_task);
        if (m_named != nullptr && has_own_turn && !m_is_concurrent) co_await m_named->end_item();
        co_return has_own_turn;
    } catch (const stopped&) {
        throw;
    } catch (...) {
        failure = std::current_exception();
        why = concat({current_exception_type(), ": ", current_exception_text()});
    }
    if (m_named != nullptr && has_own_turn && !m_is_concurrent) {
        task<void> restarting = m_named->fail_item(std::move(why));
        co_await with_context(restarting, at.home().calls()->root_context());
    }
    try {
        std::rethrow_exception(failure);
    } catch (...) {
        rethrow_from_method(at.home().self(), m_is_local);
    }
}

COVEY_INLINE task<void> method_stream::step() {
    std::uint64_t generation = 0;
    if (m_named != nullptr) generation = co_await m_named->wait_until_runnable();
    task_context reader = co_await get_context();
    const actor_turn remote_turns{.outer = nullptr, .actor = nullptr, .number = 0, .before = &m_waiting_turns};
    if (!m_is_local) reader.turn = &remote_turns;
    task<bool> running = step_in_turn();
    const bool had_own_turn = co_await with_context(running, reader);
    if (m_named != nullptr && had_own_turn) co_await m_named->commit_item(generation);
}

}  // namespace covey::detail
