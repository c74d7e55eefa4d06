// How an actor with a name begins at a peer, goes on at another, and ends.
#pragma once

#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/actor/impl/record_limit.hpp>
#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/pending_join.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/object/detail/arrival.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <optional>
#include <utility>

namespace covey::detail {

COVEY_INLINE task<held_place> find_place_for(const resource_request& request, peer_id target, peer_id but, duration limit) {
    call_service& calls = calls_of(co_await get_context());
    resource_request what = request;
    if (target) what.among.assign(1, target);
    if (but) what.among = what.needs.gpus != 0 ? calls.in_reach() : calls.for_everything();
    std::erase(what.among, but);
    const call_terms terms{.deadline = limit != duration::zero() ? after(calls.env().now(), limit) : never, .priority = priority::high};
    co_return co_await calls.call_scheduler().reserve(what, expose<hold_name>::entry, terms);
}

COVEY_INLINE task<void> names::activate(std::shared_ptr<names> self, std::string name) {
    call_service& calls = calls_of(co_await get_context());
    co_await calls.wait_for_member(nullptr);
    std::vector<located_peer> hosts;
    for (const peer_id each : calls.for_everything()) hosts.push_back({each});
    {
        const std::lock_guard lock(self->m_mutex);
        self->check_open();
    }
    peer_id where = keepers_of(name, std::move(hosts), 1).front().id;
    const crash_log& crashes = calls.records().crashes;
    if (crashes.find(where) || (crashes.is_isolated && where == self->m_here)) where = calls.choose({});
    const actor_plan plan = actor_maker::find_virtual(name);
    try {
        co_await remote(on(where), fn<hold_name>, name, plan);
    } catch (const error& e) {
        constexpr error_set is_elsewhere{errc::name_taken, errc::actor_lost, errc::shut_down};  // the caller looks for it again
        if (!is_elsewhere.contains(e.code()) && !call_options().retry_on.contains(e.code())) throw;
    }
}

COVEY_INLINE task<void> names::hold(std::shared_ptr<names> self, std::string name, actor_plan plan,
                                    std::shared_ptr<resource_place> resources) {
    co_await pending_join::wait();
    call_service& calls = calls_of(co_await get_context());
    self->see_members(calls);
    {
        const std::lock_guard lock(self->m_mutex);
        if (self->is_cut_off()) throw refusal(errc::actor_lost, "spawn_actor: this peer is cut off from the job's main peer; retry later");
        if (plan.on_split == split_policy::end && !plan.may_run(self->m_members.size(), self->m_sees_half))
            throw refusal(errc::actor_lost, "spawn_actor: this peer has no quorum; retry later, or use split_policy::pause to wait");
    }
    if (plan.restarts != 0) co_await replicate_local_objects(plan.objects, std::max<std::size_t>(plan.replicas, 1));
    // A tenure names only the peer, so keepers cannot tell two of its claims apart.
    co_await start_acquiring(self, name);
    const at_exit end_acquiring([&] {
        const std::lock_guard lock(self->m_mutex);
        self->m_acquiring.erase(name);
    });
    name_record about;
    about.held = {1, self->m_here};
    if (plan.has_given_name) about.held = co_await claim_new(self, name);
    about.name = name;
    about.version = 1;
    about.identity.id = plan.id;
    if (plan.has_given_name && plan.id == 0) about.identity = actor_identity::make(calls.self(), calls.env().random());
    about.plan = std::move(plan);
    co_await begin(self, std::move(about), true, std::move(resources));
}

/// Whoever wanted it does not wait any more.
COVEY_INLINE task<void> names::give_up(std::shared_ptr<names> self, std::shared_ptr<named_actor> actor) {
    try {
        co_await actor->end("it was abandoned before it started");
    } catch (const std::exception&) {
        // It has ended all the same.
    } catch (const stopped&) {}
    self->drop(actor, true);
}

/// Reports lost state unless this peer leaves soon. When a job ends, its peers leave together, and nobody misses that state.
inline task<void> report_if_staying(std::shared_ptr<named_actor> actor) {
    co_await schedule_after(std::chrono::seconds(2));
    call_service& calls = calls_of(co_await get_context());
    if (!calls.is_closed() && !calls.records().leaves) actor->report_loss(calls);
}

COVEY_INLINE task<void> names::begin(std::shared_ptr<names> self, name_record about, bool is_new, std::shared_ptr<resource_place> resources,
                                     std::string unreported_loss) {
    call_service& calls = calls_of(co_await get_context());
    const std::string name = about.name;
    ++about.starts;
    const std::shared_ptr<actors>& home = actors_of(calls);
    std::shared_ptr<named_actor> actor;
    keeper_choice chosen;
    {
        const std::lock_guard lock(self->m_mutex);
        self->check_open();
        self->m_actors = home;
        chosen = self->choose_keepers(about);
        about.main = chosen.main;
        actor = std::make_shared<named_actor>(about, std::move(resources), unreported_loss);
        const tenure held = about.held;
        about.state = {};
        about.objects.clear();
        const name_answer said = self->m_keeper.put(std::move(about), self->now());
        if (chosen.main == self->m_here && (said.is != name_answer::state::held || said.held != held))
            throw refusal(is_new ? errc::name_taken : errc::actor_lost,
                          concat({"another peer has taken the name \"", name, "\" meanwhile"}));
        self->m_hosted[name] = {actor, self->now(), self->now()};
        self->look_later();
    }
    if (!unreported_loss.empty()) calls.services().spawn_control(report_if_staying(actor));
    actor->set_keepers(calls, chosen);
    std::string why;
    std::exception_ptr failure;
    try {
        co_await actor->begin(home);
        {
            const std::lock_guard lock(self->m_mutex);
            const auto at = self->m_hosted.find(name);
            if (at != self->m_hosted.end() && at->second.actor == actor && self->m_calls != nullptr) {
                at->second.begins = false;
                at->second.needed = self->now();
            }
        }
        self->m_log.add({name_event::what::begun, name, {}});
        co_return;
    } catch (const std::exception& e) {
        why = e.what();
        failure = std::current_exception();
    } catch (const stopped&) {
        calls.run_detached(give_up(self, actor), calls.root_context());
        throw;
    } catch (...) {
        why = "an exception not derived from std::exception";
        failure = std::current_exception();
    }
    bool is_known = !chosen.keepers.empty();  // to somebody else
    if (is_new) {
        const std::shared_ptr<const name_record> last = actor->record();
        if (actor->is_over() && !actor->is_stopped() && last->vacant == name_record::vacancy::none && last->plan.has_given_name)
            failure = std::make_exception_ptr(refusal(errc::name_taken, concat({"the name \"", name, "\" is taken: ", last->why})));
        co_await actor->end(why);
    } else {
        const auto set_fails = [&](bool fails) {
            const std::lock_guard lock(self->m_mutex);
            const auto at = self->m_hosted.find(name);
            if (at != self->m_hosted.end() && at->second.actor == actor) at->second.fails = fails;
        };
        set_fails(true);
        bool is_told = false;
        try {
            is_told = co_await actor->fail(why);
        } catch (...) {
            set_fails(false);
            throw;
        }
        set_fails(false);
        is_known = is_known && is_told;
    }
    self->drop(actor, is_new);
    if (!is_new && !is_known) {
        const std::lock_guard lock(self->m_mutex);
        if (self->m_calls != nullptr) self->m_keeper.learn(*actor->record(), self->now());
    }
    std::rethrow_exception(failure);
}

COVEY_INLINE bool names::has_crashed(call_service& calls, const name_record& last) {
    const std::optional<crash_log::crash> known = calls.records().crashes.find(last.held.holder);
    return known && known->report.cause != crash_cause::killed;
}

COVEY_INLINE bool names::may_restart_here(call_service& calls, bool is_main, const name_record& last) {
    return !is_main || (!calls.records().crashes.is_isolated && !has_crashed(calls, last));
}

COVEY_INLINE void names::begin_take_over(const std::shared_ptr<names>& self, orphan found, std::shared_ptr<resource_place> resources) {
    const std::lock_guard lock(self->m_mutex);
    self->check_open();
    // If it has not ended here yet, or begins already, or this peer is about to leave, the keeper tries again.
    if (self->m_calls->records().leaves || self->m_job->has_ended()) return;
    if (self->m_hosted.contains(found.last.name) || !self->m_acquiring.insert(found.last.name).second) return;
    ++self->m_claims;
    self->m_calls->run_detached(take_over(self, std::move(found), std::move(resources)), self->m_calls->root_context());
}

COVEY_INLINE task<void> names::place_elsewhere(std::shared_ptr<names> self, orphan found) {
    call_service& calls = calls_of(co_await get_context());
    const name_record& last = found.last;
    resource_request request = last.plan.request;
    request.avoids_main = calls.records().crashes.is_isolated || has_crashed(calls, last);
    std::string why;
    try {
        const name_answer known = co_await locate(self, last.name);
        if (known.has_ended()) {
            self->has_ended(last.name, last.held, known.why);
        } else if (known.is == name_answer::state::held && known.held > last.held) {
            const std::lock_guard lock(self->m_mutex);
            self->m_keeper.forget(last.name, last.held);
        } else if (last.plan.request.empty()) {
            co_await calls.wait_for_member(&request);
            const peer_id worker = calls.choose({&last.held.holder, 1}, &request);
            co_await remote(on(worker, {.deadline = limit_for_record(std::chrono::seconds(10), last)}), fn<take_over_name>, last,
                            found.term);
        } else {
            // A holder that lives is about to leave, or could not begin it: others are better, but if there are none it may be he again.
            const peer_id but = last.vacant != name_record::vacancy::none ? last.held.holder : peer_id{};
            std::optional<held_place> place;
            try {
                place = co_await find_place_for(request, {}, but, but ? std::chrono::seconds(5) : std::chrono::seconds(30));
            } catch (const error& e) {
                if (!but || !error_set(errc::no_such_resources, errc::timed_out).contains(e.code())) throw;
            }
            if (!place) place = co_await find_place_for(request, {}, {}, std::chrono::seconds(30));
            call_options there = on(place->where, {.deadline = limit_for_record(std::chrono::seconds(10), last)});
            there.reservation = place->number.reservation;
            co_await remote(there, fn<take_over_name>, last, found.term);
        }
    } catch (const std::exception& e) {
        why = e.what();
    } catch (const stopped&) {}
    if (!why.empty())
        calls.env().log(log_level::warning, concat({"the actor \"", last.name, "\" is waiting for resources to restart: ", why}));
    const std::lock_guard lock(self->m_mutex);
    const duration pause = why.empty() && last.plan.request.empty() ? name_keeper::patience : place_again_after;
    if (self->m_calls != nullptr) self->m_placing[last.name] = after(self->now(), pause);
}

COVEY_INLINE task<std::optional<name_record>> names::claim_orphan(std::shared_ptr<names> self, name_record last, tenure wanted) {
    const std::string name = last.name;
    call_service& calls = calls_of(co_await get_context());
    std::vector<peer_id> keepers;
    peer_id main;
    {
        const std::lock_guard lock(self->m_mutex);
        if (self->is_cut_off()) co_return std::nullopt;
        main = self->m_main;
        keepers = ids_of(keepers_with_main(name, self->m_candidates, main));
        // Who has kept it until now may have something newer.
        for (const peer_id who : last.keepers) {
            const bool is_member = std::binary_search(self->m_members.begin(), self->m_members.end(), who);
            if (is_member && std::find(keepers.begin(), keepers.end(), who) == keepers.end()) keepers.push_back(who);
        }
        if (std::find(keepers.begin(), keepers.end(), self->m_here) == keepers.end()) keepers.push_back(self->m_here);
    }
    const duration limit = limit_for_record(std::chrono::seconds(2), last);
    claim_answer of_main;
    if (main) of_main = co_await ask_to_hold(self, main, name, wanted, last.held, nullptr, limit);
    // The main peer has every version that a reply has depended on, and no tenure that it has not granted.
    const bool is_certain = !of_main.newest.empty() && of_main.newest.front().main == main;
    if (is_certain) {
        last = std::move(of_main.newest.front());
        of_main.newest.clear();
        keepers.clear();
    } else if (main && !of_main.is_granted) {
        keepers.assign(1, self->m_here);  // the claim here raises the term of the next attempt
    } else {
        std::vector<peer_id> former = self->former_keepers(name);
        std::erase_if(former, [&keepers](peer_id who) { return std::ranges::find(keepers, who) != keepers.end(); });
        const std::vector<name_answer> recorded = co_await ask_keepers(former, name);
        for (std::size_t i = 0; i < recorded.size(); ++i) {
            if (recorded[i].is > name_answer::state::wanted && recorded[i].held >= last.held) keepers.push_back(former[i]);
        }
    }
    std::erase(keepers, main);
    std::vector<task<claim_answer>> asked;
    for (const peer_id who : keepers) asked.push_back(ask_to_hold(self, who, name, wanted, last.held, nullptr, limit));
    std::vector<claim_answer> said = co_await when_all(std::move(asked));
    if (main) {
        keepers.push_back(main);
        said.push_back(std::move(of_main));
    }
    bool is_granted = true;
    for (std::size_t i = 0; i < said.size(); ++i) {
        claim_answer& each = said[i];
        // The caller has missed that the holder it sees no longer has the actor.
        const bool is_behind = !each.is_granted && each.known.is == name_answer::state::held && each.known.held == last.held;
        if (is_behind && last.vacant != name_record::vacancy::none)
            static_cast<void>(co_await remote(on(keepers[i], {.deadline = limit_for_record(std::chrono::seconds(1), last)}),
                                              control_fn<put_name>(), last));
        is_granted = is_granted && each.is_granted;
        if (each.known.has_ended()) self->has_ended(name, last.held, each.known.why);
        if (each.known.is == name_answer::state::held && each.known.held > last.held) {
            const std::lock_guard lock(self->m_mutex);
            self->m_keeper.forget(name, last.held);
        }
        for (name_record& r : each.newest) {
            if (std::pair(r.held, r.version) > std::pair(last.held, last.version)) last = std::move(r);
        }
    }
    // Otherwise somebody sees its holder, or one who may know more does not answer yet: this peer is told to try again.
    if (!is_granted) co_return std::nullopt;
    if (!is_certain) last.main = {};
    const std::shared_ptr<const mesh::view> view = calls.members();
    const bool has_unasked_keeper = std::ranges::any_of(last.keepers, [&](peer_id who) {
        const member* const about = view->find(who);
        return about != nullptr && call_service::is_in_reach(*about, {}) && std::ranges::find(keepers, who) == keepers.end();
    });
    const bool is_main = view->members.front().role() == member_role::main;
    if ((is_certain || !has_unasked_keeper) && last.may_go_on() && may_restart_here(calls, is_main, last)) co_return last;
    // This peer missed a later record. Its keepers may know more, or its restart was the last one allowed or on a peer that crashed.
    const std::lock_guard lock(self->m_mutex);
    self->m_keeper.learn(std::move(last), calls.env().now());
    co_return std::nullopt;
}

COVEY_INLINE task<void> names::take_over(std::shared_ptr<names> self, orphan found, std::shared_ptr<resource_place> resources) {
    const std::string name = found.last.name;
    call_service& calls = calls_of(co_await get_context());
    self->see_members(calls);
    bool is_claiming = true;
    try {
        const tenure wanted{found.term, self->m_here};
        std::optional<name_record> granted = co_await claim_orphan(self, std::move(found.last), wanted);
        is_claiming = false;
        --self->m_claims;
        if (granted && !self->m_job->has_ended()) {
            name_record& last = *granted;
            const std::uint32_t kept_restarts = actor_maker::is_virtual(name) ? 1 : 0;  // see name_keeper::is_due
            if (last.vacant != name_record::vacancy::left && last.plan.restarts_left > kept_restarts) --last.plan.restarts_left;
            calls.env().log(log_level::info,
                            concat({"the actor \"", name, "\" restarts here: peer ", to_string(last.held.holder), " is gone"}));
            bool is_doubtful = false;
            std::string unreported_loss;
            // Any other state is that of an earlier passivation or move.
            const bool is_handed_over = !last.state.empty() && last.vacant != name_record::vacancy::none && last.why == departure_reason;
            if (last.plan.replicas == 0 && !is_handed_over && !actor_maker::find(last.plan.maker).traits.keeps_own_state) {
                std::string cause = concat({"peer ", to_string(last.held.holder), " is gone, and it has no replicas",
                                            last.state.empty() ? "" : "; it goes back to the state of its last passivation or move"});
                const std::shared_ptr<const mesh::view> current = calls.members();
                const bool has_main = std::ranges::any_of(current->members, [](const member& m) { return m.role() == member_role::main; });
                if (last.vacant == name_record::vacancy::left || !has_main) {
                    unreported_loss = std::move(cause);
                } else {
                    self->report_lost_state(calls, name, cause);
                }
            }
            if (last.plan.replicas != 0 && last.plan.voters.empty() && !last.main) {
                // The two instances may never meet, because one ends first, so neither would report the other's updates.
                const std::lock_guard lock(self->m_mutex);
                const bool was_cut_off = calls.env().now() < self->m_unsure_until;
                is_doubtful = was_cut_off || (calls.members()->is_split_suspected && last.vacant == name_record::vacancy::none);
            }
            if (is_doubtful) {
                self->m_has_lost_name = true;
                self->m_lost_states.add_line(calls.env(),
                                             concat({"the actor \"", name, "\" restarts from a copy that a partition may have ",
                                                     "left behind, so updates may be lost; `voters` prevent that"}));
            }
            last.held = wanted;
            last.version = 1;
            if (last.vacant == name_record::vacancy::none) last.why.clear();  // it may be that of an earlier move
            last.vacant = name_record::vacancy::none;
            co_await begin(self, std::move(last), false, std::move(resources), std::move(unreported_loss));
        }
    } catch (const std::exception& e) {
        const auto* const refused = dynamic_cast<const refusal*>(&e);
        const bool has_lost_race = refused != nullptr && refused->code() == errc::actor_lost;  // another keeper has restarted it
        calls.env().log(has_lost_race ? log_level::info : log_level::warning,
                        concat({"the actor \"", name, "\" could not restart here: ", e.what()}));
    } catch (...) {
        // This peer closes, or it threw no std::exception, which its record says.
    }
    if (is_claiming) --self->m_claims;
    const std::lock_guard lock(self->m_mutex);
    self->m_acquiring.erase(name);
}

// ---- its end

COVEY_INLINE task<void> names::end_absent(std::shared_ptr<names> self, std::string name, tenure held) {
    std::vector<peer_id> keepers;
    {
        const std::lock_guard lock(self->m_mutex);
        // A minority cannot know whether the actor has restarted on the other side.
        if (self->is_cut_off() || (held ? !self->m_sees_half && !self->m_main : self->m_missed == 0)) co_return;
        keepers = ids_of(self->others_keeping(name));
    }
    const std::string why = "it was stopped";
    self->has_ended(name, held, why);
    const call_options soon{.deadline = std::chrono::seconds(2), .retries = 3};
    if (!keepers.empty()) co_await try_on_every(soon, keepers, control_fn<end_name>(), name, held, why);
}

COVEY_INLINE task<void> names::end(std::shared_ptr<names> self, std::string name, std::uint64_t id) {
    constexpr int attempts_for_restart = 10;
    call_service& calls = calls_of(co_await get_context());
    for (int attempt = 1;; ++attempt) {
        const name_answer known = co_await locate(self, name);
        // A live holder decides that itself, because it knows its aliases first.
        if (known.is != name_answer::state::held && !known.identity.answers_to(id)) co_return;
        if (known.has_ended() || (known.is == name_answer::state::unknown && known.is_settled)) {
            if (known.is != name_answer::state::over) co_await end_absent(self, name, tenure());
            co_return;
        }
        if (known.is == name_answer::state::vacant && attempt >= attempts_for_restart) co_await end_absent(self, name, known.held);
        if (known.is == name_answer::state::held) {
            try {
                if (co_await remote(on(known.held.holder), fn<end_held>, name, id)) co_return;
            } catch (const error& e) {
                if (!call_options().retry_on.contains(e.code()) || attempt >= 20) throw;
            }
        }
        if (attempt >= 100)
            throw error(errc::unreachable,
                        concat({"the actor \"", name, "\" cannot be stopped: it is not running on any peer at the moment"}));
        co_await schedule_after(retry_pause(std::min(attempt, 5), calls.env().random()));
    }
}

/// Logs a failure, so that one actor keeps no other here.
inline task<void> hand_over_one(names* self, named_actor* actor) {
    call_service& calls = calls_of(co_await get_context());
    try {
        self->update_keepers(calls, *actor);  // the members may have changed since the last maintenance
        co_await actor->hand_over();
    } catch (const std::exception& e) {
        calls.env().log(log_level::warning, concat({"the actor \"", actor->record()->name, "\" was not handed off: ", e.what()}));
    }
}

inline task<void> hand_over_all(std::shared_ptr<names> self, std::vector<std::shared_ptr<named_actor>> all) {
    constexpr std::size_t at_once = 16;
    co_await for_indices(all.size(), at_once, [&](std::size_t i) { return hand_over_one(self.get(), all[i].get()); });
    // One keeper has each final state by now. The others get a moment too, because this peer's copy is about to go.
    co_await ends_within(wait_for_replicas_of(std::move(all)), std::chrono::seconds(2));
}

COVEY_INLINE task<void> names::hand_over(std::shared_ptr<names> self) {
    call_service& calls = calls_of(co_await get_context());
    self->note_leaving(calls, self->m_here);
    const std::vector<std::shared_ptr<named_actor>> all = self->all_here();
    co_await when_all(hand_over_all(self, all), hand_over_records(self));
    // The objects may have been handed off before other peers referred to those in the final states.
    const bool has_objects = std::any_of(all.begin(), all.end(), [](const auto& each) { return !each->record()->objects.empty(); });
    if (has_objects) co_await objects::of(calls)->on_drain();
}

}  // namespace covey::detail
