#pragma once

#include <covey/call/detail/attempts.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/demands.hpp>
#include <covey/call/detail/function_run.hpp>
#include <covey/call/detail/local_call.hpp>
#include <covey/call/detail/offers.hpp>
#include <covey/call/detail/once_numbers.hpp>
#include <covey/call/detail/once_table.hpp>
#include <covey/call/detail/place_search.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/remote_awaiter.hpp>
#include <covey/call/detail/resource_ledger.hpp>
#include <covey/call/detail/typed_call.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE call_service& calls_of(const task_context& context) {
    if (context.peer != nullptr) return service_of<call_service>(*context.peer);
    throw error(errc::no_peer, "remote call outside a peer: start the coroutine with covey::run(...) or peer.run(...)");
}

COVEY_INLINE call_start::call_start(const task_context& context, const call_options& options)
    : service(calls_of(context)), terms{.deadline = context.deadline, .priority = options.priority} {
    if (options.deadline > duration::zero()) terms.deadline = std::min(terms.deadline, after(service.env().now(), options.deadline));
}

COVEY_INLINE single_start::single_start(const task_context& context, const call_options& options, const demands* what,
                                        const function_entry& entry, const locality& near)
    : call_start(context, options),
      target(options.target                                      ? options.target
             : what != nullptr && service.should_wait_for(*what) ? peer_id{}  // take_place() finds one
                                                                 : service.choose_for(&entry, {}, what, near)),
      m_chosen_by(options.target ? nullptr : what),
      m_entry(entry) {
    if (what != nullptr && !what->needs.empty()) terms.needs = &what->needs;
    if (options.retries <= 0 && !options.at_most_once) return;
    throw error(errc::bad_argument, "streaming calls cannot be retried: remove `retries` and `at_most_once` from call_options");
}

inline task<void> wait_in_line(resource_place& place) { co_await place.wait(); }

COVEY_INLINE task<std::shared_ptr<resource_place>> place_here(call_service& service, const function_entry& entry, const call_terms& terms) {
    resource_ledger& ledger = service.records().resources;
    if (terms.needs->reservation != 0) {
        std::shared_ptr<resource_place> reserved = ledger.reserved(terms.needs->reservation);
        if (reserved != nullptr) co_return reserved;
        throw error(errc::no_such_resources,
                    concat({entry.readable_name(), ": the gang's reservation on this peer was released; make a new gang"}), service.self());
    }
    if (!ledger.has(*terms.needs)) {
        throw error(errc::no_such_resources,
                    concat({entry.readable_name(), " needs ", terms.needs->text(),
                            ", more than this peer has in total; request less or choose another peer"}),
                    service.self());
    }
    auto place = std::make_shared<resource_place>(ledger, *terms.needs, entry, service.self(), terms.priority);
    if (!place->take_now() && !terms.waits) {
        throw error(errc::overloaded, concat({entry.readable_name(), " needs ", terms.needs->text(), ": ", ledger.shortage(*terms.needs)}),
                    service.self());
    }
    if (terms.deadline == never) {
        co_await place->wait();
        co_return place;
    }
    try {
        co_await timeout(wait_in_line(*place), terms.deadline - service.env().now());
        co_return place;
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
    }
    throw error(errc::timed_out,
                concat({entry.readable_name(), " needs ", terms.needs->text(),
                        ", which did not become free within the deadline: ", ledger.shortage(*terms.needs)}),
                service.self());
}

COVEY_INLINE task<void> single_start::take_place() {
    if (m_chosen_by != nullptr) {
        held_place found = co_await find_place(service, *m_chosen_by, m_entry, terms);
        m_held = std::make_shared<const held_place>(std::move(found));
        target = m_held->where;
        terms.needs = &m_held->number;
    }
    if (target == service.self()) terms.taken = co_await place_here(service, m_entry, terms);
}

struct attempts::past {
    int made = 0;
    bool was_refused = false;  // by a peer that had too little left of what it takes
    peer_id only{};            // where it may have run already, if it must not run twice
    std::vector<peer_id> failed;
    std::optional<once_numbers::ticket> once;
    locality near;
    std::optional<held_place> held;
};

COVEY_INLINE attempts::~attempts() = default;

COVEY_INLINE attempts::past& attempts::get_past() {
    if (m_past == nullptr) m_past = std::make_unique<past>();
    return *m_past;
}

COVEY_INLINE attempts::attempts(const task_context& context, const call_options& options, const demands* what, const function_entry& entry,
                                bool is_awaited)
    : call_start(context, options),
      m_options(options),
      m_demands(what),
      m_entry(entry),
      m_is_awaited(is_awaited),
      m_retries(options.retries_of(is_awaited)),
      m_unasked(options.target && !options.idempotent ? 0 : unasked_max) {
    if (what != nullptr && !what->needs.empty()) terms.needs = &what->needs;
}

