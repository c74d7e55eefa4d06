// What a peer does about names from time to time.
#pragma once

#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/named_handle.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/detail/unless_stopped.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>

namespace covey::detail {

COVEY_INLINE void names::look_later() {
    if (m_calls == nullptr || m_is_maintenance_due || (m_hosted.empty() && m_keeper.size() == 0 && !m_has_needs)) return;
    m_is_maintenance_due = true;
    m_maintenance.schedule(maintenance_period);
}

COVEY_INLINE void names::maintain(call_service& calls) {
    {
        const std::lock_guard lock(m_mutex);
        m_is_maintenance_due = false;
        look_later();
    }
    see_members(calls);
    const bool is_main = calls.members()->members.front().role() == member_role::main;
    std::vector<hosted> all;
    {
        const std::lock_guard lock(m_mutex);
        if (m_unsure_until != time_point{} && m_unsure_until <= now()) {
            m_unsure_until = {};
            m_view.store(0, std::memory_order_relaxed);  // so that it looks again
        }
        if (const crash_log& crashes = calls.records().crashes; !crashes.empty()) {
            m_keeper.fail_crashed([&crashes](peer_id holder) {
                const std::optional<crash_log::crash> known = crashes.find(holder);
                return known ? describe_crash(known->report) : std::string();
            });
        }
        const bool may_restart = !is_cut_off() && !m_job->has_ended() && !calls.root_context().stop.stop_requested();
        for (orphan& each : m_keeper.due(m_here, now(), may_restart ? max_claims - std::min(max_claims, m_claims.load()) : 0)) {
            const name_record& last = each.last;
            if (!last.plan.may_run(m_members.size(), m_sees_half) || calls.records().leaves) continue;
            if (!last.plan.request.empty() || !may_restart_here(calls, is_main, last)) {
                time_point& until = m_placing[last.name];
                if (until > now()) continue;
                until = never;
                calls.services().spawn_control(place_elsewhere(shared_from_this(), std::move(each)));
            } else if (!m_hosted.contains(last.name) && m_acquiring.insert(last.name).second) {
                ++m_claims;
                calls.run_detached(take_over(shared_from_this(), std::move(each), {}), calls.root_context());
            }
        }
        // After a partition, handles on the other side need time to speak again.
        if (std::exchange(m_was_cut_off, is_cut_off()) && !m_was_cut_off) {
            for (auto& [name, each] : m_hosted) each.needed = now();
        }
        const duration period = std::max<duration>(confirm_every, std::chrono::milliseconds(m_hosted.size()));
        if (!std::exchange(m_are_members_new, false) && after(m_confirmed, period) > now()) return;
        m_confirmed = now();
        m_keeper.forget(now());
        std::erase_if(m_placing, [this](const auto& each) { return after(each.second, place_again_after) < now(); });
        std::map<peer_id, std::vector<name_stamp>> doubtful;
        for (name_stamp& each : m_keeper.doubtful(now())) doubtful[each.held.holder].push_back(std::move(each));
        for (auto& [who, some] : doubtful) calls.services().spawn_control(ask_holder(shared_from_this(), who, std::move(some)));
        for (const auto& [name, each] : m_hosted) all.push_back(each);
    }
    tell_needs(calls);
    look_after(calls, all);
}

inline task<void> rest_one(std::shared_ptr<named_actor> actor) {
    call_service& calls = calls_of(co_await get_context());
    try {
        co_await actor->rest();
    } catch (const std::exception& e) {
        calls.env().log(log_level::warning, concat({"the actor \"", actor->record()->name, "\" cannot be passivated: ", e.what()}));
    } catch (const stopped&) {}
}

inline task<void> end_unneeded(std::string name) {
    try {
        static_cast<void>(co_await end_held(std::move(name), 0));
    } catch (const std::exception&) {
        // It has ended all the same.
    } catch (const stopped&) {}
}

COVEY_INLINE std::vector<peer_id> names::update_keepers(call_service& calls, named_actor& actor) {
    see_members(calls);
    const std::shared_ptr<const name_record> r = actor.record();
    keeper_choice chosen;
    {
        const std::lock_guard lock(m_mutex);
        chosen = choose_keepers(*r);
    }
    actor.set_keepers(calls, chosen);
    return ids_of(chosen.keepers);
}

COVEY_INLINE void names::look_after(call_service& calls, const std::vector<hosted>& all) {
    std::map<peer_id, std::vector<name_stamp>> stamps;
    std::size_t under_replicated = 0, to_log = 0;
    for (const hosted& each : all) {
        const std::shared_ptr<const name_record> r = each.actor->record();
        if (each.actor->is_over()) {
            if (each.fails) continue;
            const bool has_lost_its_name = r->vacant == name_record::vacancy::none && !each.actor->is_stopped();
            const bool has_lost_calls = r->plan.voters.empty() && (!r->main || r->plan.replicas == 0);
            if (has_lost_its_name && has_lost_calls) m_has_lost_name = true;
            if (has_lost_its_name)
                calls.env().log(has_lost_calls ? log_level::warning : log_level::info,
                                concat({"the actor \"", r->name, "\" ends at this peer: ", r->why}));
            calls.run_detached(end_lost(shared_from_this(), each.actor), calls.root_context());
            continue;
        }
        if (is_made_up(r->name) && !each.begins && !each.actor->is_cut_off() && after(each.needed, named_handle::patience) <= now()) {
            calls.run_detached(end_unneeded(r->name), calls.root_context());
            continue;
        }
        if (after(each.since, recovered_after) <= now()) each.actor->has_lasted();
        if (each.actor->may_rest(now())) calls.run_detached(rest_one(each.actor), calls.root_context());
        for (const peer_id who : update_keepers(calls, *each.actor)) {
            std::vector<name_stamp>& to = stamps[who];
            to.push_back({r->name, r->held, r->version});
            if (to.size() < stamps_most) continue;
            calls.services().spawn_control(confirm_at(shared_from_this(), who, std::exchange(to, {})));
        }
        if (!each.actor->lacks_hosts()) continue;
        ++under_replicated;
        if (r->plan.warns_of_few_hosts) ++to_log;
    }
    m_report.update(calls, under_replicated, to_log);
    for (auto& [who, some] : stamps) {
        if (!some.empty()) calls.services().spawn_control(confirm_at(shared_from_this(), who, std::move(some)));
    }
}

COVEY_INLINE std::vector<std::string> names::need(const std::vector<std::string>& all) {
    std::vector<std::string> missing;
    const std::lock_guard lock(m_mutex);
    for (const std::string& name : all) {
        const auto at = m_hosted.find(name);
        if (at != m_hosted.end()) {
            at->second.needed = now();
        } else {
            missing.push_back(name);
        }
    }
    return missing;
}

/// The names that `find_again` is looking for.
struct name_searches {
    std::mutex mutex;  // guards `names`
    std::set<std::string> names;
};

/// Whose holder has changed. A search may last for many rounds of the maintenance, so each name has one at a time.
inline task<void> find_again(std::shared_ptr<named_handle> handle) {
    const std::shared_ptr<name_searches> searches = calls_of(co_await get_context()).services().get<name_searches>();
    {
        const std::lock_guard lock(searches->mutex);
        if (!searches->names.insert(handle->name()).second) co_return;
    }
    try {
        co_await named_handle::find_holder(handle, never);
    } catch (const std::exception&) {
        // It has ended.
    } catch (const stopped&) {}
    const std::lock_guard lock(searches->mutex);
    searches->names.erase(handle->name());
}

COVEY_INLINE void names::tell_needs(call_service& calls) {
    constexpr std::size_t searches_most = 100;
    std::map<peer_id, std::vector<std::string>> needs;
    std::vector<std::shared_ptr<named_handle>> lost;
    {
        const std::lock_guard lock(m_mutex);
        if (!std::exchange(m_has_needs, false)) return;
        for (const auto& [name, known] : m_handles) {
            if (!is_made_up(name)) continue;
            const std::shared_ptr<name_route> route = known.lock();
            if (route == nullptr) continue;
            std::shared_ptr<named_handle> handle = named_handle::share(route, 0);
            m_has_needs = true;
            if (const peer_id holder = handle->holder()) {
                needs[holder].push_back(name);
            } else if (lost.size() < searches_most) {
                lost.push_back(std::move(handle));
            }
        }
    }
    for (std::shared_ptr<named_handle>& each : lost) calls.services().spawn_control(find_again(std::move(each)));
    for (auto& [who, all] : needs) {
        if (who == m_here) {
            need(all);
        } else {
            calls.services().spawn_control(need_at(shared_from_this(), who, std::move(all)));
        }
    }
}

COVEY_INLINE task<void> names::need_at(std::shared_ptr<names> self, peer_id holder, std::vector<std::string> all) {
    try {
        all = co_await remote(on(holder, {.deadline = std::chrono::seconds(5)}), control_fn<need_names>(), all);
    } catch (const std::exception&) {
        // All of them have to be looked for, then.
    } catch (const stopped&) {
        co_return;
    }
    for (const std::string& name : all) self->handle_of(name)->forget_holder(holder);
}

/// At a peer that has held these.
inline task<std::vector<std::uint32_t>> miss_names(std::vector<std::string> all) {
    const std::shared_ptr<names> here = names::of(calls_of(co_await get_context()));
    std::vector<std::uint32_t> missed;
    for (std::uint32_t i = 0; i < all.size(); ++i) {
        if (here->find_here(all[i]) == nullptr) missed.push_back(i);
    }
    co_return missed;
}

COVEY_INLINE task<void> names::ask_holder(std::shared_ptr<names> self, peer_id holder, std::vector<name_stamp> all) {
    std::vector<std::string> each;
    for (const name_stamp& s : all) each.push_back(s.name);
    std::vector<std::uint32_t> missed;
    try {
        missed = co_await remote(on(holder, {.deadline = std::chrono::seconds(5)}), control_fn<miss_names>(), each);
    } catch (const std::exception&) {
        // Whether he is gone the membership says.
    } catch (const stopped&) {}
    const std::lock_guard lock(self->m_mutex);
    if (self->m_calls == nullptr) co_return;
    for (const std::uint32_t i : missed) {
        if (i < all.size()) self->m_keeper.leave(all[i], self->now());
    }
}

COVEY_INLINE task<void> names::confirm_at(std::shared_ptr<names> self, peer_id keeper, std::vector<name_stamp> all) {
    call_service& calls = calls_of(co_await get_context());
    std::vector<std::pair<std::uint32_t, name_answer>> wrong;
    try {
        wrong = co_await remote(on(keeper, {.deadline = std::chrono::seconds(5)}), control_fn<confirm_names>(), all);
    } catch (const std::exception&) {
        // The next time, perhaps.
    } catch (const stopped&) {}
    for (const auto& [i, said] : wrong) {
        if (i >= all.size()) continue;
        const std::shared_ptr<named_actor> here = self->find_here(all[i].name);
        if (here != nullptr) here->hear(calls, keeper, all[i], said);
    }
}

COVEY_INLINE bool names::drop(const std::shared_ptr<named_actor>& over, bool is_altogether) {
    const std::shared_ptr<const name_record> last = over->record();
    const std::lock_guard lock(m_mutex);
    const auto at = m_hosted.find(last->name);
    if (at == m_hosted.end() || at->second.actor != over) return false;
    m_hosted.erase(at);
    if (m_hosted.empty()) m_are_members_new = true;  // the next maintenance may be the last, and must update m_report
    if (is_altogether) {
        m_keeper.end(last->name, last->held, last->why, now());
    } else {
        m_keeper.forget(last->name, last->held);
        // The other keepers may lack its last versions.
        if (last->main == m_here && last->vacant != name_record::vacancy::none && m_calls != nullptr) m_keeper.learn(*last, now());
    }
    m_log.add({is_altogether ? name_event::what::ended : name_event::what::lost, last->name, last->why});
    return true;
}

COVEY_INLINE stream<name_event> names::follow(std::shared_ptr<names> self, std::uint64_t place) {
    for (bool is_over = false; !is_over;) {
        const std::uint64_t seen = self->m_log.count();
        while (std::optional<name_event> next = self->m_log.read(place, is_over)) co_yield std::move(*next);
        if (is_over) break;
        if (!co_await unless_stopped(self->m_log.more_than(seen))) co_yield stopped{};
    }
}

/// The name is somebody else's.
COVEY_INLINE task<void> names::end_lost(std::shared_ptr<names> self, std::shared_ptr<named_actor> lost) {
    if (lost->is_stopped()) {
        co_await give_up(self, lost);  // completes a stop whose caller may have been cancelled
        co_return;
    }
    try {
        co_await redirect_handles(lost);
        if (!self->drop(lost, false)) co_return;
        co_await lost->end(lost->record()->why);
    } catch (const std::exception&) {
        // It has ended all the same.
    } catch (const stopped&) {}
}

}  // namespace covey::detail
