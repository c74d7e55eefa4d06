// Reading files: listing, inspection and splits. These functions block, use only the calling thread and throw data_error.
// The structs are serializable, because the steps run on different peers.
#pragma once

#include <covey/core/function.hpp>
#include <covey/core/hash.hpp>
#include <covey/data/detail/arrow_fwd.hpp>
#include <covey/data/detail/ledger.hpp>
#include <covey/data/error.hpp>
#include <covey/data/file_options.hpp>

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey::data::detail {

/// What the user asked to read. It owns the strings of read_options.
struct source {
    file_format format = file_format::automatic;
    std::vector<std::string> paths{};  ///< files, folders or globs; local or s3://
    bad_input on_bad_input = bad_input::fail;
    std::string column_types{};
    std::string path_column{};
    bool hive_partitions = true;
    csv_read_options csv{};
    /// The saved schema of the row type, or empty. The source then has exactly these columns and types, and a null in a column that is
    /// not nullable is bad input.
    std::string row_schema{};
    /// The names of the columns that later steps treat as text; see text_uses. @{
    std::vector<std::string> text_operands{};
    std::vector<std::string> text_fields{};
    /// @}
};

/// Where the positions of a file's deleted rows are, in a Delta table.
struct deletion_vector {
    std::string path{};  ///< empty if the log has the bytes
    std::string inline_bytes{};
    std::int64_t offset = 0;
    std::int64_t size = 0;
    std::int64_t rows = 0;
};

/// The columns that a file has from its folders or from a table's log, with their values as text.
using partition_list = std::vector<std::pair<std::string, std::optional<std::string>>>;

struct input_file {
    std::string path{};  ///< absolute, or a URI without credentials and options
    std::int64_t size = 0;
    std::int64_t modified = 0;  ///< in nanoseconds
    partition_list partition_values{};
    std::string credentials{};  ///< the "key:secret" of an S3 URI; never print it
    std::string options{};      ///< the query of an S3 URI
    std::optional<deletion_vector> deleted{};
};

/// Covers a file's path, size and time. Ledgers store it.
inline std::uint64_t hash_file(const input_file& file) {
    const std::uint64_t hash =
        hash_combine(fnv1a(file.path), static_cast<std::uint64_t>(file.size)) ^ static_cast<std::uint64_t>(file.modified);
    if (!file.deleted) return hash;
    return hash_combine(hash, fnv1a(file.deleted->path + file.deleted->inline_bytes + std::to_string(file.deleted->offset)));
}

inline bool is_row_per_file(file_format format) noexcept { return format == file_format::binary || format == file_format::documents; }

struct listing {
    file_format format = file_format::automatic;  ///< of the files; never `automatic` or `delta`
    std::vector<input_file> files{};              ///< in a stable order
    std::string schema{};                         ///< saved; set if the table declares it, with its column mapping
    std::string partition_schema{};               ///< saved; keep it in a listing that has only some of the files
    std::vector<bad_record> ignored{};            ///< files and folders below the paths that are not input
    std::vector<bad_record> skipped{};            ///< bad input
    /// Saved: the Hive keys whose type is stored in the files or inferred, each as int64 or text instead. Empty if there are none.
    std::string plain_keys{};
    std::string empty_schema{};       ///< saved; that a folder without rows was written with
    std::string root{};               ///< the folder above all that the paths name, with a final slash
    std::string table_id{};           ///< of a Delta table
    std::int64_t table_version = -1;  ///< the same
};

/// A column that numbers the rows of a file.
struct range_index {
    std::string name{};
    std::int64_t start = 0;
    std::int64_t step = 1;
};

/// A part of one file that can be read independently.
struct split {
    input_file file{};
    std::int64_t begin = 0;      ///< in the format's unit: bytes, row groups or record batches
    std::int64_t end = 0;        ///< one past the last
    std::int64_t first_row = 0;  ///< rows or lines before it, for error messages
    std::int64_t rows = -1;      ///< negative if unknown
    std::int64_t bytes = 0;      ///< an estimate of its size in memory
    std::string details{};       ///< private to the format
    /// If it was asked for: how early one of its rows comes in an order, and none comes earlier. A larger value is earlier.
    std::optional<double> best{};
    /// Set if it is only some of the rows of a Parquet row group: how many of those come before `first_row`.
    std::optional<std::int64_t> leading_rows{};
    std::optional<range_index> index{};
    bool is_sampled = false;  ///< inspection has seen all values of this part of a CSV file
};

/// An order of rows by one column, whose final type the row type or the listing gives.
struct ranking {
    std::string column{};
    bool is_descending = false;
};

/// Keys in the metadata of a source's columns. A mixed one is text that has numbers, so its order means nothing until it is declared. @{
inline constexpr const char* mixed_key = "covey.mixed";
inline constexpr const char* period_key = "covey.period";
/// @}

/// Where an option for reading would tidy a file, by the name of that option.
using option_notes = std::map<std::string, bad_record>;

/// What reading the metadata of some files has found.
struct inspection {
    std::vector<std::pair<std::string, std::string>> schemas{};  ///< each distinct saved schema, after the first file that has it
    std::vector<split> splits{};                                 ///< in order
    std::vector<bad_record> skipped{};
    option_notes notes{};
};

/// Yields batches, and then null.
class batch_reader {
public:
    virtual ~batch_reader() = default;
    virtual batch next() = 0;
    /// Returns the position of a row of the last batch, such as "line 7".
    virtual std::string position(std::int64_t row) const = 0;
};

/// A condition that cannot fail, and that a later step applies too. A reader may use it to leave rows out early.
struct row_test {
    schema_ptr columns{};
    /// Takes rows with those columns, and returns the ascending positions of those that pass.
    std::function<std::vector<std::uint32_t>(const arrow::RecordBatch&)> passing{};
};

/// The tests of a task, and the number of rows that they have left out.
struct row_tests {
    std::vector<row_test> all{};
    std::int64_t failed_rows = 0;
};

/// What to read of a split.
struct scan_request {
    schema_ptr schema{};           ///< of the whole source, from `source_schema`
    std::vector<int> columns{};    ///< indices into the schema. Batches have exactly these, and only a length if there are none
    std::int64_t batch_bytes = 0;  ///< the approximate max size of a batch, unless one row is larger
    std::vector<bad_record>* skipped = nullptr;  ///< receives the omissions; must outlive the reader
    row_tests* tests = nullptr;                  ///< the same
};

/// Resolves the paths. Throws if one of them matches nothing.
listing list_files(const source& from);

/// Cuts files into splits of about `split_bytes` each, where the format allows it. If there is a `filter`, which is not bound and may
/// name columns that a file lacks, splits whose statistics or partition values show that no row passes it are left out.
/// Files that their partition values exclude still add their schema, unless the row type or the table declares it.
/// With `order`, each Parquet row group is a split, which has `best` if its statistics tell that.
inspection inspect_files(const source& from, const listing& files, std::int64_t split_bytes, const arrow::compute::Expression* filter,
                         const std::optional<ranking>& order = {});

/// Inspection sees only the start of a JSON Lines file. These find the types in the rest, so that several peers can share the work.
/// `json_chunks` returns nothing if the start is all there is, and `infer_json_chunk` returns a saved schema. @{
std::vector<split> json_chunks(const input_file& file);
std::string infer_json_chunk(const source& from, const split& chunk);
/// Merges the saved schemas of a file's chunks, in order.
std::string merge_json_chunks(const std::vector<std::string>& schemas);
/// Makes a split use the merged schema.
void set_json_columns(split& part, const std::string& schema);
/// @}

/// Returns the saved columns of a split of a CSV file that have these names, or all if there are no names.
std::string infer_csv_split(const source& from, const split& part, const std::vector<std::string>& names);

/// Throws if a CSV file has none of the names of another of its width, or of the row type, unless csv.header is set.
void check_headers(const source& from, const listing& files, const std::vector<std::pair<std::string, std::string>>& schemas);

struct united_columns {
    schema_ptr marked{};    ///< of the source, with `mixed_key` and `period_key`
    schema_ptr of_files{};  ///< stands for all of `schemas` in a later call; null if the files do not decide the columns
};

/// Returns the columns of the row type, or else the union of the files' columns, the partition columns and the path column. `schemas` is
/// the concatenation of all inspections' `schemas`. Text is parsed with the saved `table_types`, where it has such a column.
united_columns unite_columns(const source& from, const listing& files, const std::vector<std::pair<std::string, std::string>>& schemas,
                             const std::string& table_types);
/// The same as a plain schema.
schema_ptr source_schema(const source& from, const listing& files, const std::vector<std::pair<std::string, std::string>>& schemas);

struct file_digest {
    std::uint64_t content = 0;
    row_sample sample{};
};

/// Reads whole files, of which it gets the first splits. `schema` is that of the source, saved.
std::vector<file_digest> digest_files(const source& from, file_format format, const std::string& schema,
                                      const std::vector<split>& first_splits);
/// Returns those of the sorted hashes of rows that the splits have, each with its file.
std::map<std::uint64_t, std::string> find_rows(const source& from, file_format format, const std::string& schema,
                                               const std::vector<split>& splits, const std::vector<std::uint64_t>& hashes);

/// For a Delta table that has been read before: takes the files into which recorded ones have been compacted out of the listing, and
/// returns them. The other files of those compactions come back into it. Throws if a file may have recorded rows for another reason.
std::vector<input_file> follow_rewrites(const source& from, listing& live, const table_mark& last,
                                        function_ref<bool(const input_file&)> is_recorded);

/// Opens a split. Reading it twice yields the same rows in the same order.
std::unique_ptr<batch_reader> open_split(const source& from, file_format format, const split& part, const scan_request& request);

}  // namespace covey::data::detail