COVEY_INLINE void attempts::go_near(locality what) {
    if (!what.all().empty()) get_past().near = std::move(what);
}

COVEY_INLINE bool attempts::is_for_anybody() const noexcept {
    return m_is_awaited && !m_options.target && m_demands == nullptr && !m_options.at_most_once &&
           (m_past == nullptr || m_past->near.all().empty());
}

COVEY_INLINE attempts::step attempts::begin() {
    if (m_pause != duration::zero()) return step::wait;
    terms.was_offered = is_for_anybody();
    m_offered = terms.was_offered ? service.env().now() : never;
    if (terms.was_offered) return terms.deadline == never ? step::offer : step::wait;
    if (needs_place()) return step::wait;
    m_target = m_options.target;
    if (!m_target || m_options.at_most_once) [[unlikely]]
        choose();
    return step::go;
}

COVEY_INLINE task<void> attempts::find_peer() {
    if (m_pause != duration::zero()) {
        co_await schedule_after(std::exchange(m_pause, duration::zero()));
        const step next = begin();
        if (next == step::go) co_return;
        if (next == step::offer) {
            m_target = co_await offered();
            co_return;
        }
    }
    co_await wait_for_peer();
}

COVEY_INLINE bool attempts::is_ready() {
    if (is_here()) return terms.needs == nullptr;
    m_channel = service.find(m_target, m_entry);
    return m_channel != nullptr;
}

COVEY_INLINE task<void> attempts::get_ready() {
    if (is_here()) {
        terms.taken = co_await place_here(service, m_entry, terms);
    } else {
        m_channel = co_await service.connect(m_target, terms.deadline, m_entry);
    }
}

inline task<void> in_time(task<void> running, const call_start& call) {
    if (call.terms.deadline == never) return running;
    return timeout(std::move(running), call.terms.deadline - call.service.env().now());
}

COVEY_INLINE task<void> attempts::run_here(function_run& run) {
    return in_time(detail::run_here(service, m_entry, run, terms, m_offered), *this);
}

COVEY_INLINE task<void> single_start::run_here(function_run& run) { return in_time(detail::run_here(service, m_entry, run, terms), *this); }

/// Throws nothing. `caller`: the span that it was told in.
inline task<void> run_told_here(call_service& service, const function_entry& entry, std::unique_ptr<function_run> run, trace_context caller,
                                std::shared_ptr<resource_place> taken) {
    task_context outer = co_await get_context();
    if (caller) outer.trace = &caller;
    local_call call(service, entry, outer);
    context ctx(service.self(), service.self(), call.task());
    ctx.use(std::move(taken));
    try {
        if (run->is_coroutine()) {
            task<void> running = run->run_coroutine(ctx);
            co_await with_context(running, call.task());
        } else {
            run->run(ctx);
        }
    } catch (const stopped&) {
        call.ended(call_counts::stopped);
    } catch (...) {
        call.ended(call_counts::exception);
        service.records().told.add(service.env(), "this peer", entry.readable_name(), current_exception_type(), current_exception_text());
    }
}

COVEY_INLINE task<void> attempts::tell_here(std::unique_ptr<function_run> run) {
    call_service::told_room room = co_await service.room_to_tell(m_entry, terms.deadline);
    run->get_arguments();
    const trace_context caller = co_await get_trace();
    const task_context& outer = co_await get_context();
    service.run_told(std::move(room), run_told_here(service, m_entry, std::move(run), caller, terms.taken), terms.deadline, outer.job);
}

COVEY_INLINE void attempts::choose() {
    if (!m_target && m_past != nullptr) m_target = m_past->only;
    terms.waits = true;
    if (!m_target) {
        static const locality nowhere;
        const std::span<const peer_id> failed = m_past != nullptr ? std::span<const peer_id>(m_past->failed) : std::span<const peer_id>();
        m_target = service.choose_for(&m_entry, failed, m_demands, m_past != nullptr ? m_past->near : nowhere);
        terms.waits = false;  // if there is too little left, it looks for a place elsewhere
    }
    number_once();
}

COVEY_INLINE bool attempts::needs_place() const {
    if (terms.needs == nullptr || terms.needs->reservation != 0 || m_options.target) return false;
    if (m_past != nullptr && m_past->only) return false;  // it may have run there, and is known there
    // One that nobody awaits, or that must not run twice, is not refused and sent elsewhere.
    return !m_is_awaited || m_options.at_most_once || (m_past != nullptr && m_past->was_refused) || service.should_wait_for(*m_demands);
}

COVEY_INLINE void attempts::number_once() {
    if (!m_options.at_most_once) return;
    std::optional<once_numbers::ticket>& once = get_past().once;
    if (!once || once->target() != m_target) once.emplace(service.numbers(), m_target, service.env().now());
    terms.once = once->number();
}

