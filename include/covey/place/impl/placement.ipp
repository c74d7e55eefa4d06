#pragma once

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/tell.hpp>
#include <covey/place/detail/work_calls.hpp>
#include <covey/place/placement.hpp>

#include <algorithm>
#include <new>
#include <thread>

namespace covey::place {

// ---- what other peers call

inline placement& placement_here() { return covey::detail::calls_of(*covey::detail::running_context()).part<placement>(); }
COVEY_INLINE task<answer> give_work(context& ctx, std::uint32_t most, std::uint64_t job) {
    co_return co_await placement_here().give_work(ctx.caller(), most, job);
}
COVEY_INLINE void hear_of_work(context& ctx, peer_id where, std::uint32_t threads, std::uint64_t job) {
    placement_here().hear_of_work(ctx.caller(), {where, threads, job});
}

// ---- for who has work

COVEY_INLINE task<answer> placement::give_work(peer_id to, std::uint32_t most, std::uint64_t job) {
    covey::detail::offers& all = m_calls.offers();
    answer said;
    {
        // Everybody who may call at all may ask; but what is given away are the arguments of calls.
        const std::lock_guard lock(m_mutex);
        look_at_members();
        if (!m_finder.is_other(to)) co_return said;
    }
    // What there is no slot for would wait for one, and nobody else could have it.
    const covey::detail::offers::given given = all.give(to, std::min<std::size_t>(most, m_calls.slots_to(to)), job);
    said.given = static_cast<std::uint32_t>(given.calls);
    said.job = given.job;
    bool has_listeners = false;
    {
        const std::lock_guard lock(m_mutex);
        said.stands = m_finder.on_question(to, said.given, job);
        said.lead = m_finder.lead();
        has_listeners = m_finder.has_listeners(all.only_job());
    }
    if (has_listeners) all.await_backlog();
    if (said.given == 0) co_return said;
    m_given.fetch_add(said.given, std::memory_order_relaxed);
    all.await_free_worker();  // when nothing is left here there may be some where this has gone
    // The calls go first, so that who has asked does not think that he has nothing to do.
    co_await schedule();
    co_return said;
}

COVEY_INLINE void placement::on_backlog() noexcept {
    try {
        std::vector<work_finder::message> all;
        bool has_listeners = false;
        {
            const std::lock_guard lock(m_mutex);
            look_at_members();
            // Also if nothing waits any more.
            has_listeners = m_finder.has_listeners(m_calls.offers().only_job());
            m_calls.offers().for_each_job([&](std::uint64_t job, std::size_t calls) {
                const std::vector<work_finder::message> some = m_finder.on_backlog(calls, job);
                all.insert(all.end(), some.begin(), some.end());
                has_listeners = has_listeners || m_finder.has_listeners(job);
            });
        }
        if (has_listeners) m_calls.offers().await_backlog();
        tell(std::move(all));
    } catch (const std::bad_alloc&) {
        m_calls.offers().await_backlog();  // again with the next call
    }
}

COVEY_INLINE void placement::tell(std::vector<work_finder::message> all) {
    for (const work_finder::message& each : all) {
        if (m_calls.slots_to(each.to) == 0) {
            stay_in_line(each.to);  // who takes no more calls has enough to do
        } else {
            m_notices.fetch_add(1, std::memory_order_relaxed);
            run(tell_one(*this, each));
        }
    }
}

/// He was not told after all, and counts on it.
COVEY_INLINE void placement::stay_in_line(peer_id who) {
    const std::lock_guard lock(m_mutex);
    look_at_members();
    if (m_finder.is_other(who)) m_finder.on_question(who, 0);
}

inline task<bool> tell_of_work(work_finder::message what) {
    try {
        // Without a deadline: it would hold there as well, and who stands still for a second would never hear of it.
        const call_options how = on(what.to, {.priority = priority::high});
        co_await covey::tell(how, control_fn<&place::hear_of_work>(), what.what.where, what.what.threads, what.what.job);
        co_return true;
    } catch (const std::exception&) {
        // Gone, or busy.
    }
    co_return false;
}

COVEY_INLINE task<void> placement::tell_one(placement& self, work_finder::message what) {
    try {
        const bool is_told = co_await tell_of_work(what);  // GCC 12 wants a name for it (README.md)
        if (!is_told) {
            co_await schedule_after(look_interval);
            self.stay_in_line(what.to);
            self.on_backlog();  // what waits here may be all that there is, and then nobody else would tell him
        }
    } catch (...) {
        // This peer closes, or has no memory for more.
    }
}

// ---- for who has none

COVEY_INLINE void placement::hear_of_work(peer_id from, work_finder::notice what) {
    std::vector<work_finder::message> further;
    {
        const std::lock_guard lock(m_mutex);
        look_at_members();
        further = m_finder.on_notice(from, what);
    }
    tell(std::move(further));
    m_calls.offers().await_turn(what.job, m_calls.env().now());
    m_calls.offers().await_free_worker();
}

COVEY_INLINE void placement::search(std::uint64_t job) noexcept {
    try {
        const std::uint64_t first = job == work_finder::any_job ? m_calls.offers().next_job() : job;
        {
            const std::lock_guard lock(m_mutex);
            if (m_calls.is_closed() || m_is_leaving || m_finder.takes_none()) return;
            if (m_question != 0) {
                const bool is_new = std::find(m_missed.begin(), m_missed.end(), job) == m_missed.end();
                if (job != m_finder.wanted_job() && is_new) m_missed.push_back(job);
                return;
            }
            look_at_members();
            // How long calls lasted is seen by who has none left.
            const duration lasted = job == work_finder::any_job ? m_calls.env().now() - m_given_at : work_finder::short_time;
            m_finder.begin_search(lasted, job, first);
        }
        ask_next();
    } catch (const std::bad_alloc&) {
        // Not the moment to take more work. Whoever has some tells this peer.
        const std::lock_guard lock(m_mutex);
        m_question = 0;
    }
}

/// What was taken from others goes before what waits here. If that is of another job, it must not go on so.
COVEY_INLINE void placement::on_few_left() noexcept {
    covey::detail::offers& all = m_calls.offers();
    if (all.waiting() == 0 || all.next_job() == work_finder::any_job) search(work_finder::any_job);
}

COVEY_INLINE void placement::end_search() noexcept {
    std::vector<std::uint64_t> missed;
    {
        const std::lock_guard lock(m_mutex);
        missed.swap(m_missed);
    }
    for (const std::uint64_t job : missed) {
        if (job == work_finder::any_job) {
            m_calls.offers().await_free_worker();
        } else {
            m_calls.offers().await_turn(job);
        }
    }
}

COVEY_INLINE void placement::ask_next() {
    std::optional<peer_id> whom;
    question next;
    open_question counted;
    {
        const std::lock_guard lock(m_mutex);
        next.most = m_finder.appetite();
        next.job = m_finder.wanted_job();
        if (!m_is_leaving) whom = m_finder.next(m_calls.env().random());
        if (whom) {
            m_open.fetch_add(1, std::memory_order_relaxed);
            counted.reset(&m_open);
        }
        next.number = m_question = whom ? ++m_asked : 0;
    }
    if (!whom) return end_search();
    next.whom = *whom;
    m_questions.fetch_add(1, std::memory_order_relaxed);
    run(ask(*this, next, std::move(counted)));
    run(go_on_after(*this, next.number));
}

COVEY_INLINE task<void> placement::ask(placement& self, question what, open_question) {
    const peer_id whom = what.whom;
    std::optional<answer> said;
    try {
        const call_options how = on(whom, {.priority = priority::high});
        if (self.m_calls.slots_to(whom) != 0) said = co_await remote(how, control_fn<&place::give_work>(), what.most, what.job);
    } catch (const std::exception&) {
        // Gone, or going.
    } catch (const stopped&) {
        co_return;
    }
    bool is_current = false;
    std::uint64_t first = work_finder::any_job;
    {
        const std::lock_guard lock(self.m_mutex);
        first = self.m_finder.first_job();
        if (said) {
            self.m_finder.on_answer(whom, said->given, said->stands, said->lead, said->job, what.job);
        } else {
            self.m_finder.on_silence(whom);
        }
        is_current = self.m_question == what.number;
        if (said && said->given != 0) {
            self.m_given_at = self.m_calls.env().now();
            if (is_current) self.m_question = 0;
        }
    }
    if (said && said->given != 0) {
        if (is_current) self.end_search();
        // It runs these, but another job would have been next: somebody may have calls of that one.
        if (is_current && first != work_finder::any_job && first != said->job) self.search(first);
        self.m_taken.fetch_add(said->given, std::memory_order_relaxed);
        self.m_calls.offers().await_turn(said->job, self.m_calls.env().now());
        self.m_calls.offers().await_free_worker();
        // They are here already. When only those are left that run, it is time to ask for more: the answer takes as long as others compute.
        covey::detail::serving_count& serving = self.m_calls.records().serving;
        if (said->given > self.m_threads)
            serving.await_fewer(serving.now() - std::min<std::size_t>(serving.now(), said->given - self.m_threads));
    } else if (is_current) {
        self.ask_next();
    }
}

COVEY_INLINE task<void> placement::go_on_after(placement& self, std::uint64_t number) {
    try {
        co_await schedule_after(patience);
    } catch (const stopped&) {
        co_return;
    }
    {
        const std::lock_guard lock(self.m_mutex);
        if (self.m_question != number) co_return;
    }
    self.ask_next();
}

COVEY_INLINE task<void> placement::hand_over() {
    {
        const std::lock_guard lock(m_mutex);
        m_is_leaving = true;
    }
    // Calls may still come while a question is under way, and for a moment after its answer, which may have overtaken them. Who does not answer gives
    // nothing.
    constexpr duration interval = std::chrono::milliseconds(2), moment = std::chrono::milliseconds(20),
                       answer_limit = std::chrono::seconds(1);
    const time_point begin = m_calls.env().now();
    time_point last_seen = begin;
    for (;;) {
        const time_point now = m_calls.env().now();
        const bool may_come = m_open.load(std::memory_order_relaxed) != 0 && after(begin, answer_limit) > now;
        if (may_come || m_calls.records().asked_for.load(std::memory_order_relaxed) != 0) last_seen = now;
        if (after(last_seen, moment) <= now) co_return;
        co_await schedule_after(interval);
    }
}

// ---- members

COVEY_INLINE void placement::look_at_members() {
    if (!m_has_new_members.exchange(false, std::memory_order_acq_rel)) return;
    const std::shared_ptr<const mesh::view> view = m_calls.members();
    const std::uint64_t own_table = function_table::instance().digest();
    std::vector<work_finder::other> others;
    for (const member& m : view->members) {
        if (m.id() == m_calls.self() || m.table_digest() != own_table || m.role() == member_role::observer || m.is_flaky()) continue;
        others.push_back({m.id(), m.address().address == view->members.front().address().address});
    }
    m_finder.set_others(std::move(others));
}

COVEY_INLINE void placement::on_members_changed() {
    m_has_new_members.store(true, std::memory_order_release);
    m_calls.offers().await_backlog();
}

COVEY_INLINE void placement::begin() {
    const std::lock_guard lock(m_mutex);
    if (m_calls.members()->members.front().threads() == 0) return m_finder.take_none();
    m_is_armed = true;
    m_calls.env().arm(*this, after(m_calls.env().now(), look_interval));
}

COVEY_INLINE void placement::fired(timer& t) noexcept {
    placement& self = static_cast<placement&>(t);
    self.m_is_firing.store(true, std::memory_order_relaxed);
    {
        const std::lock_guard lock(self.m_mutex);
        self.m_is_armed = false;
        if (self.m_looks > 0) self.look_around();
    }
    self.m_is_firing.store(false, std::memory_order_release);  // the last touch
}

COVEY_INLINE void placement::look_around() noexcept {
    const std::shared_ptr<const mesh::view> view = m_calls.members();
    const auto is_busy = [](const member& m) { return m.load().cores != 0; };
    if (std::any_of(view->members.begin() + 1, view->members.end(), is_busy)) {
        m_looks = 0;
        return m_calls.offers().await_free_worker();
    }
    if (--m_looks == 0) return;
    m_is_armed = true;
    m_calls.env().arm(*this, after(m_calls.env().now(), look_interval));
}

COVEY_INLINE placement::placement(call_service& calls)
    : timer(&fired), m_calls(calls), m_threads(calls.env().concurrency()), m_finder(calls.self(), m_threads) {
    calls.offers().set_watcher(this);
    calls.records().serving.set_on_few([](void* self) noexcept { static_cast<placement*>(self)->on_few_left(); }, this);
}

COVEY_INLINE placement::~placement() {
    m_calls.offers().set_watcher(nullptr);
    m_calls.records().serving.await_fewer(0);
    for (;;) {
        {
            const std::lock_guard lock(m_mutex);
            m_looks = 0;
            if (!m_is_armed || m_calls.env().cancel(*this)) break;
        }
        std::this_thread::yield();  // it has fired, and has not come to the mutex yet
    }
    while (m_is_firing.load(std::memory_order_acquire)) std::this_thread::yield();
}

COVEY_INLINE placement_statistics placement::statistics() const noexcept {
    return {.given = m_given.load(std::memory_order_relaxed),
            .taken = m_taken.load(std::memory_order_relaxed),
            .again = m_calls.offers().made_again(),
            .questions = m_questions.load(std::memory_order_relaxed),
            .notices = m_notices.load(std::memory_order_relaxed)};
}

COVEY_INLINE task<placement_statistics> placement::tell_statistics() {
    const task_context& here = co_await get_context();
    co_return covey::detail::calls_of(here).part<placement>().statistics();
}

}  // namespace covey::place
