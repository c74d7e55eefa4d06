// Keeps names and their state available while the keepers change: after joins, before a keeper leaves, and when two instances meet.
#pragma once

#include <covey/actor/detail/name_calls.hpp>
#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/actor/impl/record_limit.hpp>
#include <covey/call/on_every.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <set>
#include <utility>

namespace covey::detail {

// ---- after joins

COVEY_INLINE std::vector<peer_id> names::former_keepers(const std::string& name) const {
    constexpr std::size_t max_searched = 16;
    // A holder needs a moment to update new keepers. If it dies before that, they learn of the name only from its successor.
    constexpr duration update_time = std::chrono::seconds(5), recovery_time = std::chrono::minutes(1);
    const std::lock_guard lock(m_mutex);
    check_open();
    const auto is_within = [this](time_point event, duration span) { return event != never && after(event, span) > now(); };
    const bool is_disturbed = m_has_suspects || is_within(m_last_loss, recovery_time);
    if (!is_within(m_last_join, is_disturbed ? recovery_time : update_time)) return {};
    std::vector<peer_id> ranked = ids_of(keepers_of(name, m_candidates, max_searched));
    ranked.erase(ranked.begin(), ranked.begin() + static_cast<std::ptrdiff_t>(std::min(keepers_most, ranked.size())));
    std::erase(ranked, m_here);
    return ranked;
}

// ---- a keeper leaves

COVEY_INLINE void names::note_leaving(call_service& calls, peer_id who) {
    calls.services().get<leaving_peers>()->add(who, *calls.members());
    {
        const std::lock_guard lock(m_mutex);
        m_view.store(0, std::memory_order_relaxed);
    }
    see_members(calls);
}

COVEY_INLINE task<void> wait_for_replicas_of(std::vector<std::shared_ptr<named_actor>> actors) {
    for (const std::shared_ptr<named_actor>& each : actors) {
        try {
            co_await each->wait_for_replicas();
        } catch (const error& e) {
            if (e.code() != errc::actor_lost) throw;
        }
    }
}

/// Runs at a holder. Returns when its actors no longer depend on the caller's copies.
inline task<void> replace_name_keeper(peer_id leaving) {
    call_service& calls = calls_of(co_await get_context());
    const std::shared_ptr<names> all = names::of(calls);
    all->note_leaving(calls, leaving);
    const std::vector<std::shared_ptr<named_actor>> hosted = all->all_here();
    for (const std::shared_ptr<named_actor>& each : hosted) all->update_keepers(calls, *each);
    co_await wait_for_replicas_of(hosted);
}

COVEY_INLINE task<void> names::hand_over_records(std::shared_ptr<names> self) {
    constexpr std::size_t max_in_flight = 16;
    const auto is_kept_here = [&self](const name_record& r) {
        return r.held.holder != self->m_here && std::find(r.keepers.begin(), r.keepers.end(), self->m_here) != r.keepers.end();
    };
    std::set<peer_id> holders;
    {
        const std::lock_guard lock(self->m_mutex);
        self->m_keeper.for_each([&](const name_record& r) {
            if (is_kept_here(r) && std::ranges::binary_search(self->m_members, r.held.holder)) holders.insert(r.held.holder);
        });
    }
    const call_options soon{.deadline = std::chrono::seconds(3)};
    std::set<peer_id> replaced_by;
    if (!holders.empty()) {
        const std::vector<peer_id> asked(holders.begin(), holders.end());
        const auto answers = co_await try_on_every(soon, asked, control_fn<replace_name_keeper>(), self->m_here);
        for (const auto& each : answers) {
            if (each.has_value()) replaced_by.insert(each.peer);
        }
    }
    // The other records have no holder that answers, so this may be their last copy.
    std::vector<std::pair<name_record, std::vector<peer_id>>> orphans;
    {
        const std::lock_guard lock(self->m_mutex);
        self->check_open();
        self->m_keeper.for_each([&](const name_record& r) {
            if (r.held.holder == self->m_here || (r.vacant == name_record::vacancy::none && replaced_by.contains(r.held.holder))) return;
            if (is_kept_here(r)) orphans.emplace_back(r, ids_of(self->others_keeping(r.name)));
        });
    }
    std::set<peer_id> silent;
    for (std::size_t first = 0; first < orphans.size(); first += max_in_flight) {
        std::vector<task<std::vector<peer_result<name_answer>>>> sending;
        for (std::size_t i = first; i < std::min(first + max_in_flight, orphans.size()); ++i) {
            auto& [record, keepers] = orphans[i];
            std::erase_if(keepers, [&, holder = record.held.holder](peer_id who) { return who == holder || silent.contains(who); });
            const call_options in_time{.deadline = limit_for_record(soon.deadline, record)};
            if (!keepers.empty()) sending.push_back(try_on_every(in_time, keepers, control_fn<put_name>(), record));
        }
        const auto sent = co_await when_all(std::move(sending));
        for (const auto& answers : sent) {
            for (const auto& each : answers) {
                if (!each.has_value()) silent.insert(each.peer);
            }
        }
    }
}

// ---- two instances meet

COVEY_INLINE bool names::may_be_merging() const {
    const std::lock_guard lock(m_mutex);
    return m_calls != nullptr && (m_last_loss != never || m_epoch > 1) && after(m_last_join, std::chrono::minutes(1)) > now();
}

inline task<void> adopt_actor_handles(std::string name, actor_identity of) {
    call_service& calls = calls_of(co_await get_context());
    if (const std::shared_ptr<named_actor> here = names::of(calls)->find_here(name)) here->adopt(calls, of);
}

COVEY_INLINE task<void> names::redirect_handles(std::shared_ptr<named_actor> lost) {
    const peer_id winner = lost->rival();
    const std::shared_ptr<const name_record> last = lost->record();
    // With one main peer no call is undone, so the handles must report the end instead of leading to an actor without their calls.
    if (!winner || last->main) co_return;
    const call_options soon = on(winner, {.deadline = std::chrono::seconds(2), .retries = 3});
    try {
        co_await remote(soon, control_fn<adopt_actor_handles>(), last->name, last->identity);
    } catch (const std::exception&) {
        // The handles then report that their actor has ended, which it has.
    }
}

// ---- lost state

COVEY_INLINE void names::report_lost_state(call_service& calls, const std::string& name, std::string_view cause) {
    metrics::counter("covey_actor_state_lost_total", "Actors that started again without state that they had.").add();
    constexpr std::uint64_t max_listed = 100;  // one lost peer takes many actors at the same moment
    const std::string line = concat({"the actor \"", name, "\" has lost state and starts again without it: ", cause});
    const std::uint64_t earlier = m_lost_state_count.fetch_add(1, std::memory_order_relaxed);
    if (earlier < max_listed) return calls.env().log(log_level::warning, line);
    if (earlier == max_listed)
        calls.env().log(log_level::warning,
                        "further actors have lost state, and only some are named; covey_actor_state_lost_total counts them all");
    m_lost_states.add_line(calls.env(), line);
}

}  // namespace covey::detail
