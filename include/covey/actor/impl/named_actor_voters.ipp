// How an actor with replicas and voters writes its state to the voters, and reads it after a failover. See detail/voter_copies.hpp.
#pragma once

#include <covey/actor/detail/named_actor.hpp>
#include <covey/actor/detail/voter_copies.hpp>
#include <covey/actor/impl/record_limit.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <mutex>
#include <utility>
#include <vector>

namespace covey::detail {

// ---- at a voter

struct voter_store {
    explicit voter_store(call_service&) noexcept {}
    void on_close() noexcept {
        voter_copies last;
        const std::lock_guard lock(mutex);
        std::swap(last, copies);
    }

    std::mutex mutex;  // guards `copies`
    voter_copies copies;
};

inline task<void> store_at_voter(std::string name, voter_copy copy) {
    call_service& calls = calls_of(co_await get_context());
    voter_store& store = *calls.services().get<voter_store>();
    voter_copies expired;
    const std::lock_guard lock(store.mutex);
    expired = store.copies.expire(calls.env().now());
    copy = store.copies.store(name, std::move(copy), calls.env().now());
}

inline task<voter_copy> load_at_voter(std::string name) {
    call_service& calls = calls_of(co_await get_context());
    voter_store& store = *calls.services().get<voter_store>();
    const std::lock_guard lock(store.mutex);
    co_return store.copies.find(name);
}

inline task<void> erase_at_voter(std::string name, std::uint64_t token) {
    call_service& calls = calls_of(co_await get_context());
    voter_store& store = *calls.services().get<voter_store>();
    voter_copy erased;
    const std::lock_guard lock(store.mutex);
    erased = store.copies.erase(name, token, calls.env().now());
}

// ---- at the holder

inline constexpr duration voter_timeout = std::chrono::seconds(2);

COVEY_INLINE void named_actor::sync_voters(call_service& calls, std::uint64_t version) {
    for (auto& [who, known] : m_voters) {
        if (known.is_busy || known.version >= version) continue;
        calls.services().spawn_control(sync_voter(shared_from_this(), who));
        known.is_busy = true;
    }
}

COVEY_INLINE task<void> named_actor::sync_voter(std::shared_ptr<named_actor> self, peer_id who) {
    constexpr int failures_for_longest_pause = 7;
    call_service& calls = calls_of(co_await get_context());
    std::shared_ptr<const name_record> about;
    bool is_reading = false;
    {
        const std::lock_guard lock(self->m_mutex);
        about = self->m_record;
        is_reading = self->m_newest_copy.has_value();
    }
    const call_options there = on(who, {.deadline = limit_for_record(voter_timeout, *about)});
    voter_copy exchanged;
    std::uint64_t reached = 0;
    try {
        if (is_reading) {
            exchanged = co_await remote(there, control_fn<load_at_voter>(), about->name);
        } else {
            exchanged = {about->identity.id, {self->m_lease.token(), about->version}, about->state, about->objects, about->plan.maker};
            co_await remote(there, control_fn<store_at_voter>(), about->name, exchanged);
        }
        reached = about->version;
    } catch (const std::exception&) {
        // It is asked again after a pause.
    }
    int failures = 0;
    {
        const std::lock_guard lock(self->m_mutex);
        voter& known = self->m_voters.at(who);
        failures = known.failures = reached != 0 ? 0 : std::min(known.failures + 1, failures_for_longest_pause);
        // A read that ends late counts for no write, because each write is of a later version.
        known.version = std::max(known.version, reached);
        if (self->m_newest_copy && self->m_newest_copy->stamp < exchanged.stamp) std::swap(*self->m_newest_copy, exchanged);
    }
    if (failures != 0) co_await schedule_after(retry_pause(failures, calls.env().random()));
    {
        const std::lock_guard lock(self->m_mutex);
        self->m_voters.at(who).is_busy = false;
    }
    self->has_changed();
}

COVEY_INLINE task<void> named_actor::wait_for_voters(std::uint64_t version) {
    call_service& calls = calls_of(co_await get_context());
    co_await wait_until([&] {
        check_held();  // without a majority, the lease ends
        const auto count = std::ranges::count_if(m_voters, [version](const auto& each) { return each.second.version >= version; });
        if (2 * static_cast<std::size_t>(count) > m_voters.size()) return true;
        sync_voters(calls, version);
        tell_keepers(calls);
        return false;
    });
}

COVEY_INLINE task<voter_copy> named_actor::read_voters() {
    {
        const std::lock_guard lock(m_mutex);
        for (const peer_id each : m_record->plan.voters) m_voters[each] = voter();
        m_newest_copy.emplace();
    }
    co_await wait_for_voters(1);
    const std::lock_guard lock(m_mutex);
    co_return std::move(*m_newest_copy);
}

COVEY_INLINE void named_actor::refresh_voters(call_service& calls) {
    if (m_voters.empty() || m_instance == nullptr || m_is_over || calls.env().now() < m_next_refresh) return;
    m_next_refresh = after(calls.env().now(), voter_copies::refresh_period);
    sync_voters(calls, UINT64_MAX);
}

inline task<void> erase_voter_copy(peer_id who, std::string name, std::uint64_t token) {
    try {
        co_await remote(on(who, {.deadline = voter_timeout}), control_fn<erase_at_voter>(), name, token);
    } catch (const std::exception&) {
        // The copy expires.
    }
}

COVEY_INLINE task<void> named_actor::release_voters() {
    std::vector<task<void>> erasures;
    {
        const std::lock_guard lock(m_mutex);
        const bool has_failed = m_record->vacant == name_record::vacancy::failed && !m_record->may_go_on();
        // An actor that has not started must leave the state that it has found.
        if ((!m_is_stopped && !has_failed) || m_voters.empty() || m_instance == nullptr) co_return;
        erasures.reserve(m_voters.size());
        for (const auto& each : m_voters) erasures.push_back(erase_voter_copy(each.first, m_record->name, m_lease.token()));
    }
    co_await shield(when_all(std::move(erasures)));  // before the lease is free, or the next actor of this name would find the state
}

}  // namespace covey::detail
