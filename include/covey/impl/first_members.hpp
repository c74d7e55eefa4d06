// Makes sure that every peer of a job knows the others, and then begins the job.
#pragma once

#include <covey/call/detail/pending_join.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/on_every.hpp>
#include <covey/call/trace.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/mesh/view.hpp>
#include <covey/peer.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <chrono>
#include <optional>
#include <vector>

namespace covey::detail {

/// A member that is paused or unreachable delays the start of a job by at most this.
inline constexpr duration first_members_timeout = std::chrono::seconds(5);

inline task<void> watch_members_until(peer* self, function_ref<bool()> holds) {
    for (;;) {
        const std::uint64_t seen = self->change_count();
        if (holds()) co_return;
        co_await self->next_change(seen);
    }
}

/// Asks `holds` at once and after each change of the membership. Returns false if it is still false after `limit`.
inline task<bool> wait_for_membership(peer* self, function_ref<bool()> holds, duration limit) {
    try {
        co_await timeout(watch_members_until(self, holds), limit);
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
        co_return false;
    }
    co_return true;
}

/// Returns once this peer knows each of the members, or knows that it has gone. It compares its table with that of the peer at
/// `source`, because gossip takes several rounds.
inline task<void> learn_members(std::vector<peer_id> members, endpoint source) {
    const task_context& here = co_await get_context();
    peer& self = *here.peer;
    time_point next_comparison{};
    for (;;) {
        const std::uint64_t seen = self.change_count();
        const std::shared_ptr<const mesh::view> view = self.mesh_view();
        std::erase_if(members, [&](peer_id id) {
            if (const member* const live = view->find(id)) return live->is_described();
            const std::optional<member> gone = self.find(id);
            return gone && !gone->is_live();
        });
        if (members.empty()) co_return;
        if (const time_point now = self.env().now(); next_comparison <= now) {
            self.services().get<pending_join>()->compare_members(source);
            next_comparison = after(now, std::chrono::milliseconds(250));
        }
        co_await when_any(self.next_change(seen), schedule_at(next_comparison));
    }
}

inline task<void> await_first_members(context& about, std::vector<peer_id> members, endpoint source) {
    if (about.caller_role() != net::link_role::peer) members.clear();  // a mere caller must not make this peer dial an address
    return learn_members(std::move(members), source);
}

/// Returns when the serving peers of this program know all that this one knows of it. The others wait for their members themselves.
inline task<void> share_first_members(peer* self) {
    const std::vector<peer_id> members = self->services().calls().in_reach();
    const std::shared_ptr<const mesh::view> view = self->mesh_view();
    const member& own = view->members.front();
    std::vector<peer_id> others = members;
    std::erase_if(others, [&](peer_id id) {
        const member* const other = view->find(id);
        return id == self->id() || other == nullptr || other->role() != member_role::serve;
    });
    if (others.empty() || own.role() == member_role::observer) co_return;
    const call_options options{.deadline = first_members_timeout};
    const trace_context unsampled = trace_context{}.child(self->env());  // keeps these calls out of the program's trace
    const auto answers =
        co_await traced(try_on_every(options, others, control_fn<await_first_members>(), members, own.address()), unsampled);
    for (const auto& each : answers) {
        if (each.has_value() || self->mesh_view()->find(each.peer) == nullptr) continue;
        self->env().log(log_level::info, concat({"peer ", to_string(each.peer), " has not confirmed that it knows the job's members"}));
    }
}

/// Runs a job's main coroutine, which the peer lists among its running calls.
inline task<int> run_main_coroutine(peer* self, function_ref<task<int>(peer&)> main) {
    task_context context = co_await get_context();
    running_calls::entry running;
    running.begin(self->services().calls().records().running, nullptr, context, {self->id()});
    task<int> body = main(*self);
    co_return co_await with_context(body, context);
}

}  // namespace covey::detail
