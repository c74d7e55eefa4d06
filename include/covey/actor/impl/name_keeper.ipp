#pragma once

#include <covey/actor/detail/actor_maker.hpp>
#include <covey/actor/detail/name_keeper.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/core/error.hpp>

#include <algorithm>
#include <utility>

namespace covey::detail {

COVEY_INLINE bool name_keeper::is_member(peer_id who) const noexcept { return std::binary_search(m_members.begin(), m_members.end(), who); }

COVEY_INLINE void name_keeper::see(std::vector<peer_id> members, std::vector<located_peer> keepers, time_point now) {
    if (members == m_members && keepers == m_may_keep) return;
    m_members = std::move(members);
    m_may_keep = std::move(keepers);
    m_changed = now;
    for (auto& [name, e] : m_all) watch(e);
}

COVEY_INLINE bool name_keeper::lacks_holder(const entry& e) const noexcept {
    if (!e.record.held || e.is_over) return false;
    return e.is_gone || e.record.vacant != name_record::vacancy::none || !is_member(e.record.held.holder);
}

COVEY_INLINE void name_keeper::watch(entry& e) {
    if (lacks_holder(e) && !std::exchange(e.is_watched, true)) m_watched.push_back(e.record.name);
}

COVEY_INLINE void name_keeper::for_each(function_ref<void(const name_record&)> visit) const {
    for (const auto& [name, e] : m_all) {
        if (e.record.held && !e.is_over) visit(e.record);
    }
}

COVEY_INLINE name_keeper::entry& name_keeper::enter(const std::string& name) {
    const auto known = m_all.find(name);
    if (known != m_all.end()) return known->second;
    if (m_all.size() >= process_limits::actor_names_max.get())
        throw directory_full(errc::overloaded, "this peer's actor directory is full" + process_limits::actor_names_max.hint());
    entry& made = m_all[name];
    made.record.name = name;
    return made;
}

COVEY_INLINE void name_keeper::look_for_holder(entry& e, time_point now) {
    // One that has just spoken lives, whether this peer has heard of him or not.
    const bool is_missed =
        e.record.vacant != name_record::vacancy::none || (!is_member(e.record.held.holder) && after(e.seen, patience) <= now);
    if (is_missed && !e.is_gone) {
        e.gone = now;
        if (e.record.vacant == name_record::vacancy::none) note_absence(e.record, now);
    }
    e.is_gone = is_missed;
}

// ---- holders that may return

COVEY_INLINE void name_keeper::note_absence(const name_record& r, time_point now) {
    const auto [first, last] = m_absent.equal_range(r.name);
    const auto known = std::find_if(first, last, [&r](const auto& each) { return each.second.held == r.held; });
    if (known == last && m_absent.size() < process_limits::actor_names_max.get())
        m_absent.emplace(r.name, absentee{r.held, now, never, {}});
}

COVEY_INLINE void name_keeper::end_absentees(const std::string& name, const tenure& held, const std::string& why) {
    for (auto [at, last] = m_absent.equal_range(name); at != last; ++at) {
        if (!held || at->second.held <= held) at->second.why_ended = why;
    }
}

COVEY_INLINE std::optional<name_answer> name_keeper::meet(const std::string& name, const tenure& holder) {
    const auto [first, last] = m_absent.equal_range(name);
    const auto known = std::find_if(first, last, [&](const auto& each) {
        return m_main ? holder.holder == each.second.held.holder : holder.is_earlier_of(each.second.held);  // see put
    });
    if (known == last) return std::nullopt;
    if (known->second.why_ended) return name_answer{name_answer::state::over, holder, true, *known->second.why_ended};
    const auto at = m_all.find(name);
    if (at == m_all.end() || !at->second.record.held.is_earlier_of(holder)) return std::nullopt;
    if (at->second.is_over && !at->second.is_stopped && at->second.record.vacant == name_record::vacancy::none) {
        at->second.is_over = false;  // a minority had given it up
        watch(at->second);
    }
    m_absent.erase(known);
    at->second.is_gone = false;
    return std::nullopt;
}

// ---- the holder

COVEY_INLINE name_answer name_keeper::answer_to(const tenure& holder, const entry& e) const noexcept {
    using state = name_answer::state;
    if (e.record.held > holder || (e.is_over && e.record.held == holder))
        return {e.is_over ? state::over : state::held, e.record.held, true, e.record.why, e.record.identity};
    if (e.claimed > holder) return {state::wanted, e.claimed, true, {}};
    return {state::held, holder, true, {}};
}

COVEY_INLINE name_answer name_keeper::put(name_record r, time_point now) {
    if (std::optional<name_answer> ended = meet(r.name, r.held)) return std::move(*ended);
    entry& e = enter(r.name);
    const tenure held = r.held;
    const name_answer answer = answer_to(held, e);
    if (answer.held != held || answer.is != name_answer::state::held) return answer;
    // A holder that was replaced or stopped may have raised its term since. With voters, the lease decides instead.
    if (has_last_word(r) && r.plan.voters.empty() && e.record.held) {
        if (e.is_over && e.claimed.holder != held.holder) return {name_answer::state::over, held, true, e.record.why};
        if (!e.is_over && has_last_word(e.record) && e.record.held.holder != held.holder && e.claimed != held)
            return {name_answer::state::held, e.record.held, true, {}, e.record.identity};
    }
    e.seen = now;
    if (e.record.held == held && e.record.version >= r.version) return answer;  // it has been overtaken
    e.record = std::move(r);
    e.claimed = {};
    e.is_over = e.is_stopped = e.is_gone = e.is_asked_for = false;
    look_for_holder(e, now);
    watch(e);
    return answer;
}

COVEY_INLINE name_answer name_keeper::confirm(const name_stamp& s, time_point now) {
    if (std::optional<name_answer> ended = meet(s.name, s.held)) return std::move(*ended);
    const auto at = m_all.find(s.name);
    if (at == m_all.end()) return {};
    entry& e = at->second;
    const name_answer answer = answer_to(s.held, e);
    if (answer.held != s.held || answer.is != name_answer::state::held) return answer;
    e.seen = now;
    if (e.record.held == s.held && e.record.version >= s.version) return answer;
    return {};
}

// ---- who wants to be it

COVEY_INLINE claim_answer name_keeper::claim(const std::string& name, const tenure& wanted, const tenure& last, time_point now) {
    entry& e = enter(name);
    const auto refuse = [&] { return claim_answer{.is_granted = false, .known = answer(e, now), .newest = {}}; };
    if (e.claimed >= wanted || e.record.held >= wanted) return refuse();
    const bool has_holder = e.record.held && !e.is_over;
    if (has_holder) look_for_holder(e, now);
    if (!last) {
        // A peer claims a name for one actor at a time (see names::hold), so its new claim replaces one that it has abandoned.
        if (has_holder || (is_claimed(e, now) && e.claimed.holder != wanted.holder)) return refuse();
    } else if (e.record.held >= last || has_last_word(e.record)) {
        // Of what came before that this peer may have missed the end.
        if (e.is_over || (has_holder && !e.is_gone && e.record.held.holder != wanted.holder)) return refuse();
    }
    // A peer that claims the name does not have an earlier instance any more.
    for (auto [at, end] = m_absent.equal_range(name); at != end;)
        at = at->second.held.holder == wanted.holder ? m_absent.erase(at) : std::next(at);
    e.claimed = wanted;
    e.seen = now;
    claim_answer granted{.is_granted = true, .known = {name_answer::state::wanted, wanted, true, {}}, .newest = {}};
    if (last && has_holder) granted.newest.push_back(e.record);
    return granted;
}

COVEY_INLINE void name_keeper::learn(name_record r, time_point now) {
    entry& e = enter(r.name);
    if (e.is_over || std::pair(e.record.held, e.record.version) >= std::pair(r.held, r.version)) return;
    e.record = std::move(r);
    look_for_holder(e, now);
    watch(e);
}

COVEY_INLINE void name_keeper::withdraw(const std::string& name, const tenure& wanted) {
    const auto at = m_all.find(name);
    if (at == m_all.end() || at->second.claimed != wanted) return;
    at->second.claimed = {};
    if (!at->second.record.held) m_all.erase(at);
}

COVEY_INLINE void name_keeper::end(const std::string& name, const tenure& held, std::string why, time_point now) {
    end_absentees(name, held, why);
    if (!held) return;
    if (m_all.size() >= process_limits::actor_names_max.get() && !m_all.contains(name)) return;
    entry& e = enter(name);
    const bool is_before_its_record = e.record.held < held && (!e.record.held || e.is_over || e.claimed == held);
    if (e.claimed == held) e.claimed = {};
    if (!is_before_its_record && !e.record.held.is_earlier_of(held)) return;
    e.record = {};
    e.record.name = name;
    e.record.held = held;
    e.record.why = std::move(why);
    e.is_over = e.is_stopped = true;
    e.gone = now;
}

// ---- who asks

COVEY_INLINE name_answer name_keeper::answer(const entry& e, time_point now) const noexcept {
    using state = name_answer::state;
    const bool is_settled = after(m_changed, std::chrono::seconds(1)) <= now;
    if (e.is_over && is_claimed(e, now)) return {state::wanted, e.claimed, is_settled, {}};
    if (e.is_over) return {e.is_stopped ? state::over : state::failed, e.record.held, is_settled, e.record.why, e.record.identity};
    if (!e.record.held) return {e.claimed ? state::wanted : state::unknown, e.claimed, is_settled, {}};
    return {e.is_gone ? state::vacant : state::held, e.record.held, is_settled, {}, e.record.identity};
}

COVEY_INLINE name_answer name_keeper::find(const std::string& name, time_point now) const {
    const auto at = m_all.find(name);
    if (at == m_all.end()) return answer({}, now);
    const entry& e = at->second;
    e.is_asked_for = e.is_gone;
    if (e.is_stopped && !is_claimed(e, now) && after(e.gone, held_for) <= now) return answer({}, now);
    return answer(e, now);
}

// ---- to go on without the holder

COVEY_INLINE bool name_keeper::is_due(entry& e, peer_id self, time_point now) {
    if (!e.is_gone || e.is_over || e.next_try > now) return false;
    const actor_plan& plan = e.record.plan;
    const bool has_left = e.record.vacant == name_record::vacancy::left;
    if (!e.record.may_go_on()) {
        // One whose holder died may come back with him; one that could not begin does not.
        if (e.record.vacant == name_record::vacancy::failed || after(e.gone, held_for) <= now) e.is_over = true;
        if (e.is_over && m_has_majority) end_absentees(e.record.name, e.record.held, "its peer was declared dead for too long");
        return false;
    }
    // A virtual actor that keeps failing keeps its state and its last restart, which only a caller sets off.
    if (plan.restarts_left == 1 && !has_left && !e.is_asked_for && actor_maker::is_virtual(e.record.name)) return false;
    std::vector<peer_id> best = ids_of(keepers_of(e.record.name, m_may_keep, keepers_most + 1));
    if (has_left) std::erase(best, e.record.held.holder);  // it is still a member, but its turn would pass unused
    const auto rank = std::find(best.begin(), best.end(), self) - best.begin();
    const std::uint32_t before = std::min(plan.restarts - std::min(plan.restarts, plan.restarts_left), 6u);
    const duration pause = before == 0 || has_left ? duration{} : patience * (1 << before);
    if (after(e.gone, pause + rank * patience) > now) return false;
    e.next_try = after(now, patience);
    return true;
}

COVEY_INLINE std::vector<orphan> name_keeper::due(peer_id self, time_point now, std::size_t limit) {
    std::vector<orphan> found;
    for (std::size_t left = m_watched.size(); left != 0 && found.size() < limit; --left) {
        const auto at = m_all.find(m_watched.front());
        m_watched.pop_front();
        if (at == m_all.end() || !std::exchange(at->second.is_watched, false)) continue;
        entry& e = at->second;
        if (!lacks_holder(e)) continue;
        look_for_holder(e, now);
        if (is_due(e, self, now)) found.push_back({e.record, std::max(e.record.held.term, e.claimed.term) + 1});
        watch(e);
    }
    return found;
}

COVEY_INLINE void name_keeper::fail_crashed(function_ref<std::string(peer_id)> cause_of) {
    for (const std::string& name : m_watched) {
        const auto at = m_all.find(name);
        if (at == m_all.end()) continue;
        entry& e = at->second;
        if (!e.record.held || !e.is_gone || e.is_over || e.record.may_go_on()) continue;
        std::string cause = cause_of(e.record.held.holder);
        if (cause.empty()) continue;
        e.record.vacant = name_record::vacancy::failed;
        e.record.why = "it has no restarts left, and the process ended: " + std::move(cause);
    }
}

COVEY_INLINE std::vector<name_stamp> name_keeper::doubtful(time_point now) {
    std::vector<name_stamp> found;
    for (auto& [name, e] : m_all) {
        if (!e.record.held || e.is_over || e.is_gone || after(e.seen, doubted_after) > now || e.next_try > now) continue;
        e.next_try = after(now, doubted_after);
        found.push_back({name, e.record.held, e.record.version});
    }
    return found;
}

COVEY_INLINE void name_keeper::leave(const name_stamp& lost, time_point now) {
    const auto at = m_all.find(lost.name);
    if (at == m_all.end() || at->second.record.held != lost.held || at->second.record.version != lost.version) return;
    entry& e = at->second;
    e.record.vacant = e.record.plan.may_be_replaced() ? name_record::vacancy::left : name_record::vacancy::failed;
    ++e.record.version;
    e.next_try = {};
    look_for_holder(e, now);
    watch(e);
}

COVEY_INLINE void name_keeper::forget(const std::string& name, const tenure& held) {
    const auto at = m_all.find(name);
    if (at == m_all.end() || !at->second.record.held.is_earlier_of(held)) return;
    if (has_last_word(at->second.record) && held.holder != m_main) return;  // a successor that is real replaces the record itself
    if (at->second.claimed) {
        at->second.record = {};
        at->second.record.name = name;
    } else {
        m_all.erase(at);
    }
}

COVEY_INLINE void name_keeper::forget(time_point now) {
    for (auto& [name, each] : m_absent) each.returned = is_member(each.held.holder) ? std::min(each.returned, now) : never;
    std::erase_if(m_absent, [now](const auto& each) {
        return std::min(after(each.second.missed, absent_for), after(each.second.returned, held_for)) <= now;
    });
    std::erase_if(m_all, [&](const auto& each) {
        const entry& e = each.second;
        if (e.is_over) return !is_claimed(e, now) && after(e.gone, e.is_stopped ? held_for + term_grace : held_for) <= now;
        if (!e.record.held) return after(e.seen, wanted_for) <= now;
        return !e.is_gone && after(e.seen, silent_for) <= now;
    });
}

}  // namespace covey::detail
