// Searches for deadlocks while calls wait for a method that does not end, and breaks them.
#pragma once

#include <covey/actor/impl/wait_collector.hpp>
#include <covey/actor/impl/wait_graph.ipp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/on_every.hpp>
#include <covey/call/remote.hpp>
#include <covey/wire/standard.hpp>

#include <atomic>
#include <iterator>
#include <set>

namespace covey::detail {

inline void require_member(const context& about) {
    if (about.caller_role() != net::link_role::peer)
        throw refusal(errc::auth_failed, "only members of the mesh take part in deadlock detection");
}

// NOLINTBEGIN(cppcoreguidelines-avoid-reference-coroutine-parameters): a call's context lives as long as the call
inline task<std::vector<wait_edge>> report_wait_edges(context& about) {
    require_member(about);
    call_service& calls = calls_of(co_await get_context());
    co_return wait_collector(calls).take_edges();
}

inline task<void> break_deadlock(context& about, wait_edge victim, std::string cycle) {
    require_member(about);
    call_service& calls = calls_of(co_await get_context());
    if (victim.remedy == wait_remedy::fail_send) {
        cycle += "; send fewer messages from one method, or send them from a task outside the actor";
    } else if (wait_graphs::awaits_end(victim)) {
        cycle += "; an actor ends only after its running method, so await its end from a task outside these actors";
    } else {
        cycle += "; an actor runs one method at a time, so use tell() for one of these calls";
    }
    if (victim.to.is != wait_node::kind::link) co_return actors_of(calls)->waits().end_wait(victim.id, cycle);
    for (const std::shared_ptr<call_channel>& channel : calls.channels()) {
        if (channel->link().peer().value == victim.to.first) channel->fail_unsent(victim.id, error(errc::deadlock_suspected, cycle));
    }
}
// NOLINTEND(cppcoreguidelines-avoid-reference-coroutine-parameters)

/// Every cycle has a call that waits for an actor's turn or a pool, or a wait for its end, so the peer of that one searches. It sends
/// nothing until such a wait has lasted for a period, and then asks only the peers that it depends on.
class deadlock_watch final : public wait_reporter {
public:
    deadlock_watch(call_service& calls, wait_list& list) : m_calls(calls), m_list(list) {
        list.set_timer(&calls.services().add_maintenance([this] { on_timer(); }));
        calls.records().reporters.add(*this);
    }

    void describe_waits(std::vector<waiting_calls>& to) override { wait_collector(m_calls).append_rows(to); }

private:
    void on_timer() {
        m_list.note_fired();
        const time_point now = m_calls.env().now();
        std::set<wait_node> awaited;
        bool is_empty = true;
        const actor_state* last = nullptr;
        m_list.for_each([&](listed_wait& wait) {
            is_empty = false;
            if (wait.subject.pool != nullptr && wait.since != never)
                awaited.insert(wait_collector::pool_node(m_calls.self(), *wait.subject.pool));
            const awaited_end* const end = listed_end::of(wait);
            if (end != nullptr && end->local == nullptr && wait.since != never) awaited.insert(end->node);
            wait.since = std::min(wait.since, now);
            const actor_state* const actor = wait.subject.actor;
            if (actor == nullptr || std::exchange(last, actor) == actor) return;
            actor->for_each_turn([&](const listed_turn& turn) { awaited.insert(wait_collector::turn_node(*actor, turn.turn.number)); });
        });
        if (!is_empty) m_list.arm();
        std::vector<wait_node> stalled;
        std::set_intersection(awaited.begin(), awaited.end(), m_awaited.begin(), m_awaited.end(), std::back_inserter(stalled));
        m_awaited = std::move(awaited);
        if (m_is_searching.load()) return;
        if (stalled.empty()) {
            m_search = {};
            return;
        }
        task<void> round = search(std::move(stalled));
        m_is_searching.store(true);
        m_calls.services().spawn_control(std::move(round));
    }

    task<void> search(std::vector<wait_node> stalled) {
        try {
            co_await run_round(std::move(stalled));
        } catch (const std::exception&) {
            // A peer is gone or memory is short. The next round tries again.
        }
        m_is_searching.store(false);
    }

    task<void> run_round(std::vector<wait_node> stalled) {
        const call_options options{.deadline = std::chrono::seconds(2)};
        m_search.begin(std::move(stalled));
        for (std::vector<peer_id> peers = m_search.next_peers(); !peers.empty(); peers = m_search.next_peers()) {
            if (std::erase(peers, m_calls.self()) != 0) m_search.add_report(m_calls.self(), wait_collector(m_calls).take_edges());
            std::erase(peers, peer_id{});  // the peer of a named actor is not always known
            if (peers.empty()) continue;
            auto reports = co_await try_on_every(options, peers, control_fn<report_wait_edges>());
            for (auto& each : reports) {
                if (each.has_value()) m_search.add_report(each.peer, std::move(*each));
            }
        }
        const std::vector<deadlock> found = m_search.finish();
        for (const deadlock& each : found)
            co_await remote(on(each.victim.from.at, options), control_fn<break_deadlock>(), each.victim, each.text);
    }

    call_service& m_calls;
    wait_list& m_list;
    std::set<wait_node> m_awaited;  // the turns, pools and remote actors that had waiters at the last timer
    std::atomic<bool> m_is_searching{false};
    deadlock_search m_search;
};

COVEY_INLINE std::shared_ptr<deadlock_watch> make_deadlock_watch(call_service& calls, wait_list& list) {
    return std::make_shared<deadlock_watch>(calls, list);
}

}  // namespace covey::detail
