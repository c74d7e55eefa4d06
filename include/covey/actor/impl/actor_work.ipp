#pragma once

#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/actor_work.hpp>
#include <covey/actor/detail/actors.hpp>
#include <covey/actor/detail/method_run.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>
#include <covey/wire/demangle.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <mutex>
#include <string>
#include <utility>

namespace covey::detail {

// ---- at the actor

COVEY_INLINE std::shared_ptr<actor_work> actor_state::background() {
    auto made = std::make_shared<actor_work>(*this, m_home, m_job);
    const std::lock_guard lock(m_lock);
    if (m_background == nullptr) m_background.swap(made);
    return m_background;
}

COVEY_INLINE std::shared_ptr<actor_work> actor_state::take_background() noexcept {
    const std::lock_guard lock(m_lock);
    return std::move(m_background);
}

COVEY_INLINE bool actor_state::is_kept_awake() const noexcept {
    const std::lock_guard lock(m_lock);
    return m_streams != nullptr || m_company.load(std::memory_order_acquire) != 0 ||
           (m_background != nullptr && m_background->keeps_awake());
}

COVEY_INLINE void actor_state::abandon_background() noexcept {
    if (const std::shared_ptr<actor_work> last = take_background()) last->request_stop();
}

COVEY_INLINE task<void> end_background(std::shared_ptr<actor_work> work) { return actor_work::end(std::move(work)); }

// ---- tasks

/// Counts a task until its frame is destroyed, whether it has run or not.
class actor_work::counted {
public:
    counted(std::shared_ptr<actor_work> of, bool keeps_awake) noexcept : m_work(std::move(of)), m_keeps_awake(keeps_awake) {
        ++m_work->m_tasks;
        if (m_keeps_awake) ++m_work->m_waking;
    }
    counted(counted&&) noexcept = default;
    counted& operator=(counted&&) = delete;
    ~counted() {
        if (m_work == nullptr) return;
        if (m_keeps_awake) --m_work->m_waking;
        --m_work->m_tasks;
    }

    actor_work& work() const noexcept { return *m_work; }

private:
    std::shared_ptr<actor_work> m_work;
    bool m_keeps_awake;
};

COVEY_INLINE actor_work::actor_work(actor_state& actor, std::shared_ptr<actor_home> home, std::uint64_t job)
    : m_actor(actor.weak_from_this()), m_home(std::move(home)), m_type(&actor.type()), m_job(job) {}

COVEY_INLINE std::shared_ptr<actor_work> actor_work::of(const context& about, const std::type_info& type) {
    actor_state* const actor = about.actor();
    if (actor != nullptr && actor->type() == type) return actor->background();
    const std::string name = demangle(type.name());
    throw error(errc::bad_argument,
                concat({"background<", name, "> needs the context that on_start or a method of an actor of the class ", name, " gets"}));
}

COVEY_INLINE task_context actor_work::detached_context() const {
    const call_service* const calls = m_home->calls();
    if (calls == nullptr) throw error(errc::shut_down, "the peer that has this actor has left the mesh");
    task_context context = calls->root_context();
    context.stop = {};
    if (m_job != 0) context.job = m_job;
    return context;
}

COVEY_INLINE bool actor_work::spawn(task<void> work, bool keeps_awake) {
    counted count(shared_from_this(), keeps_awake);  // first, so that `end` waits unless this sees the end
    call_service* const calls = m_home->calls();
    if (m_has_ended || calls == nullptr) return false;
    calls->services().spawn(run(std::move(count), std::move(work)));
    return true;
}

COVEY_INLINE task<void> actor_work::run(counted count, task<void> work) {
    actor_work& self = count.work();
    const stop_token of_peer = co_await get_stop_token();
    call_service& calls = calls_of(co_await get_context());  // the actor's home forgets it when the peer closes
    const stop_callback on_close(of_peer, stop_forwarder<actor_work>{&self});
    try {
        task_context context = self.detached_context();
        context.stop = self.m_stop.get_token();
        co_await with_context(work, context);
    } catch (const stopped&) {
        calls.records().told.add_line(
            calls.env(), concat({"a background task of the actor ", demangle(self.m_type->name()),
                                 " was cancelled before its end; wait for it before the actor ends, or let it catch covey::stopped"}));
    } catch (...) {
        self.warn_of_failure("a background task");
    }
}

COVEY_INLINE void actor_work::repeat(duration period, tick_function tick) {
    if (period <= duration::zero()) throw error(errc::bad_argument, "background::every: the period must be positive");
    spawn(run_timer(shared_from_this(), period, tick), true);
}

COVEY_INLINE task<void> actor_work::run_timer(std::shared_ptr<actor_work> self, duration period, tick_function tick) {
    while (!self->m_has_ended) {
        try {
            co_await schedule_after(period);
            if (all_at(*self->m_home).is_job_ending()) co_return;  // the job waits for its actors to be idle
            co_await tick(self);
        } catch (const stopped&) {
            if (self->m_has_ended || self->m_actor.expired()) co_return;
            self->warn("a timer", "has awaited something that was cancelled");
        } catch (const std::exception&) {
            self->warn_of_failure("a timer");
        }
    }
}

COVEY_INLINE void actor_work::request_stop() noexcept {
    m_has_ended = true;
    m_stop.request_stop();
}

COVEY_INLINE bool actor_work::includes(const task_context& context) noexcept {
    for (stop_token token = context.stop; token.stop_possible(); token = stop_chain::parent_of(token)) {
        if (token == m_stop.get_token()) return true;
    }
    return false;
}

COVEY_INLINE task<void> actor_work::end(std::shared_ptr<actor_work> self) {
    constexpr duration max_pause = std::chrono::milliseconds(100);
    const task_context& caller = co_await get_context();
    const std::size_t own = self->includes(caller) ? 1 : 0;  // a task may stop its actor
    self->request_stop();
    // Ends are rare and short, so the tasks need not report theirs.
    for (duration pause = std::chrono::microseconds(50); self->m_tasks > own; pause = std::min(2 * pause, max_pause))
        co_await shield(schedule_after(pause));
}

COVEY_INLINE void actor_work::warn(std::string_view what, std::string_view text) const noexcept {
    call_service* const calls = m_home->calls();
    if (calls == nullptr) return;
    static_cast<void>(caught([&] {
        calls->records().told.add_line(calls->env(),
                                       concat({what, " of the actor ", demangle(m_type->name()), " ", text.substr(0, told_log::text_max)}));
    }));
}

COVEY_INLINE void actor_work::warn_of_failure(std::string_view what) const noexcept {
    static_cast<void>(caught([&] { warn(what, concat({"has failed: ", current_exception_text()})); }));
}

// ---- calls of the actor's own methods

COVEY_INLINE void actor_work::throw_ended(const task_context& caller) {
    if (includes(caller)) throw stopped{};
    throw error(errc::actor_lost, concat({"this instance of ", demangle(m_type->name()), " has ended, and its background work with it"}));
}

COVEY_INLINE task<void> actor_work::call(std::shared_ptr<actor_work> self, method_run* run, bool is_coroutine) {
    const task_context& caller = co_await get_context();
    const std::shared_ptr<actor_state> actor = self->m_actor.lock();
    call_service* const calls = self->m_home->calls();
    if (actor == nullptr || calls == nullptr || self->m_has_ended) self->throw_ended(caller);
    if (!actor->has_name()) co_return co_await self->call_in_turn(actor, nullptr, run, is_coroutine);
    const std::shared_ptr<named_actor> named = names::of(*calls)->find_here(actor->registered_name());
    if (named == nullptr || named->instance() != actor) self->throw_ended(caller);
    try {
        const std::uint64_t generation = co_await named->wait_until_runnable();
        co_await self->call_in_turn(actor, named, run, is_coroutine);
        if (caller.turn == nullptr) co_await named->commit_item(generation);  // otherwise the enclosing method's reply waits for that
    } catch (const refusal& e) {
        if (e.code() != errc::actor_lost || (!named->is_over() && !self->m_has_ended)) throw;
        self->throw_ended(caller);
    }
}

/// An actor with its turn, which is left first.
struct owned_turn {
    owned_turn(std::shared_ptr<actor_state> of, bool is_own) noexcept : actor(std::move(of)), turn(*actor, is_own) {}

