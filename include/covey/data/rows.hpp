// Conversion between record batches and users' row types.
#pragma once

#include <covey/data/detail/row_codec.hpp>

#include <concepts>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::data {

/// The type of a dataset's rows. The fields of a struct are its columns, and any other type is the single column `value`. Columns can be
/// numbers, `bool`, enums, `decimal`, `uuid`, `zoned_time`, `std::string`, byte vectors, `std::chrono` durations and wall-clock times, and
/// `std::optional`, `std::vector`, `std::array` or structs of these.
template <class T>
concept row = std::movable<T> && !std::same_as<T, batch>;

/// A row type, or `batch` for rows whose columns are known only at run time.
template <class T>
concept row_or_batch = row<T> || std::same_as<T, batch>;

/// Several rows of a `dataset<T>`: a `std::vector<T>`, or a record batch.
template <row_or_batch T>
using rows_of = std::conditional_t<row<T>, std::vector<T>, batch>;

/// Converts a range of rows to a record batch.
template <class Range>
    requires row<std::iter_value_t<decltype(std::begin(std::declval<const Range&>()))>>
batch to_batch(const Range& rows) {
    detail::row_writer<std::iter_value_t<decltype(std::begin(rows))>> writer;
    for (const auto& each : rows) writer.append(each);
    return std::move(writer).finish();
}

/// Converts a record batch to rows, matching columns to fields by name. Throws data_error if a column is missing, has a null where the
/// field is not optional, or cannot be converted without loss.
template <row_or_batch T>
rows_of<T> to_rows(const batch& from) {
    if constexpr (row<T>) {
        const detail::row_reader<T> reader(from);
        const std::int64_t length = detail::row_count(from);
        std::vector<T> all;
        all.reserve(static_cast<std::size_t>(length));
        for (std::int64_t i = 0; i < length; ++i) {
            T each = wire::make_placeholder<T>();
            reader.load(i, each);
            all.push_back(std::move(each));
        }
        return all;
    } else {
        return from;
    }
}

/// Formats a batch as a text table with a header. Long values are shortened, and control characters escaped.
std::string to_table(const batch& rows);

}  // namespace covey::data
