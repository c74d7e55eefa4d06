// Trials that ignore their timeout, because they block their thread.
#pragma once

#include <covey/call/service_host.hpp>
#include <covey/call/trace.hpp>
#include <covey/core/time.hpp>
#include <covey/task/event.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/task.hpp>
#include <covey/task/timeout.hpp>
#include <covey/tune/detail/messages.hpp>
#include <covey/tune/impl/errors.hpp>

#include <algorithm>
#include <condition_variable>
#include <map>
#include <mutex>
#include <stop_token>
#include <thread>

namespace covey::tune::detail {

/// Counted from the timeout.
inline constexpr duration warning_delay = std::chrono::seconds(3), abandon_delay = std::chrono::seconds(5);

/// A call that refers to nothing of its caller.
struct detached_call {
    explicit detached_call(const task_context& caller)
        : trace(caller.trace != nullptr ? *caller.trace : trace_context{}), running(independent(caller, &trace)) {}

    static task_context independent(task_context context, const trace_context* copy) noexcept {
        context.stop = {};
        context.turn = nullptr;
        if (context.trace != nullptr) context.trace = copy;
        return context;
    }

    trace_context trace;
    scope running;
    event ended;
    outcome how;
    std::exception_ptr thrown;
};

inline task<void> run_detached(detached_call* shared, task<outcome> call) {
    try {
        shared->how = co_await std::move(call);
    } catch (...) {
        shared->thrown = std::current_exception();
    }
    shared->ended.set();
}

inline task<void> join_detached(std::shared_ptr<detached_call> shared) { co_await shared->running.join(); }

/// Returns the text that names a blocked trial and the remedy.
inline std::string describe_blocked(std::size_t trial) {
    return "trial " + std::to_string(trial) +
           " has exceeded its timeout and seems to block its thread. Start the job with `peerd run --isolate`, which replaces such a "
           "worker, or let the trial report more often";
}

/// Acts as `timeout`, but leaves the call to its peer if it has not ended some seconds after the limit.
inline task<outcome> timeout_or_abandon(task<outcome> call, duration limit) {
    const task_context& here = co_await get_context();
    const auto shared = std::make_shared<detached_call>(here);
    shared->running.spawn(run_detached(shared.get(), timeout(std::move(call), limit)));
    service_host::of(here).spawn(join_detached(shared));
    const auto forward = [&shared]() noexcept { shared->running.request_stop(); };
    const stop_callback<decltype(forward)> forwarding(here.stop, forward);
    const duration patience = std::min(limit, duration::max() - abandon_delay) + abandon_delay;
    co_await shield(timeout(shared->ended.wait(), patience));
    if (shared->thrown != nullptr) std::rethrow_exception(shared->thrown);
    co_return std::move(shared->how);
}

/// Warns of attempts that outlast their timeout. It has its own thread, because they may block all others. Thread-safe.
class watchdog {
public:
    explicit watchdog(duration limit) : m_limit(limit), m_thread([this](const std::stop_token& stop) { run(stop); }) {}

    void add(const attempt_id& attempt) {
        const std::lock_guard lock(m_mutex);
        m_attempts[attempt.launch] = {attempt.trial, std::chrono::steady_clock::now()};
    }

    void remove(const attempt_id& attempt) {
        const std::lock_guard lock(m_mutex);
        m_attempts.erase(attempt.launch);
    }

private:
    struct watched {
        std::size_t trial = 0;
        std::chrono::steady_clock::time_point start;
    };

    void run(const std::stop_token& stop) {
        std::unique_lock lock(m_mutex);
        while (!m_wake.wait_for(lock, stop, std::chrono::milliseconds(500), [&stop] { return stop.stop_requested(); })) {
            if (m_attempts.empty()) continue;
            const watched oldest = m_attempts.begin()->second;
            if (std::chrono::steady_clock::now() - oldest.start - warning_delay < m_limit) continue;
            m_attempts.erase(m_attempts.begin());
            warn(describe_blocked(oldest.trial));
        }
    }

    duration m_limit;
    std::mutex m_mutex;
    std::condition_variable_any m_wake;
    std::map<std::uint64_t, watched> m_attempts;  // by launch, so the oldest is first
    std::jthread m_thread;
};

}  // namespace covey::tune::detail
