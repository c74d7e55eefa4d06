#pragma once

#include <covey/actor/detail/actor_cell.hpp>
#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/actors.hpp>
#include <covey/actor/impl/end_waits.hpp>
#include <covey/call/detail/job_membership.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>
#include <covey/wire/demangle.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <mutex>

namespace covey::detail {

// ---- those of a peer

COVEY_INLINE const std::shared_ptr<actors>& actors_of(call_service& calls) { return calls.services().get<actors>(); }

COVEY_INLINE task_context actor_context(call_service& calls) {
    task_context context = calls.root_context();
    if (context.stop.stop_requested() && !calls.is_closed()) [[unlikely]]
        context.stop = calls.services().get<job_membership>()->closing.get_token();
    return context;
}

/// With the list locked, which keeps the peer from finishing `on_close`.
inline void note_actors(const std::atomic<call_service*>& peer, bool has_any) noexcept {
    if (call_service* const calls = peer.load(std::memory_order_acquire))
        calls->records().demand.has_actors.store(has_any, std::memory_order_relaxed);
}

COVEY_INLINE void actors::add(actor_state& a) noexcept {
    const std::lock_guard lock(m_lock);
    a.m_next = m_first;
    if (m_first != nullptr) m_first->m_previous = &a;
    if (std::exchange(m_first, &a) == nullptr) note_actors(m_calls, true);
}

COVEY_INLINE std::shared_ptr<actor_state> actors::find(std::uint64_t number) const {
    const std::lock_guard lock(m_numbers_lock);
    const auto at = m_by_number.find(number);
    return at != m_by_number.end() ? at->second->weak_from_this().lock() : nullptr;
}

COVEY_INLINE void actors::set_number(actor_state& a, std::uint64_t number) {
    const std::lock_guard lock(m_numbers_lock);
    m_by_number.erase(a.m_number);
    m_by_number[number] = &a;
    a.m_number = number;
}

COVEY_INLINE void actors::remove(actor_state& a) noexcept {
    if (a.m_number != 0) {
        const std::lock_guard lock(m_numbers_lock);
        m_by_number.erase(a.m_number);
    }
    const std::lock_guard lock(m_lock);
    if (a.m_previous == nullptr && m_first != &a) return;  // its construction failed
    (a.m_previous != nullptr ? a.m_previous->m_next : m_first) = a.m_next;
    if (a.m_next != nullptr) a.m_next->m_previous = a.m_previous;
    if (m_first == nullptr) note_actors(m_calls, false);
}

COVEY_INLINE std::vector<std::shared_ptr<actor_state>> actors::all() const {
    std::vector<std::shared_ptr<actor_state>> found;
    for (std::size_t n = 0;; n = 2 * n + 16) {
        found.clear();  // may destroy an actor, which takes the lock
        found.reserve(n);
        const std::lock_guard lock(m_lock);  // without allocations
        // Not const: converting to weak_ptr<const T> takes a strong reference, which may be the last one, and ends under the lock.
        actor_state* each = m_first;
        for (; each != nullptr && found.size() < found.capacity(); each = each->m_next) {
            if (std::shared_ptr<actor_state> alive = each->weak_from_this().lock()) found.push_back(std::move(alive));
        }
        if (each == nullptr) return found;
    }
}

COVEY_INLINE void actors::for_each_turn(function_ref<void(const actor_state&, const listed_turn&)> visit) const {
    const std::lock_guard lock(m_lock);
    for (const actor_state* each = m_first; each != nullptr; each = each->m_next)
        each->for_each_turn([&](const listed_turn& turn) { visit(*each, turn); });
}

COVEY_INLINE std::uint64_t actors::pending_stops() const noexcept {
    std::uint64_t released = 0;
    const std::lock_guard lock(m_lock);
    for (actor_state* each = m_first; each != nullptr; each = each->m_next) {  // not const, as in all()
        if (each->awaits_stop() && each->weak_from_this().expired()) ++released;
    }
    return released + m_pending_stops;
}

COVEY_INLINE pending_stop::pending_stop(std::shared_ptr<actors> home) noexcept : m_home(std::move(home)) { ++m_home->m_pending_stops; }

COVEY_INLINE pending_stop::~pending_stop() {
    if (m_home != nullptr) --m_home->m_pending_stops;
}

COVEY_INLINE bool actors::is_newest(peer_id sender, std::uint32_t links_lost) const {
    const std::lock_guard lock(m_mutex);
    m_has_seen_losses.store(true, std::memory_order_relaxed);
    if (m_losses.size() >= senders_max) m_losses.clear();
    std::uint32_t& most = m_losses[sender];
    if (links_lost < most) return false;
    most = links_lost;
    return true;
}

COVEY_INLINE std::shared_ptr<event> actors::watch(const actor_state& a) {
    const std::lock_guard lock(m_mutex);
    std::shared_ptr<event>& known = m_watched[&a];
    if (known == nullptr) known = std::make_shared<event>();
    return known;
}

COVEY_INLINE void actors::tell_end(const actor_state& a) noexcept {
    std::shared_ptr<event> end;
    {
        const std::lock_guard lock(m_mutex);
        const auto at = m_watched.find(&a);
        if (at == m_watched.end()) return;
        end = std::move(at->second);
        m_watched.erase(at);
    }
    end->set();
}

COVEY_INLINE std::shared_ptr<event> actor_state::watch_end() {
    std::shared_ptr<event> end = all_at(*m_home).watch(*this);
    if ((m_marks.fetch_or(watched, std::memory_order_acq_rel) & ended) != 0) all_at(*m_home).tell_end(*this);
    return end;
}

COVEY_INLINE void actors::on_close() noexcept {
    m_calls.store(nullptr, std::memory_order_release);
    m_waits.set_timer(nullptr);
    for (const std::shared_ptr<actor_state>& each : all()) each->destroy();
}

COVEY_INLINE task<void> stop_here(std::shared_ptr<actor_state> a) {
    if (std::shared_ptr<actor_place> place = a->enter()) co_await a->wait(std::move(place), false, stop_method);
    const held_turn turn(*a);
    co_await a->wait_for_company();
    if (!a->has_ended()) co_await a->stop();
}

inline task<void> stop_one_by_one(const std::vector<std::shared_ptr<actor_state>>* all, event* done) {
    for (const std::shared_ptr<actor_state>& each : *all) co_await stop_here(each);
    done->set();
}

/// Keeps an actor that is busy from using up the time of the others.
inline task<void> stop_rest_together(const std::vector<std::shared_ptr<actor_state>>* all, event* done, duration delay) {
    if (co_await ends_within(as_task(done->wait()), delay)) co_return;
    std::vector<task<void>> stops;
    for (const std::shared_ptr<actor_state>& each : *all) stops.push_back(stop_here(each));
    co_await when_all(std::move(stops));
}

COVEY_INLINE task<void> actors::on_drain() {
    leave();
    const task_context& here = co_await get_context();
    std::vector<std::shared_ptr<actor_state>> unnamed = all();
    std::erase_if(unnamed, [](const auto& each) { return each->has_name(); });  // see names::hand_over
    const duration time_left = std::min(call_service::hand_over_limit, here.deadline - here.scheduler->now());
    event done;
    co_await when_all(stop_one_by_one(&unnamed, &done), stop_rest_together(&unnamed, &done, time_left / 5));
}

COVEY_INLINE task<void> actor_state::run_stop_hook() {
    close_streams();
    try {
        if (task<void> hook = start_stop_hook()) co_await std::move(hook);
    } catch (const stopped&) {
        throw;
    } catch (...) {
        note_failed_stop(home().calls(), type());
    }
}

// ---- turns

COVEY_INLINE actor_state::actor_state(std::shared_ptr<actors> home, const std::type_info& type, std::size_t mailbox_max)
    : m_box(mailbox_max), m_home(std::move(home)), m_type(type) {
    if (const task_context* const maker = running_context()) m_job = maker->job;
}

COVEY_INLINE void actor_state::enlist() noexcept { all_at(*m_home).add(*this); }

COVEY_INLINE task<void> actor_state::stop() {
    co_await run_stop_hook();
    co_await retire();
}

COVEY_INLINE task<void> actor_state::retire() {
    if (std::shared_ptr<actor_work> last = take_background()) co_await end_background(std::move(last));
    destroy();
}

COVEY_INLINE actor_state::~actor_state() {
    abandon_background();
    if ((m_marks.load(std::memory_order_relaxed) & watched) != 0) tell_end();
    all_at(*m_home).remove(*this);
}

COVEY_INLINE void actor_state::tell_end() noexcept { all_at(*m_home).tell_end(*this); }

COVEY_INLINE std::string actor_state::name() const { return concat({demangle(m_type.name()), " of peer ", to_string(m_home->self())}); }

COVEY_INLINE void actor_state::throw_ended() const { throw refusal(errc::actor_lost, concat({name(), " has ended"}), m_home->self()); }

COVEY_INLINE void actor_state::throw_discarded() const {
    throw refusal(errc::actor_lost, concat({name(), " takes no more calls, because its job has ended"}), m_home->self());
}

COVEY_INLINE void actor_state::set_has_stop_hook() noexcept {
    if (created_at() == 0) m_created_at.store(simulated_system::wall_clock().count(), std::memory_order_relaxed);
}

COVEY_INLINE bool actor_state::awaits_stop() const noexcept {
    const std::uint8_t marks = m_marks.load(std::memory_order_relaxed);
    const bool may_run_again = (marks & ended) == 0 || (marks & named) != 0;  // a named one stays marked when it restarts or wakes
    return created_at() != 0 && may_run_again && (marks & stopping) == 0;
}

COVEY_INLINE pending_stop actor_state::count_stop() const noexcept { return pending_stop(std::static_pointer_cast<actors>(m_home)); }

COVEY_INLINE listed_turn::listed_turn(actor_state& actor, const actor_turn& of, const task_context& inner) noexcept
    : turn(of), context(inner), m_actor(actor) {
    if (turn.number == 0) return;
    if (!actor.is_reentrant()) [[likely]] {
        actor.m_listed.store(this, std::memory_order_release);
        return;
    }
    const std::lock_guard lock(actor.m_lock);
    m_next = actor.m_listed.exchange(this, std::memory_order_release);
}

COVEY_INLINE listed_turn::~listed_turn() {
    if (turn.number == 0) return;
    if (m_scopes != nullptr) [[unlikely]]
        hand_over_scopes();
    const std::lock_guard lock(m_actor.m_lock);
    listed_turn* inner = m_actor.m_listed.load(std::memory_order_relaxed);
    if (inner == this) {
        m_actor.m_listed.store(m_next, std::memory_order_relaxed);
        return;
    }
    while (inner->m_next != this) inner = inner->m_next;
    inner->m_next = m_next;
}

COVEY_INLINE void actor_state::for_each_turn(function_ref<void(const listed_turn&)> visit) const {
    if (m_listed.load(std::memory_order_relaxed) == nullptr) return;
    const std::lock_guard lock(m_lock);
    for (const listed_turn* each = m_listed.load(std::memory_order_acquire); each != nullptr; each = each->m_next) visit(*each);
}

inline std::string name_in_turn(const actor_state& actor, const char* method) {
    return method != nullptr ? concat({actor.name(), " (", method_title(method), ")"}) : actor.name();
}

COVEY_INLINE std::vector<turn_mark> marks_of(const actor_turn* innermost) {
    std::vector<turn_mark> marks;
    for (; innermost != nullptr && innermost->lasts() && marks.size() < turn_marks_max; innermost = innermost->outer) {
        if (const actor_state* const a = innermost->actor)
            marks.push_back({a->home().self(), simulated_system::identity_of(a), innermost->number, name_in_turn(*a, innermost->method)});
        if (innermost->before == nullptr) continue;
        const std::size_t n = std::min(innermost->before->size(), turn_marks_max - marks.size());
        marks.insert(marks.end(), innermost->before->begin(), innermost->before->begin() + static_cast<std::ptrdiff_t>(n));
    }
    return marks;
}

COVEY_INLINE bool actor_state::is_waited_for_by(const actor_turn* innermost) const noexcept {
    const auto is_this = [this](const turn_mark& m) {
        return m.turn == m_turn.load(std::memory_order_relaxed) && m.actor == simulated_system::identity_of(this) &&
               m.peer == m_home->self();
    };
    for (; innermost != nullptr && innermost->lasts(); innermost = innermost->outer) {
        if (innermost->actor == this && innermost->number == m_turn.load(std::memory_order_relaxed)) return true;
        if (innermost->before != nullptr && std::any_of(innermost->before->begin(), innermost->before->end(), is_this)) return true;
    }
    return false;
}

COVEY_INLINE task<bool> actor_state::wait(std::shared_ptr<actor_place> place, bool is_call, const char* method,
                                          const task_context* caller) {
    bool has_turn = false;
    const at_exit end_of_wait([&] { has_turn ? give_room_back(*place) : give_up(*place); });
    if (is_call && refuses() && !has_name() && !place->has_room) throw_full();
    const task_context& context = co_await get_context();
    // It may end without what it has called, so it gets a moment for that.
    while (is_waited_for_by(context.turn)) {
        if (is_call && (m_marks.load(std::memory_order_relaxed) & reentrant) != 0) co_return false;
        constexpr duration patience = std::chrono::seconds(1);
        duration limit = patience;
        if (context.deadline != never) limit = std::min(limit, (context.deadline - context.scheduler->now()) / 2);
        has_turn = co_await ends_within(as_task(place->wait()), limit);
        if (has_turn) co_return true;
        if (!is_waited_for_by(context.turn)) continue;
        std::string chain = name_in_turn(*this, method);
        for (const turn_mark& m : marks_of(context.turn)) {
            chain = concat({m.name, " calls ", chain});
            if (m.actor == simulated_system::identity_of(this) && m.peer == m_home->self()) break;
        }
        const std::string why = concat({chain, ", which runs one method at a time: use tell() for one of these calls"});
        throw refusal(errc::deadlock_suspected, why, m_home->self());
    }
    const wait_subject subject{.is = is_call ? wait_subject::kind::call : wait_subject::kind::access,
                               .waiter = caller != nullptr ? caller : &context,
                               .actor = this,
                               .method = method,
                               .place = place.get()};
    const listed_wait listed(all_at(*m_home).waits(), subject);
    co_await place->wait();
    if (place->was_withdrawn()) [[unlikely]] {
        if (is_call && is_reentrant()) co_return false;
        throw refusal(errc::deadlock_suspected, listed.cycle(), m_home->self());
    }
    has_turn = true;
    co_return true;
}

COVEY_INLINE task<void> actor_state::wait_for_company() {
    // Ends are rare, so those who use it need not tell.
    while (m_company.load(std::memory_order_acquire) != 0) co_await schedule_after(std::chrono::milliseconds(1));
}

// ---- what is told

COVEY_INLINE void actor_state::throw_full() const {
    throw refusal(errc::overloaded, concat({"the mailbox of ", name(), " is full"}), m_home->self());
}

COVEY_INLINE task<void> actor_state::wait_for_room() {
    if (refuses()) throw_full();
    const task_context& context = co_await get_context();
    if (is_waited_for_by(context.turn)) {
        const std::string why =
            concat({name(), " would deadlock: it calls tell() on itself with a full mailbox; raise actor_options::mailbox"});
        throw refusal(errc::deadlock_suspected, why, m_home->self());
    }
    co_await wait_for_mailbox(&all_at(*m_home).waits(), &room(), wait_subject{.actor = this});
}

COVEY_INLINE void actor_state::work(letter* first) noexcept {
    try {
        if (call_service* const calls = m_home->calls()) {
            calls->records().note_actor_traffic();
            return calls->run_detached(run(shared_from_this(), first), actor_context(*calls));
        }
    } catch (const std::bad_alloc&) {
        // As if the messages had been lost.
    }
    if (first == nullptr) first = m_box.next(m_reader);
    for (; first != nullptr; first = m_box.next(m_reader)) static_cast<void>(first->open(*first, nullptr));
}

COVEY_INLINE task<void> actor_state::run(std::shared_ptr<actor_state> self, letter* next) {
    constexpr unsigned letters_in_a_row = 64;
    actor_turn turn{.outer = nullptr, .actor = self.get(), .number = 0, .before = nullptr};
    task_context context = co_await get_context();
    context.turn = &turn;
    if (self->m_job != 0) context.job = self->m_job;
    if (next == nullptr) next = self->m_box.next(self->m_reader);
    for (unsigned n = 1; next != nullptr; next = self->m_box.next(self->m_reader), ++n) {
        const bool is_dropped = self->has_ended() || self->discards();
        if (is_dropped) self->note_dropped();
        const bool is_over = is_dropped || context.stop.stop_requested();
        try {
            if (task<void> rest = next->open(*next, is_over ? nullptr : self.get())) {
                turn.number = self->begin_turn();
                turn.method = self->m_message_method;
                const listed_turn listed(*self, turn, context);
                co_await with_context(rest, context);
            }
            if (n % letters_in_a_row == 0) co_await schedule();
        } catch (const stopped&) {
            if (!context.stop.stop_requested()) self->told_failed();
        } catch (...) {
            self->told_failed();
        }
        if (self->m_early.load(std::memory_order_relaxed) != 0) [[unlikely]]
            --self->m_early;
    }
}

COVEY_INLINE void actor_state::note_dropped() const noexcept {
    call_service* const calls = m_home->calls();
    if (calls == nullptr) return;
    note_lost_work(*calls, {.messages = 1});
    if (calls->records().is_job_ending) return;  // one error then counts them all
    calls->records().told.add(calls->env(), "a caller", concat({"a method of ", demangle(m_type.name())}), {}, "the actor has ended");
}

COVEY_INLINE void actor_state::told_failed() const noexcept {
    call_service* const calls = m_home->calls();
    if (calls == nullptr) return;
    calls->records().told.add(calls->env(), "a caller", concat({"a method of ", demangle(m_type.name())}), current_exception_type(),
                              current_exception_text());
}

COVEY_INLINE void note_failed_stop(call_service* calls, const std::type_info& type) noexcept {
    if (calls == nullptr || calls->is_closed()) return;
    note_lost_work(*calls, {.stops = 1});
    static_cast<void>(caught([&] {
        const auto text = std::string_view(current_exception_text()).substr(0, told_log::text_max);
        calls->records().told.add_line(calls->env(), concat({"on_stop of ", demangle(type.name()), " has failed: ", text}));
    }));
}

// ---- for other peers

COVEY_INLINE std::shared_ptr<object_state> actor_state::as_object() {
    {
        const std::lock_guard lock(m_lock);
        if (std::shared_ptr<object_state> known = m_object.lock()) return known;
    }
    call_service* const calls = m_home->calls();
    if (calls == nullptr) throw error(errc::shut_down, "the peer that has this actor has left the mesh");
    auto bound = std::make_shared<content>(object_memory{nullptr, 0, shared_from_this(), nullptr});
    bound->is_bound = true;
    std::shared_ptr<object_state> made = objects::of(*calls)->add(std::move(bound));
    const std::lock_guard lock(m_lock);
    std::shared_ptr<object_state> known = m_object.lock();
    if (known != nullptr) return known;
    all_at(*m_home).set_number(*this, made->id().number);
    m_object = made;
    return made;
}

COVEY_INLINE std::shared_ptr<actor_state> actor_state::from_object(const object_state& object) noexcept {
    const std::shared_ptr<const content> all = object.here();
    if (all == nullptr || !all->is_bound) return nullptr;
    return std::const_pointer_cast<actor_state>(std::static_pointer_cast<const actor_state>(all->memory.keeper));
}

}  // namespace covey::detail
