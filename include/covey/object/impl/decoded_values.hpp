// The decoded values of objects, which the calls of one peer share.
#pragma once

#include <covey/call/service.hpp>
#include <covey/call/service_host.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/flow_value.hpp>
#include <covey/object/detail/object_state.hpp>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <list>
#include <memory>
#include <mutex>
#include <unordered_map>

namespace covey::detail {

struct decoded_value {
    std::mutex mutex;  // held while the value is decoded, so that this happens once
    std::shared_ptr<const void> value;
    std::atomic<bool> is_set{false};
};

/// A service that keeps the most recently used values, within a quarter of the objects' budget. An entry outlasts this peer's handles of
/// another peer's object, because those end with each call. Thread-safe.
class decoded_values {
public:
    explicit decoded_values(call_service& calls)
        : m_calls(calls), m_budget(object_budget::memory_max() / 4), m_timer(calls.services().add_maintenance([this] { expire(); })) {}

    /// Returns the slot for an object's value, or null if it is too large.
    std::shared_ptr<decoded_value> slot_for(const std::shared_ptr<object_state>& object) {
        if (cost_of(object->bytes()) > m_budget) return nullptr;
        const time_point now = m_calls.env().now();
        entries dropped;  // destroyed without the mutex
        const std::lock_guard lock(m_mutex);
        const auto known = m_by_id.find(object->id());
        const bool is_new = known == m_by_id.end();
        // Most values of a chain are read once. They should not fill the budget, and the next result should get their memory.
        auto at = m_all.begin();
        for (unsigned i = 1; i <= max_trials && at != m_all.end(); ++i)
            at = at->id != object->id() && is_spent(*at, is_new && i == max_trials) ? drop(at, dropped) : std::next(at);
        if (!is_new) {
            m_all.splice(m_all.begin(), m_all, known->second);
            m_all.front().is_reused = true;
            m_all.front().used = now;
            return m_all.front().slot;
        }
        while (m_cost + cost_of(object->bytes()) > m_budget) drop(std::prev(m_all.end()), dropped);
        if (m_all.empty()) m_timer.schedule(period);
        entries made{{object->id(), object->bytes(), object, std::make_shared<decoded_value>(), now}};
        m_by_id.emplace(object->id(), made.begin());
        m_all.splice(m_all.begin(), made);
        m_cost += cost_of(object->bytes());
        return m_all.front().slot;
    }

private:
    struct entry {
        object_id id;
        std::uint64_t bytes;
        std::weak_ptr<object_state> object;
        std::shared_ptr<decoded_value> slot;
        time_point used;
        bool is_reused = false;
    };
    using entries = std::list<entry>;

    static constexpr unsigned max_trials = 32;
    static constexpr std::chrono::seconds period{1}, max_idle{10};
    static std::uint64_t cost_of(std::uint64_t bytes) noexcept { return bytes + 512; }

    bool is_spent(const entry& e, bool has_had_its_chance) const noexcept {
        return e.object.expired() && (e.id.owner == m_calls.self() || (has_had_its_chance && !e.is_reused));
    }
    entries::iterator drop(entries::iterator at, entries& dropped) noexcept {
        const auto next = std::next(at);
        m_cost -= cost_of(at->bytes);
        m_by_id.erase(at->id);
        dropped.splice(dropped.end(), m_all, at);
        return next;
    }
    void expire() {
        const time_point now = m_calls.env().now();
        entries dropped;
        const std::lock_guard lock(m_mutex);
        for (auto at = m_all.begin(); at != m_all.end();)
            at = now - at->used > max_idle || is_spent(*at, now - at->used > period) ? drop(at, dropped) : std::next(at);
        if (!m_all.empty()) m_timer.schedule(period);
    }

    call_service& m_calls;
    const std::uint64_t m_budget;
    maintenance_timer& m_timer;
    std::mutex m_mutex;  // guards the rest
    entries m_all;       // the most recently used first
    std::unordered_map<object_id, entries::iterator, object_id_hash> m_by_id;
    std::uint64_t m_cost = 0;
};

}  // namespace covey::detail
