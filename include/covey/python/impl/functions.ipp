// A call goes to a peer of the caller's build, as any other does, and that peer passes it to a companion.
#include <covey/call/on_every.hpp>
#include <covey/call/remote.hpp>
#include <covey/mesh/view.hpp>
#include <covey/python/detail/candidates.hpp>
#include <covey/python/impl/companions.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>

namespace covey::python::detail {

namespace {

task<reply> use_companion(peer_id self, std::uint64_t gpus, program which, request what) {
    const std::shared_ptr<companions> all = service_host::of(co_await get_context()).get<companions>();
    companion_ptr chosen = all->take_idle(which, gpus);
    try {
        if (chosen == nullptr) chosen = co_await all->start(which);
    } catch (const unavailable& e) {
        co_return reply_of(status::refused, e.what(), self);
    }
    reply answer = co_await chosen->call(std::move(what));  // a cancellation ends the process, which would otherwise stay busy
    if (answer.is != status::process_lost) all->put_idle(which, gpus, std::move(chosen));
    answer.by = self;
    co_return answer;
}

}  // namespace

task<reply> pass_to_companion(context& about, program which, request what) {
    return use_companion(about.self(), about.gpus(), std::move(which), std::move(what));
}

inline std::vector<peer_id> cpp_members(const call_service& calls) {
    const std::shared_ptr<const mesh::view> view = calls.members();
    std::vector<peer_id> found;
    for (const member& each : view->members) {
        if (!each.label(python_label) && each.role() != member_role::observer) found.push_back(each.id());
    }
    return found;
}

task<bool> knows_cpp_member() { co_return !cpp_members(service_host::of(co_await get_context()).calls()).empty(); }

namespace {

/// Without a program, the peers run it themselves.
task<reply> call_capable(candidates peers, std::optional<program> which, request what) {
    call_service& calls = service_host::of(co_await get_context()).calls();
    for (attempts tries(peers.options().retries_of(true));;) {
        co_await tries.prepare(&what);
        task<reply> calling = which ? remote(peers.options(), fn<pass_to_companion>, *which, what) : call_serve(peers.options(), what);
        reply answer;
        try {
            answer = co_await std::move(calling);
        } catch (const error& e) {
            if (e.code() == errc::no_such_resources && !peers.reasons().empty()) break;
            if (which || e.code() != errc::unknown_function || !e.peer()) rethrow_with_name(e, what.name);
            answer = reply_of(status::refused, "the program exports nothing", e.peer());
        }
        if (answer.is == status::refused) {
            if (!peers.exclude(calls, answer.by, answer.text, which.has_value())) break;
            continue;
        }
        if (co_await tries.settle(&what, &answer)) co_return answer;
    }
    throw error(errc::unknown_function, "no peer can run " + what.name + ": " + peers.reasons());
}

task<reply> call_any_member(candidates peers, request what) {
    call_service& calls = service_host::of(co_await get_context()).calls();
    std::vector<peer_id> others = cpp_members(calls);
    if (others.empty()) {
        // A program that a worker has just started is known there first.
        const call_options soon{.deadline = std::chrono::seconds(10)};
        const auto answers = co_await try_on_every(soon, calls.in_reach(), control_fn<knows_cpp_member>());
        const bool is_coming = std::ranges::any_of(answers, [](const auto& each) { return each.has_value() && *each; });
        for (const time_point limit = calls.env().now() + std::chrono::seconds(30);
             is_coming && others.empty() && calls.env().now() < limit;) {
            co_await schedule_after(std::chrono::milliseconds(5));
            others = cpp_members(calls);
        }
    }
    if (others.empty()) throw error(errc::unknown_function, "cannot call " + what.name + ": the job has no C++ peer; name the program");
    peers.restrict_to(std::move(others));
    co_return co_await call_capable(std::move(peers), std::nullopt, std::move(what));
}

}  // namespace

task<reply> call_in_companion(const call_options& options, program which, request what) {
    call_options with_core = options;
    if (with_core.cores == 0 && with_core.reservation == 0) with_core.cores = 1;  // the peer's own worker only waits meanwhile
    return call_capable(candidates(with_core), std::move(which), std::move(what));
}

task<reply> call_in_member(const call_options& options, request what) { return call_any_member(candidates(options), std::move(what)); }

}  // namespace covey::python::detail
