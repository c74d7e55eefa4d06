// shard<T>: one training rank's part of a dataset.
#pragma once

#include <covey/call/resumable.hpp>
#include <covey/data/detail/actions.hpp>

#include <algorithm>
#include <cstdint>
#include <utility>

namespace covey::data {

/// A range of a stored dataset's rows; see `dataset::split`. It can be sent to any peer and read any number of times, while the peer that
/// made it is alive. Lost blocks are recomputed.
template <row_or_batch T = batch>
class shard {
public:
    /// A shard without rows.
    shard() = default;
    /// For the library.
    explicit shard(detail::shard_ref part) noexcept : m_part(std::move(part)) {}

    /// Returns the number of rows.
    std::int64_t size() const noexcept { return m_part.end - m_part.begin; }
    /// Returns the shard without its first rows, to continue from a checkpoint.
    shard skip(std::size_t rows) const {
        shard rest = *this;
        rest.m_part.begin += static_cast<std::int64_t>(std::min(rows, static_cast<std::size_t>(size())));
        return rest;
    }
    /// Yields the rows in order, as `dataset::batches` does.
    stream<rows_of<T>> batches(std::size_t batch_size = 0) const {
        return covey::resumable(detail::convert_batches<T>(detail::rebatch(detail::stream_shard(m_part), batch_size)));
    }

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_part);
    }

private:
    detail::shard_ref m_part;
};

}  // namespace covey::data
