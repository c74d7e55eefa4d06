#pragma once

#include <covey/actor/detail/actor_maker.hpp>
#include <covey/actor/detail/named_call.hpp>
#include <covey/actor/detail/named_handle.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/call/detail/job_membership.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/mesh/view.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/task/detail/awaited_source.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <utility>

namespace covey::detail {

COVEY_INLINE name_route::name_route(std::shared_ptr<names> of, std::string key, peer_id last_holder)
    : home(std::move(of)), name(std::move(key)), holder(last_holder), next(home->call_numbers()) {}

COVEY_INLINE std::shared_ptr<named_handle> named_handle::share(const std::shared_ptr<name_route>& route, std::uint64_t id) {
    const std::lock_guard lock(route->mutex);
    if (std::shared_ptr<named_handle> known = route->handles[id].lock()) return known;
    std::erase_if(route->handles, [](const auto& each) { return each.second.expired(); });
    auto made = std::make_shared<named_handle>(route, id);
    route->handles[id] = made;
    return made;
}

COVEY_INLINE bool named_handle::note_instance(const found_instance& current, function_ref<bool(const found_instance&)> is_lost) {
    const std::lock_guard lock(m_route->mutex);
    if (!is_lost(std::exchange(m_route->last_found, current))) return false;
    m_route->lost_below = m_route->next;
    m_route->has_unreported_loss = true;
    return true;
}

COVEY_INLINE void named_handle::forget_instance() {
    const std::lock_guard lock(m_route->mutex);
    m_route->last_found = {};
}

COVEY_INLINE void named_handle::abandon(std::uint64_t number) {
    const std::lock_guard lock(m_route->mutex);
    m_route->abandoned.insert(number);
}

COVEY_INLINE void named_handle::check_state(std::uint64_t number) {
    const std::lock_guard lock(m_route->mutex);
    if ((number >= m_route->lost_below && !m_route->has_unreported_loss) || m_route->abandoned.contains(number)) return;
    m_route->has_unreported_loss = false;
    throw error(errc::actor_lost, concat({"the virtual actor \"", name(), "\" has started again without its state: no copy outlived its ",
                                          "peer, or another peer had stopped it. Later calls reach the new instance. To survive more ",
                                          "losses, use get_or_spawn with `replicas = 2`, or a job with one main peer"}));
}

COVEY_INLINE peer_id named_handle::holder() const {
    const std::lock_guard lock(m_route->mutex);
    return m_route->holder;
}

COVEY_INLINE void named_handle::set_holder(peer_id who) {
    const std::lock_guard lock(m_route->mutex);
    m_route->holder = who;
}

COVEY_INLINE void named_handle::forget_holder(peer_id who) {
    const std::lock_guard lock(m_route->mutex);
    if (m_route->holder == who) m_route->holder = {};
}

COVEY_INLINE std::uint64_t named_handle::begin() {
    const std::lock_guard lock(m_route->mutex);
    m_route->open.insert(m_route->next);
    m_route->order.add(m_route->next);
    m_route->home->use_call_number(m_route->next);
    return m_route->next++;
}

COVEY_INLINE std::uint64_t named_handle::next_number() const {
    const std::lock_guard lock(m_route->mutex);
    return m_route->next;
}

COVEY_INLINE void named_handle::close(std::uint64_t number) {
    m_route->order.remove(number);
    const std::lock_guard lock(m_route->mutex);
    m_route->open.erase(number);
    m_route->abandoned.erase(number);
}

COVEY_INLINE delivery_number named_handle::number_of(std::uint64_t number) const {
    const std::lock_guard lock(m_route->mutex);
    return {m_route->home->sender(), number, m_route->open.empty() ? number : *m_route->open.begin()};
}

/// Notes the instance of a virtual actor that has been found, and whether it lacks the state of the last one.
inline void note_virtual_instance(call_service& calls, named_handle& handle, const name_answer& said) {
    const peer_id main = calls.services().get<job_membership>()->main();
    const std::shared_ptr<const mesh::view> view = calls.members();
    const auto is_lost = [&](const found_instance& last) {
        if (said.identity.answers_to(last.id) || view->find(last.holder) != nullptr) return false;
        if (main && main == last.main) return false;  // that peer had a copy, so the actor was stopped
        bool is_saved = true;                         // also if this build lacks the class
        static_cast<void>(caught([&] { is_saved = actor_maker::find_virtual(handle.name()).replicas != 0; }));
        return is_saved;
    };
    if (handle.note_instance({said.identity.id, said.held.holder, main}, is_lost))
        handle.home()->report_lost_state(calls, handle.name(), "no copy outlived its peer, unless another peer had stopped it");
}

COVEY_INLINE task<peer_id> named_handle::find_holder(std::shared_ptr<named_handle> self, time_point deadline) {
    const peer_id known = self->holder();
    if (known) co_return known;
    call_service& calls = calls_of(co_await get_context());
    const time_point begin = calls.env().now();
    for (int attempt = 1;; ++attempt) {
        const name_answer said = co_await names::locate(self->m_route->home, self->m_route->name);
        if (said.is == name_answer::state::held) {
            if (actor_maker::is_virtual(self->name())) note_virtual_instance(calls, *self, said);
            self->set_holder(said.held.holder);
            co_return said.held.holder;
        }
        if (said.is == name_answer::state::over) self->forget_instance();
        const time_point now = calls.env().now();
        const bool is_nowhere = said.is == name_answer::state::unknown || said.has_ended();
        if (is_nowhere && actor_maker::is_virtual(self->m_route->name) && after(begin, patience) > now) {
            co_await names::activate(self->m_route->home, self->m_route->name);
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
            throw error(errc::actor_lost, concat({"the actor \"", self->m_route->name, "\" is gone: ", why}), said.held.holder);
        }
        if (now >= deadline)
            throw error(errc::timed_out, concat({"the actor \"", self->m_route->name, "\" is not running on any peer at the moment"}));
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
        to->abandon(number);
        to->order().add(number);
        if (to->home()->run(fill_gap(std::move(*this)))) return;
    } catch (const std::bad_alloc&) {
        // Those behind it wait until the actor's peer hears that it is given up.
    }
    to->close(number);
}

COVEY_INLINE void named_call::is_answered() noexcept {
    if (std::exchange(m_is, state::over) != state::begun) return;
    m_to->order().note_answer();
    m_to->close(m_number);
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
    if (m_limit == never) m_limit = after(calls.env().now(), named_handle::patience);
    send_order& order = m_to->order();
    // The failure of another call counts for this one too, so that waiting calls give up together.
    for (;; ++m_failures) {
        const send_order::backlog position = order.position(m_number);
        const bool is_in_backlog = position != send_order::backlog::outside;
        time_point wait_limit = m_deadline;
        if (is_in_backlog) {
            m_failures = 0;  // the actor can be reached
            const time_point now = calls.env().now();
            const time_point stall = order.stalled_since(now);
            if (m_deadline == never) wait_limit = std::max(m_limit, after(stall, named_handle::patience));
            if (now >= wait_limit) {
                throw error(
                    m_deadline == never ? errc::overloaded : errc::timed_out,
                    concat({"the actor \"", m_to->name(), "\" is overloaded and kept refusing calls; a later deadline waits longer"}),
                    m_asked);
            }
            if (position == send_order::backlog::first) {
                const auto round = std::clamp<std::int64_t>((now - stall) / std::chrono::milliseconds(20), 1, 4);
                co_await schedule_after(retry_pause(static_cast<int>(round), calls.env().random()));
            }
        } else if (m_failures > 0) {
            const time_point now = calls.env().now();
            if (m_failures == 1) m_limit = after(now, named_handle::patience);
            if (now >= m_deadline)
                throw error(errc::timed_out, concat({"a call of the actor \"", m_to->name(), "\", which could not be reached"}));
            if (now >= m_limit)
                throw error(errc::actor_lost, concat({"the actor \"", m_to->name(), "\" cannot be reached at its registered peer"}),
                            m_asked);
            // After the loss of a peer, each of its actors fails one call, although most of them have long restarted.
            if (m_failures > 1 || !calls.has_gone(m_asked))
                co_await schedule_after(retry_pause(std::min(m_failures, 4), calls.env().random()));
        }
        if (m_crashes.is_suspect()) {
            // One at a time, so that the next crash identifies its cause. The wait is bounded because an earlier call may wait for this one.
            const time_point limit = std::min(m_deadline, m_limit - named_handle::patience / 2);
            while (m_to->number_of(m_number).first_open != m_number && calls.env().now() < limit)
                co_await schedule_after(std::chrono::milliseconds(5));
        }
        const std::uint64_t known_failures = order.failures();
        task<peer_id> finding = named_handle::find_holder(m_to, m_deadline);
        if (m_deadline != never) finding = timeout(std::move(finding), m_deadline - calls.env().now());
        m_asked = co_await std::move(finding);
        if (is_asked_here() && !is_in_backlog) break;
        task<bool> waiting = order.wait(m_number, known_failures, m_options.retry_on.contains(errc::overloaded));
        if (wait_limit != never) waiting = timeout(std::move(waiting), std::max<duration>(wait_limit - calls.env().now(), duration(1)));
        try {
            if (co_await std::move(waiting)) break;
        } catch (const error& e) {
            // The next round extends the limit if the actor has answered meanwhile.
            if (!is_in_backlog || e.code() != errc::timed_out) throw;
        }
    }
    m_to->check_state(m_number);
    call_options each = m_options;
    each.target = m_asked;
    each.retries = 0;
    if (m_deadline != never) each.deadline = std::max<duration>(m_deadline - calls.env().now(), duration(1));
    co_return each;
}

COVEY_INLINE actor_call named_call::travelling(const actor_turn* turn, order_gate* gate) const {
    actor_call sent(m_to->name(), m_to->id(), m_to->number_of(m_number), marks_of(turn));
    if (gate != nullptr) gate->ticket().leave();
    // A local attempt outlives a cancelled caller, so it must not refer to the gate.
    if (!is_asked_here()) {
        if (gate != nullptr) {
            gate->ticket().set_target(&m_to->order());
            sent.use_gate(*gate);
        } else {
            sent.order_by(&m_to->order());
        }
        sent.gate()->is_retried = true;
        sent.gate()->ticket().submit(nullptr);
    }
    m_to->order().remove(m_number);
    return sent;
}

/// Runs it at this peer, which nobody awaits. Throws errc::shut_down.
inline void run_beside(named_handle& to, task<void> t) {
    if (!to.home()->run(std::move(t))) throw error(errc::shut_down, "this peer has left the mesh");
}

/// The shared state of a local attempt, which keeps running after its caller stops waiting, as a remote one does.
struct attempt_here {
    event has_ended;
    std::exception_ptr failure;
    awaited_source stop;
    attempt_id within;  ///< the caller's, if that still needs a permit

