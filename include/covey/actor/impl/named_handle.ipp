#pragma once

#include <covey/actor/detail/actor_maker.hpp>
#include <covey/actor/detail/named_call.hpp>
#include <covey/actor/detail/named_handle.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <utility>

namespace covey::detail {

COVEY_INLINE named_handle::named_handle(std::shared_ptr<names> home, std::string name, peer_id holder)
    : m_home(std::move(home)), m_name(std::move(name)), m_holder(holder), m_next(m_home->call_numbers()) {}

COVEY_INLINE peer_id named_handle::holder() const {
    const std::lock_guard lock(m_mutex);
    return m_holder;
}

COVEY_INLINE void named_handle::set_holder(peer_id who) {
    const std::lock_guard lock(m_mutex);
    m_holder = who;
}

COVEY_INLINE void named_handle::forget_holder(peer_id who) {
    const std::lock_guard lock(m_mutex);
    if (m_holder == who) m_holder = {};
}

COVEY_INLINE std::uint64_t named_handle::begin() {
    const std::lock_guard lock(m_mutex);
    m_open.insert(m_next);
    m_home->use_call_number(m_next);
    return m_next++;
}

COVEY_INLINE std::uint64_t named_handle::next_number() const {
    const std::lock_guard lock(m_mutex);
    return m_next;
}

COVEY_INLINE void named_handle::close(std::uint64_t number) {
    const std::lock_guard lock(m_mutex);
    m_open.erase(number);
}

COVEY_INLINE delivery_number named_handle::number_of(std::uint64_t number) const {
    const std::lock_guard lock(m_mutex);
    return {m_home->sender(), number, m_open.empty() ? number : *m_open.begin()};
}

COVEY_INLINE task<peer_id> named_handle::find_holder(std::shared_ptr<named_handle> self, time_point deadline) {
    const peer_id known = self->holder();
    if (known) co_return known;
    call_service& calls = calls_of(co_await get_context());
    const time_point begin = calls.env().now();
    for (int attempt = 1;; ++attempt) {
        const name_answer said = co_await names::locate(self->m_home, self->m_name);
        if (said.is == name_answer::state::held) {
            const std::lock_guard lock(self->m_mutex);
            self->m_holder = said.held.holder;
            co_return said.held.holder;
        }
        const time_point now = calls.env().now();
        const bool is_nowhere = said.is == name_answer::state::unknown || said.has_ended();
        if (is_nowhere && actor_maker::is_virtual(self->m_name) && after(begin, patience) > now) {
            co_await names::activate(self->m_home, self->m_name);
            if (attempt > 1) co_await schedule_after(retry_pause(std::min(attempt, 4), calls.env().random()));
            continue;
        }
        const bool is_unheard = said.is == name_answer::state::unknown && said.is_settled && after(begin, std::chrono::seconds(2)) <= now;
        if (said.has_ended() || is_unheard || after(begin, patience) <= now) {
            std::string why = is_unheard ? "no peer knows the name" : said.has_ended() ? said.why : "no peer has restarted it";
            const std::optional<crash_log::crash> crash = calls.records().crashes.find(said.held.holder);
            if (crash && (!said.has_ended() || why.empty()))
                why = concat({"no worker has restarted it after the process ended: ", describe_crash(crash->report)});
            if (why.empty()) why = "it was stopped, or its peer was lost";
            throw error(errc::actor_lost, concat({"the actor \"", self->m_name, "\" is gone: ", why}), said.held.holder);
        }
        if (now >= deadline)
            throw error(errc::timed_out, concat({"the actor \"", self->m_name, "\" is not running on any peer at the moment"}));
        co_await schedule_after(retry_pause(std::min(attempt, 4), calls.env().random()));
    }
}

// ---- one call

COVEY_INLINE void named_call::begin() {
    m_number = m_to->begin();
    m_is = state::begun;
}

COVEY_INLINE named_call::~named_call() {
    if (m_is != state::begun) return;
    if (!m_to->home()->is_open()) {
        is_answered();
        return;
    }
    const std::uint64_t number = m_number;
    const std::shared_ptr<named_handle> to = m_to;
    try {
        if (to->home()->run(fill_gap(std::move(*this)))) return;
    } catch (const std::bad_alloc&) {
        // Those behind it wait until the actor's peer hears that it is given up.
    }
    to->close(number);
}

COVEY_INLINE void named_call::is_answered() noexcept {
    if (std::exchange(m_is, state::over) == state::begun) m_to->close(m_number);
}

COVEY_INLINE task<call_options> named_call::next() {
    const task_context& context = co_await get_context();
    call_service& calls = calls_of(context);
    if (m_options.deadline < duration::zero()) throw_spent_deadline();
    if (m_is == state::fresh) begin();
    if (m_deadline == never) {
        m_deadline = context.deadline;
        if (m_options.deadline > duration::zero()) m_deadline = std::min(m_deadline, after(calls.env().now(), m_options.deadline));
    }
    if (m_failures > 0) {
        const time_point now = calls.env().now();
        if (m_failures == 1) m_limit = after(now, named_handle::patience);
        if (now >= m_deadline)
            throw error(errc::timed_out, concat({"a call of the actor \"", m_to->name(), "\", which could not be reached"}));
        if (now >= m_limit)
            throw error(errc::actor_lost, concat({"the actor \"", m_to->name(), "\" cannot be reached at its registered peer"}), m_asked);
        co_await schedule_after(retry_pause(std::min(m_failures, 4), calls.env().random()));
    }
    if (m_crashes.is_suspect()) {
        // One at a time, so that the next crash identifies its cause. The wait is bounded because an earlier call may wait for this one.
        const time_point limit = std::min(m_deadline, m_limit - named_handle::patience / 2);
        while (m_to->number_of(m_number).first_open != m_number && calls.env().now() < limit)
            co_await schedule_after(std::chrono::milliseconds(5));
    }
    task<peer_id> finding = named_handle::find_holder(m_to, m_deadline);
    if (m_deadline != never) finding = timeout(std::move(finding), m_deadline - calls.env().now());
    m_asked = co_await std::move(finding);
    call_options each = m_options;
    each.target = m_asked;
    each.retries = 0;
    if (m_deadline != never) each.deadline = std::max<duration>(m_deadline - calls.env().now(), duration(1));
    co_return each;
}

COVEY_INLINE actor_call named_call::travelling(const actor_turn* turn) const {
    return actor_call(m_to->name(), m_to->number_of(m_number), marks_of(turn));
}

COVEY_INLINE void named_call::failed(const error& e) {
    const bool was_not_there = e.code() == errc::actor_lost || e.code() == errc::shut_down;
    if (e.code() == errc::deadlock_suspected || e.code() == errc::bad_message) {
        is_answered();
        throw;
    }
    if (!was_not_there && !m_options.retry_on.contains(e.code())) throw;
    m_to->forget_holder(m_asked);
    ++m_failures;
    const auto* const crash = dynamic_cast<const crash_error*>(&e);
    if (crash == nullptr || crash->cause() == crash_cause::killed) return;
    if (m_crashes.on_crash(crash->call_role()) == crash_policy::verdict::fail) throw;
}

/// At the actor: nothing happens in this place of the order.
inline task<void> skip_delivery(context& about, const actor_call& call) { co_await call.mine().skip(about.caller()); }

COVEY_INLINE task<void> named_call::fill_gap(named_call call) {
    call.m_options = {.deadline = named_handle::patience};
    call.m_deadline = never;
    try {
        for (;;) {
            const call_options each = co_await call.next();
            try {
                co_await remote(each, fn<skip_delivery>, call.travelling(nullptr));
                break;
            } catch (const error& e) {
                call.failed(e);
            }
        }
    } catch (const std::exception&) {
        // Nobody has the actor.
    } catch (const stopped&) {}
    call.is_answered();
}

// ---- what is told

inline task<void> run_told_here(std::shared_ptr<named_handle> to, task<void> call) {
    std::string why;
    std::string type;
    call_service& calls = calls_of(co_await get_context());
    try {
        co_await std::move(call);
    } catch (const std::exception& e) {
        why = e.what();
        type = current_exception_type();
        if (dynamic_cast<const error*>(&e) != nullptr) actors_of(calls)->note_dropped();  // it is not the method's exception
    } catch (const stopped&) {}
    calls.records().note_actor_traffic();
    to->home()->end_tell();
    to->room().release();
    if (why.empty()) co_return;
    calls.records().told.add(calls.env(), "this peer", concat({"a method of the actor \"", to->name(), "\""}), type, why);
}

COVEY_INLINE void run_told(const std::shared_ptr<named_handle>& to, task<void> call) {
    task<void> running = run_told_here(to, std::move(call));
    to->home()->begin_tell();
    run_beside(*to, std::move(running));
}

COVEY_INLINE std::shared_ptr<named_handle> read_named(const std::string& name) {
    call_service* const calls = call_service::receiving();
    if (calls == nullptr)
        throw error(errc::no_peer, "an actor handle was deserialized outside a peer: decode it in a coroutine running on one");
    return names::of(*calls)->handle_of(name);
}

COVEY_INLINE const std::string& name_of(const named_handle& to) noexcept { return to.name(); }
COVEY_INLINE peer_id holder_of(const named_handle& to) { return to.holder(); }
COVEY_INLINE semaphore& room_of(named_handle& to) noexcept { return to.room(); }
COVEY_INLINE void run_beside(named_handle& to, task<void> t) {
    if (!to.home()->run(std::move(t))) throw error(errc::shut_down, "this peer has left the mesh");
}
COVEY_INLINE task<void> end_named(std::shared_ptr<named_handle> to) {
    const task_context& caller = co_await get_context();
    // A stop has no number, and would overtake the one-way messages. A method of the actor cannot wait for those behind it.
    if (caller.turn == nullptr) {
        const time_point limit = after(calls_of(caller).env().now(), named_handle::patience);
        const std::uint64_t number = to->next_number();
        const auto has_earlier_tells = [&] {
            return to->room().available() < named_handle::told_most && to->number_of(number).first_open < number;
        };
        while (has_earlier_tells() && caller.scheduler->now() < limit) co_await schedule_after(std::chrono::milliseconds(1));
    }
    co_await names::end(to->home(), to->name());
}
COVEY_INLINE bool named_call::is_asked_here() const noexcept { return m_asked == m_to->home()->self(); }

}  // namespace covey::detail
