#pragma once

#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/actor/impl/record_limit.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/assert.hpp>
#include <covey/wire/demangle.hpp>

#include <algorithm>
#include <array>
#include <chrono>
#include <exception>
#include <optional>
#include <utility>

namespace covey::detail {

// ---- what the keepers have

COVEY_INLINE std::shared_ptr<const name_record> named_actor::record() const {
    const std::lock_guard lock(m_mutex);
    return m_record;
}

COVEY_INLINE std::string named_actor::type_name() const {
    const std::lock_guard lock(m_mutex);
    return m_instance != nullptr ? demangle(m_instance->type().name()) : std::string();
}

COVEY_INLINE bool named_actor::is_over() const {
    const std::lock_guard lock(m_mutex);
    return m_is_over;
}

COVEY_INLINE bool named_actor::is_stopped() const {
    const std::lock_guard lock(m_mutex);
    return m_is_stopped;
}

COVEY_INLINE void named_actor::check_held() const {
    if (!m_is_over) return;
    throw refusal(errc::actor_lost, concat({"the actor \"", m_record->name, "\" is no longer here: ", m_record->why}),
                  m_record->held.holder);
}

COVEY_INLINE void named_actor::check_generation(std::uint64_t generation) const {
    // What it did is undone, or it has not run: its caller asks again, in the right order.
    if (generation != m_generation)
        throw refusal(errc::actor_lost, concat({"the actor \"", m_record->name, "\" has restarted"}), m_record->held.holder);
}

COVEY_INLINE void named_actor::check_lease() const {
    if (!has_lease())
        throw refusal(errc::actor_lost, concat({"the peer of the actor \"", m_record->name, "\" has lost the lease of its name"}),
                      m_record->held.holder);
}

COVEY_INLINE std::shared_ptr<event> named_actor::next_change() {
    if (m_change == nullptr) m_change = std::make_shared<event>();
    return m_change;
}

COVEY_INLINE task<void> named_actor::wait_until(function_ref<bool()> is_done) {
    for (;;) {
        std::shared_ptr<event> change;
        {
            const std::lock_guard lock(m_mutex);
            if (is_done()) co_return;
            change = next_change();
        }
        co_await change->wait();
    }
}

COVEY_INLINE void named_actor::has_changed() noexcept {
    std::shared_ptr<event> change;
    decltype(m_early) early;
    {
        const std::lock_guard lock(m_mutex);
        change.swap(m_change);
        early.swap(m_early);
    }
    if (change != nullptr) change->set();
    for (const auto& each : early) each.second->set();
}

COVEY_INLINE void named_actor::wake_next_call(std::uint64_t sender) noexcept {
    std::shared_ptr<event> change;
    decltype(m_early)::node_type next;
    {
        const std::lock_guard lock(m_mutex);
        change.swap(m_change);
        next = m_early.extract(std::pair(sender, m_calls.next_of(sender)));
    }
    if (change != nullptr) change->set();
    if (next) next.mapped()->set();
}

COVEY_INLINE void named_actor::tell_keepers(call_service& calls) {
    for (auto& [who, has] : m_keepers) {
        if (has.is_being_told || has.version >= m_record->version || !may_tell(who)) continue;
        has.is_being_told = true;
        calls.services().spawn_control(tell(shared_from_this(), who));
    }
}

COVEY_INLINE task<void> named_actor::tell(std::shared_ptr<named_actor> self, peer_id keeper) {
    call_service& calls = calls_of(co_await get_context());
    for (int failures = 0;;) {
        std::shared_ptr<const name_record> news;
        {
            const std::lock_guard lock(self->m_mutex);
            const auto at = self->m_keepers.find(keeper);
            if (at == self->m_keepers.end()) co_return;
            if (calls.is_closed() || at->second.version >= self->m_record->version || !self->may_tell(keeper)) {
                at->second.is_being_told = false;
                co_return;
            }
            news = self->m_record;
        }
        name_answer said;
        bool is_told = false;
        const time_point sent = calls.env().real_now();
        try {
            const call_options there = on(keeper, {.deadline = limit_for_record(std::chrono::seconds(2), *news)});
            said = co_await remote(there, control_fn<put_name>(), *news);
            is_told = true;
        } catch (const std::exception&) {
            // Whether that peer is gone the membership says.
        } catch (const stopped&) {}
        if (is_told) {
            bool is_refused = false;
            if (said.is_leaving && !calls.is_closed()) {  // first, so that a reply does not rely on this copy
                const std::shared_ptr<names> all = names::of(calls);
                all->note_leaving(calls, keeper);
                all->update_keepers(calls, *self);
            }
            {
                const std::lock_guard lock(self->m_mutex);
                const auto at = self->m_keepers.find(keeper);
                // Once the actor is over here, a keeper that knows the successor needs nothing more.
                const bool is_superseded = self->m_is_over && said.is != name_answer::state::wanted;
                const bool is_accepted = said.is == name_answer::state::held && said.held == news->held;
                if (is_superseded || is_accepted) {
                    if (at != self->m_keepers.end()) at->second.version = std::max(at->second.version, news->version);
                    if (is_accepted && keeper == self->m_main) {
                        self->m_confirmed_until = std::max(self->m_confirmed_until, after(sent, name_keeper::confirmed_for));
                        if (std::exchange(self->m_accepted, news->held) != news->held) self->tell_keepers(calls);
                    }
                } else {
                    is_refused = self->m_is_over;  // so it has nothing new to say
                    self->read(keeper, said, news->held);
                }
            }
            self->has_changed();
            if (!is_refused) {
                failures = 0;
                continue;
            }
        }
        bool gives_up = false;
        try {
            co_await schedule_after(retry_pause(std::min(++failures, 4), calls.env().random()));
        } catch (const stopped&) {
            gives_up = true;
        }
        // Of one that is over here nobody says any more which keepers are gone.
        constexpr int last_attempts = 20;
        const std::lock_guard lock(self->m_mutex);
        if (!gives_up && (!self->m_is_over || failures < last_attempts)) continue;
        const auto at = self->m_keepers.find(keeper);
        if (at != self->m_keepers.end()) at->second.is_being_told = false;
        co_return;
    }
}

COVEY_INLINE void named_actor::read(peer_id keeper, const name_answer& said, const tenure& told) {
    if (told != m_record->held || m_is_over) return;
    // A peer that was cut off takes the name before it asks for the lease, and has run nothing.
    const bool has_later_lease = m_instance != nullptr && m_lease.is_held() && said.held.term >> term_bits <= m_lease.token();
    // Another keeper may know of a tenure that the main peer has never accepted, so that one decides, when it gets the higher term.
    const bool is_up_to_main = m_record->main && keeper != m_record->main && m_record->plan.voters.empty();
    const bool is_only_wanted = is_up_to_main || said.is == name_answer::state::wanted || (has_later_lease && !said.has_ended());
    change([&](name_record& r) {
        if (is_only_wanted) {
            // Somebody has missed this peer, and was wrong.
            r.held.term = said.held.term + 1;
        } else {
            r.why = said.has_ended() ? said.why : concat({"peer ", to_string(said.held.holder), " holds the name now"});
        }
    });
    for (auto& [who, has] : m_keepers) has.version = 0;
    if (is_only_wanted) return;
    if (!said.has_ended() && !said.identity.answers_to(m_record->identity.id)) m_rival = said.held.holder;
    m_is_over = true;
    m_keepers.clear();
}

COVEY_INLINE void named_actor::set_keepers(call_service& calls, const keeper_choice& chosen) {
    const std::vector<peer_id> all = ids_of(chosen.keepers);
    {
        const std::lock_guard lock(m_mutex);
        if (m_is_over && !m_is_handing_over) return;
        m_missed = m_record->plan.on_split == split_policy::keep_running ? 0 : chosen.missed;
        m_may_run = chosen.may_run;
        if (const peer_id main = chosen.main != calls.self() ? chosen.main : peer_id{}; std::exchange(m_main, main) != main) {
            m_accepted = {};
            m_confirmed_until = {};
            if (const auto known = m_keepers.find(main); known != m_keepers.end()) known->second.version = 0;
        }
        if (!m_may_run && !m_is_over && m_record->plan.on_split == split_policy::end) {
            // For when more is seen.
            change([](name_record& r) {
                r.vacant = name_record::vacancy::left;
                r.why = "its peer has lost the quorum";
            });
            m_is_over = true;
        }
        std::erase_if(m_keepers, [&](const auto& each) { return std::find(all.begin(), all.end(), each.first) == all.end(); });
        for (const located_peer& each : chosen.keepers) m_keepers[each.id].host = each.host;
        m_host = chosen.host;
        if (m_record->keepers != all || m_record->main != chosen.main) {
            auto next = std::make_shared<name_record>(*m_record);
            // A successor asks the main peer alone, so the keepers that stay need not hear who the others are.
            if (!chosen.main || next->main != chosen.main) ++next->version;
            next->keepers = all;
            next->main = chosen.main;
            m_record = std::move(next);
        }
        tell_keepers(calls);
        refresh_voters(calls);
    }
    has_changed();  // there may be fewer to wait for
}

COVEY_INLINE std::size_t named_actor::hosts_with(std::uint64_t version) const {
    COVEY_ASSERT(m_keepers.size() <= keepers_most);
    std::array<std::uint64_t, keepers_most> hosts{};
    auto end = hosts.begin();
    for (const auto& [who, has] : m_keepers) {
        if (has.version >= version && has.host != m_host && std::find(hosts.begin(), end, has.host) == end) *end++ = has.host;
    }
    return static_cast<std::size_t>(end - hosts.begin());
}

COVEY_INLINE bool named_actor::lacks_hosts() const {
    const std::lock_guard lock(m_mutex);
    return !m_is_over && hosts_with(0) < m_record->plan.replicas;
}

COVEY_INLINE task<void> named_actor::wait_for_replicas() {
    const std::lock_guard lock(m_mutex);
    if (m_is_handing_over) return spread(m_record->version, keepers_most, true);
    return spread(m_record->version, std::max<std::size_t>(m_record->plan.replicas, 1));
}

COVEY_INLINE peer_id named_actor::rival() const {
    const std::lock_guard lock(m_mutex);
    return m_rival;
}

COVEY_INLINE void named_actor::adopt(call_service& calls, const actor_identity& other) {
    const std::lock_guard lock(m_mutex);
    actor_identity both = m_record->identity;
    if (m_is_over || !both.adopt(other)) return;
    change([&both](name_record& r) { r.identity = std::move(both); });
    tell_keepers(calls);
}

COVEY_INLINE void named_actor::hear(call_service& calls, peer_id keeper, const name_stamp& told, const name_answer& said) {
    {
        const std::lock_guard lock(m_mutex);
        const auto at = m_keepers.find(keeper);
        if (m_is_over || at == m_keepers.end()) return;
        if (said.is == name_answer::state::unknown) {
            at->second.version = 0;
        } else {
            read(keeper, said, told.held);
        }
        tell_keepers(calls);
    }
    has_changed();
}

COVEY_INLINE void named_actor::has_lasted() {
    const std::lock_guard lock(m_mutex);
    const actor_plan& plan = m_record->plan;
    if (!m_is_over && plan.restarts_left != plan.restarts) change([](name_record& r) { r.plan.restarts_left = r.plan.restarts; });
}

COVEY_INLINE task<void> named_actor::spread(std::uint64_t version, std::size_t wanted, bool is_last) {
    call_service& calls = calls_of(co_await get_context());
    co_await wait_until([&] {
        if (!is_last || m_keepers.empty()) check_held();
        tell_keepers(calls);
        const auto has_it = [version](const auto& each) { return each.second.version >= version; };
        const auto n = static_cast<std::size_t>(std::count_if(m_keepers.begin(), m_keepers.end(), has_it));
        const bool has_hosts = is_last || hosts_with(version) >= std::min(wanted, hosts_with(0));
        const auto of_main = m_keepers.find(m_main);
        const bool has_main = !m_main || (of_main != m_keepers.end() && has_it(*of_main));
        return n >= std::min(wanted, m_keepers.size() + m_missed) && has_hosts && has_main && (m_may_run || m_is_over);
    });
}

// ---- calls

/// How a method ended that throws.
inline method_outcome caught_in_method() {
    try {
        throw;
    } catch (const refused_result& e) {
        return {method_outcome::outcome::refusal, static_cast<std::uint16_t>(e.code().value()), e.what(), {}};
    } catch (const refusal& e) {  // of an actor that this one has called
        return {method_outcome::outcome::exception, 0, error_record(e.what(), e.code()), "covey::error"};
    } catch (const stopped&) {
        return {method_outcome::outcome::exception, 0, "the method has awaited something that was cancelled", "covey::stopped"};
    } catch (...) {
        return {method_outcome::outcome::exception, 0, current_exception_record(), current_exception_type()};
    }
}

COVEY_INLINE task<void> named_actor::run(peer_id caller, delivery_number call, method_kind kind, const named_method& method,
                                         method_outcome& how, std::uint64_t& generation, std::uint64_t& seen, bool has_own_turn) {
    held_turn turn(*m_instance, has_own_turn);
    if (resumable_lease::has_lapsed(m_lease)) co_await resumable_lease::settle(&m_lease);
    const task_context& around = co_await get_context();
    const time_point now = around.scheduler->now();
    bool fails = false, may_save = false;
    {
        const std::lock_guard lock(m_mutex);
        check_held();
        if (m_record->plan.replicas != 0) check_generation(generation);
        check_lease();
        if (m_instance->discards()) m_instance->throw_discarded();
        if (m_calls.is_abandoned(call)) {
            how = {method_outcome::outcome::refusal, static_cast<std::uint16_t>(errc::link_lost), "its caller has abandoned the call", {}};
            m_calls.finish(call, how);
            co_return;
        }
        fails = m_record->plan.fails_on_exception && has_own_turn && kind != method_kind::reads_beside;
        may_save = m_record->plan.replicas != 0 && has_own_turn && kind != method_kind::reads_beside;
        m_used = now;
    }
    if (m_rests) {
        try {
            co_await wake();
        } catch (...) {
            if (around.stop.stop_requested()) throw;  // the peer closes
            how = caught_in_method();
            const std::lock_guard lock(m_mutex);
            m_calls.finish(call, how);
            co_return;
        }
    }
    void* const instance = m_instance->instance();
    const bool compares = may_save && kind == method_kind::is_const && m_maker.traits.const_may_change;
    std::optional<company> beside;
    if (kind == method_kind::reads_beside) beside.emplace(*m_instance, turn);
    const actor_turn mine{.outer = around.turn,
                          .actor = m_instance.get(),
                          .number = beside ? 0 : m_instance->begin_turn(),
                          .before = nullptr,
                          .caller = around.turn->caller,
                          .method = around.turn->method};
    task_context inner = around;
    if (!beside) inner.turn = &mine;
    // A concurrent read keeps nothing for a retry, so it ends when its caller gives up. Otherwise a long poll would take the next one's item.
    std::shared_ptr<stop_source> own_stop;
    std::optional<stop_callback<stop_forwarder<stop_source>>> on_close;
    if (beside) {
        own_stop = std::make_shared<stop_source>();
        on_close.emplace(around.stop, stop_forwarder<stop_source>{own_stop.get()});
        inner.stop = own_stop->get_token();
        std::unique_lock lock(m_mutex);
        m_concurrent_reads.insert_or_assign(std::pair(call.sender, call.number), own_stop);
        const bool is_abandoned = m_calls.is_abandoned(call);
        lock.unlock();
        if (is_abandoned) own_stop->request_stop();
    }
    context about(caller, m_instance->home().self(), inner);
    m_instance->show_resources(about);
    const std::optional<core_loan> loan = m_instance->nest_calls(inner);
    encoded_value result;
    try {
        const listed_turn listed(*m_instance, mine, inner);
        task<void> running = method(instance, about, kind == method_kind::changes || compares ? &result : nullptr);
        co_await with_context(running, inner);
        how.bytes = as_text(result.bytes.view());
        add_objects(how.objects, result.inner);
    } catch (const stopped&) {
        if (around.stop.stop_requested()) throw;  // the peer closes
        how = caught_in_method();
    } catch (...) {
        how = caught_in_method();
    }
    fails = fails && how.how == method_outcome::outcome::exception;
    if (fails) {
        co_await begin_anew(concat({how.type, ": ", message_of_record(how.bytes)}));
    }
    how.is_final = kind == method_kind::changes;
    bool changes = how.is_final;
    std::optional<encoded_value> saved;
    if (may_save && !m_instance->has_ended()) {
        if (compares) saved = co_await save_if_changed();
        if (saved) changes = how.is_final = true;
        if (!changes) {
            const std::lock_guard lock(m_mutex);
            changes = m_changes_saved < m_changes;
        }
        if (changes && !saved) saved = co_await try_save_instance();
    }
    const std::lock_guard lock(m_mutex);
    if (beside) m_concurrent_reads.erase(std::pair(call.sender, call.number));
    if (changes) count_change(saved);
    if (fails) {
        m_calls.set_answer(call, how);
    } else {
        m_calls.finish(call, how.is_final ? how : method_outcome());  // any other runs again
    }
    seen = m_changes;
    generation = m_generation;
}

/// Asks the caller which calls it still waits for. A previous actor of this name may have answered those that are missing here.
/// Refuses the call if a missing one cannot be sent, because early calls such as this one hold the slots of the link.
inline task<std::uint64_t> ask_first_open(peer_id caller, std::string name, delivery_number call) {
    try {
        const std::optional<std::uint64_t> current =
            co_await remote(on(caller, {.deadline = std::chrono::seconds(1)}), control_fn<first_open_call>(), name, call);
        if (current) co_return std::max(*current, call.first_open);
    } catch (const std::exception&) {
        co_return call.first_open;
    }
    throw refusal(errc::overloaded, concat({"the link to the actor \"", name, "\" is full, and an earlier call must be repeated first"}));
}

COVEY_INLINE void named_actor::report_loss(call_service& calls) {
    if (!m_loss.empty() && !m_is_loss_reported.exchange(true)) names::of(calls)->report_lost_state(calls, record()->name, m_loss);
}

COVEY_INLINE task<method_outcome> named_actor::deliver(peer_id caller, delivery_number call, const std::type_info* type, method_kind kind,
                                                       const named_method& method) {
    const task_context& around = co_await get_context();
    call_service& calls = calls_of(around);
    const time_point arrival = calls.env().real_now();
    if (!m_loss.empty()) report_loss(calls);
    std::shared_ptr<actor_place> place;
    method_outcome how;
    bool runs = false;
    bool has_own_turn = true;
    std::uint64_t generation = 0;
    std::uint64_t seen = 0;     // the changes that the reply depends on
    semaphore* room = nullptr;  // of an actor that refuses, while this call has a permit
    const at_exit release([&room] {
        if (room != nullptr) room->release();
    });
    time_point next_inquiry = never;  // checked at least whenever set_keepers runs
    while (!runs) {
        std::shared_ptr<event> change;
        std::shared_ptr<stop_source> abandoned_read;
        bool is_out_of_order = false;
        {
            const std::lock_guard lock(m_mutex);
            check_held();
            if (m_instance != nullptr && type != nullptr && m_instance->type() != *type)
                throw refusal(errc::bad_message, concat({"the handle's type does not match the actor ", m_instance->name()}),
                              m_record->held.holder);
            if (m_instance != nullptr && m_instance->refuses() && room == nullptr) {
                // Before it has a place in the order of calls: it may come again.
                if (!m_instance->room().try_acquire()) m_instance->throw_full();
                room = &m_instance->room();
            }
            using verdict = deliveries::verdict;
            // With replicas, the copy at the main peer brings the confirmation, and a method that runs in vain changes no state.
            const bool is_ready =
                m_instance != nullptr && m_may_run && has_lease() && (m_record->plan.replicas != 0 || is_confirmed(calls, arrival));
            const verdict is = is_ready ? m_calls.arrive(call, around.scheduler->now()) : verdict::early;
            is_out_of_order = is_ready && is == verdict::early;
            if (is == verdict::given_up)
                throw refusal(errc::link_lost, "an actor call arrived after its caller had abandoned it", m_record->held.holder);
            // A message without a method takes the place of a cancelled call. If that call is still queued, it does not run.
            if (is == verdict::runs && type == nullptr) {
                m_calls.abandon(call);
                if (auto read = m_concurrent_reads.extract(std::pair(call.sender, call.number))) abandoned_read = std::move(read.mapped());
            }
            if (is == verdict::answered && (kind == method_kind::changes || m_calls.answer(call)->is_final)) {
                how = *m_calls.answer(call);
                seen = m_changes;
                generation = m_generation;
                break;
            }
            runs = is == verdict::run || is == verdict::answered;
            generation = m_generation;
            if (runs) {
                place = m_instance->enter();
            } else if (is_out_of_order) {
                change = m_early.try_emplace(std::pair(call.sender, call.number), std::make_shared<event>()).first->second;
            } else {
                change = next_change();
            }
        }
        if (abandoned_read != nullptr) abandoned_read->request_stop();
        // An early call must not fill the mailbox for the call that it waits for.
        if (is_out_of_order && room != nullptr) std::exchange(room, nullptr)->release();
        if (is_out_of_order && next_inquiry == never) next_inquiry = after(around.scheduler->now(), std::chrono::milliseconds(500));
        if (is_out_of_order && next_inquiry <= around.scheduler->now()) {
            const std::string name = record()->name;
            call.first_open = co_await ask_first_open(caller, name, call);
            next_inquiry = never;
        } else if (change != nullptr) {
            co_await change->wait();
        }
    }
    if (runs) {
        wake_next_call(call.sender);
        try {
            if (place != nullptr)
                has_own_turn = co_await m_instance->wait(std::move(place), true, around.turn->method, around.turn->caller);
        } catch (const refusal& e) {
            how = {method_outcome::outcome::refusal, static_cast<std::uint16_t>(e.code().value()), e.what(), {}};
            const std::lock_guard lock(m_mutex);
            m_calls.finish(call, how);
        }
        if (how.how != method_outcome::outcome::refusal) co_await run(caller, call, kind, method, how, generation, seen, has_own_turn);
    }
    if (resumable_lease::has_lapsed(m_lease)) co_await resumable_lease::settle(&m_lease);
    const time_point done = calls.env().real_now();
    bool is_kept = false;
    {
        const std::lock_guard lock(m_mutex);
        check_lease();
        const bool has_just_failed = m_is_over && how.how == method_outcome::outcome::exception;
        // Within a turn that waits for it nothing is kept: that turn's answer waits for all.
        if (has_just_failed || !has_own_turn) co_return how;
        is_kept = m_record->plan.replicas == 0 || m_changes_kept >= seen;
        if (is_kept && is_confirmed(calls, done)) co_return how;
    }
    if (!is_kept) {
        task_context after_turn = around;
        after_turn.turn = nullptr;
        task<void> keeping = keep(seen, around.turn->caller);
        try {
            co_await with_context(keeping, after_turn);
        } catch (const refusal&) {
            // A stop that was queued behind the method has come first. An exception promises no state, and says more than this one.
            if (how.how == method_outcome::outcome::exception && is_stopped()) co_return how;
            throw;
        }
    }
    const bool is_current = co_await confirm(true, done);
    if (resumable_lease::has_lapsed(m_lease)) co_await resumable_lease::settle(&m_lease);
    const std::lock_guard lock(m_mutex);
    if (!is_kept) check_generation(generation);
    if (m_is_stopped || m_is_handing_over) co_return how;  // both were confirmed first
    if (!is_current) check_held();
    check_lease();
    co_return how;
}

// ---- streams

COVEY_INLINE std::shared_ptr<actor_state> named_actor::instance() const {
    const std::lock_guard lock(m_mutex);
    return m_instance;
}

COVEY_INLINE task<std::uint64_t> named_actor::wait_until_runnable() {
    const task_context& around = co_await get_context();
    for (;;) {
        std::shared_ptr<event> change;
        {
            const std::lock_guard lock(m_mutex);
            check_held();
            m_used = around.scheduler->now();
            if (m_may_run) co_return m_generation;
            change = next_change();
        }
        co_await change->wait();
    }
}

COVEY_INLINE task<void> named_actor::settle_lease() {
    if (resumable_lease::has_lapsed(m_lease)) co_await resumable_lease::settle(&m_lease);
}

COVEY_INLINE void named_actor::begin_item(bool changes_state) {
    const std::lock_guard lock(m_mutex);
    check_held();
    check_lease();
    if (changes_state) ++m_changes;
}

COVEY_INLINE task<void> named_actor::fail_item(std::string why) {
    if (record()->plan.fails_on_exception) co_await begin_anew(std::move(why));
}

COVEY_INLINE task<void> named_actor::commit_item(std::uint64_t generation) {
    std::uint64_t changes = 0;
    co_await settle_lease();
    const bool is_current = co_await confirm(true);
    {
        const std::lock_guard lock(m_mutex);
        if (!is_current) check_held();
        check_lease();
        if (m_record->plan.replicas == 0) co_return;
        changes = m_changes;
    }
    co_await keep(changes, nullptr);
    co_await settle_lease();
    const std::lock_guard lock(m_mutex);
    check_generation(generation);
    check_lease();
}

}  // namespace covey::detail
