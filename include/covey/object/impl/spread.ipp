#pragma once

#include <covey/object/detail/spread.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE spread::node* spread::find(peer_id who) noexcept {
    const auto at = std::find_if(m_all.begin(), m_all.end(), [who](const node& n) { return n.who == who; });
    return at != m_all.end() ? &*at : nullptr;
}

COVEY_INLINE bool spread::is_below(const node& n, peer_id above) noexcept {
    const node* at = &n;
    // A source that is gone ends the chain; no chain is longer than there are nodes.
    for (std::size_t i = 0; at != nullptr && i < m_all.size(); ++i) {
        if (at->who == above || at->source == above) return true;  // a returning reader has no node yet
        at = at->source ? find(at->source) : nullptr;
    }
    return false;
}

COVEY_INLINE peer_id spread::source_for(peer_id reader, std::span<const peer_id> failed, std::uint32_t max_chain) {
    const auto has_failed = [failed](peer_id who) { return std::find(failed.begin(), failed.end(), who) != failed.end(); };
    std::erase_if(m_all, [reader](const node& n) { return n.who == reader && n.is_removed; });
    node* self = find(reader);
    if (self != nullptr) {
        if (node* const before = find(self->source); before != nullptr && before->readers != 0) --before->readers;
        self->source = {};
    }
    const auto may_give = [&](const node& n) {
        return !n.is_removed && n.readers < readers_max && !has_failed(n.who) && !is_below(n, reader);
    };
    const auto ends_chain = [&](const node& n) { return n.readers == 0 && n.depth < max_chain && may_give(n); };
    auto found = std::find_if(m_all.begin(), m_all.end(), ends_chain);
    if (found == m_all.end()) found = std::find_if(m_all.begin(), m_all.end(), may_give);
    node* const source = found != m_all.end() ? &*found : has_failed(m_all.front().who) ? nullptr : &m_all.front();
    if (source == nullptr) return {};
    ++source->readers;
    const peer_id from = source->who;
    const std::uint32_t depth = source->depth + 1;
    if (self != nullptr) {
        self->source = from;
        self->depth = depth;
    } else {
        m_all.push_back({reader, from, 0, depth});
    }
    return from;
}

COVEY_INLINE void spread::remove(peer_id who) {
    node* const gone = find(who);
    if (gone == nullptr || gone == &m_all.front() || gone->is_removed) return;
    if (node* const source = find(gone->source); source != nullptr && source->readers != 0) --source->readers;
    // A release can arrive after that peer has begun to read again. Without its edge, its source could be told to read from its readers.
    gone->is_removed = true;
    const auto is_unused = [this](const node& n) {
        return n.is_removed && std::none_of(m_all.begin(), m_all.end(), [&n](const node& other) { return other.source == n.who; });
    };
    for (auto at = m_all.end(); at != m_all.begin();) {
        if (is_unused(*--at)) at = m_all.erase(at);
    }
}

COVEY_INLINE std::vector<peer_id> spread::who() const {
    std::vector<peer_id> all;
    for (const node& n : m_all) {
        if (!n.is_removed) all.push_back(n.who);
    }
    return all;
}

}  // namespace covey::detail
