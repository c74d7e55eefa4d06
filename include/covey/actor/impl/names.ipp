#pragma once

#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/named_handle.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/call/detail/pending_join.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/on_every.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/threw.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/mesh/companion_label.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <chrono>
#include <string_view>
#include <utility>

namespace covey::detail {

// ---- what other peers call

COVEY_INLINE task<name_answer> put_name(name_record r) { co_return names::of(calls_of(co_await get_context()))->put(std::move(r)); }
COVEY_INLINE task<claim_answer> claim_name(std::string name, tenure wanted, tenure after) {
    co_return names::of(calls_of(co_await get_context()))->claim(name, wanted, after);
}
COVEY_INLINE task<void> withdraw_name(std::string name, tenure wanted) {
    names::of(calls_of(co_await get_context()))->withdraw(name, wanted);
}
COVEY_INLINE task<name_answer> find_name(std::string name) { co_return names::of(calls_of(co_await get_context()))->find(name); }
COVEY_INLINE task<void> end_name(std::string name, tenure held, std::string why) {
    names::of(calls_of(co_await get_context()))->has_ended(name, held, std::move(why));
}
COVEY_INLINE task<std::vector<std::pair<std::uint32_t, name_answer>>> confirm_names(std::vector<name_stamp> all) {
    co_return names::of(calls_of(co_await get_context()))->confirm(all);
}
COVEY_INLINE task<void> hold_name(context& ctx, std::string name, actor_plan plan) {
    co_await names::hold(names::of(calls_of(co_await get_context())), std::move(name), std::move(plan), ctx.place());
}
COVEY_INLINE task<void> take_over_name(context& ctx, name_record last, std::uint64_t term) {
    names::begin_take_over(names::of(calls_of(co_await get_context())), {std::move(last), term}, ctx.place());
}
COVEY_INLINE task<bool> end_held(std::string name, std::uint64_t id) {
    const std::shared_ptr<names> all = names::of(calls_of(co_await get_context()));
    const std::shared_ptr<named_actor> here = all->find_here(name);
    if (here == nullptr) co_return false;
    if (!here->record()->identity.answers_to(id)) co_return true;
    co_await ends_within(here->wait_for_instance(), std::chrono::seconds(2));  // so that a concurrent spawn does not fail
    if (!co_await here->confirm(false) && !here->is_over())
        throw refusal(errc::unreachable, concat({"the actor \"", name, "\" cannot be stopped while it is cut off from the main peer"}));
    co_await here->end("it was stopped");
    if (!here->is_stopped()) co_return false;
    all->drop(here, true);
    co_return true;
}
COVEY_INLINE task<std::optional<std::uint64_t>> first_open_call(std::string name, delivery_number call) {
    const std::shared_ptr<names> all = names::of(calls_of(co_await get_context()));
    if (all->sender() != call.sender) co_return call.first_open;
    const std::shared_ptr<named_handle> to = all->handle_of(name);
    if (to->order().is_blocked_before(call.number)) co_return std::nullopt;
    co_return to->number_of(call.number).first_open;
}
COVEY_INLINE task<std::vector<std::string>> need_names(std::vector<std::string> all) {
    co_return names::of(calls_of(co_await get_context()))->need(all);
}

// ---- the peer's own

COVEY_INLINE names::names(call_service& calls)
    : m_calls(&calls),
      m_here(calls.self()),
      m_sender(calls.env().random()),
      m_job(calls.services().get<job_membership>()),
      m_maintenance(calls.services().add_maintenance([this, &calls] { maintain(calls); })) {}

COVEY_INLINE const std::shared_ptr<names>& names::of(call_service& calls) { return calls.services().get<names>(); }

COVEY_INLINE void names::on_close() noexcept {
    std::unordered_map<std::string, hosted> last;
    name_keeper records;  // they refer to objects
    {
        const std::lock_guard lock(m_mutex);
        m_calls = nullptr;
        last.swap(m_hosted);
        std::swap(records, m_keeper);
    }
    m_log.close();
    m_report.clear();
    if (m_actors != nullptr) m_actors->on_close();  // nothing runs any more, on_stop neither
}

COVEY_INLINE void names::check_open() const {
    if (m_calls == nullptr || m_calls->is_closed()) throw error(errc::shut_down, "this peer has left the mesh");
}

COVEY_INLINE bool names::is_open() const {
    const std::lock_guard lock(m_mutex);
    return m_calls != nullptr && !m_calls->is_closed();
}

COVEY_INLINE bool names::run(task<void> t) {
    const std::lock_guard lock(m_mutex);
    if (m_calls == nullptr) return false;
    const service_host::shutdown_guard busy(m_calls->services());
    if (busy) m_calls->run_detached(std::move(t), actor_context(*m_calls));
    return static_cast<bool>(busy);
}

COVEY_INLINE bool names::begin_tell() {
    const std::lock_guard lock(m_mutex);
    if (m_calls == nullptr) return false;
    ++m_calls->records().unanswered_tells;
    return m_calls->records().count_if_early();
}

COVEY_INLINE void names::see_members(call_service& calls) {
    // The membership has a lock of its own.
    const std::shared_ptr<const mesh::view> view = calls.members();
    peer_id main = m_job->main();
    if (view->number == m_view.load(std::memory_order_relaxed) && main.value == m_seen_main.load(std::memory_order_relaxed)) return;
    std::vector<peer_id> all = calls.in_reach();
    std::sort(all.begin(), all.end());
    const bool sees_main = std::ranges::binary_search(all, main);
    if (main && !sees_main && !m_job->is_missing(main)) return;  // whether it has left or is cut off is about to be known
    std::vector<peer_id> may_keep = calls.for_everything();
    for (const member& m : view->members) {
        if (m.role() == member_role::main && call_service::is_in_reach(m, {})) may_keep.push_back(m.id());  // also an isolated one
    }
    std::sort(may_keep.begin(), may_keep.end());
    may_keep.erase(std::unique(may_keep.begin(), may_keep.end()), may_keep.end());
    std::vector<located_peer> candidates = locate_peers(*view, may_keep);
    const std::uint64_t own_host = locate_peers(*view, {&m_here, 1}).front().host;
    const std::shared_ptr<leaving_peers> leaving = calls.services().get<leaving_peers>();
    const auto unknown = std::count_if(view->members.begin(), view->members.end(), [](const member& m) { return !m.is_described(); });
    const std::size_t lost = view->members_at_most - view->members.size();
    std::size_t missed = lost + static_cast<std::size_t>(unknown);
    // Among the lost ones are no companions and none that are there for GPUs only, so they do not count on this side either.
    const auto seen = std::count_if(view->members.begin(), view->members.end(), [](const member& m) {
        return (m.threads() != 0 || m.role() == member_role::main) && !m.label(companion_label);
    });
    const bool sees_half = static_cast<std::size_t>(seen) >= lost;
    const std::lock_guard lock(m_mutex);
    if (view->number < m_view.load(std::memory_order_relaxed)) return;
    m_view.store(view->number, std::memory_order_relaxed);
    m_seen_main.store(main.value, std::memory_order_relaxed);
    const epoch_t epoch = view->members.front().epoch();
    if (std::exchange(m_epoch, epoch) < epoch && !m_members.empty()) m_unsure_until = after(now(), unsure_for);
    if (m_unsure_until > now()) missed = std::max(missed, m_missed);
    std::vector<located_peer> staying = candidates;
    leaving->remove_from(staying);
    if (sees_main && std::ranges::find(staying, main, &located_peer::id) == staying.end()) main = {};
    if (!staying.empty()) candidates = std::move(staying);
    m_keeper.see(all, candidates, now());
    m_host = own_host;
    m_has_suspects = std::ranges::any_of(view->members, [](const member& m) { return m.state() == member_state::suspect; });
    if (!std::ranges::includes(m_may_keep, may_keep)) m_last_join = now();
    if (!std::ranges::includes(may_keep, m_may_keep) || (lost != 0 && m_may_keep.empty())) m_last_loss = now();
    m_keeper.set_majority(may_keep.size() > missed && (sees_main || !main));
    m_keeper.set_main(main == m_here ? main : peer_id{});
    if (std::exchange(m_main, main) != main) m_are_members_new = true;
    // Whoever has come may have what an actor waits for.
    const auto is_new = [this](peer_id who) { return !std::binary_search(m_members.begin(), m_members.end(), who); };
    if (std::any_of(all.begin(), all.end(), is_new)) std::erase_if(m_placing, [](const auto& each) { return each.second != never; });
    if (all == m_members && candidates == m_candidates && may_keep == m_may_keep && sees_half == m_sees_half && missed == m_missed) return;
    m_members = std::move(all);
    m_may_keep = std::move(may_keep);
    m_candidates = std::move(candidates);
    m_sees_half = sees_half;
    m_missed = missed;
    m_are_members_new = true;
}

COVEY_INLINE std::vector<located_peer> names::others_keeping(const std::string& name) const {
    std::vector<located_peer> all = keepers_with_main(name, m_candidates, m_main);
    std::erase_if(all, [this](const located_peer& each) { return each.id == m_here; });
    return all;
}

COVEY_INLINE keeper_choice names::choose_keepers(const name_record& r) const {
    const bool may_run = r.plan.may_run(m_members.size(), m_sees_half) && !(is_cut_off() && r.plan.may_be_replaced());
    return {others_keeping(r.name), m_host, awaited_peers(), may_run, m_main};
}

/// Given by the library, to actors for which somebody only wants restarts or replicas.
inline bool is_made_up(std::string_view name) noexcept { return name.starts_with('~'); }

COVEY_INLINE std::shared_ptr<named_handle> names::handle_of(const std::string& name, peer_id holder, std::uint64_t id) {
    const std::lock_guard lock(m_mutex);
    std::weak_ptr<name_route>& known = m_handles[name];
    if (const std::shared_ptr<name_route> route = known.lock()) {
        std::shared_ptr<named_handle> handle = named_handle::share(route, id);
        if (holder) handle->set_holder(holder);
        return handle;
    }
    const auto route = std::make_shared<name_route>(shared_from_this(), name, holder);
    std::shared_ptr<named_handle> handle = named_handle::share(route, id);
    known = route;
    if (is_made_up(name)) m_has_needs = true;
    look_later();
    if (m_handles.size() >= 2 * m_handles_alive) {
        std::erase_if(m_handles, [](const auto& each) { return each.second.expired(); });
        m_handles_alive = std::max<std::size_t>(m_handles.size(), 64);
    }
    return handle;
}

COVEY_INLINE std::shared_ptr<named_actor> names::find_here(const std::string& name) const {
    const std::lock_guard lock(m_mutex);
    const auto at = m_hosted.find(name);
    return at != m_hosted.end() ? at->second.actor : nullptr;
}

COVEY_INLINE std::vector<std::shared_ptr<named_actor>> names::all_here() const {
    std::vector<std::shared_ptr<named_actor>> all;
    const std::lock_guard lock(m_mutex);
    for (const auto& [name, each] : m_hosted) all.push_back(each.actor);
    return all;
}

// ---- as a keeper

/// Returns the answer to a holder whose name an actor of this peer has under a later tenure. The keeper here does not know that for
/// long, because a holder does not confirm its names to itself.
inline std::optional<name_answer> find_later_holder(const names& all, const std::string& name, const tenure& held) {
    const std::shared_ptr<named_actor> here = all.find_here(name);
    if (here == nullptr || here->is_over()) return std::nullopt;
    const std::shared_ptr<const name_record> own = here->record();
    const bool has_last_word = own->main == all.self() && own->plan.voters.empty() && held.holder != all.self();
    if (own->held <= held && !has_last_word) return std::nullopt;
    return name_answer{name_answer::state::held, own->held, true, {}, own->identity};
}

COVEY_INLINE name_answer names::put(name_record r) {
    see_members(*m_calls);
    if (std::optional<name_answer> later = find_later_holder(*this, r.name, r.held)) return std::move(*later);
    const std::lock_guard lock(m_mutex);
    name_answer said = m_keeper.put(std::move(r), now());
    said.is_leaving = m_calls->records().leaves;
    look_later();
    return said;
}

COVEY_INLINE claim_answer names::claim(const std::string& name, const tenure& wanted, const tenure& after) {
    see_members(*m_calls);
    const std::shared_ptr<named_actor> here = find_here(name);
    if (here != nullptr && !here->is_over()) return {false, {name_answer::state::held, here->record()->held, true, {}}, {}};
    const std::lock_guard lock(m_mutex);
    claim_answer said = m_keeper.claim(name, wanted, after, now());
    look_later();
    return said;
}

COVEY_INLINE void names::withdraw(const std::string& name, const tenure& wanted) {
    const std::lock_guard lock(m_mutex);
    m_keeper.withdraw(name, wanted);
}

COVEY_INLINE name_answer names::find(const std::string& name) const {
    const std::shared_ptr<named_actor> here = find_here(name);
    if (here != nullptr && !here->is_over()) {
        const std::shared_ptr<const name_record> own = here->record();
        return {name_answer::state::held, own->held, true, {}, own->identity};
    }
    const std::lock_guard lock(m_mutex);
    return m_keeper.find(name, now());
}

COVEY_INLINE void names::has_ended(const std::string& name, const tenure& held, std::string why) {
    const std::lock_guard lock(m_mutex);
    m_keeper.end(name, held, std::move(why), now());
    look_later();
}

COVEY_INLINE std::vector<std::pair<std::uint32_t, name_answer>> names::confirm(const std::vector<name_stamp>& all) {
    std::vector<std::pair<std::uint32_t, name_answer>> wrong;
    for (std::size_t i = 0; i < all.size(); ++i) {
        std::optional<name_answer> later = find_later_holder(*this, all[i].name, all[i].held);
        const std::lock_guard lock(m_mutex);
        name_answer known = later ? std::move(*later) : m_keeper.confirm(all[i], now());
        if (known.is == name_answer::state::held && known.held == all[i].held) continue;
        wrong.emplace_back(static_cast<std::uint32_t>(i), std::move(known));
    }
    return wrong;
}

// ---- who has a name

inline task<name_answer> ask_keeper(peer_id who, std::string name) {
    try {
        co_return co_await remote(on(who, {.deadline = std::chrono::seconds(1)}), control_fn<find_name>(), name);
    } catch (const std::exception&) {
        co_return name_answer{name_answer::state::unknown, {}, false, {}};
    }
}

inline task<std::vector<name_answer>> ask_keepers(std::vector<peer_id> keepers, std::string name) {
    std::vector<task<name_answer>> asked;
    for (const peer_id who : keepers) asked.push_back(ask_keeper(who, name));
    co_return co_await when_all(std::move(asked));
}

COVEY_INLINE task<name_answer> names::locate(std::shared_ptr<names> self, std::string name) {
    co_await pending_join::wait();
    self->see_members(calls_of(co_await get_context()));
    std::vector<peer_id> keepers;
    peer_id main;
    {
        const std::lock_guard lock(self->m_mutex);
        self->check_open();
        keepers = ids_of(self->others_keeping(name));
        main = self->m_main;
    }
    name_answer best = self->find(name);
    if (best.is == name_answer::state::held && best.held.holder == self->m_here) {
        const std::shared_ptr<named_actor> here = self->find_here(name);
        if (here != nullptr && !here->is_over()) co_return best;
    }
    const auto keep_newest = [&best](const name_answer& each) {
        // Of two that speak of the same time the one that knows its end.
        if (each.held > best.held || (each.held == best.held && each.is > best.is)) best = each;
    };
    if (main == self->m_here && best.is > name_answer::state::wanted) co_return best;
    const std::vector<name_answer> said = co_await ask_keepers(keepers, name);
    if (!keepers.empty() && keepers.back() == main && said.back().is > name_answer::state::wanted) co_return said.back();
    bool is_settled = best.is_settled;
    for (const name_answer& each : said) {
        is_settled = is_settled && each.is_settled;
        keep_newest(each);
    }
    if (best.is <= name_answer::state::wanted) {
        const std::vector<name_answer> earlier = co_await ask_keepers(self->former_keepers(name), name);
        const name_answer claimed = std::exchange(best, {});
        for (const name_answer& each : earlier) {
            if (each.is > name_answer::state::wanted) keep_newest(each);
        }
        if (best.is == name_answer::state::unknown || (best.has_ended() && claimed.is == name_answer::state::wanted)) best = claimed;
    }
    best.is_settled = is_settled;
    co_return best;
}

/// Asks a keeper whether this peer may hold the name. An error: it cannot be asked. If its directory is full, adds its error to `full`.
inline task<claim_answer> ask_to_hold(std::shared_ptr<names> self, peer_id keeper, std::string name, tenure wanted, tenure after,
                                      std::vector<std::string>* full = nullptr, duration limit = std::chrono::seconds(2)) {
    try {
        if (keeper == self->self()) co_return self->claim(name, wanted, after);
        co_return co_await remote(on(keeper, {.deadline = limit}), control_fn<claim_name>(), name, wanted, after);
    } catch (const std::exception& e) {
        const auto* const of_keeper = dynamic_cast<const remote_error*>(&e);
        // A class that derives from `error` arrives as `error`, and a claim throws no other.
        const bool is_full = of_keeper != nullptr ? threw<error>(*of_keeper) : dynamic_cast<const directory_full*>(&e) != nullptr;
        if (full != nullptr && is_full) full->emplace_back(e.what());
        co_return claim_answer{};
    }
}

[[noreturn]] inline void throw_name_taken(const std::string& name, peer_id holder) {
    throw refusal(errc::name_taken, concat({"the name \"", name, "\" is taken by an actor on peer ", to_string(holder)}), holder);
}

[[noreturn]] inline void throw_name_contended(const std::string& name) {
    throw refusal(errc::name_taken,
                  concat({"the name \"", name, "\" cannot be registered: it is contended, or its directory replicas do not answer"}));
}

COVEY_INLINE task<void> names::start_acquiring(std::shared_ptr<names> self, std::string name) {
    constexpr int max_attempts = 100;
    call_service& calls = calls_of(co_await get_context());
    for (int attempt = 1; attempt <= max_attempts; ++attempt) {
        std::shared_ptr<named_actor> previous;
        {
            const std::lock_guard lock(self->m_mutex);
            if (!self->m_acquiring.contains(name)) {
                const auto at = self->m_hosted.find(name);
                if (at == self->m_hosted.end()) {
                    self->m_acquiring.insert(name);
                    co_return;
                }
                previous = at->second.actor;
            }
        }
        if (previous != nullptr && previous->is_over()) {
            calls.run_detached(end_lost(self, previous), calls.root_context());
        } else {
            const name_answer known = co_await locate(self, name);
            if (known.is == name_answer::state::held) throw_name_taken(name, known.held.holder);
        }
        co_await schedule_after(retry_pause(std::min(attempt, 4), calls.env().random()));
    }
    throw_name_contended(name);
}

COVEY_INLINE task<tenure> names::claim_new(std::shared_ptr<names> self, std::string name) {
    constexpr int attempts_most = 20;
    call_service& calls = calls_of(co_await get_context());
    std::uint64_t term = 0;
    if (!self->former_keepers(name).empty()) {
        // New keepers would grant a name that they have not heard of yet.
        const name_answer known = co_await locate(self, name);
        if (known.is == name_answer::state::held || known.is == name_answer::state::vacant) throw_name_taken(name, known.held.holder);
        if (known.has_ended()) term = known.held.term;
    }
    // Keepers that do not answer are replaced once they are declared dead, which can take longer than those attempts.
    const time_point limit = after(calls.env().now(), named_handle::patience);
    bool are_keepers_silent = false;
    for (int attempt = 1; attempt <= attempts_most || (are_keepers_silent && calls.env().now() < limit); ++attempt) {
        const tenure wanted{++term, self->m_here};
        self->see_members(calls);
        std::vector<peer_id> keepers;
        peer_id main;
        {
            const std::lock_guard lock(self->m_mutex);
            keepers = ids_of(keepers_with_main(name, self->m_candidates, self->m_main));
            main = self->m_main;
        }
        // One after the other, and all in the same order: so of two who want it at the same time one gets it.
        std::vector<peer_id> granted;
        name_answer refused;
        std::vector<std::string> full;
        for (const peer_id who : keepers) {
            const claim_answer said = co_await ask_to_hold(self, who, name, wanted, tenure(), &full);
            if (said.is_granted) granted.push_back(who);
            refused = said.known;
            if (!said.is_granted && refused.is != name_answer::state::unknown) break;
            refused = {};
        }
        const bool has_enough = 2 * granted.size() > keepers.size() && (!main || std::ranges::count(granted, main) != 0);
        if (full.empty() && refused.is == name_answer::state::unknown && has_enough) co_return wanted;
        if (!granted.empty()) {
            co_await try_on_every(call_options{.deadline = std::chrono::seconds(1)}, granted, control_fn<withdraw_name>(), name, wanted);
        }
        if (refused.is == name_answer::state::held || refused.is == name_answer::state::vacant) {
            // This keeper may be the last to learn that the actor was stopped.
            const name_answer known = co_await locate(self, name);
            const bool is_outdated = known.held >= refused.held && (known.has_ended() || known.is == name_answer::state::wanted);
            if (!is_outdated) throw_name_taken(name, refused.held.holder);
        }
        if (!full.empty()) throw refusal(errc::overloaded, full.front());
        term = std::max(term, refused.held.term);
        are_keepers_silent = refused.is == name_answer::state::unknown;
        if (!refused.has_ended()) co_await schedule_after(retry_pause(std::min(attempt, 5), calls.env().random()));
    }
    throw_name_contended(name);
}

}  // namespace covey::detail