COVEY_INLINE bool attempts::is_wanted_after(const std::exception& e, errc code) const {
    if (code != errc{}) return m_options.retry_on.contains(code);
    const auto* const thrown = dynamic_cast<const remote_error*>(&e);
    return thrown != nullptr && m_options.retry_if != nullptr && !m_options.at_most_once && m_options.retry_if(*thrown);
}

COVEY_INLINE void attempts::failed(const std::exception& e, bool has_arguments) {
    if (!has_arguments) throw;
    const auto* const known = dynamic_cast<const error*>(&e);
    const errc code = known != nullptr && known->code().category() == category() ? static_cast<errc>(known->code().value()) : errc{};
    terms.taken.reset();
    const bool had_place = m_past != nullptr && m_past->held;
    if (had_place) {
        m_past->held.reset();
        terms.needs = &m_demands->needs;
    }
    const bool may_have_run = code == errc{} || !has_not_run.contains(code);
    const bool found_nobody = code == errc::unreachable || code == errc::unknown_peer;
    const bool is_wanted = is_wanted_after(e, code);
    const bool has_lost_place = had_place && code == errc::no_such_resources;  // with the link over which it was held
    if (has_lost_place || (terms.needs != nullptr && !terms.waits && code == errc::overloaded)) {
        get_past().was_refused = true;
        return;
    }
    if (m_unasked > 0 && (found_nobody || (m_options.idempotent && is_wanted))) {
        --m_unasked;
    } else if (m_retries > 0 && is_wanted) {
        --m_retries;
    } else {
        throw;
    }
    past& all = get_past();
    if (may_have_run && all.once) {
        all.only = m_target;
        m_unasked = 0;
    }
    all.failed.push_back(m_target);
    service.offers().count_again();
    const duration pause = retry_pause(++all.made, service.env().random());
    const time_point next = after(service.env().now(), pause);
    if (next >= terms.deadline) throw;
    if (all.once && next >= after(all.once->since(), once_table::again_max)) throw;
    m_pause = pause;
}

inline task<peer_id> wait_offered(offers& all, const function_entry& function, priority rank, time_point now) {
    co_return co_await offer(all, function, rank, now);
}

COVEY_INLINE task<void> attempts::wait_for_peer() {
    if (m_offered == never) {
        held_place found = co_await find_place(service, *m_demands, m_entry, terms);
        past& all = get_past();
        all.held = std::move(found);
        terms.needs = &all.held->number;
        terms.waits = true;
        m_target = all.held->where;
        number_once();
        co_return;
    }
    try {
        m_target = co_await timeout(wait_offered(service.offers(), m_entry, m_options.priority, m_offered), terms.deadline - m_offered);
        co_return;
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
    }
    throw error(errc::timed_out, concat({"no peer had a thread for ", m_entry.readable_name(), " within the deadline; ",
                                         service.offers().waiting(), " more calls are queued here; extend the deadline or add peers"}));
}

COVEY_INLINE task<void> make_attempts(const call_options& options, const demands* what, const function_entry& entry, typed_call& call) {
    attempts all(co_await get_context(), options, what, entry, call.is_awaited);
    if (!options.target) all.go_near(call.near());
    for (;;) {
        const attempts::step first = all.begin();
        if (first == attempts::step::offer) {
            all.goes_to(co_await all.offered());
        } else if (first == attempts::step::wait) {
            co_await all.find_peer();
        }
        bool has_arguments = true;
        try {
            if (!all.is_ready()) co_await all.get_ready();
            if (!all.is_here()) {
                co_await remote_awaiter(all.channel(), entry, call, all.terms);
                co_return;
            }
            std::unique_ptr<function_run> run = call.here(all.may_go_on());
            has_arguments = call.keeps_arguments;  // else the function has them now
            if (call.is_awaited) {
                co_await all.run_here(*run);
                call.ran = std::move(run);
            } else {
                co_await all.tell_here(std::move(run));
            }
            co_return;
        } catch (const std::exception& e) {
            all.failed(e, has_arguments);
        }
    }
}

COVEY_INLINE task<void> make_call(std::shared_ptr<call_channel> channel, const function_entry& entry, typed_call& call,
                                  const call_terms& terms, argument_gate* gate) {
    co_await remote_awaiter(std::move(channel), entry, call, terms, gate);
}

COVEY_INLINE void check_for_each(const demands* what) {
    if (what != nullptr && !what->among.empty())
        throw error(errc::bad_argument, "on_every() and broadcast() call every peer: remove on_any_of()");
}

COVEY_INLINE duration retry_pause(int attempt, std::uint64_t random) noexcept {
    constexpr std::int64_t most = 1'000'000'000;
    const std::int64_t whole = attempt > 7 ? most : std::min<std::int64_t>(most, std::int64_t{10'000'000} << (attempt - 1));
    return duration(whole / 2 + static_cast<std::int64_t>(random % static_cast<std::uint64_t>(whole / 2)));
}

}  // namespace covey::detail
