// How a peer hands over its work when it has a time limit.
#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/object/detail/drain.hpp>
#include <covey/place/placement.hpp>
#include <covey/task/event.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>

namespace covey::detail {

/// Runs as control work, so it keeps its time while functions hold every worker. Calls get the first half of the time. The last eighth, at
/// most two seconds, is left for telling the members.
class timed_drain {
public:
    static duration bounded(duration limit) noexcept { return std::clamp<duration>(limit, duration::zero(), std::chrono::hours(24)); }

    timed_drain(call_service& calls, duration limit)
        : m_calls(calls),
          m_limit(bounded(limit)),
          m_half(calls.env().now() + m_limit / 2),
          m_end(calls.env().now() + m_limit - std::min<duration>(m_limit / 8, std::chrono::seconds(2))) {}

    /// Throws nothing.
    task<void> run(place::placement* work) {
        m_calls.records().leaves.store(true, std::memory_order_relaxed);
        m_calls.records().leave_by.store(m_end, std::memory_order_relaxed);
        try {
            if (!co_await until(m_half, work->hand_over())) evict();
            const auto in_time = co_await when_all(move_objects(), await_hooks());
            if (!std::get<0>(in_time)) warn("not all objects were handed off");
            if (!std::get<1>(in_time)) warn("actors were not handed off, because no worker was free for their drain hooks");
        } catch (const std::exception& e) {
            warn(e.what());
        } catch (const stopped&) {
            // The peer has closed.
        }
    }

private:
    /// Returns false if the work has failed or was stopped at that time.
    task<bool> until(time_point end, task<void> work) {
        try {
            co_await timeout(std::move(work), std::max(end - m_calls.env().now(), duration::zero()));
        } catch (const error&) {
            co_return false;
        }
        co_return true;
    }

    task<bool> move_objects() {
        bool in_time = true;
        if (const auto drain = drain_objects.load()) in_time = co_await until(m_end, drain(m_calls));
        m_objects_ended.set();
        co_return in_time;
    }

    static task<void> run_hooks(call_service* calls, std::shared_ptr<event> ended) {
        try {
            co_await calls->hand_over();
        } catch (const std::bad_alloc&) {
            // The peer leaves without them.
        }
        ended->set();
    }
    task<bool> await_hooks() {
        // One of the hooks also takes the objects that nobody has taken yet, but it needs a worker and has less time.
        const duration head_start = std::min<duration>(m_limit / 16, std::chrono::seconds(1));
        co_await until(m_calls.env().now() + head_start, as_task(m_objects_ended.wait()));
        task_context on_workers = m_calls.root_context();
        on_workers.stop = {};
        m_calls.run_detached(run_hooks(&m_calls, m_hooks_ended), on_workers);
        if (co_await until(m_half, as_task(m_hooks_ended->wait()))) co_return true;
        evict();
        co_return co_await until(m_end, as_task(m_hooks_ended->wait()));
    }

    void evict() { m_calls.evict_calls(m_limit / 4); }
    void warn(std::string_view what) { m_calls.env().log(log_level::warning, concat({"while leaving the mesh: ", what})); }

    call_service& m_calls;
    const duration m_limit;
    const time_point m_half, m_end;
    event m_objects_ended;
    const std::shared_ptr<event> m_hooks_ended = std::make_shared<event>();
};

}  // namespace covey::detail
