#pragma once

#include <covey/data/detail/folds.hpp>
#include <covey/data/detail/partitioning.hpp>

#include <algorithm>
#include <numeric>

namespace covey::data::detail {

COVEY_INLINE std::int64_t total_rows(const row_ranges& ranges) noexcept {
    return sum_of(ranges, [](const row_range& each) { return each.end - each.begin; });
}

COVEY_INLINE std::int64_t total_rows(const block_list& blocks) noexcept { return sum_of(blocks, &block::rows); }

inline std::int64_t estimated_bytes(const block& of, std::int64_t begin, std::int64_t end) noexcept {
    const auto bytes_before = [&of](std::int64_t row) {
        const auto after = std::ranges::lower_bound(of.pages, row, {}, &page_end::rows);
        const page_end before = after == of.pages.begin() ? page_end{} : *std::prev(after);
        return before.bytes + (after->bytes - before.bytes) * (row - before.rows) / std::max<std::int64_t>(after->rows - before.rows, 1);
    };
    return std::max(bytes_before(end) - bytes_before(begin), (end - begin) * row_bytes_min);
}

COVEY_INLINE std::int64_t total_bytes(const block_list& blocks) noexcept {
    return sum_of(blocks, [](const block* each) { return each->rows() * std::max(each->bytes() / each->rows(), row_bytes_min); });
}

inline std::int64_t estimated_bytes(const block_list& blocks, const row_ranges& ranges) noexcept {
    return sum_of(ranges, [&blocks](const row_range& each) { return estimated_bytes(*blocks[each.block], each.begin, each.end); });
}

COVEY_INLINE row_ranges subrange(const row_ranges& ranges, std::int64_t begin, std::int64_t end) {
    row_ranges some;
    std::int64_t before = 0;
    for (const row_range& each : ranges) {
        const std::int64_t rows = each.end - each.begin;
        const std::int64_t first = std::max<std::int64_t>(begin - before, 0);
        const std::int64_t last = std::min(end - before, rows);
        if (first < last) some.push_back({each.block, each.begin + first, each.begin + last});
        before += rows;
    }
    return some;
}

COVEY_INLINE row_ranges all_rows(const block_list& blocks) {
    row_ranges all;
    for (std::size_t i = 0; i < blocks.size(); ++i) all.push_back({i, 0, blocks[i]->rows()});
    return all;
}

COVEY_INLINE row_ranges bucket_rows(const block_list& blocks, std::size_t first, std::size_t last) {
    row_ranges some;
    for (std::size_t i = 0; i < blocks.size(); ++i) {
        const std::vector<std::uint32_t>& ends = blocks[i]->index.bucket_ends;
        const std::int64_t begin = first == 0 ? 0 : ends[first - 1];
        if (begin < ends[last - 1]) some.push_back({i, begin, ends[last - 1]});
    }
    return some;
}

/// `target_of` gives the size of the next task from the sum that is left. A task takes an item if `1 / share` of it fits.
inline std::vector<std::size_t> cut_tasks(const std::vector<std::int64_t>& sizes, std::int64_t share, auto target_of) {
    std::vector<std::size_t> ends;
    std::int64_t left = std::reduce(sizes.begin(), sizes.end());
    std::size_t next = 0;
    do {
        const std::int64_t target = target_of(left);
        for (std::int64_t taken = 0, count = 0; next < sizes.size() && (count == 0 || taken + sizes[next] / share <= target); ++count) {
            taken += sizes[next];
            left -= sizes[next++];
        }
        ends.push_back(next);
    } while (next < sizes.size());
    return ends;
}

COVEY_INLINE std::vector<std::size_t> plan_tasks(const std::vector<std::int64_t>& sizes, std::int64_t workers, std::int64_t size_max) {
    return cut_tasks(sizes, 1, [=](std::int64_t left) { return std::min(left / (2 * workers), size_max); });
}

COVEY_INLINE std::vector<std::size_t> plan_equal_tasks(const std::vector<std::int64_t>& sizes, std::int64_t workers,
                                                       std::int64_t size_max) {
    std::int64_t tasks = (std::reduce(sizes.begin(), sizes.end()) / size_max / workers + 1) * workers;
    return cut_tasks(sizes, 2, [&tasks](std::int64_t left) { return left / std::max<std::int64_t>(tasks--, 1); });
}

COVEY_INLINE std::vector<std::size_t> plan_buckets(const block_list& blocks, std::int64_t target) {
    std::vector<std::size_t> ends;
    std::int64_t taken = 0;
    for (std::size_t bucket = 0; bucket < bucket_count; ++bucket) {
        const std::int64_t bytes = estimated_bytes(blocks, bucket_rows(blocks, bucket, bucket + 1));
        if (taken != 0 && bytes != 0 && taken + bytes > target) {
            ends.push_back(bucket);
            taken = 0;
        }
        taken += bytes;
    }
    ends.push_back(bucket_count);
    return ends;
}

COVEY_INLINE std::vector<join_partition> plan_join(join_kind kind, const block_list& left, const block_list& right, std::int64_t target,
                                                   std::int64_t build_bytes_max) {
    block_list both = left;
    both.insert(both.end(), right.begin(), right.end());
    std::vector<join_partition> partitions;
    std::size_t first = 0;
    for (const std::size_t last : plan_buckets(both, target)) {
        const row_ranges left_rows = bucket_rows(left, first, last);
        const row_ranges right_rows = bucket_rows(right, first, last);
        const std::int64_t left_bytes = estimated_bytes(left, left_rows);
        const std::int64_t right_bytes = estimated_bytes(right, right_rows);
        join_step how{.kind = kind};
        how.builds_left = left_bytes < right_bytes && how.has_pairs();
        const std::int64_t probe_rows = total_rows(how.builds_left ? right_rows : left_rows);
        const std::int64_t build_rows = total_rows(how.builds_left ? left_rows : right_rows);
        const std::int64_t probe_bytes = how.builds_left ? right_bytes : left_bytes;
        const std::int64_t build_bytes = left_bytes + right_bytes - probe_bytes;
        const std::int64_t parts = how.has_pairs() ? std::max<std::int64_t>(std::min(build_bytes / build_bytes_max + 1, build_rows), 1) : 1;
        if (parts > 1) {
            if (how.keeps_probe_rows())
                partitions.push_back({first, last, how.builds_left, 0, probe_rows, 0, build_rows, join_step::share::unmatched});
            if (how.keeps_build_rows())
                partitions.push_back({first, last, !how.builds_left, 0, build_rows, 0, probe_rows, join_step::share::unmatched});
            how.part = join_step::share::pairs;
        }
        const std::int64_t pieces = how.keeps_build_rows() ? 1 : std::max<std::int64_t>(probe_bytes / std::max(target, build_bytes), 1);
        for (std::int64_t i = 0; i < pieces; ++i) {
            for (std::int64_t k = 0; k < parts; ++k) {
                partitions.push_back({first, last, how.builds_left, probe_rows * i / pieces, probe_rows * (i + 1) / pieces,
                                      build_rows * k / parts, build_rows * (k + 1) / parts, how.part});
            }
        }
        first = last;
    }
    return partitions;
}

COVEY_INLINE sort_plan::sort_plan(const block_list& blocks, const std::vector<std::uint32_t>& merged, std::int64_t target) {
    for (const block* each : blocks) m_blocks.push_back({each->rows(), each->index.sample_step});
    std::vector<std::uint32_t> seen(blocks.size());
    std::int64_t taken = 0;
    for (const std::uint32_t origin : merged) {
        if (taken >= target) {
            m_cuts.push_back({origin, seen});
            taken = 0;
        }
        const sampled_block& from = m_blocks[origin];
        taken += estimated_bytes(*blocks[origin], seen[origin] * from.step, std::min((seen[origin] + 1) * from.step, from.rows));
        ++seen[origin];
    }
}

COVEY_INLINE row_ranges sort_plan::rows_of(std::size_t partition, sort_step& step) const {
    const cut* const lower = partition > 0 ? &m_cuts[partition - 1] : nullptr;
    const cut* const upper = partition < m_cuts.size() ? &m_cuts[partition] : nullptr;
    row_ranges ranges;
    std::int64_t before = 0;
    for (std::size_t i = 0; i < m_blocks.size(); ++i) {
        const sampled_block& each = m_blocks[i];
        std::int64_t begin = 0;
        std::int64_t end = each.rows;
        if (lower != nullptr && lower->block == i) {
            begin = lower->samples_before[i] * each.step;
            step.first = before;
        } else if (lower != nullptr && lower->samples_before[i] != 0) {
            begin = (lower->samples_before[i] - 1) * each.step + 1;
        }
        if (upper != nullptr) end = std::min(end, upper->samples_before[i] * each.step);
        if (upper != nullptr && upper->block == i) step.last = before + end++ - begin;
        if (begin >= end) continue;
        ranges.push_back({i, begin, end});
        before += end - begin;
    }
    return ranges;
}

COVEY_INLINE row_ranges sort_plan::rows_of(std::size_t begin, std::size_t end, std::vector<sort_round>& rounds) const {
    row_ranges ranges;
    std::vector<std::int64_t> read_ends(m_blocks.size());
    const std::vector<std::uint32_t> none(m_blocks.size());
    for (std::size_t partition = begin; partition < end; ++partition) {
        sort_step limits;
        const row_ranges needed = rows_of(partition, limits);
        sort_round& round = rounds.emplace_back(sort_round{limits.first, limits.last, none, none});
        for (const row_range& each : needed) {
            const std::int64_t first_new = std::max(std::exchange(read_ends[each.block], each.end), each.begin);
            round.kept[each.block] = static_cast<std::uint32_t>(first_new - each.begin);
            round.added[each.block] = static_cast<std::uint32_t>(each.end - first_new);
            if (first_new < each.end) ranges.push_back({each.block, first_new, each.end});
        }
    }
    return ranges;
}

}  // namespace covey::data::detail
