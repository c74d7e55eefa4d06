// Decides which object to reconcile next. No I/O, no locking.
#pragma once

#include <covey/util/backoff.hpp>

#include <chrono>
#include <concepts>
#include <map>
#include <optional>
#include <set>

namespace covey_operator {

/// Holds each key at most once, and gives it to one worker at a time.
template <std::totally_ordered Key>
class work_queue {
public:
    using time_point = std::chrono::steady_clock::time_point;

    /// Makes the key due at `when` or earlier. A key that is being worked on runs again afterwards.
    void add(const Key& key, time_point when) {
        entry& known = m_entries[key];
        if (known.due && *known.due <= when) return;
        if (known.due) m_waiting.erase({*known.due, key});
        known.due = when;
        if (!known.is_running) m_waiting.emplace(when, key);
    }

    /// Returns a key that is due. Pass it to finish() later.
    std::optional<Key> take(time_point now) {
        if (m_waiting.empty() || m_waiting.begin()->first > now) return std::nullopt;
        Key key = m_waiting.begin()->second;
        m_waiting.erase(m_waiting.begin());
        m_entries[key].due.reset();
        m_entries[key].is_running = true;
        return key;
    }

    /// After a failure the key is due again, with a pause that doubles from 0.1 to 30 s.
    void finish(const Key& key, bool has_failed, time_point now) {
        constexpr covey::util::backoff pauses{std::chrono::milliseconds(100), std::chrono::seconds(30)};
        entry& known = m_entries[key];
        known.is_running = false;
        if (known.due) m_waiting.emplace(*known.due, key);
        known.pause = has_failed ? pauses.after(known.pause) : covey::duration();
        if (has_failed) add(key, now + known.pause);
        if (!known.due) m_entries.erase(key);
    }

    std::size_t size() const { return m_entries.size(); }
    std::optional<time_point> next_due() const { return m_waiting.empty() ? std::nullopt : std::optional(m_waiting.begin()->first); }

private:
    struct entry {
        std::optional<time_point> due;
        covey::duration pause{0};
        bool is_running = false;
    };
    std::map<Key, entry> m_entries;
    std::set<std::pair<time_point, Key>> m_waiting;
};

}  // namespace covey_operator