    static task<void> run(std::shared_ptr<attempt_here> self, task<void> attempt) {
        task_context context = co_await get_context();
        const stop_callback forward(context.stop, stop_forwarder<stop_source>{&self->stop});
        context.stop = self->stop.get_token();
        context.ancestry.attempt = self->within;
        try {
            co_await with_context(attempt, context);
        } catch (...) {
            self->failure = std::current_exception();
        }
        self->has_ended.set();
    }
};

inline task<void> apart(std::shared_ptr<named_handle> to, task<void> attempt) {
    const auto here = std::make_shared<attempt_here>();
    const task_context& caller = co_await get_context();
    if (is_guarded(caller)) here->within = caller.ancestry.attempt;
    const awaited_source::awaiting awaiting(here->stop, caller);
    run_beside(*to, attempt_here::run(here, std::move(attempt)));
    co_await here->has_ended.wait();
    // The other one may still be going away, and no two threads should have a part in one exception.
    if (here->failure != nullptr) std::rethrow_exception(std::exchange(here->failure, nullptr));
}

COVEY_INLINE task<void> named_call::limit(task<void> attempt, duration deadline) const {
    if (!is_asked_here()) return attempt;
    task<void> beside = apart(m_to, std::move(attempt));
    return deadline > duration::zero() ? timeout(std::move(beside), deadline) : std::move(beside);
}

COVEY_INLINE void named_call::throw_if_replaced(const error& e) const {
    if (e.code() != errc::name_taken) return;
    throw error(errc::actor_lost,
                concat({"the actor \"", m_to->name(), "\" has ended, and another has its name now; find() returns that one"}), m_asked);
}

COVEY_INLINE void named_call::failed(const error& e) {
    // After a partition, the handle's instance may not know yet that it has lost the name and must redirect its handles.
    constexpr int max_redirect_attempts = 80;  // several seconds
    const bool may_be_redirected = e.code() == errc::name_taken && m_failures < max_redirect_attempts && m_to->home()->may_be_merging();
    if (!may_be_redirected) throw_if_replaced(e);
    const bool was_not_there = e.code() == errc::actor_lost || e.code() == errc::shut_down || may_be_redirected;
    if (e.code() == errc::deadlock_suspected || e.code() == errc::bad_message) {
        is_answered();
        throw;
    }
    if (!was_not_there && !m_options.retry_on.contains(e.code())) throw;
    ++m_failures;
    if (e.code() == errc::overloaded) return m_to->order().add_refused(m_number);
    m_to->order().add_failed(m_number);
    m_to->forget_holder(m_asked);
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
            order_gate gate;
            try {
                co_await remote(each, fn<skip_delivery>, call.travelling(nullptr, &gate));
                call.is_answered();
                co_return;
            } catch (const error& e) {
                call.failed(e);
            }
        }
    } catch (const std::exception&) {
        // Nobody has the actor.
    } catch (const stopped&) {}
    call.m_is = state::over;
    call.m_to->close(call.m_number);
}

