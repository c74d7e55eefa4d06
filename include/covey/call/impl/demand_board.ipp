#pragma once

#include <covey/call/detail/demand_board.hpp>
#include <covey/call/detail/node_types.hpp>
#include <covey/core/detail/concat.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE demand demand_for(const resource_request& request, std::string function) {
    demand one;
    one.from = request.spread ? demand::source::actor : demand::source::call;
    one.function = std::move(function);
    one.count = 1;
    one.cores = request.needs.empty() ? 1 : request.needs.cores / 1000.0;
    one.gpus = request.needs.gpus / 1000.0;
    one.memory_mib = request.needs.memory_mib;
    one.resources.insert(request.needs.named.begin(), request.needs.named.end());
    for (const resource_request::label& each : request.labels) {
        // Two values for one label can never be met.
        const bool is_possible = each.is_wanted && one.labels.emplace(each.name, each.value).first->second == each.value;
        if (!is_possible) one.not_labels.emplace(each.name, each.is_wanted ? one.labels[each.name] : each.value);
    }
    return one;
}

COVEY_INLINE std::string describe_node_wait(const quantities& needs, const std::string& types) {
    return concat({"for a new node of type ", types, ": no member ", needs.empty() ? "may run it" : concat({"offers ", needs.text()})});
}

COVEY_INLINE demand_board::note::~note() {
    if (!m_entry) return;
    const std::lock_guard lock(m_board.m_mutex);
    m_board.m_notes.erase(*m_entry);
}

COVEY_INLINE void demand_board::note::set(demand what) {
    const std::lock_guard lock(m_board.m_mutex);
    if (!m_entry) m_entry = m_board.m_notes.insert(m_board.m_notes.end(), {{}, m_since});
    (*m_entry)->what = std::move(what);
}

COVEY_INLINE void demand_board::append_notes(std::vector<demand>& out, time_point now) const {
    const std::lock_guard lock(m_mutex);
    for (const entry& each : m_notes) {
        if (each.what.count != 0) out.emplace_back(each.what).longest_ns = (now - each.since).count();
    }
}

COVEY_INLINE void demand_board::set_node_types(std::vector<node_type> types) {
    const std::lock_guard lock(m_mutex);
    m_types = std::move(types);
    m_has_types.store(!m_types.empty(), std::memory_order_release);
}

COVEY_INLINE std::vector<node_type> demand_board::node_types() const {
    const std::lock_guard lock(m_mutex);
    return m_types;
}

COVEY_INLINE std::string demand_board::suitable_types(const demand& request) const {
    std::string names;
    const std::lock_guard lock(m_mutex);
    for (const node_type& type : m_types) {
        if (type.max_nodes != 0 && times_fitting(request, type) != 0) names += concat({names.empty() ? "" : " or ", type.name});
    }
    return names;
}

COVEY_INLINE std::vector<std::size_t> demand_board::capacity_to_come(const demand& request, std::size_t max_nodes,
                                                                     const mesh::view& members) const {
    std::vector<std::size_t> nodes;
    const std::lock_guard lock(m_mutex);
    for (const node_type& type : m_types) {
        const std::size_t times = times_fitting(request, type);
        if (times == 0) continue;
        std::size_t left = type.max_nodes;
        for (const member& m : members.members) {
            if (left != 0 && m.label(node_type_label) == type.name && !m.label(gpu_process_label)) --left;
        }
        nodes.insert(nodes.end(), std::min(left, max_nodes), times);
    }
    return nodes;
}

}  // namespace covey::detail
