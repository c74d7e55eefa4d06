#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/place/detail/commit_ledger.hpp>

#include <string_view>
#include <unordered_map>
#include <utility>

namespace covey::detail {

COVEY_INLINE std::optional<team_commit> commit_ledger::add(std::uint32_t rank, team_commit contribution) {
    if (contribution.number <= m_last) return std::nullopt;
    if (!m_open.empty()) {
        const auto& [other, known] = *m_open.begin();
        if (known.number != contribution.number || known.shards.schema != contribution.shards.schema ||
            known.what.schema != contribution.what.schema) {
            throw error(errc::bad_argument, concat({"team::commit_shards: ranks ", other, " and ", rank,
                                                    " differ in their types or in their calls; all ranks must make the same commits"}));
        }
    }
    if (!m_open.contains(rank)) m_open[rank] = std::move(contribution);
    check_none_has_returned();
    if (m_open.size() < m_ranks) return std::nullopt;
    return merge();
}

COVEY_INLINE void commit_ledger::note_return(std::uint32_t rank) {
    m_returned = rank;
    check_none_has_returned();
}

COVEY_INLINE void commit_ledger::check_none_has_returned() const {
    if (!m_returned || m_open.empty()) return;
    throw error(errc::bad_argument, concat({"team::commit_shards: rank ", *m_returned, " has returned without a commit that rank ",
                                            m_open.begin()->first, " has made; all ranks must make the same commits"}));
}

COVEY_INLINE team_commit commit_ledger::merge() {
    std::unordered_map<std::string_view, std::pair<std::uint32_t, std::size_t>> seen;
    for (const auto& [rank, each] : m_open) {
        for (std::size_t i = 0; i < each.shards.entries.size(); ++i) {
            const auto [first, is_new] = seen.try_emplace(each.shards.entries[i].key, rank, i);
            if (is_new) continue;
            throw error(errc::bad_argument,
                        concat({"team::commit_shards: shard ", i, " of rank ", rank, " has the same key as shard ", first->second.second,
                                " of rank ", first->second.first, "; commit each key once, at one rank"}));
        }
    }
    team_commit all = std::move(m_open.extract(m_open.begin()).mapped());
    for (auto& [rank, each] : m_open) {
        for (shard_entry& entry : each.shards.entries) {
            entry.part += all.shards.parts.size();
            all.shards.entries.push_back(std::move(entry));
        }
        for (any_object& part : each.shards.parts) all.shards.parts.push_back(std::move(part));
        all.has_handles = all.has_handles || each.has_handles;
    }
    m_open.clear();
    m_last = all.number;
    return all;
}

}  // namespace covey::detail
