#pragma once

#include <covey/tune/detail/configuration_tree.hpp>

#include <algorithm>

namespace covey::tune::detail {

std::uint64_t configuration_tree::sparse_permutation::lookup(const map& in, std::uint64_t key) {
    const auto found = in.find(key);
    return found != in.end() ? found->second : key;
}

void configuration_tree::sparse_permutation::move(std::uint64_t element, std::uint64_t slot) {
    const std::uint64_t from = slot_of(element);
    if (from == slot) return;
    const std::uint64_t displaced = at(slot);
    m_elements[slot] = element;
    m_slots[element] = slot;
    m_elements[from] = displaced;
    m_slots[displaced] = from;
}

configuration_tree::position configuration_tree::enter() {
    ++m_nodes.front().reserved;
    update(0);
    return 0;
}

void configuration_tree::reveal(position at, std::uint64_t parameter, std::uint64_t size) {
    node& here = m_nodes[at];
    if (here.is_revealed && here.parameter == parameter && here.size == size) return;
    for (const auto& child : here.children) m_nodes[child.second].parent = outside;
    here = {here.parent, here.index, true, parameter, size, here.reserved, 0, here.untried};
    update(at);
}

bool configuration_tree::is_open(position at, std::uint64_t index) const { return m_nodes[at].order.slot_of(index) >= m_nodes[at].closed; }

std::uint64_t configuration_tree::open_value(position at, std::uint64_t n) const { return m_nodes[at].order.at(m_nodes[at].closed + n); }

configuration_tree::position configuration_tree::descend(position at, std::uint64_t index) {
    --m_nodes[at].reserved;
    const auto added = m_nodes[at].children.try_emplace(index, m_nodes.size());
    const position next = added.first->second;
    if (added.second) {
        ++m_nodes[at].untried_in_children;
        m_nodes.push_back({at, index});
    }
    ++m_nodes[next].reserved;
    update(next);
    return next;
}

void configuration_tree::release(position at) {
    --m_nodes[at].reserved;
    update(at);
}

void configuration_tree::leave(position at, bool has_failed) {
    const bool may_be_leaf = !m_nodes[at].is_revealed && !(at == 0 && has_failed);
    if (!may_be_leaf) release(at);
}

void configuration_tree::update(position at) {
    constexpr std::uint64_t plenty = std::uint64_t{1} << 32;  // keeps the sums from overflowing
    for (; at != outside; at = m_nodes[at].parent) {
        ++m_operations;
        node& here = m_nodes[at];
        std::uint64_t unvisited = 1;
        if (here.is_revealed) unvisited = here.size == 0 ? plenty : std::min<std::uint64_t>(plenty, here.size - here.children.size());
        const std::int64_t before = here.untried;
        here.untried = std::max<std::int64_t>(0, static_cast<std::int64_t>(unvisited) + here.untried_in_children - here.reserved);
        if (here.parent == outside) return;
        node& parent = m_nodes[here.parent];
        parent.untried_in_children += here.untried - before;
        if (before > 0 && here.untried == 0) parent.order.move(here.index, parent.closed++);
        if (before == 0 && here.untried > 0) parent.order.move(here.index, --parent.closed);
    }
}

}  // namespace covey::tune::detail
