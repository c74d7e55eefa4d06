#pragma once

#include <covey/actor/detail/wait_graph.hpp>

#include <algorithm>
#include <utility>

namespace covey::detail {

namespace wait_graphs {

using graph = std::map<wait_node, std::vector<wait_edge>>;
/// For each node that was reached, the edge that led there; null for a start.
using paths = std::map<wait_node, const wait_edge*>;

/// Returns whether the edge is the wait of stop() or terminated().
inline bool awaits_end(const wait_edge& edge) noexcept { return edge.text == "calls stop" || edge.text == "calls terminated"; }

/// Searches breadth first, so the paths are the shortest.
inline paths reach(const graph& edges, std::vector<wait_node> queue) {
    paths reached;
    for (const wait_node& start : queue) reached.emplace(start, nullptr);
    for (std::size_t i = 0; i < queue.size(); ++i) {
        const auto at = edges.find(queue[i]);
        if (at == edges.end()) continue;
        for (const wait_edge& edge : at->second) {
            if (reached.emplace(edge.to, &edge).second) queue.push_back(edge.to);
        }
    }
    return reached;
}

/// Removes every node that can end, and the edges to it.
inline void keep_stuck(graph& edges) {
    std::map<wait_node, std::vector<wait_node>> waiters;
    std::map<wait_node, std::uint64_t> blocked;  // its edges to nodes that may be stuck
    std::vector<wait_node> ending;
    for (const auto& [node, out] : edges) {
        blocked[node] = out.size();
        for (const wait_edge& edge : out) waiters[edge.to].push_back(node);
    }
    const auto end_if_free = [&](const wait_node& node) {
        const auto at = edges.find(node);
        if (at == edges.end() || blocked[node] >= std::max<std::uint64_t>(at->second.front().needed, 1)) return;
        edges.erase(at);
        ending.push_back(node);
    };
    for (const auto& each : waiters) {
        if (!edges.contains(each.first)) ending.push_back(each.first);
    }
    for (const auto& each : blocked) end_if_free(each.first);
    while (!ending.empty()) {
        const wait_node node = ending.back();
        ending.pop_back();
        for (const wait_node& waiter : waiters[node]) {
            --blocked[waiter];
            end_if_free(waiter);
        }
    }
    for (auto& each : edges) std::erase_if(each.second, [&edges](const wait_edge& edge) { return !edges.contains(edge.to); });
}

/// Starts and ends with a turn, if the cycle has one.
inline std::string describe_cycle(std::vector<const wait_edge*> cycle) {
    constexpr std::size_t max_bytes = 4000;
    const auto enters_turn = [](const wait_edge* edge) { return edge->to.is == wait_node::kind::turn; };
    std::rotate(cycle.begin(), std::find_if(cycle.rbegin(), cycle.rend(), enters_turn).base(), cycle.end());
    const std::string& last = cycle.back()->text;  // "waits for METHOD on PEER"
    std::string text = last.starts_with("waits for ") ? last.substr(10) : "a call";
    std::string_view previous;
    for (const wait_edge* edge : cycle) {
        if (edge->text.empty() || (edge->text == previous && !enters_turn(edge))) continue;
        if (text.size() > max_bytes) return text + ", and so on";
        text.append(previous.empty() ? " " : ", which ").append(edge->text);
        previous = edge->text;
    }
    return text;
}

}  // namespace wait_graphs

COVEY_INLINE void deadlock_search::begin(std::vector<wait_node> stalled) {
    m_stalled = std::move(stalled);
    m_asked.clear();
    m_edges.clear();
}

COVEY_INLINE std::vector<peer_id> deadlock_search::next_peers() {
    std::vector<peer_id> peers;
    for (const auto& each : wait_graphs::reach(m_edges, m_stalled)) {
        if (m_asked.insert(each.first.at).second) peers.push_back(each.first.at);
    }
    return peers;
}

COVEY_INLINE void deadlock_search::add_report(peer_id from, std::vector<wait_edge> edges) {
    std::sort(edges.begin(), edges.end(), [](const wait_edge& a, const wait_edge& b) { return a.key() < b.key(); });
    for (wait_edge& edge : edges) {
        if (edge.from.at != from) continue;
        std::vector<wait_edge>& out = m_edges[edge.from];
        if (out.empty() || out.back().key() != edge.key()) out.push_back(std::move(edge));
    }
}

COVEY_INLINE std::vector<deadlock> deadlock_search::finish() {
    constexpr std::size_t max_searches = 1024;  // bounds the work of a round
    const wait_graphs::paths reached = wait_graphs::reach(m_edges, m_stalled);
    graph stuck;
    std::set<edge_key> seen;
    for (auto& [node, out] : m_edges) {
        if (!reached.contains(node)) continue;
        for (wait_edge& edge : out) {
            seen.insert(edge.key());
            if (m_previous.contains(edge.key())) stuck[node].push_back(std::move(edge));
        }
    }
    m_previous = std::move(seen);
    m_edges.clear();
    wait_graphs::keep_stuck(stuck);

    std::vector<const wait_edge*> candidates;
    for (const auto& each : stuck) {
        for (const wait_edge& edge : each.second) {
            if (edge.remedy < wait_remedy::none) candidates.push_back(&edge);
        }
    }
    const auto is_better = [](const wait_edge* a, const wait_edge* b) {
        // If a call fails instead, the actor can still end.
        return std::tuple(a->remedy, wait_graphs::awaits_end(*a), a->key()) < std::tuple(b->remedy, wait_graphs::awaits_end(*b), b->key());
    };
    std::sort(candidates.begin(), candidates.end(), is_better);
    std::vector<deadlock> found;
    std::map<wait_node, wait_graphs::paths> searches;
    std::set<wait_node> covered;  // what a victim's cycle waits for; it is judged again in a later round
    for (const wait_edge* candidate : candidates) {
        if (covered.contains(candidate->to)) continue;
        const auto [at, is_new] = searches.try_emplace(candidate->to);
        if (searches.size() > max_searches) break;
        if (is_new) at->second = wait_graphs::reach(stuck, {candidate->to});
        const wait_graphs::paths& back = at->second;
        if (!back.contains(candidate->from)) continue;  // it only waits behind a cycle
        std::vector<const wait_edge*> cycle{candidate};
        for (const wait_edge* edge = back.at(candidate->from); edge != nullptr; edge = back.at(edge->from)) cycle.push_back(edge);
        std::reverse(cycle.begin() + 1, cycle.end());
        found.push_back({*candidate, wait_graphs::describe_cycle(std::move(cycle))});
        for (const auto& each : back) covered.insert(each.first);
    }
    return found;
}

}  // namespace covey::detail
