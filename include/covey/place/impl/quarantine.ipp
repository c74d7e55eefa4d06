#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/place/detail/eligibility.hpp>
#include <covey/place/detail/quarantine.hpp>
#include <covey/place/detail/work_calls.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <memory>

namespace covey::detail {

struct release_permit {
    void operator()(semaphore* from) const { from->release(); }
};
struct resume_stealing {
    void operator()(pending_queue* queue) const noexcept { queue->suspend_stealing(-1); }
};

struct remove_suspect {
    void operator()(crash_log* from) const noexcept { --from->suspects; }
};

COVEY_INLINE peer_id quarantine::choose(const resource_request& request, peer_id crashed) const {
    const crash_log& crashes = m_calls.records().crashes;
    const std::shared_ptr<const mesh::view> view = m_calls.members();
    std::vector<const member*> workers = eligible_members(request, *view);
    std::erase_if(workers, [&](const member* m) { return m->id() == m_calls.self() || crashes.find(m->id()); });

    // The replacement has no objects or actors that a second crash would lose.
    const std::optional<crash_log::crash> last = crashes.find(crashed);
    if (last && last->report.is_replaced && last->subject && request.among.empty() &&
        m_calls.env().now() < last->at + replacement_preference) {
        std::erase_if(workers, [&last](const member* m) { return m->name() != last->subject->name(); });
    }
    if (workers.empty()) return {};
    prefer(workers, [](const member* m) { return m->state() == member_state::alive; });
    return workers[m_calls.env().random() % workers.size()]->id();
}

COVEY_INLINE task<std::optional<held_place>> quarantine::acquire(resource_request request, peer_id crashed, time_point deadline) {
    const auto time_left = [this, deadline] {
        if (deadline == never) return duration::zero();
        const duration left = deadline - m_calls.env().now();
        if (left > duration::zero()) return left;
        throw error(errc::timed_out, "no worker was free within the deadline to retry a call after a crash; extend the deadline");
    };
    while (!m_requests.try_acquire()) {
        static_cast<void>(time_left());
        co_await schedule_after(poll_interval);
    }
    const std::unique_ptr<semaphore, release_permit> permit(&m_requests);
    for (int failures = 0; failures < max_failures;) {
        const call_options options{.deadline = time_left(), .target = choose(request, crashed)};
        if (options.target) {
            try {
                held_place worker{options.target, {}, attached_stream(options, control_fn<hold_this_worker>())};
                if (co_await worker.held.next()) co_return std::optional<held_place>(std::move(worker));
            } catch (const error& e) {
                if (e.code() == errc::timed_out || m_calls.is_closed()) throw;
            }
            ++failures;
        } else if (!m_calls.records().crashes.expects_replacement(request, m_calls.env().now())) {
            if (!m_calls.should_wait_for(request)) break;
            ++failures;  // a GPU process is restarting
        }
        co_await schedule_after(poll_interval * (1 + failures));
    }
    co_return std::nullopt;
}

COVEY_INLINE bool quarantine::is_computing(peer_id holder) const {
    const running_calls::snapshot all = m_calls.records().running.read();
    return std::any_of(all.calls.begin(), all.calls.end(), [&](const running_calls::call& each) {
        return each.is_on_thread && (holder ? all.root_of(each).origin.caller == holder : all.root_of(each).is_stolen);
    });
}

COVEY_INLINE stream<std::uint64_t> quarantine::grant(peer_id holder) {
    call_records& records = m_calls.records();
    m_queue.suspend_stealing(1);
    std::unique_ptr<pending_queue, resume_stealing> suspension(&m_queue);
    co_await m_hold.acquire();
    std::unique_ptr<semaphore, release_permit> permit(&m_hold);

    duration idle{};
    for (duration waited{}; records.asked_for != 0 && idle < idle_time && waited < max_drain_time; waited += poll_interval) {
        co_await schedule_after(poll_interval);
        idle = is_computing() ? duration::zero() : idle + poll_interval;
    }
    if (records.leaves || m_is_closed) co_return;
    ++records.crashes.suspects;
    const std::unique_ptr<crash_log, remove_suspect> suspect(&records.crashes);
    co_yield 0;
    for (idle = {}; idle < idle_time;) {
        co_await schedule_after(poll_interval);
        idle = is_computing(holder) ? duration::zero() : idle + poll_interval;
    }
    permit.reset();
    suspension.reset();
    event never_set;
    co_await never_set.wait();
}

}  // namespace covey::detail
