// The operations that run a plan.
#pragma once

#include <covey/data/detail/output.hpp>
#include <covey/data/detail/plan.hpp>
#include <covey/data/rows.hpp>
#include <covey/task/stream.hpp>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace covey::data::detail {

/// A range of a stored dataset's rows. Serializable.
struct shard_ref {
    packed keeper{};  ///< the actor that locates and recomputes the blocks
    std::int64_t begin = 0;
    std::int64_t end = 0;
};

std::string explain_plan(const plan& what);
/// Yields the rows in order. If there are none, it yields one empty batch with their columns.
stream<batch> stream_rows(plan what, run_options options);
stream<batch> stream_shard(shard_ref part);
/// Regroups batches into `size` rows each, or leaves their size if that is 0. Drops empty ones.
stream<batch> rebatch(stream<batch> from, std::size_t size);
task<batch> collect_rows(plan what, run_options options);
task<std::int64_t> count_rows(plan what, run_options options);
task<plan> materialize_rows(plan what, run_options options);
task<std::vector<shard_ref>> split_rows(plan what, std::size_t parts, std::optional<bool> is_equal, run_options options);
/// `replaces` is null, or selects the partitions of a Delta table that the rows replace.
task<void> write_rows(plan what, file_format format, std::string_view path, const write_options& options,
                      const expression* replaces = nullptr);

template <class T>
stream<rows_of<T>> convert_batches(stream<batch> from) {
    while (const std::optional<batch> rows = co_await from.next()) co_yield to_rows<T>(*rows);
}

}  // namespace covey::data::detail
