// Divides stored blocks into the partitions of the next stage. No I/O.
#pragma once

#include <covey/data/detail/block.hpp>
#include <covey/data/detail/operators.hpp>

#include <cstdint>
#include <vector>

namespace covey::data::detail {

/// Rows of the block with this number. It is not empty.
struct row_range {
    std::size_t block = 0;
    std::int64_t begin = 0;
    std::int64_t end = 0;
};
using row_ranges = std::vector<row_range>;
using block_list = std::vector<const block*>;

std::int64_t total_rows(const row_ranges& ranges) noexcept;
std::int64_t total_rows(const block_list& blocks) noexcept;
std::int64_t total_bytes(const block_list& blocks) noexcept;

/// Returns the rows from `begin` to `end` of a sequence of ranges.
row_ranges subrange(const row_ranges& ranges, std::int64_t begin, std::int64_t end);
row_ranges all_rows(const block_list& blocks);
/// Returns the rows whose bucket is from `first` up to but not including `last`.
row_ranges bucket_rows(const block_list& blocks, std::size_t first, std::size_t last);

/// Groups consecutive items into tasks of at most about `size_max`, and returns the end of each. Tasks shrink toward the end, so that the
/// workers finish together. There is at least one.
std::vector<std::size_t> plan_tasks(const std::vector<std::int64_t>& sizes, std::int64_t workers, std::int64_t size_max);
/// The same with as few tasks of about equal size as give each worker the same number.
std::vector<std::size_t> plan_equal_tasks(const std::vector<std::int64_t>& sizes, std::int64_t workers, std::int64_t size_max);

/// Groups consecutive buckets into partitions of about `target` bytes, and returns the end of each. There is at least one, and a bucket
/// above the target shares its partition only with empty ones.
std::vector<std::size_t> plan_buckets(const block_list& blocks, std::int64_t target);

/// One task of a join: the rows of both sides in some buckets, or parts of them if they are too many.
struct join_partition {
    std::size_t first_bucket = 0;
    std::size_t last_bucket = 0;
    bool builds_left = false;
    std::int64_t probe_begin = 0;
    std::int64_t probe_end = 0;
    std::int64_t build_begin = 0;
    std::int64_t build_end = 0;
    join_step::share part = join_step::share::all;
};
/// No task holds much more than `build_bytes_max`. Each part of a larger build side meets all of the other side, and separate tasks
/// find the rows without a match.
std::vector<join_partition> plan_join(join_kind kind, const block_list& left, const block_list& right, std::int64_t target,
                                      std::int64_t build_bytes_max);

/// Cuts sorted blocks at some of their samples. Blocks are known only by their samples, so a partition reads up to one sample step more
/// of each than it needs, and finds its exact limits by sorting. Equal keys are cut like any others, so skew costs nothing.
class sort_plan {
public:
    /// `merged` is the result of merge_samples.
    sort_plan(const block_list& blocks, const std::vector<std::uint32_t>& merged, std::int64_t target);

    std::size_t partitions() const noexcept { return m_cuts.size() + 1; }
    /// Returns what a partition reads, and sets the limits of its step.
    row_ranges rows_of(std::size_t partition, sort_step& step) const;
    /// The same for the partitions from `begin` up to `end` as the rounds of one task.
    row_ranges rows_of(std::size_t begin, std::size_t end, std::vector<sort_round>& rounds) const;

private:
    struct cut {
        std::size_t block = 0;                      // of the sample that begins the next partition
        std::vector<std::uint32_t> samples_before;  // for each block
    };
    struct sampled_block {
        std::int64_t rows = 0;
        std::int64_t step = 0;
    };

    std::vector<sampled_block> m_blocks;
    std::vector<cut> m_cuts;
};

}  // namespace covey::data::detail