// ---- what is told

inline task<void> run_told_here(std::shared_ptr<named_handle> to, task<void> call, bool is_early) {
    std::string why;
    std::string type;
    call_service& calls = calls_of(co_await get_context());
    try {
        co_await std::move(call);
    } catch (const std::exception& e) {
        why = e.what();
        type = current_exception_type();
        if (const auto* const own = dynamic_cast<const error*>(&e)) {  // it is not the method's exception
            const bool is_lost_with_peer = own->peer() && calls.has_gone(own->peer()) && !calls.records().is_job_ending;
            note_lost_work(calls, {.messages = 1, .peer = is_lost_with_peer ? own->peer() : peer_id{}});
        }
    } catch (const stopped&) {}
    calls.records().note_actor_traffic();
    if (is_early) --calls.records().early_tells;
    --calls.records().unanswered_tells;
    to->room().release();
    if (why.empty()) co_return;
    calls.records().told.add(calls.env(), "this peer", concat({"a method of the actor \"", to->name(), "\""}), type, why);
}

COVEY_INLINE void run_told(const std::shared_ptr<named_handle>& to, task<void> call) {
    const bool is_early = to->home()->begin_tell();
    run_beside(*to, run_told_here(to, std::move(call), is_early));
}

/// The id follows the name after this, as 16 hexadecimal digits.
inline constexpr std::string_view handle_id_separator{"\0#", 2};

