#pragma once

#include <covey/call/detail/actor_shutdown.hpp>
#include <covey/call/detail/job_membership.hpp>
#include <covey/call/detail/lost_work.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>

#include <algorithm>
#include <chrono>

namespace covey::detail {

COVEY_INLINE lost_work::entry& lost_work::entry_of(peer_id peer) noexcept {
    constexpr std::size_t max_peers = 100'000;
    entry* found = &m_other;
    if (peer && (m_by_peer.size() < max_peers || m_by_peer.contains(peer)))
        static_cast<void>(caught([&] { found = &m_by_peer.try_emplace(peer, entry{.loss = {.peer = peer}}).first->second; }));
    return *found;
}

COVEY_INLINE void lost_work::add(const work_loss& loss) noexcept {
    const std::lock_guard lock(m_mutex);
    work_loss& sum = entry_of(loss.peer).loss;
    sum.messages += loss.messages;
    sum.stops += loss.stops;
}

COVEY_INLINE void lost_work::note_reported(peer_id peer) noexcept {
    const std::lock_guard lock(m_mutex);
    if (entry& known = entry_of(peer); &known != &m_other) known.is_reported = true;
}

COVEY_INLINE void lost_work::note_declared_dead(peer_id self) noexcept {
    const std::lock_guard lock(m_mutex);
    m_survivor = self;
}

COVEY_INLINE std::vector<work_loss> lost_work::unreported() const {
    std::vector<work_loss> all;
    const auto take = [&all](const entry& each) {
        if (!each.is_reported && each.loss.messages + each.loss.stops != 0) all.push_back(each.loss);
    };
    const std::lock_guard lock(m_mutex);
    take(m_other);
    for (const auto& [peer, each] : m_by_peer) {
        if (!m_survivor || peer == m_survivor) take(each);
    }
    return all;
}

COVEY_INLINE void lost_work::note_passed_on(const std::vector<work_loss>& losses) {
    const std::lock_guard lock(m_mutex);
    for (const work_loss& each : losses) {
        work_loss& left = entry_of(each.peer).loss;
        left.messages -= std::min(left.messages, each.messages);
        left.stops -= std::min(left.stops, each.stops);
        m_passed_on.messages += each.messages;
        m_passed_on.stops += each.stops;
    }
}

COVEY_INLINE work_loss lost_work::total(bool includes_passed_on) const {
    work_loss sum;
    for (const work_loss& each : unreported()) {
        sum.messages += each.messages;
        sum.stops += each.stops;
    }
    if (!includes_passed_on) return sum;
    const std::lock_guard lock(m_mutex);
    return {sum.messages + m_passed_on.messages, sum.stops + m_passed_on.stops};
}

/// Runs at the main peer.
inline task<void> count_lost_work(std::vector<work_loss> losses) {
    lost_work& lost = calls_of(co_await get_context()).records().lost;
    for (const work_loss& each : losses) lost.add(each);
}

/// Returns true if the main peer has taken something. A peer that stays keeps what was lost with others, of which it may still learn.
inline task<bool> pass_on_lost_work(bool is_leaving) {
    call_service& calls = calls_of(co_await get_context());
    const peer_id main = calls.services().get<job_membership>()->main();
    std::vector<work_loss> losses = calls.records().lost.unreported();
    if (!is_leaving) std::erase_if(losses, [&calls](const work_loss& each) { return each.peer && each.peer != calls.self(); });
    if (!main || main == calls.self() || losses.empty()) co_return false;
    try {
        co_await remote(on(main, {.deadline = std::chrono::seconds(3)}), control_fn<count_lost_work>(), losses);
    } catch (const std::exception&) {
        co_return false;  // the end of the job asks for them
    }
    calls.records().lost.note_passed_on(losses);
    co_return true;
}

inline task<void> keep_main_informed() {
    call_service& calls = calls_of(co_await get_context());
    for (bool goes_on = true; goes_on;) goes_on = co_await pass_on_lost_work(false);
    calls.records().lost.is_being_passed_on = false;
}

COVEY_INLINE void note_lost_work(call_service& calls, work_loss loss) noexcept {
    call_records& records = calls.records();
    if (!loss.peer && loss.stops == 0 && records.leaves) loss.peer = calls.self();  // its actor has ended with this peer
    records.lost.add(loss);
    if (records.is_job_ending || records.lost.is_being_passed_on.exchange(true)) return;
    const service_host::shutdown_guard busy(calls.services());
    if (busy) static_cast<void>(caught([&calls] { calls.services().spawn_control(keep_main_informed()); }));
}

COVEY_INLINE task<void> pass_on_unfinished_work() {
    call_service& calls = calls_of(co_await get_context());
    if (calls.is_closed()) co_return;
    call_records& records = calls.records();
    const std::uint64_t finished = records.tells_finished;
    const std::uint64_t one_way = records.tells_received - finished + records.unanswered_tells;
    // Actors that restart elsewhere are left out: they continue from their last copy, as after a crash.
    const auto apply_to_actors = actor_shutdown.load();
    const shutdown_report left = apply_to_actors != nullptr ? apply_to_actors(calls, {.has_survivors = true}) : shutdown_report();
    const work_loss of_actors{left.queued, left.unstopped + left.stopping, calls.self()};
    if (one_way + of_actors.messages + of_actors.stops != 0) {
        records.lost.add({.messages = one_way});
        records.lost.add(of_actors);
        calls.env().log(log_level::error,
                        concat({"this peer leaves with unfinished work (one-way messages: ", one_way + of_actors.messages,
                                ", on_stop: ", of_actors.stops, "); give it more time, or let long functions poll their stop token"}));
    }
    static_cast<void>(co_await pass_on_lost_work(true));
}

}  // namespace covey::detail
