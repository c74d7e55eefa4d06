#pragma once

#include <covey/call/leaving.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/timeout.hpp>
#include <covey/train/detail/preemption.hpp>

#include <map>
#include <mutex>
#include <optional>
#include <vector>

namespace covey::train::detail {

/// Values by number, which their owners keep alive. Thread-safe.
template <class T>
class weak_registry {
public:
    std::shared_ptr<T> add(std::uint64_t key) {
        auto added = std::make_shared<T>();
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_all, [](const auto& each) { return each.second.expired(); });
        m_all[key] = added;
        return added;
    }
    std::shared_ptr<T> find(std::uint64_t key) {
        const std::lock_guard lock(m_mutex);
        const auto found = m_all.find(key);
        return found != m_all.end() ? found->second.lock() : nullptr;
    }
    std::vector<std::shared_ptr<T>> all() {
        std::vector<std::shared_ptr<T>> alive;
        const std::lock_guard lock(m_mutex);
        for (const auto& each : m_all) {
            if (std::shared_ptr<T> value = each.second.lock()) alive.push_back(std::move(value));
        }
        return alive;
    }

private:
    std::mutex m_mutex;
    std::map<std::uint64_t, std::weak_ptr<T>> m_all;
};

/// A run on its leader.
struct stoppable_run {
    struct rank {
        peer_id peer;
        std::uint64_t token = 0;
    };
    std::optional<rank> first_rank() {
        const std::lock_guard lock(mutex);
        return polling;
    }

    std::mutex mutex;
    std::optional<rank> polling;  // the latest first rank that has polled
    event stopping;
};

/// The service of a peer.
struct preemptions {
    task<void> on_drain() {
        for (const auto& each : ranks.all()) co_await each->released.wait();
    }

    weak_registry<preemption_watch::signals> ranks;  // by token
    weak_registry<stoppable_run> runs;
};

/// Runs on the leader, and returns true if it is stopping already.
inline task<bool> register_polling_rank(std::uint64_t run, stoppable_run::rank rank) {
    const std::shared_ptr<stoppable_run> found = service_host::of(co_await get_context()).get<preemptions>()->runs.find(run);
    if (found == nullptr) co_return true;
    const std::lock_guard lock(found->mutex);
    found->polling = rank;
    co_return found->stopping.is_set();
}

/// Runs on the first rank, and returns when that has saved or ended.
inline task<void> announce_stop(std::uint64_t token) {
    const auto rank = service_host::of(co_await get_context()).get<preemptions>()->ranks.find(token);
    if (rank == nullptr) co_return;
    rank->is_run_stopping = true;
    co_await rank->released.wait();
}

COVEY_INLINE task<preemption> preemption_watch::poll(bool is_first_rank) {
    const task_context& here = co_await get_context();
    if (m_signals == nullptr) {
        service_host& host = service_host::of(here);
        m_signals = host.get<preemptions>()->ranks.add(m_token);
        const stoppable_run::rank self{host.calls().self(), m_token};
        if (is_first_rank) {
            const bool is_stopping = co_await remote(on(m_leader, {.idempotent = true}), control_fn<register_polling_rank>(), m_run, self);
            if (is_stopping) m_signals->is_run_stopping = true;
        }
    }
    if (m_signals->is_run_stopping) co_return preemption::run_stops;
    co_return is_leaving(here) ? preemption::peer_leaves : preemption::none;
}

inline task<void> stop_when_saved(stoppable_run* run, stop_source* team, duration limit) {
    co_await run->stopping.wait();
    try {
        if (const std::optional<stoppable_run::rank> first = run->first_rank()) {
            task<void> saving = remote(on(first->peer, {.idempotent = true}), control_fn<announce_stop>(), first->token);
            if (limit != duration::zero()) saving = timeout(std::move(saving), limit);
            co_await std::move(saving);
        }
    } catch (const std::exception&) {
        // The rank is lost or late, so the run resumes from its previous checkpoint.
    } catch (const stopped&) {
        // The same.
    }
    team->request_stop();
}

COVEY_INLINE task<packed> stop_after_saving(std::uint64_t run, task<packed> team, duration limit) {
    const task_context& here = co_await get_context();
    service_host& host = service_host::of(here);
    const std::shared_ptr<stoppable_run> state = host.get<preemptions>()->runs.add(run);
    stop_source team_stop;
    task_context for_team = here, control = host.control_context();  // a rank may hold every worker
    for_team.stop = team_stop.get_token();
    control.stop = {};
    scope helper(control);
    helper.spawn(stop_when_saved(state.get(), &team_stop, limit));
    packed result;
    std::exception_ptr failure;
    try {
        const auto forward = [&state, &team_stop]() noexcept {
            state->stopping.set();
            if (!state->first_rank()) team_stop.request_stop();
        };
        const stop_callback<decltype(forward)> on_stop(here.stop, forward);
        result = co_await covey::detail::with_context(team, for_team);
    } catch (...) {
        failure = std::current_exception();
    }
    team = {};  // its frame may refer to the stop source
    helper.request_stop();
    co_await helper.join();
    if (failure != nullptr) std::rethrow_exception(failure);
    co_return result;
}

}  // namespace covey::train::detail
