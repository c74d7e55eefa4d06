// The sources of datasets: files, memory and ranges of numbers.
#pragma once

#include <covey/data/dataset.hpp>

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::data {

/// One or several files, folders or globs, local or `s3://`. A local path must be readable on every peer.
class paths {
public:
    /// One path.
    template <detail::name_like T>
    paths(const T& path) : m_all{std::string(std::string_view(path))} {}
    /// Several, which are read in this order.
    paths(std::vector<std::string> all) noexcept : m_all(std::move(all)) {}

    /// Returns them.
    const std::vector<std::string>& all() const noexcept { return m_all; }

private:
    std::vector<std::string> m_all;
};

/// Reads files of any format, which by default follows from their extension. With a row type, only its columns are read. Errors in the
/// input are thrown as data_error when the plan runs.
template <row_or_batch T = batch>
dataset<T> read(const paths& from, const read_options& options = {}, file_format format = file_format::automatic) {
    const detail::column_type* type = nullptr;
    if constexpr (row<T>) type = &detail::row_type<T>();
    return dataset<T>(detail::read_plan(format, from.all(), options, type));
}

/// Reads files of one format, whatever their extension; see file_format. @{
template <row_or_batch T = batch>
dataset<T> read_parquet(const paths& from, const read_options& options = {}) {
    return read<T>(from, options, file_format::parquet);
}
template <row_or_batch T = batch>
dataset<T> read_csv(const paths& from, const read_options& options = {}) {
    return read<T>(from, options, file_format::csv);
}
template <row_or_batch T = batch>
dataset<T> read_json_lines(const paths& from, const read_options& options = {}) {
    return read<T>(from, options, file_format::json_lines);
}
template <row_or_batch T = batch>
dataset<T> read_ipc(const paths& from, const read_options& options = {}) {
    return read<T>(from, options, file_format::ipc);
}
template <row_or_batch T = batch>
dataset<T> read_delta(const paths& table, const read_options& options = {}) {
    return read<T>(table, options, file_format::delta);
}
template <row_or_batch T = std::string>
dataset<T> read_text(const paths& from, const read_options& options = {}) {
    return read<T>(from, options, file_format::text);
}
/// @}

/// A row of `read_binary`.
struct binary_file {
    std::string path;                 ///< absolute, or a URI
    std::vector<std::uint8_t> bytes;  ///< the whole content
};

/// Reads each file as one row.
template <row_or_batch T = binary_file>
dataset<T> read_binary(const paths& from, const read_options& options = {}) {
    return read<T>(from, options, file_format::binary);
}

/// A row of `read_documents`.
struct text_file {
    std::string path;  ///< absolute, or a URI
    std::string text;  ///< the whole content as UTF-8, without a byte order mark
};

/// Reads each text file as one row. A file that is neither UTF-8 nor UTF-16 with a byte order mark is bad input.
template <row_or_batch T = text_file>
dataset<T> read_documents(const paths& from, const read_options& options = {}) {
    return read<T>(from, options, file_format::documents);
}

/// A file of a `tar_sample`.
struct sample_file {
    std::string extension;            ///< what follows the key and its dot, such as "jpg" or "depth.png"
    std::vector<std::uint8_t> bytes;  ///< the whole content
};

/// A row of `read_tar`: consecutive files of an archive whose names agree up to their first dot.
struct tar_sample {
    std::string shard;               ///< the archive's path
    std::string key;                 ///< the common part of the names, with their folders
    std::vector<sample_file> files;  ///< in the archive's order

    /// Returns the content of the file with this extension. Throws data_error if there is none.
    const std::vector<std::uint8_t>& at(std::string_view extension) const {
        for (const sample_file& file : files) {
            if (file.extension == extension) return file.bytes;
        }
        throw data_error("the sample " + key + " has no file with the extension " + std::string(extension));
    }
};

/// Streams the samples of tar archives in the WebDataset layout. It needs a build with libarchive.
template <row_or_batch T = tar_sample>
dataset<T> read_tar(const paths& from, const read_options& options = {}) {
    return read<T>(from, options, file_format::tar);
}

/// The numbers from 0 up to but not including `end`, in the column `value`.
inline dataset<std::int64_t> range(std::int64_t end) { return dataset<std::int64_t>(detail::make_plan(detail::range_node{end})); }

/// Record batches of this peer, which all have the same columns. There must be at least one.
inline dataset<> from_batches(std::vector<batch> batches) { return dataset<>(detail::make_plan(detail::memory_node{std::move(batches)})); }

/// A copy of rows of this peer.
template <row T>
dataset<T> from_rows(const std::vector<T>& rows) {
    return dataset<T>(detail::make_plan(detail::memory_node{{to_batch(rows)}}));
}

}  // namespace covey::data
