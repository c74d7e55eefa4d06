// shard_cursor: streams the shards of a covey::data dataset in global batches that do not depend on the number of ranks.
#pragma once

#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>
#include <covey/train/cursor.hpp>
#include <covey/wire/codec.hpp>

#include <algorithm>
#include <concepts>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

namespace covey::train {

/// Rows that can be read repeatedly from any offset, as a `data::shard` can. `batches(n)` yields n rows at a time, and then the remainder.
template <class S>
concept row_shard = requires(const S& shard, std::size_t rows) {
    { shard.size() } -> std::convertible_to<std::uint64_t>;
    shard.skip(rows).batches(rows).next();
};

namespace detail {
template <class Rows>
Rows rows_in(const stream<Rows>&);

/// Returns 0 for rows that cannot be compared. The bytes of a record batch depend on how it was sliced, so its text is used.
template <class Rows>
std::uint64_t hash_of_rows([[maybe_unused]] const Rows& rows) {
    if constexpr (requires { rows->ToString(); }) {
        return fnv1a(rows->ToString());
    } else if constexpr (wire::serializable<Rows>) {
        byte_buffer bytes;
        wire::encode(bytes, rows);
        return fnv1a(as_text(bytes.view()));
    } else {
        return 0;
    }
}
}  // namespace detail

/// A global batch takes the next rows of every shard, and each rank reads only its own shards. Split the dataset into a fixed number of
/// shards that is several times the number of ranks. Shards may differ in size.
template <row_shard Shard>
class shard_cursor {
public:
    /// What the batches of a shard are: a vector of rows or a record batch.
    using rows = decltype(detail::rows_in(std::declval<const Shard&>().skip(0).batches(1)));

    /// One rank's share of a global batch.
    struct batch {
        std::vector<rows> parts;  ///< one for each of this rank's shards that still has rows; may be empty
        std::uint64_t count = 0;  ///< the rows in `parts`
        std::uint64_t total = 0;  ///< the rows on all ranks

        /// Returns the factor that turns the sum of the ranks' means into the mean of the global batch.
        double weight() const noexcept { return static_cast<double>(count) / static_cast<double>(total); }
    };

    /// Every rank passes all shards. Throws errc::bad_argument if there are no rows or `rows_per_shard` is zero.
    shard_cursor(std::vector<Shard> shards, std::size_t rows_per_shard)
        : m_shards(std::move(shards)), m_streams(m_shards.size()), m_rows_per_shard(rows_per_shard) {
        for (std::size_t i = 0; i < m_shards.size(); ++i) {
            m_longest = std::max(m_longest, size_of(i));
            m_position.fingerprint = hash_combine(m_position.fingerprint + 1, size_of(i));
        }
        m_sizes = m_position.fingerprint;
        if (m_longest == 0) throw error(errc::bad_argument, "shard_cursor: the shards have no rows");
        if (rows_per_shard == 0) throw error(errc::bad_argument, "shard_cursor: `rows_per_shard` must be at least 1");
    }

    /// Advances by one global batch, and returns the share of one of `ranks` ranks. The position does not change if it throws.
    task<batch> next(std::size_t rank, std::size_t ranks) {
        const detail::index_range mine = detail::share_of(m_shards.size(), rank, ranks);
        if (!m_identity) m_identity = co_await identify();
        check_rows(m_position);
        m_position.fingerprint = *m_identity;
        std::vector<std::optional<stream<rows>>> open = std::exchange(m_streams, decltype(m_streams)(m_shards.size()));
        batch result;
        for (std::size_t i = 0; i < m_shards.size(); ++i) {
            const std::uint64_t left = size_of(i) - std::min(size_of(i), m_position.offset);
            const std::uint64_t count = std::min<std::uint64_t>(left, m_rows_per_shard);
            std::optional<stream<rows>>& source = open[i];
            const bool is_read = count != 0 && i >= mine.begin && i < mine.end;
            result.total += count;
            if (is_read) {
                if (!source) source = m_shards[i].skip(m_position.offset).batches(m_rows_per_shard);
                std::optional<rows> part = co_await source->next();
                if (!part) throw error(errc::bad_argument, "shard_cursor: a shard has fewer rows than its size() says");
                result.parts.push_back(std::move(*part));
                result.count += count;
            }
            if (!is_read || count == left) source.reset();
        }
        m_streams = std::move(open);
        detail::advance(m_position, m_rows_per_shard, m_longest);
        detail::weight_log::record(rank, ranks, m_position, result.weight());
        co_return result;
    }

    /// Returns the position of the next batch.
    const position& where() const noexcept { return m_position; }
    /// Continues from a stored position. Throws errc::bad_argument if the shards had other sizes. If their first rows were others, it
    /// or else the following `next` does.
    void seek(const position& to) {
        position same_sizes = to;
        same_sizes.fingerprint = (m_sizes & ~rows_mask) | (to.fingerprint & rows_mask);
        detail::check_position(to, same_sizes, m_longest);
        if (m_identity) check_rows(to);
        for (auto& each : m_streams) each.reset();
        m_position = to;
    }

private:
    /// A fingerprint is the hash of the sizes. Once rows have been read, these bits of it depend on them too.
    static constexpr std::uint64_t rows_mask = 0xffff'ffff;
    static constexpr std::size_t sampled_shards = 8, sampled_rows = 16;

    task<std::uint64_t> identify() const {
        std::uint64_t hash = 0;
        const std::size_t stride = (m_shards.size() + sampled_shards - 1) / sampled_shards;
        for (std::size_t i = 0; i < m_shards.size(); i += stride) {
            if (size_of(i) == 0) continue;
            stream<rows> source = m_shards[i].skip(0).batches(sampled_rows);
            const std::optional<rows> first = co_await source.next();
            if (first) hash = hash_combine(hash + 1, detail::hash_of_rows(*first));
        }
        co_return m_sizes ^ (hash & rows_mask);
    }

    void check_rows(const position& at) const {
        if (at.fingerprint == m_sizes || at.fingerprint == m_identity) return;
        throw error(errc::bad_argument,
                    "shard_cursor: the stored position is for other rows, or for another order; shuffle the same data with the same seed, "
                    "or use a new checkpoint location");
    }

    std::uint64_t size_of(std::size_t shard) const { return static_cast<std::uint64_t>(m_shards[shard].size()); }

    std::vector<Shard> m_shards;
    std::vector<std::optional<stream<rows>>> m_streams;  // open ones are at the position
    std::size_t m_rows_per_shard;
    std::uint64_t m_longest = 0, m_sizes = 0;
    std::optional<std::uint64_t> m_identity;  // the fingerprint with the rows
    position m_position;
};

}  // namespace covey::train
