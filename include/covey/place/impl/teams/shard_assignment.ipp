#pragma once

#include <covey/place/detail/shard_assignment.hpp>
#include <covey/util/assert.hpp>

#include <cstddef>
#include <map>
#include <utility>

namespace covey::detail {

/// A maximum matching of shards to the ranks that store them, by augmenting paths. Each rank first gets its equal share, and then some
/// get one of the remainder.
class shard_matching {
public:
    shard_matching(std::span<const shard_holders> shards, std::uint32_t ranks)
        : m_shards(shards), m_share(shards.size() / ranks), m_owners(shards.size(), no_rank), m_loads(ranks), m_movable(ranks) {}

    std::vector<std::uint32_t> solve() && {
        match();
        m_remainder = m_shards.size() % m_loads.size();
        match();
        std::uint32_t rank = 0;
        for (std::uint32_t& owner : m_owners) {
            if (owner != no_rank) continue;
            while (!has_room(rank)) ++rank;
            owner = rank;
            add_load(rank);
        }
        return std::move(m_owners);
    }

private:
    /// `shard` would come to `rank`, from the rank of the step `before`.
    struct step {
        std::uint32_t rank;
        std::size_t shard, before;
    };
    static constexpr std::size_t first_step = SIZE_MAX;

    bool has_room(std::uint32_t rank) const {
        COVEY_ASSERT(rank < m_loads.size());
        return m_loads[rank] < m_share + (m_remainder != 0 ? 1 : 0);
    }
    void add_load(std::uint32_t rank) {
        if (++m_loads[rank] > m_share) --m_remainder;
    }
    void give(std::size_t shard, std::uint32_t rank) {
        m_owners[shard] = rank;
        const auto note = [&](std::uint32_t other) {
            if (other != rank && other != no_rank) m_movable[rank][other].push_back(shard);
        };
        note(m_shards[shard].committer);
        for (const std::uint32_t other : m_shards[shard].copies) note(other);
    }

    void match() {
        for (std::size_t shard = 0; shard < m_shards.size(); ++shard) {
            const std::uint32_t rank = m_shards[shard].committer;
            if (m_owners[shard] != no_rank || rank == no_rank || !has_room(rank)) continue;
            give(shard, rank);
            add_load(rank);
        }
        m_is_visited.assign(m_loads.size(), false);
        for (std::size_t shard = 0; shard < m_shards.size(); ++shard) {
            if (m_owners[shard] == no_rank) augment(shard);
        }
    }

    /// Searches breadth first for a rank with room. The ranks of a failed search stay visited, because no later one can pass through them.
    void augment(std::size_t shard) {
        std::vector<step> steps;
        const auto visit = [&](step next) {
            if (next.rank == no_rank || m_is_visited[next.rank]) return;
            m_is_visited[next.rank] = true;
            steps.push_back(next);
        };
        visit({m_shards[shard].committer, shard, first_step});
        for (const std::uint32_t rank : m_shards[shard].copies) visit({rank, shard, first_step});
        for (std::size_t i = 0; i < steps.size(); ++i) {
            const std::uint32_t rank = steps[i].rank;
            if (has_room(rank)) {
                add_load(rank);
                for (std::size_t at = i; at != first_step; at = steps[at].before) give(steps[at].shard, steps[at].rank);
                for (const step& each : steps) m_is_visited[each.rank] = false;
                return;
            }
            for (auto& [other, shards] : m_movable[rank]) {
                while (!shards.empty() && m_owners[shards.back()] != rank) shards.pop_back();
                if (!shards.empty()) visit({other, shards.back(), i});
            }
        }
    }

    std::span<const shard_holders> m_shards;
    std::size_t m_share, m_remainder = 0;
    std::vector<std::uint32_t> m_owners;
    std::vector<std::size_t> m_loads;
    std::vector<std::map<std::uint32_t, std::vector<std::size_t>>> m_movable;  // [a][b]: shards that were given to a, and that b stores
    std::vector<bool> m_is_visited;
};

COVEY_INLINE std::vector<std::uint32_t> assign_shards(std::span<const shard_holders> shards, std::uint32_t ranks) {
    COVEY_ASSERT(ranks != 0);
    return shard_matching(shards, ranks).solve();
}

}  // namespace covey::detail
