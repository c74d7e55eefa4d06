// What each file format implements. source.hpp and output.hpp add what all formats share.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/output.hpp>
#include <covey/data/detail/source.hpp>

#include <arrow/io/type_fwd.h>

#include <string>
#include <vector>

namespace covey::data::detail {

/// Opens a file, local or on S3. `open_stream` also decompresses it if `is_compressed`, which depends on the extension. @{
std::shared_ptr<arrow::io::RandomAccessFile> open_file(const input_file& file);
std::shared_ptr<arrow::io::InputStream> open_stream(const input_file& file);
bool is_compressed(const input_file& file);
/// @}

/// Returns true for the extension .tsv, also before that of a codec.
bool is_tsv(const std::string& path);

/// Returns the types that the user has fixed, through the row type or else `column_types`; never null. Match the names with find_column.
schema_ptr declared_types(const source& from);

/// One file's own columns and its splits.
struct file_layout {
    schema_ptr schema{};  ///< null if the file is empty
    std::vector<split> splits{};
    option_notes notes{};
    std::int64_t rows = -1;  ///< negative if unknown
};

/// What to read of one file.
struct file_request {
    /// The wanted columns with their final types; match the names with find_column. The reader leaves out those that the file lacks, and
    /// may use any order. The caller casts columns that still have another type.
    schema_ptr columns{};
    std::int64_t batch_bytes = 0;
    std::vector<bad_record>* skipped = nullptr;  ///< null: a bad record throws
    row_tests* tests = nullptr;                  ///< may be applied if no column needs a cast
};

/// Encodes batches into a stream, which the caller closes after `finish`.
using stream_ptr = std::shared_ptr<arrow::io::OutputStream>;

file_layout inspect_csv(const source& from, const input_file& file, std::int64_t split_bytes);
std::unique_ptr<batch_reader> open_csv(const source& from, const split& part, const file_request& request);
std::unique_ptr<batch_writer> open_csv_writer(const csv_write_options& options, stream_ptr to, const schema_ptr& schema);

}  // namespace covey::data::detail
