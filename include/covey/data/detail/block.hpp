// Blocks: rows in Arrow's IPC form, stored as objects. A block is a sequence of pages, so that a reader can fetch only some of its rows.
#pragma once

#include <covey/data/detail/arrow_fwd.hpp>
#include <covey/data/expression.hpp>
#include <covey/object/range.hpp>

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

namespace covey::data::detail {

/// How the rows within each block of a shuffle are ordered. The partitions are ranges of that order, and are chosen once the sizes of all
/// blocks are known.
struct ordering {
    /// `random` is by the last column, which has hashes.
    enum class kind : std::uint8_t { none, hash, sort, random };

    kind what = kind::none;
    std::vector<sort_key> keys{};
    bool hashes_all = false;     ///< all columns are keys
    bool spreads_nulls = false;  ///< a row with a null key may be in any bucket
};

/// A hash or random shuffle has at most this many partitions, apart from those that skew adds.
constexpr std::size_t bucket_count = 1024;

/// What a row costs at least while it is reordered, because of its indices.
constexpr std::int64_t row_bytes_min = 16;

/// So many of a random shuffle's hashes show whether it has equal rows.
constexpr std::size_t sampled_hashes_max = 1024;

/// Where each part of the order is in one block.
struct block_index {
    std::vector<std::uint32_t> bucket_ends{};    ///< hash and random: the rows up to and including each bucket
    std::string samples{};                       ///< sort: the keys of rows 0, `sample_step` and so on, as an IPC stream
    std::vector<std::uint64_t> lowest_hashes{};  ///< random: up to `sampled_hashes_max` of them, in order
    std::int64_t sample_step = 0;

    friend bool operator==(const block_index&, const block_index&) = default;
};

/// The rows and bytes up to and including one page.
struct page_end {
    std::int64_t rows = 0;
    std::int64_t bytes = 0;
};

/// Some consecutive rows of a block.
struct slice {
    byte_object data{};
    bool is_spilled = false;
    std::int64_t offset = 0;  ///< of the pages that contain the rows
    std::int64_t size = 0;
    std::int64_t skipped_rows = 0;  ///< in the first page
    std::int64_t rows = 0;
    bool is_ordered = false;
};

struct block {
    byte_object data{};  ///< empty after it was released
    bool is_spilled = false;
    std::vector<page_end> pages{};  ///< at least one
    block_index index{};
    bool is_ordered = false;   ///< its pages are small, and end where partitions can
    std::uint64_t digest = 0;  ///< `digest_rows` of its rows before they were ordered; 0 if the plan calls no user's code

    std::int64_t rows() const noexcept { return pages.back().rows; }
    std::int64_t bytes() const noexcept { return pages.back().bytes; }
    /// The range is not empty.
    slice slice_of(std::int64_t begin, std::int64_t end) const;
};

/// Slices with the same columns.
struct slice_group {
    std::string schema{};
    std::vector<slice> slices{};
    std::string wanted{};  ///< saved; if set, a task converts the rows to these columns
};

/// A block whose memory is not an object yet.
struct encoded_block {
    buffer<std::uint8_t> memory{};
    std::vector<page_end> pages{};
    block_index index{};
};

/// Orders and encodes batches with the same columns and at least one row. `seed` spreads null keys. With an order, `page_bytes` is a minimum.
encoded_block encode_block(std::vector<batch> batches, const ordering& order, std::uint64_t seed, std::int64_t page_bytes);

/// Returns a slice's rows, which refer to its bytes and hold `keeper`.
std::vector<batch> decode_slice(const slice& part, const schema_ptr& schema, std::span<const std::uint8_t> bytes,
                                std::shared_ptr<const void> keeper);

/// Returns a hash that differs for batches with different values, and may differ for the same values in other buffers.
std::uint64_t hash_contents(const batch& rows);

/// Returns a hash of the values of consecutive rows, of which the first has this position. The sum for several batches does not depend on
/// where their borders are.
std::uint64_t digest_rows(const arrow::RecordBatch& rows, std::int64_t position);

/// Returns true if so many rows of a random shuffle are equal that they must be spread over the buckets. The answer depends only on the
/// rows, and not on their blocks.
bool has_many_equal_rows(const std::vector<const block*>& blocks);

/// Sorts the samples of all blocks, and returns the block that each belongs to.
std::vector<std::uint32_t> merge_samples(const std::vector<const block*>& blocks, const std::vector<sort_key>& keys);

}  // namespace covey::data::detail