    std::shared_ptr<actor_state> actor;
    held_turn turn;
};

/// A task of its own, because the restart waits for the task whose method has failed.
inline task<void> restart_in_turn(std::shared_ptr<named_actor> named, std::unique_ptr<owned_turn> turn, std::string why) {
    co_await named->fail_item(std::move(why));
    turn.reset();
}

inline task<void> run_own_method(actor_state* actor, method_run* run, bool is_coroutine) {
    const task_context& caller = co_await get_context();
    const peer_id here = actor->home().self();
    if (is_coroutine) co_return co_await run_in_turn(actor, actor->instance(), run, caller.turn, here, true);
    context about(here, here, caller);
    actor->show_resources(about);
    try {
        static_cast<void>(run->start(actor->instance(), about));
    } catch (...) {
        rethrow_from_method(here, true);
    }
}

COVEY_INLINE task<void> actor_work::call_in_turn(std::shared_ptr<actor_state> actor, std::shared_ptr<named_actor> named, method_run* run,
                                                 bool is_coroutine) {
    const task_context& caller = co_await get_context();
    bool has_own_turn = true;
    // A full mailbox refuses only the calls of others.
    if (std::shared_ptr<actor_place> place = actor->enter())
        has_own_turn = co_await actor->wait(std::move(place), !actor->refuses(), run->traits().name);
    auto turn = std::make_unique<owned_turn>(actor, has_own_turn);
    if (m_has_ended || actor->discards()) throw_ended(caller);
    if (named == nullptr) co_return co_await run_own_method(actor.get(), run, is_coroutine);
    co_await named->settle_lease();
    named->begin_item(!run->traits().is_const);
    std::exception_ptr failure;
    std::string why;
    try {
        co_await run_own_method(actor.get(), run, is_coroutine);
    } catch (const std::exception& e) {
        failure = std::current_exception();
        why = e.what();
    }
    if (has_own_turn && failure && named->record()->plan.fails_on_exception) {
        calls_of(caller).services().spawn(restart_in_turn(named, std::move(turn), std::move(why)));
    } else if (has_own_turn) {
        co_await named->end_item();
    }
    if (failure) std::rethrow_exception(failure);
}

}  // namespace covey::detail
