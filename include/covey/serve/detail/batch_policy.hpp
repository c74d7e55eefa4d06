// When a batch is due and what is in it: a state machine without I/O.
#pragma once

#include <covey/core/time.hpp>

#include <algorithm>
#include <concepts>
#include <cstddef>
#include <deque>
#include <utility>
#include <vector>

namespace covey::serve::detail {

/// The instance's `max_concurrency` bounds the queue. Not thread-safe.
template <std::equality_comparable Item>
class batch_policy {
public:
    batch_policy(std::size_t max_size, duration max_wait) : m_max_size(max_size), m_max_wait(max_wait) {}

    /// An item spends at most half of its remaining time waiting for others.
    void add(Item item, time_point now, time_point deadline) {
        const duration wait = deadline == never ? m_max_wait : std::min(m_max_wait, (deadline - now) / 2);
        m_queue.push_back({std::move(item), after(now, wait)});
        m_due = std::min(m_due, m_queue.back().due);
    }
    void cancel(const Item& item) {
        std::erase_if(m_queue, [&item](const entry& each) { return each.item == item; });
        update_due();
    }
    bool empty() const noexcept { return m_queue.empty(); }
    /// Returns when to call `take`, which may be in the past.
    time_point due() const noexcept { return m_queue.size() >= m_max_size ? time_point::min() : m_due; }
    std::vector<Item> take() {
        std::vector<Item> batch;
        for (; !m_queue.empty() && batch.size() < m_max_size; m_queue.pop_front()) batch.push_back(std::move(m_queue.front().item));
        update_due();
        return batch;
    }

private:
    struct entry {
        Item item;
        time_point due;
    };
    void update_due() noexcept {
        m_due = never;
        for (const entry& each : m_queue) m_due = std::min(m_due, each.due);
    }

    std::size_t m_max_size;
    duration m_max_wait;
    std::deque<entry> m_queue;
    time_point m_due = never;
};

}  // namespace covey::serve::detail
