#pragma once

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/wait_some.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <atomic>
#include <utility>
#include <vector>

namespace covey::detail {

struct end_counter {
    std::size_t wanted;
    std::atomic<std::size_t> ended{0};
    event enough{};

    task<void> count(task<void> wait) {
        const stop_token stop = co_await get_stop_token();
        try {
            co_await std::move(wait);
        } catch (...) {
            // The future keeps its exception until it is awaited.
            if (stop.stop_requested()) throw stopped{};
        }
        if (ended.fetch_add(1, std::memory_order_relaxed) + 1 == wanted) enough.set();
    }
};

COVEY_INLINE task<void> wait_for_count(std::vector<task<void>> waits, std::size_t count, duration limit) {
    end_counter counter{count};
    for (task<void>& each : waits) each = counter.count(std::move(each));
    std::vector<task<void>> ends;
    ends.push_back(alternative(counter.enough.wait()));
    if (limit != duration::max()) ends.push_back(alternative(schedule_after(limit)));
    co_await when_any(when_all(std::move(waits)), when_any(std::move(ends)));
}

}  // namespace covey::detail
