#pragma once

#include <covey/call/on_every.hpp>
#include <covey/call/service_host.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/train/detail/watchdog.hpp>
#include <covey/train/run.hpp>

#include <array>
#include <cstdio>
#include <map>

#include <unistd.h>

template struct covey::expose_exception<covey::train::stalled>;

namespace covey::train::detail {

COVEY_INLINE std::string explain_stall(std::span<const std::optional<rank_status>> ranks, std::span<const peer_id> members) {
    constexpr std::size_t listed_max = 8;
    // Returns the ranks for which `describe` has something to say.
    const auto list = [&](const auto& describe) {
        std::string text;
        std::size_t count = 0;
        for (std::size_t rank = 0; rank < ranks.size(); ++rank) {
            const std::optional<rank_status>& status = ranks[rank];
            const std::string problem = status ? describe(*status) : "does not answer";
            if (problem.empty()) continue;
            if (++count > listed_max) continue;
            text.append(text.empty() ? "rank " : "; rank ").append(std::to_string(rank)).append(" (");
            text.append(status ? status->peer : "peer " + to_string(members[rank])).append(") ").append(problem);
        }
        return count > listed_max ? text + "; and " + std::to_string(count - listed_max) + " more" : text;
    };
    std::string text = list([](const rank_status& each) {
        return each.operation.empty() ? "has not reached collective operation " + std::to_string(each.completed + 1) : "";
    });
    if (text.empty()) text = list([](const rank_status& each) { return std::string(each.is_in_io ? "waits for checkpoint storage" : ""); });
    if (text.empty()) text = list([](const rank_status& each) { return "waits in " + each.operation; });
    return text;
}

COVEY_INLINE task<void> activity::track(task<void> operation, std::string name) {
    {
        const std::lock_guard lock(m_mutex);
        ++m_in_flight;
        m_operation = std::move(name);
    }
    const auto complete = [](activity* self) {
        const std::lock_guard lock(self->m_mutex);
        --self->m_in_flight;
        ++self->m_completed;
    };
    const std::unique_ptr<activity, decltype(complete)> guard(this, complete);
    co_await std::move(operation);
}

COVEY_INLINE void activity::finish() {
    const std::lock_guard lock(m_mutex);
    m_has_returned = true;
    m_operation = "the end of the function";
}

COVEY_INLINE rank_status activity::status() const {
    std::array<char, 256> host{};
    static_cast<void>(::gethostname(host.data(), host.size() - 1));
    std::string peer = "process " + std::to_string(::getpid()) + " on " + host.data();
    const std::lock_guard lock(m_mutex);
    return {std::move(peer), m_in_flight != 0 || m_has_returned ? m_operation : "", m_completed, m_is_in_io};
}

COVEY_INLINE std::optional<std::uint64_t> activity::waiting_after() const {
    const std::lock_guard lock(m_mutex);
    return m_in_flight != 0 ? std::optional(m_completed) : std::nullopt;
}

/// The ranks on one peer, by token.
struct watched_ranks {
    std::mutex mutex;
    std::map<std::uint64_t, std::weak_ptr<activity>> all;
};

COVEY_INLINE void publish_activity(const task_context& here, std::uint64_t token, const std::shared_ptr<activity>& mine) {
    watched_ranks& ranks = *service_host::of(here).get<watched_ranks>();
    const std::lock_guard lock(ranks.mutex);
    std::erase_if(ranks.all, [](const auto& each) { return each.second.expired(); });
    ranks.all[token] = mine;
}

/// A control function, so that it is served while the stalled rank blocks every worker.
inline task<rank_status> report_status(std::uint64_t token) {
    watched_ranks& ranks = *service_host::of(co_await get_context()).get<watched_ranks>();
    const std::lock_guard lock(ranks.mutex);
    const auto found = ranks.all.find(token);
    if (const std::shared_ptr<activity> rank = found != ranks.all.end() ? found->second.lock() : nullptr) co_return rank->status();
    rank_status ended;
    ended.operation = "the end of the function";
    co_return ended;
}

/// Counts ticks instead of reading the clock, so that a pause of this process is not blamed on another.
inline task<std::uint64_t> wait_for_stall(const activity* mine, duration timeout) {
    constexpr int ticks = 8;
    std::optional<std::uint64_t> before;
    for (int unchanged = 0;;) {
        co_await schedule_after(timeout / ticks);
        const std::optional<std::uint64_t> now = mine->waiting_after();
        unchanged = now == before ? unchanged + 1 : 1;
        before = now;
        if (!now) unchanged = 0;
        if (now && unchanged >= ticks) co_return *now;
    }
}

COVEY_INLINE task<void> run_watchdog(std::shared_ptr<activity> mine, std::uint64_t token, std::vector<peer_id> members, duration timeout) {
    if (timeout == duration::zero()) {
        event never_set;
        co_await never_set.wait();
    }
    for (;;) {
        const std::uint64_t completed = co_await wait_for_stall(mine.get(), timeout);
        const auto answers = co_await try_on_every({.deadline = std::chrono::seconds(10)}, members, control_fn<report_status>(), token);
        if (mine->waiting_after() != completed) continue;
        std::vector<std::optional<rank_status>> statuses;
        statuses.reserve(answers.size());
        for (const auto& answer : answers) statuses.push_back(answer ? std::optional(*answer) : std::nullopt);
        const std::string message = "training has stalled for `stall_timeout`: " + explain_stall(statuses, members);
        // The exception cannot arrive while the stalled rank blocks the caller's only worker.
        static_cast<void>(std::fprintf(stderr, "covey: %s\n", message.c_str()));
        throw stalled(message);
    }
}

}  // namespace covey::train::detail
