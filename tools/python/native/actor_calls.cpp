#include <python/native/actor_calls.hpp>
#include <python/native/instance.hpp>

#include <covey/actor/names.hpp>
#include <covey/actor/spawn_actor.hpp>

namespace pycovey {

using covey::errc;
using covey::task;

namespace {

task<covey::actor<instance>> actor_of(call_ptr creation) {
    const result_ptr ended = co_await created_by(std::move(creation));
    co_return std::get<covey::actor<instance>>(ended->data.handles.at(0));
}

/// For a call that has reached its place in an actor's order, and so can be dropped. Returns false if it is cancelled.
task<bool> wait_for_inputs(call* self, extension::flow_inputs* inputs, submission* what, std::size_t own_objects) {
    const bool stops = self->stops_on_cancel.exchange(true);
    if (!self->is_done()) set_inputs(what->what, what->needed, own_objects, co_await inputs->wait());
    self->stops_on_cancel = stops;
    co_return !self->is_done();
}

/// Waits for a method that the actor has begun.
task<outcome> collect_method(covey::actor<instance> to, submission* what, claim::clock::time_point sent_at) {
    covey::call_options options = what->options;
    for (std::uint32_t repeats = 0;;) {
        options.deadline = time_left(what->options.deadline, sent_at);
        outcome answer = co_await to.call_with<&instance::collect>(options, what->what.origin, what->what.id);
        if (answer.is == status::pending) continue;
        if (answer.is != status::crashed) co_return answer;
        if (repeats++ >= what->what.how.retries)
            co_return failure_of(errc::peer_lost, "the actor has restarted during " + what->what.how.title + ", which is not repeated");
        ++what->what.attempt;
        answer = co_await to.call_with<&instance::begin>(options, what->what, what->needed);
        if (answer.is == status::lost) co_return answer;
    }
}

/// Returns the peers that may have an actor, the likeliest first. One that can restart may have moved.
task<std::vector<covey::peer_id>> hosts_of(covey::actor<instance> which) {
    std::vector<covey::peer_id> hosts;
    const covey::call_service* const calls = co_await own_calls();
    if (!which.name().empty()) hosts = calls->in_reach();
    std::erase(hosts, which.where());
    if (which.where()) hosts.insert(hosts.begin(), which.where());
    co_return hosts;
}

task<bool> kill_on(covey::peer_id host, std::string identity) {
    try {
        co_return co_await covey::remote(covey::on(host), covey::control_fn<kill_resident>(), identity);
    } catch (const covey::error&) {
        co_return false;  // that host has gone
    }
}

/// In a handler, for an error of a wait for an actor. The runtime describes a cycle by its C++ methods, and with a remedy for C++.
[[noreturn]] void rethrow_from_actor(const covey::error& e) {
    if (e.code() != errc::deadlock_suspected) throw;
    throw covey::error(errc::deadlock_suspected,
                       "actors wait for each other in a cycle, and each runs one method at a time; "
                       "do not wait for one of the calls, or give the class async methods or max_concurrency",
                       e.peer());
}

}  // namespace

task<covey::actor<instance>> position::reach(bool after_begin) {
    if (const call_ptr before = std::move(m_before)) {
        co_await before->placed.wait();
        if (after_begin) co_await before->begun.wait();
    }
    co_return co_await actor_of(m_creation);
}

task<result_ptr> created_by(call_ptr creation) {
    result_ptr ended = co_await creation->ended();
    if (ended->is != status::returned) throw failed_input{std::move(ended)};
    co_return ended;
}

task<void> prepare_constructor(submission* what) {
    what->what.inputs = co_await copy_outputs(std::exchange(what->inputs, {}));
    what->what.start = {};  // it counts as waiting until its constructor starts
}

task<void> wait_for_calls(weak_calls earlier) {
    for (const std::weak_ptr<call>& each : earlier.all()) {
        if (const call_ptr alive = each.lock()) co_await alive->ended();
    }
}

task<covey::actor<instance>> spawn_in_slot(const covey::call_options& slot, order what, actor_plan plan) {
    covey::call_options options = covey::on(slot.target);
    options.reservation = slot.reservation;
    return covey::remote(options, covey::fn<extension::make_actor_there<instance, order, actor_plan>>, covey::actor_options().mailbox,
                         std::move(what), std::move(plan));
}

task<void> end_lost_actor(covey::actor<instance> lost) {
    try {
        co_await lost.stop();
    } catch (const covey::error&) {
        // Its host has gone too.
    }
}

task<outcome> deliver_method(call* self, covey::actor<instance> to, submission* what, bool is_concurrent, position* place) {
    const claim::clock::time_point sent_at = claim::clock::now();
    task<outcome> calling = is_concurrent ? to.call_with<&instance::begin>(what->options, what->what, what->needed)
                                          : to.call_with<&instance::call_method>(what->options, what->what, what->needed);
    extension::submit_if_ordered(calling);
    // It is sent again if an input turns out to be lost.
    const auto may_be_lost = [what](const payload_ptr& each) {
        return body_of(*each) != nullptr && body_of(*each)->owner() != what->what.origin;
    };
    if (place != nullptr && std::ranges::none_of(what->what.inputs, may_be_lost)) place->pass();
    outcome answer;
    try {
        answer = co_await std::move(calling);
    } catch (const covey::error& e) {
        rethrow_from_actor(e);
    }
    if (answer.is == status::lost) co_return answer;
    if (place != nullptr) place->pass();
    if (!is_concurrent) co_return answer;
    self->begun.set();
    co_return co_await collect_method(std::move(to), what, sent_at);
}

task<result> send_method(call* self, position place, submission what, bool is_concurrent) {
    const bool is_behind_others = !is_concurrent && place.is_behind_others();
    const covey::actor<instance> to = co_await place.reach(false);
    if (what.what.how.retries == 0) what.options.retry_on = {errc::unreachable, errc::unknown_peer, errc::overloaded};
    const covey::peer_id host = to.where();
    const std::size_t own_objects = what.needed.size();
    outcome answer;
    for (extension::flow_inputs inputs(what.inputs);;) {
        bool is_wanted = true;
        if (!what.inputs.empty()) is_wanted = co_await wait_for_inputs(self, &inputs, &what, own_objects);
        if (!is_wanted) co_return with_status(status::cancelled);
        try {
            answer = co_await deliver_method(self, to, &what, is_concurrent, &place);
        } catch (const covey::error& e) {
            rethrow_with_remark(e, is_behind_others ? "it spent time waiting behind earlier calls of the actor" : "");
        }
        if (answer.is != status::lost) break;
        inputs.recompute(answer.lost, co_await covey::get_context());
    }
    if (!what.inputs.empty()) co_await note_read(what.inputs);
    if (answer.is == status::failed && answer.code == errc::actor_lost) co_await end_lost_actor(to);
    if (host && answer.by && answer.by != host && what.what.how.retries != 0) {
        co_await send_warning(what.what.printer, "an actor has restarted on another host, without its state; " + what.what.how.title +
                                                     " may have run twice, which retries=0 would forbid");
    }
    if (is_stored(answer)) co_await keep_here(&answer);  // a method does not run again
    co_return result(std::move(answer));
}

task<result> send_stop(position place, weak_calls concurrent) {
    const covey::actor<instance> to = co_await place.reach(true);
    co_await wait_for_calls(std::move(concurrent));
    try {
        co_await to.stop();
    } catch (const covey::error& e) {
        rethrow_from_actor(e);
    }
    co_return result();
}

task<result> send_kill(call_ptr creation, std::string identity) {
    const result_ptr created = co_await creation->ended();
    if (created->is != status::returned) co_return result();
    const auto to = std::get<covey::actor<instance>>(created->data.handles.at(0));
    const auto hosts = co_await hosts_of(to);
    for (const covey::peer_id each : hosts) {
        if (co_await kill_on(each, identity)) break;
    }
    co_await end_lost_actor(to);
    co_return result();
}

task<result> send_kill_everywhere(std::string identity) {
    const auto hosts = worker_peers(*co_await own_calls());
    for (const covey::peer_id each : hosts) co_await kill_on(each, identity);
    co_return result();
}

task<result> send_interrupt(call_ptr what, covey::peer_id origin) {
    covey::peer_id host = what->runs_at;
    if (call_ptr creation = what->actor.lock()) {
        host = (co_await actor_of(std::move(creation))).where();
    }
    if (host) co_await covey::remote(covey::on(host), covey::control_fn<interrupt_method>(), origin, what->id);
    co_return result();
}

task<result> send_spawn(call* self, std::shared_ptr<mailbox> news, submission what, covey::actor_options options, actor_plan plan) {
    co_await prepare_constructor(&what);
    plan.reports_start = !what.needs.empty();
    if (plan.reports_start) news->add_waiting(what.needs, self->shared_from_this());
    covey::call_service& calls = *co_await own_calls();
    for (foreign::candidates peers(what.options);;) {
        try {
            task<covey::actor<instance>> spawning = what.options.reservation != 0 ? spawn_in_slot(what.options, what.what, plan)
                                                                                  : covey::spawn_actor<instance>(options, what.what, plan);
            co_return with_handle(co_await std::move(spawning));
        } catch (const pickled_exception& e) {
            if (!e.refused_by) throw;
            if (!peers.exclude(calls, e.refused_by, covey::as_remote_error(e) != nullptr ? covey::as_remote_error(e)->message() : e.what()))
                throw_refused(peers);
        } catch (const covey::error& e) {
            if (e.code() != errc::no_such_resources || !options.target) throw;
            if (!peers.exclude(calls, options.target, "it lacks the resources", false)) throw_refused(peers);
        } catch (const covey::stopped&) {
            co_return result(failure_of(errc::actor_lost, "the actor was ended before its constructor had returned"));
        }
        options.target = peers.options().any_of.front();
    }
}

task<result> send_find(std::string name) {
    std::optional<covey::actor<instance>> found = co_await covey::find<instance>(name);
    if (!found) co_return with_status(status::ended);
    result made = with_handle(*found);
    for (int round = 0; round < 2; ++round) {
        const auto hosts = co_await hosts_of(*found);
        for (const covey::peer_id each : hosts) {
            try {
                made.data.bytes = co_await covey::remote(covey::on(each), covey::control_fn<describe_resident>(), name);
            } catch (const covey::error&) {
                // That host has gone.
            }
            if (!made.data.bytes.empty()) co_return made;
        }
        try {
            co_await found->call<&instance::collect>(covey::peer_id(), 0);  // which waits until it is constructed
        } catch (const covey::error& e) {
            if (e.code() != errc::actor_lost) throw;
            break;
        }
    }
    co_return with_status(status::ended);
}

task<result> read_items(request_guard requests, std::optional<position> place, submission what, bool is_concurrent) {
    covey::actor<instance> to;
    if (place) to = co_await place->reach(true);
    const covey::task_context& here = co_await covey::get_context();
    const std::size_t own_objects = what.needed.size();
    std::optional<extension::flow_inputs> inputs(what.inputs);
    covey::call_service& calls = *co_await own_calls();
    covey::stream<outcome> items;
    std::optional<outcome> item;
    for (foreign::candidates peers(what.options);;) {
        co_await wait_for_inputs(requests->opening.get(), &*inputs, &what, own_objects);
        // That method is const for the runtime, but not for the user.
        if (to && is_concurrent && extension::is_guarded(here)) co_await extension::permit_effect();
        if (to && is_concurrent) items = to.call_with<&instance::generate_concurrently>(what.options, what.what, what.needed);
        if (to && !is_concurrent) items = to.call_with<&instance::generate>(what.options, what.what, what.needed);
        if (!to) items = covey::remote_stream(peers.options(), covey::fn<run_generator>, what.what, what.needed);
        try {
            item = co_await items.next();
        } catch (const covey::error& e) {
            if (!to) throw;
            rethrow_from_actor(e);
        }
        if (item && item->is == status::lost) {
            inputs->recompute(item->lost, here);
            continue;
        }
        if (!item || item->is != status::refused) break;
        if (!peers.exclude(calls, item->by, item->data.bytes) || to) throw_refused(peers);
    }
    requests->opening->begun.set();
    place.reset();
    co_await note_read(std::move(what.inputs));
    what = {};
    inputs.reset();
    for (call_ptr wanted; item && item->is == status::returned;) {
        if (wanted != nullptr) std::exchange(wanted, nullptr)->finish(result(std::move(*item)));
        std::optional<call_ptr> next = co_await requests->pending.receive();
        if (!next) co_return with_status(status::ended);
        wanted = std::move(*next);
        try {
            item = co_await items.next();
        } catch (const covey::error& e) {
            wanted->finish(with_status(status::ended));
            if (!to) throw;
            rethrow_from_actor(e);
        } catch (...) {
            wanted->finish(with_status(status::ended));
            throw;
        }
        if (!item || item->is != status::returned) wanted->finish(with_status(status::ended));
    }
    if (item && item->is == status::failed && item->code == errc::actor_lost) co_await end_lost_actor(to);
    if (item) co_return result(std::move(*item));
    co_return with_status(status::ended);
}

}  // namespace pycovey
