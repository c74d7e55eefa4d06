#pragma once

#include <covey/object/detail/objects.hpp>
#include <covey/object/wait.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <map>

namespace covey::detail {

/// Fetches a growing number of objects until one is here. Fetching all at once could fill the store with values that nobody wants yet.
class object_race {
public:
    explicit object_race(std::vector<std::shared_ptr<object_state>> all) noexcept : m_all(std::move(all)) {}

    task<std::size_t> run() {
        if (const std::optional<std::size_t> index = find_here()) co_return *index;
        if (m_all.empty()) throw error(errc::bad_argument, "wait_any: the list of objects is empty");
        std::map<peer_id, std::size_t> counts;
        for (std::size_t i = 0; i < m_all.size(); ++i) {
            if (m_all[i] == nullptr) throw error(errc::bad_argument, concat({"wait_any: object handle ", i, " is empty"}));
            m_order.emplace_back(counts[m_all[i]->id().owner]++, i);
        }
        std::sort(m_order.begin(), m_order.end());
        co_return co_await fetch_range(0, std::max(objects_at_once, counts.size()));
    }

private:
    std::optional<std::size_t> find_here() const noexcept {
        for (std::size_t i = 0; i < m_all.size(); ++i) {
            if (m_all[i] != nullptr && m_all[i]->is_here()) return i;
        }
        return std::nullopt;
    }
    task<std::size_t> fetch(std::size_t index) const {
        static_cast<void>(co_await object_state::get(m_all[index]));
        co_return index;
    }
    task<std::size_t> fetch_range(std::size_t first, std::size_t end) const {
        std::vector<task<std::size_t>> fetches;
        for (std::size_t i = first; i < std::min(end, m_order.size()); ++i) fetches.push_back(fetch(m_order[i].second));
        if (end < m_order.size()) fetches.push_back(fetch_later(end));
        co_return (co_await when_any(std::move(fetches))).second;
    }
    task<std::size_t> fetch_later(std::size_t first) const {
        for (bool is_arriving = true; is_arriving;) {
            co_await schedule_after(std::chrono::milliseconds(50));
            if (const std::optional<std::size_t> index = find_here()) co_return *index;
            is_arriving = std::any_of(m_all.begin(), m_all.end(), [](const auto& each) { return each->is_arriving(); });
        }
        co_return co_await fetch_range(first, 2 * first);
    }

    const std::vector<std::shared_ptr<object_state>> m_all;
    std::vector<std::pair<std::size_t, std::size_t>> m_order;  // rank among the objects of its owner, and index
};

COVEY_INLINE task<std::size_t> wait_any_object(std::vector<std::shared_ptr<object_state>> all) {
    object_race race(std::move(all));
    co_return co_await race.run();
}

}  // namespace covey::detail
