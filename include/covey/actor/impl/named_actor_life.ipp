// How a named actor begins, begins anew, rests and ends.
#pragma once

#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/actor/impl/end_waits.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/on_every.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/wire/codec.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <utility>

namespace covey::detail {

/// What is kept of a named actor.
struct kept_state {
    std::string instance;
    std::vector<deliveries::sender_record> calls;
    state_stamp stamp;
};

inline kept_state load_state(const name_record& from) {
    kept_state all;
    const reading_handles inner(nullptr);
    if (!from.state.empty()) wire::decode_into(as_bytes_view(from.state), all);
    return all;
}

COVEY_INLINE task<void> named_actor::begin(std::shared_ptr<actors> home) {
    std::shared_ptr<const name_record> about = record();
    const std::size_t copies = std::max<std::size_t>(about->plan.replicas, 1);
    co_await spread(about->version, copies);
    if (!about->plan.voters.empty()) {
        co_await take_lease();
        if (about->plan.replicas != 0) co_await recover_state(about->held.term >> term_bits);
        about = record();
        co_await spread(about->version, copies);
    }
    kept_state before = load_state(*about);
    const std::shared_ptr<actor_state> made = m_maker.make(std::move(home), about->plan.mailbox);
    m_maker.fill(*made, as_bytes_view(about->plan.arguments), as_bytes_view(before.instance));
    made->set_name(record()->name);
    static_cast<void>(made->enter());  // nobody else knows it yet
    const held_turn turn(*made);
    const task_context& around = co_await get_context();
    {
        const std::lock_guard lock(m_mutex);
        check_held();
        made->keep(m_resources);
        m_calls.restore(std::move(before.calls), around.scheduler->now());
        m_instance = made;
        m_used = around.scheduler->now();
    }
    has_changed();
    std::exception_ptr failure;
    try {
        co_await start_in_turn();
        co_return;
    } catch (...) {
        failure = std::current_exception();
    }
    co_await made->retire();  // before anybody else has a turn
    std::rethrow_exception(failure);
}

COVEY_INLINE task<void> named_actor::wait_for_instance() {
    co_await wait_until([this] { return m_is_over || m_instance != nullptr; });
}

COVEY_INLINE task<void> named_actor::start_in_turn() {
    m_state_hash.reset();
    {
        // A const method may return what the constructor or on_start has made, so the first reply waits for a copy.
        const std::lock_guard lock(m_mutex);
        if (m_record->plan.replicas != 0 && (m_maker.start != nullptr || m_record->state.empty())) ++m_changes;
    }
    if (m_maker.start == nullptr) co_return;
    const actor_turn mine{
        .outer = nullptr, .actor = m_instance.get(), .number = m_instance->begin_turn(), .before = nullptr, .method = "on_start"};
    task_context inner = co_await get_context();
    inner.turn = &mine;
    context about(m_instance->home().self(), m_instance->home().self(), inner);
    m_instance->show_resources(about);
    const std::optional<core_loan> loan = m_instance->nest_calls(inner);
    const listed_turn listed(*m_instance, mine, inner);
    task<void> starting = m_maker.start(m_instance->instance(), about, m_lease.token());
    co_await with_context(starting, inner);
}

COVEY_INLINE task<void> named_actor::take_lease() {
    const std::shared_ptr<const name_record> about = record();
    call_service& calls = calls_of(co_await get_context());
    // Nobody waits for who goes on after a death, and when the voters can be reached again is not known.
    const duration limit = about->starts == 1 ? duration(std::chrono::seconds(30)) : duration(std::chrono::minutes(10));
    const time_point end = after(calls.env().now(), limit);
    const lease_options each{.deadline = std::chrono::seconds(10)};
    const std::string name = concat({"actor ", about->name});
    for (int attempt = 1; !m_lease.is_held(); ++attempt) {
        if (attempt == 4)
            calls.env().log(log_level::warning, concat({"the actor \"", about->name, "\" cannot restart until most of its voters answer; ",
                                                        "its calls wait meanwhile, and dead voters are not replaced"}));
        try {
            m_lease = co_await hold_lease(name, about->plan.voters, each);
            resumable_lease::enable(m_lease);
        } catch (const error& e) {
            if (e.code() != errc::timed_out || calls.env().now() >= end)
                throw refusal(static_cast<errc>(e.code().value()), e.what(), e.peer());
        }
        const std::lock_guard lock(m_mutex);
        check_held();
    }
    {
        // Beyond that of anybody who has the name and waits for the lease: where the mesh was cut the actor that has done something stays.
        const std::lock_guard lock(m_mutex);
        change([this](name_record& r) { r.held.term = std::max(r.held.term, m_lease.token() << term_bits); });
        for (auto& [who, has] : m_keepers) has.version = 0;
    }
    calls.run_detached(watch_lease(weak_from_this(), m_lease.lost()), calls.root_context());
}

COVEY_INLINE task<void> named_actor::recover_state(std::uint64_t known_token) {
    voter_copy newest = co_await read_voters();
    const std::shared_ptr<const name_record> about = record();
    const state_stamp own = load_state(*about).stamp;
    if (newest.actor != about->identity.id && !newest.state.empty()) {
        // Another actor has had the name. Unless the keepers know of its end, it was out of their sight, and its calls must not be undone.
        const bool is_same = newest.stamp.token > known_token && newest.maker == about->plan.maker;
        if (!is_same) newest = {};
        call_service& calls = calls_of(co_await get_context());
        if (is_same && about->starts == 1)
            calls.env().log(log_level::warning,
                            concat({"the actor \"", about->name, "\" existed on a peer that is out of reach, and continues from the state ",
                                    "that its voters have, instead of from its arguments"}));
    }
    const std::lock_guard lock(m_mutex);
    check_held();
    m_newest_copy.reset();
    ++m_changes;  // only a minority may have this state, so even the reply to a read waits until it is written again
    if (newest.stamp < own || newest.state.empty()) co_return;
    change([&newest](name_record& r) {
        r.state.swap(newest.state);
        r.objects.swap(newest.objects);
        if (newest.actor != r.identity.id) r.identity.adopt({newest.actor});
    });
}

/// Somebody else has it then, or nobody: whoever gets it goes on.
COVEY_INLINE task<void> named_actor::watch_lease(std::weak_ptr<named_actor> self, task<void> lost) {
    try {
        co_await std::move(lost);
    } catch (const stopped&) {
        co_return;  // the peer closes
    }
    const std::shared_ptr<named_actor> alive = self.lock();
    if (alive == nullptr) co_return;
    call_service& calls = calls_of(co_await get_context());
    {
        const std::lock_guard lock(alive->m_mutex);
        if (std::exchange(alive->m_is_over, true)) co_return;
        alive->change([](name_record& r) {
            r.vacant = name_record::vacancy::left;
            r.why = "its peer has lost the lease of its name";
        });
        alive->tell_keepers(calls);
    }
    alive->has_changed();
}

COVEY_INLINE void named_actor::give_resources_back() noexcept {
    std::shared_ptr<resource_place> last;
    const std::lock_guard lock(m_mutex);
    last.swap(m_resources);
}

COVEY_INLINE task<void> named_actor::give_lease_back() {
    if (m_lease.is_held()) co_await m_lease.release();
}

COVEY_INLINE task<void> named_actor::begin_anew(std::string why) {
    call_service& calls = calls_of(co_await get_context());
    co_await m_instance->wait_for_company();
    for (int attempt = 0;; ++attempt) {
        kept_state before;
        std::shared_ptr<const name_record> about;
        {
            const std::lock_guard lock(m_mutex);
            record_saved();
            const bool may_begin = m_record->plan.restarts_left != 0 && !m_is_over;
            change([&](name_record& r) {
                r.why = why;
                if (may_begin) {
                    --r.plan.restarts_left;
                    ++r.starts;
                } else {
                    r.vacant = name_record::vacancy::failed;
                }
            });
            tell_keepers(calls);
            about = m_record;
            ++m_generation;
            ++m_changes;
            if (!may_begin) m_is_over = true;
            if (about->plan.replicas != 0) {
                before = load_state(*about);
                m_calls.restore(std::move(before.calls), calls.env().now());
            }
        }
        co_await m_instance->retire();
        m_rests = false;
        has_changed();
        const bool is_over = about->vacant != name_record::vacancy::none;
        if (is_over) give_resources_back();
        calls.env().log(log_level::warning, concat({"the actor \"", about->name,
                                                    is_over ? "\" has failed permanently: " : "\" has failed and restarts: ", why}));
        if (is_over) co_return;
        if (attempt != 0) co_await schedule_after(retry_pause(std::min(attempt + 3, 7), calls.env().random()));
        try {
            m_maker.fill(*m_instance, as_bytes_view(about->plan.arguments), as_bytes_view(before.instance));
            {
                const std::lock_guard lock(m_mutex);
                m_instance->keep(m_resources);
            }
            co_await start_in_turn();
            co_return;
        } catch (const std::exception& e) {
            why = e.what();
        }
    }
}

COVEY_INLINE task<void> named_actor::restart(std::string why) {
    std::shared_ptr<actor_state> instance;
    {
        const std::lock_guard lock(m_mutex);
        instance = m_instance;
        if (instance == nullptr || m_is_over) co_return;
    }
    if (std::shared_ptr<actor_place> place = instance->enter()) co_await instance->wait(std::move(place));
    const held_turn turn(*instance);
    if (!is_over()) co_await begin_anew(std::move(why));  // it may have ended meanwhile
}

// ---- to rest

COVEY_INLINE bool named_actor::may_rest(time_point now) const {
    const std::lock_guard lock(m_mutex);
    const duration idle = m_record->plan.rests_after;
    return idle != duration::zero() && m_instance != nullptr && !m_is_over && m_may_run && after(m_used, idle) <= now;
}

COVEY_INLINE task<void> named_actor::rest() {
    if (std::shared_ptr<actor_place> place = m_instance->enter()) co_await m_instance->wait(std::move(place));
    const held_turn turn(*m_instance);
    const task_context& context = co_await get_context();
    if (m_rests || m_instance->has_ended() || m_instance->is_kept_awake() || !may_rest(context.scheduler->now())) co_return;
    if (!co_await confirm(false)) co_return;
    co_await m_instance->wait_for_company();
    const encoded_value saved = co_await stop_and_save();
    if (record()->plan.restarts != 0 && !saved.inner.empty()) co_await replicate_objects_of(&saved);  // for a restart elsewhere
    co_await m_instance->retire();
    call_service& calls = calls_of(context);
    const std::lock_guard lock(m_mutex);
    change([&](name_record& r) { store_state(r, saved); });
    if (m_maker.traits.flushes_on_stop) ++m_changes;  // the next reply waits until the replicas have them
    tell_keepers(calls);
    m_rests = true;
}

COVEY_INLINE task<encoded_value> named_actor::stop_and_save() {
    encoded_value saved;
    if (m_maker.save != nullptr) m_maker.save(m_instance->instance(), saved);
    co_await m_instance->run_stop_hook();
    if (m_maker.save == nullptr || !m_maker.traits.flushes_on_stop) co_return saved;
    try {
        encoded_value flushed;
        m_maker.save(m_instance->instance(), flushed);
        saved = std::move(flushed);
    } catch (...) {
        note_failed_stop(m_instance->home().calls(), m_instance->type());  // the hook has left a state that cannot be saved
    }
    co_return saved;
}

COVEY_INLINE task<void> named_actor::wake() {
    const std::shared_ptr<const name_record> about = record();
    const kept_state before = load_state(*about);
    m_maker.fill(*m_instance, as_bytes_view(about->plan.arguments), as_bytes_view(before.instance));
    m_rests = false;
    std::exception_ptr failure;
    try {
        co_await start_in_turn();
        co_return;
    } catch (...) {
        failure = std::current_exception();
    }
    co_await m_instance->retire();  // the next call tries again
    m_rests = true;
    std::rethrow_exception(failure);
}

COVEY_INLINE task<std::uint64_t> named_actor::watch(std::uint64_t seen) {
    co_await wait_until([&] { return m_is_over || m_record->starts > seen; });
    co_return record()->starts;
}

COVEY_INLINE task<void> named_actor::end(std::string why) {
    std::shared_ptr<const name_record> last;
    std::vector<peer_id> keepers;
    const auto is_over_now = [&] {
        const std::lock_guard lock(m_mutex);
        if (!std::exchange(m_is_over, true)) {
            change([&](name_record& r) { r.why = why; });
            m_is_stopped = true;
            m_keepers.clear();
        }
        last = m_record;
        if (m_is_stopped) keepers = last->keepers;  // no concurrent stop returns before they know
    };
    if (const std::shared_ptr<actor_state> instance = this->instance()) {
        if (std::shared_ptr<actor_place> place = instance->enter()) co_await instance->wait(std::move(place), false, stop_method);
        const held_turn turn(*instance);
        co_await instance->wait_for_company();
        bool is_replaced = false;
        {
            const std::lock_guard lock(m_mutex);
            is_replaced = m_is_over && !m_is_stopped && m_record->plan.may_be_replaced();
        }
        // As after a crash: a successor may be running, and a flush would repeat or overwrite its work.
        if (!instance->has_ended() && !(is_replaced && m_maker.traits.flushes_on_stop)) co_await instance->run_stop_hook();
        if (!instance->has_ended()) co_await instance->retire();
        is_over_now();  // before anybody else has a turn, and begins it anew
    } else {
        is_over_now();
    }
    give_resources_back();
    has_changed();
    co_await release_voters();
    co_await give_lease_back();
    const call_options soon{.deadline = std::chrono::seconds(2), .retries = 3};
    if (!keepers.empty()) co_await try_on_every(soon, keepers, control_fn<end_name>(), last->name, last->held, last->why);
}

COVEY_INLINE task<bool> named_actor::fail(std::string why) {
    std::uint64_t version = 0;
    std::shared_ptr<actor_state> instance;
    bool has_keepers = false;
    {
        const std::lock_guard lock(m_mutex);
        instance = m_instance;
        has_keepers = !m_keepers.empty();
        if (std::exchange(m_is_over, true)) co_return true;
        version = change([&](name_record& r) {
            r.vacant = name_record::vacancy::failed;
            r.why = std::move(why);
        });
    }
    if (instance != nullptr) {
        if (std::shared_ptr<actor_place> place = instance->enter()) co_await instance->wait(std::move(place));
        const held_turn turn(*instance);
        if (!instance->has_ended()) co_await instance->retire();
    }
    give_resources_back();
    has_changed();
    co_await release_voters();
    co_await give_lease_back();
    if (!has_keepers) co_return false;
    // They may be gone, and of one that is over here nobody says so.
    co_return co_await ends_within(spread(version, 1, true), std::chrono::seconds(5));
}

COVEY_INLINE task<void> named_actor::hand_over() {
    const bool is_current = co_await confirm(false);
    if (!is_current && !is_over()) throw error(errc::unreachable, "it is cut off from the main peer, on whose side it may have restarted");
    std::shared_ptr<actor_state> instance;
    bool may_go_on = false;
    {
        const std::lock_guard lock(m_mutex);
        instance = m_instance;
        // Without an instance it is about to begin; if it has a past, that is to go on elsewhere.
        const bool has_state = instance != nullptr || m_record->starts > 1;
        may_go_on = !m_is_over && m_record->plan.restarts != 0 && !m_keepers.empty() && has_state;
    }
    if (!may_go_on) {
        co_await end(departure_reason);
        co_return;
    }
    std::optional<encoded_value> saved;
    const auto leave = [&] {
        const std::lock_guard lock(m_mutex);
        m_is_over = m_is_handing_over = true;
        return change([&](name_record& r) {
            r.vacant = name_record::vacancy::left;
            r.why = departure_reason;
            if (saved && (m_maker.save != nullptr || m_maker.traits.keeps_own_state)) store_state(r, *saved);
        });
    };
    std::uint64_t version = 0;
    if (instance == nullptr) {
        version = leave();
    } else {
        if (std::shared_ptr<actor_place> place = instance->enter()) co_await instance->wait(std::move(place));
        const held_turn turn(*instance);
        co_await instance->wait_for_company();
        if (is_over()) co_return;  // it was stopped or replaced meanwhile
        bool is_unsaved = false;
        try {
            if (!instance->has_ended()) saved = co_await stop_and_save();
        } catch (const stopped&) {
            throw;
        } catch (...) {
            note_failed_stop(instance->home().calls(), instance->type());
            is_unsaved = true;
        }
        // The successor starts from the last copy. A replica has all that the hook would flush, and flushes it later.
        if (is_unsaved && (record()->plan.replicas == 0 || !m_maker.traits.flushes_on_stop)) co_await instance->run_stop_hook();
        co_await instance->retire();
        version = leave();
    }
    give_resources_back();
    has_changed();
    co_await give_lease_back();
    call_service& calls = calls_of(co_await get_context());
    while (!co_await ends_within(spread(version, 1, true), std::chrono::milliseconds(500))) {
        names::of(calls)->update_keepers(calls, *this);  // they may be dead, and the maintenance no longer sees this actor
        if (is_cut_off()) co_return;
    }
}

COVEY_INLINE void named_actor::store_state(name_record& to, const encoded_value& instance) {
    m_saved.reset();
    const kept_state all{std::string(as_text(instance.bytes.view())), m_calls.save(), {m_lease.token(), to.version}};
    byte_buffer out;
    const writing_handles in_replies;
    wire::encode(out, all);
    to.state = as_text(out.view());
    to.objects.clear();
    add_objects(to.objects, instance.inner);
    add_objects(to.objects, in_replies.written());
}

}  // namespace covey::detail