COVEY_INLINE std::string write_named(const named_handle& to) {
    if (to.id() == 0 || writing_handles::outlives_job()) return to.name();
    return concat({to.name(), handle_id_separator, util::to_hex(to.id())});
}

COVEY_INLINE std::shared_ptr<named_handle> read_named(const std::string& text) {
    call_service* const calls = call_service::receiving();
    if (calls == nullptr)
        throw error(errc::no_peer, "an actor handle was deserialized outside a peer: decode it in a coroutine running on one");
    const std::size_t end = text.rfind(handle_id_separator);
    const std::string_view digits = end != std::string::npos ? std::string_view(text).substr(end + handle_id_separator.size()) : "";
    const std::optional<std::uint64_t> id = digits.size() == 16 ? util::from_hex(digits) : std::nullopt;
    if (!id) return names::of(*calls)->handle_of(text);
    // Bytes that are neither a message nor an object may be a checkpoint of an earlier job, whose handle stands for the name.
    bool is_of_this_job = call_service::sender() || is_reading_handles();
    if (!is_of_this_job) {
        const std::shared_ptr<const mesh::view> view = calls->members();
        is_of_this_job = std::ranges::any_of(view->members, [&id](const member& m) { return actor_identity::is_created_by(*id, m.id()); });
    }
    return names::of(*calls)->handle_of(text.substr(0, end), {}, is_of_this_job ? *id : 0);
}

COVEY_INLINE const std::string& name_of(const named_handle& to) noexcept { return to.name(); }
COVEY_INLINE std::uint64_t id_of(const named_handle& to) noexcept { return to.id(); }
COVEY_INLINE peer_id holder_of(const named_handle& to) { return to.holder(); }
COVEY_INLINE semaphore& room_of(named_handle& to) noexcept { return to.room(); }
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
    co_await names::end(to->home(), to->name(), to->id());
    to->forget_instance();
}
COVEY_INLINE bool named_call::is_asked_here() const noexcept { return m_asked == m_to->home()->self(); }

}  // namespace covey::detail
