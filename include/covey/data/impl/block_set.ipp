#pragma once

#include <covey/data/detail/execution.hpp>
#include <covey/mesh/view.hpp>

#include <algorithm>
#include <utility>

namespace covey::data::detail {

/// Returns enough of a block's page ends to estimate the bytes of some of its rows, whose width may depend on their keys.
inline std::vector<page_end> outline(const std::vector<page_end>& pages) {
    constexpr std::int64_t parts = 64;
    std::vector<page_end> kept;
    for (std::size_t i = 0; i + 1 < pages.size(); ++i) {
        const page_end last = kept.empty() ? page_end{} : kept.back();
        const page_end next = pages[i + 1];
        if ((next.rows - last.rows) * parts > pages.back().rows || (next.bytes - last.bytes) * parts > pages.back().bytes)
            kept.push_back(pages[i]);
    }
    kept.push_back(pages.back());
    return kept;
}

COVEY_INLINE block_set::block_set(std::shared_ptr<stage> from, std::string schema, std::vector<std::vector<block>> partitions)
    : m_from(std::move(from)), m_schema(std::move(schema)), m_recomputing(partitions.size()) {
    for (std::vector<block>& blocks : partitions) {
        for (block& each : blocks) {
            m_layout.push_back({.pages = outline(each.pages), .index = std::exchange(each.index, {}), .digest = each.digest});
            m_current.push_back(std::move(each));
        }
        m_ends.push_back(m_layout.size());
    }
    for (const block& each : m_layout) m_list.push_back(&each);
}

COVEY_INLINE std::vector<row_ranges> block_set::partitions() const {
    std::vector<row_ranges> all;
    std::size_t number = 0;
    for (const std::size_t end : m_ends) {
        if (number < end) all.emplace_back();
        for (; number < end; ++number) all.back().push_back({number, 0, m_layout[number].rows()});
    }
    return all;
}

COVEY_INLINE std::vector<slice> block_set::slices_of(const row_ranges& ranges) const {
    std::vector<slice> slices;
    slices.reserve(ranges.size());
    const std::lock_guard lock(m_mutex);
    for (const row_range& each : ranges) slices.push_back(m_current[each.block].slice_of(each.begin, each.end));
    return slices;
}

COVEY_INLINE task<slice_group> block_set::locate(const row_ranges* ranges, std::vector<slice> stale, peer_id lost_owner) {
    if (stale.empty()) stale = slices_of(*ranges);
    std::vector<std::size_t> lost;
    // Peers often die together. Without a known loss, the blocks of a peer that has left may well be with its successors.
    const task_context& here = co_await get_context();
    const std::shared_ptr<const mesh::view> view = service_host::of(here).calls().members();
    const auto is_gone = [&](peer_id owner) { return lost_owner && (owner == lost_owner || view->find(owner) == nullptr); };
    for (std::size_t i = 0; i < stale.size(); ++i) {
        if (!stale[i].data || is_gone(stale[i].data.owner())) lost.push_back(i);
    }
    if (!lost.empty() && m_from != nullptr) {
        const auto repair = [&](std::size_t i) { return recompute((*ranges)[lost[i]].block, stale[lost[i]].data); };
        co_await for_each_index(0, lost.size(), static_cast<std::size_t>(m_from->run().workers), repair);
    }
    co_return slice_group{m_schema, slices_of(*ranges)};
}

COVEY_INLINE task<void> block_set::recompute(std::size_t number, byte_object stale) {
    const auto partition = static_cast<std::size_t>(std::upper_bound(m_ends.begin(), m_ends.end(), number) - m_ends.begin());
    const async_mutex::guard alone = co_await m_recomputing[partition].lock();
    if (slices_of({{number, 0, 1}})[0].data != stale) co_return;  // another reader has recomputed it

    m_from->run().update([](run_statistics& all) { ++all.restarted_partitions; });
    partition_result again = co_await m_from->run_partition(partition, nullptr);
    const std::size_t first = partition == 0 ? 0 : m_ends[partition - 1];
    if (again.blocks.size() != m_ends[partition] - first) m_from->diverge(partition);
    for (std::size_t i = 0; i < again.blocks.size(); ++i) {
        const block& before = m_layout[first + i];
        const block_index index = std::exchange(again.blocks[i].index, {});
        if (again.blocks[i].rows() != before.rows() || index != before.index || again.blocks[i].digest != before.digest)
            m_from->diverge(partition);
    }
    const std::lock_guard lock(m_mutex);
    std::swap_ranges(again.blocks.begin(), again.blocks.end(), m_current.begin() + static_cast<std::ptrdiff_t>(first));
}

COVEY_INLINE void block_set::release() {
    std::vector<byte_object> released;
    released.reserve(m_layout.size());
    const std::lock_guard lock(m_mutex);
    for (block& each : m_current) released.push_back(std::exchange(each.data, {}));
}

COVEY_INLINE task<std::shared_ptr<block_set>> store_stage(std::shared_ptr<stage> from) {
    std::vector<std::vector<block>> partitions(from->partitions());
    std::atomic<std::int64_t> rows{0};
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto store = [&](std::size_t index) -> task<void> {
        partition_result result = co_await from->run_partition(index, nullptr);
        from->run().record(result);
        rows += result.rows;
        partitions[index] = std::move(result.blocks);
    };
    // With a limit, each round runs twice as many partitions as the one before, until there are enough rows.
    const std::int64_t rows_max = from->output().rows_max;
    std::size_t done = 0;
    while (done < partitions.size() && (done == 0 || rows < rows_max)) {
        const std::size_t end = rows_max < 0 ? partitions.size() : std::min(2 * done + 1, partitions.size());
        co_await from->for_partitions(std::exchange(done, end), end, store);
    }
    co_await from->find_columns();
    from->release_inputs();
    co_return std::make_shared<block_set>(from, from->schema(), std::move(partitions));
}

}  // namespace covey::data::detail
