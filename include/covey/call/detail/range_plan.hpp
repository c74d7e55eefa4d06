// How a map deals ranges of inputs to groups of peers, and how a range splits. No I/O; see call/README.md.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/time.hpp>
#include <covey/net/detail/path.hpp>

#include <algorithm>
#include <cmath>
#include <span>
#include <vector>

namespace covey::detail {

/// A peer that takes part of a range, in proportion to its threads.
struct range_peer {
    peer_id id;
    std::uint32_t threads = 0;
};

/// Consecutive inputs of a range for consecutive peers of its list. The first of these peers receives the part, and splits it further.
struct range_part {
    std::size_t first_peer = 0, peers = 0;
    std::size_t first_input = 0, inputs = 0;
};

/// Returns at most 32 parts, none of them empty.
inline std::vector<range_part> split_range(std::span<const range_peer> peers, std::size_t inputs) {
    constexpr std::size_t fan_out = 32;
    const auto weight = [](std::span<const range_peer> some) {
        std::uint64_t sum = 0;
        for (const range_peer& each : some) sum += std::clamp<std::uint32_t>(each.threads, 1, UINT16_MAX);
        return sum;
    };
    const std::size_t step = (peers.size() + fan_out - 1) / fan_out;
    const std::uint64_t total = std::max<std::uint64_t>(weight(peers), 1);
    std::vector<range_part> parts;
    std::uint64_t so_far = 0;
    for (std::size_t first = 0, begin = 0; first < peers.size(); first += step) {
        const std::size_t count = std::min(step, peers.size() - first);
        so_far += weight(peers.subspan(first, count));
        const auto end = static_cast<std::size_t>(inputs * so_far / total);
        if (end != begin) parts.push_back({first, count, begin, end - begin});
        begin = end;
    }
    return parts;
}

/// The caller's state. Each group has a window of unfinished inputs, which widens while its calls are short. Not thread-safe.
class range_plan {
public:
    /// A smaller mesh does not saturate its caller, so a map makes its calls one by one there.
    static constexpr std::size_t min_peers = 32;
    static constexpr std::size_t min_window = 8, max_window = 32;  ///< inputs for each thread
    static constexpr std::size_t max_range = 4096;
    /// How long a peer collects outcomes before it reports them, unless the range is complete.
    static constexpr duration report_interval = std::chrono::milliseconds(10);

    /// Forms about 2 * sqrt(n) groups. A peer's group depends on its id alone while their number stays the same.
    void set_peers(std::span<const range_peer> all) {
        const auto count = static_cast<std::size_t>(2 * std::sqrt(static_cast<double>(all.size())));
        m_groups.resize(std::max(m_groups.size(), count));
        for (group& each : m_groups) {
            each.peers.clear();
            each.threads = 0;
        }
        for (const range_peer& each : all) {
            group& own = m_groups[each.id.value % count];
            own.peers.push_back(each);
            own.threads += each.threads;
        }
    }
    /// A longer path widens the windows of short calls.
    void set_round_trip(duration round_trip) noexcept { m_round_trip = round_trip; }
    std::size_t groups() const noexcept { return m_groups.size(); }
    const std::vector<range_peer>& peers_of(std::size_t number) const noexcept { return m_groups[number].peers; }

    /// Returns how many inputs to send to a group now: none until a quarter of its window is free.
    std::size_t next_range(std::size_t number, time_point now) const noexcept {
        const group& g = m_groups[number];
        const std::size_t ahead = std::min(static_cast<std::size_t>(2 * g.recent(now)), (max_window - min_window) * g.threads);
        const std::size_t window = min_window * g.threads + calls_for_path(ahead, m_round_trip);
        const std::size_t free = std::min(window - std::min(window, g.unfinished), max_range);
        return free >= std::min(window / 4, max_range) ? free : 0;
    }
    void on_sent(std::size_t number, std::size_t inputs) noexcept { m_groups[number].unfinished += inputs; }
    void on_finished(std::size_t number, std::size_t inputs, time_point now) noexcept {
        group& g = m_groups[number];
        g.unfinished -= inputs;
        g.finished = g.recent(now) + static_cast<double>(inputs);
        g.finished_at = now;
    }

private:
    struct group {
        std::vector<range_peer> peers;
        std::size_t threads = 0;
        std::size_t unfinished = 0;
        double finished = 0;
        time_point finished_at{};

        /// Returns about how many inputs finished in the last 32 ms.
        double recent(time_point now) const noexcept {
            const std::chrono::duration<double, std::milli> age = std::max(now - finished_at, duration::zero());
            return finished == 0 ? 0 : finished * std::exp(-age.count() / 32);
        }
    };
    std::vector<group> m_groups;  // never shrinks, because unfinished inputs name their group
    duration m_round_trip{};
};

}  // namespace covey::detail
