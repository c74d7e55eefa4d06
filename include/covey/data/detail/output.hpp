// Writing files, and publishing them atomically. These functions block, use only the calling thread and throw data_error.
#pragma once

#include <covey/data/detail/arrow_fwd.hpp>
#include <covey/data/detail/ledger.hpp>
#include <covey/data/detail/source.hpp>
#include <covey/data/expression.hpp>
#include <covey/data/options.hpp>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace covey::data::detail {

/// What a write does to the columns of a Delta table that exists.
enum class column_change : std::uint8_t { none, add, replace };

/// How to encode a file. Serializable.
struct output_format {
    file_format format = file_format::parquet;
    std::string compression{};  ///< an Arrow codec name; empty: snappy for Parquet, and none otherwise
    csv_write_options csv{};
    std::vector<std::string> partition_by{};  ///< the rows are sorted by these columns
    std::string table_schema{};               ///< saved; of the Delta table that the rows are written to
    column_change change = column_change::none;
};

struct written_file {
    std::string path{};
    std::int64_t rows = 0;
    partition_list values{};
};

/// Writes one file at a time. Destroying it removes the one that is not finished.
class batch_writer {
public:
    virtual ~batch_writer() = default;
    /// The batch has the writer's schema.
    virtual void write(const batch& rows) = 0;
    /// Completes the file and makes it durable.
    virtual void finish() = 0;
    /// Returns what it has finished. An encoder returns nothing.
    virtual std::vector<written_file> files() const { return {}; }
};

/// Creates a file. For a Delta table or with `partition_by`, it creates one beside that path for each value of those columns that has
/// rows. The writer buffers about `buffer_bytes` at most.
std::unique_ptr<batch_writer> open_writer(const output_format& how, const std::string& path, const schema_ptr& schema,
                                          std::int64_t buffer_bytes);

/// The functions of a plan, as texts that are equal for the same. All are empty if it has none.
struct code_identity {
    std::string program{};
    std::string functions{};  ///< comparable only within one program
    std::string arguments{};

    friend bool operator==(const code_identity&, const code_identity&) = default;
};

/// The rows that were skipped, by the id of their operator.
using skipped_counts = std::map<std::uint32_t, std::int64_t>;

/// The hashes of the rows for which users' code has thrown, by the id of their operator.
using failed_hashes = std::map<std::uint32_t, std::vector<std::uint64_t>>;

struct partition_errors {
    skipped_counts skipped{};
    bool is_total = false;  ///< an operator has skipped all its rows, so it does not count as finished
    failed_hashes failed{};
};

/// A further partition of a resumed write, which tries the rows again that have failed in one operator of a finished one.
struct retried_rows {
    std::size_t partition = 0;  ///< its own number
    std::size_t original = 0;   ///< the partition whose input it reads
    std::uint32_t id = 0;       ///< of the operator
    std::vector<std::uint64_t> hashes{};
    bool is_committed = false;  ///< the output lacks these rows already
};

/// What to write, and where.
struct output_request {
    std::string path{};  ///< one file if it ends in the format's extension, otherwise a folder
    output_format how{};
    bool overwrite = false;     ///< replace existing output at the commit, instead of refusing it
    bool resume = false;        ///< keep the finished partitions of an earlier run, and of this one if it fails
    std::string fingerprint{};  ///< of the plan without its paths; a resumed run must have the same
    std::string layout{};       ///< a short text that the first run stores for those that resume it
    bool append = false;
    bool keeps_partitioning = true;        ///< of a Delta table that is overwritten
    std::optional<expression> replaces{};  ///< an append to a Delta table removes the partitions that meet this condition
    std::string appended_columns{};        ///< saved; of the output that an append adds to
    code_identity code{};
    int engine = 0;  ///< see engine_version
    changed_write if_changed = changed_write::refuse;
    bool new_files_only = false;
    std::string feed{};
    std::uint64_t feed_plan = 0;  ///< covers the plan, its arguments and its options for reading

    /// Returns true if it adds each file once.
    bool is_feed() const noexcept { return append && resume && !replaces; }
};

/// The caller's side of a write. Tasks write to staged paths, and readers see nothing until `commit`. Thread-safe.
class output_transaction {
public:
    virtual ~output_transaction() = default;

    /// Returns true if the output is one file, which is partition 0.
    virtual bool is_single_file() const = 0;
    /// Returns the layout of the run that began this output.
    virtual std::string layout() const = 0;
    /// Returns true if the output is the finished work of this write, which it may not replace, so that nothing is left to do.
    virtual bool is_committed() const = 0;
    /// Records the fingerprint of the input files. Throws if the write is committed, and had another.
    virtual void set_inputs(const std::string& fingerprint) = 0;
    /// Returns the ledger of the output.
    virtual ledger read_ledger() = 0;
    /// Returns true if the output has rows from any writer.
    virtual bool has_rows() const = 0;
    /// Returns what each finished partition has read.
    virtual std::vector<std::string> finished_parts() const = 0;
    /// Records what each partition reads. A finished partition gets the number of the one that reads the same, and is discarded if there
    /// is none. `suffix` covers what else its files depend on. With `is_ordered`, the partitions that read no files must keep the order
    /// of their rows, so one with failed rows is discarded too.
    virtual void set_parts(std::vector<std::string> parts, const std::string& suffix = {}, bool is_ordered = false) = 0;
    /// Returns the rows that have failed in each partition of `set_parts`, and in no later try.
    virtual std::map<std::size_t, failed_hashes> failures() const = 0;
    /// Returns the partitions that follow those of `set_parts`, unless they are finished.
    virtual std::vector<retried_rows> retries() const = 0;
    /// Records that rows have failed in a stage before the last.
    virtual void note_failed_rows() = 0;
    /// The saved columns of each pool in the finished partitions; see model_columns. Set them before `set_columns`. @{
    virtual std::map<std::uint32_t, std::string> pool_columns() const = 0;
    virtual void set_pool_columns(std::map<std::uint32_t, std::string> columns) = 0;
    /// @}
    /// Returns what the finished partitions have skipped, apart from the rows that are tried again.
    virtual skipped_counts skipped_earlier() const = 0;
    /// Returns the row count of each partition that an earlier run has finished.
    virtual std::map<std::size_t, std::int64_t> finished() const = 0;
    /// Returns a new absolute path for one attempt to write a partition.
    virtual std::string stage(std::size_t partition) = 0;
    /// Records the saved schema of the rows. Throws if they cannot be appended to the output.
    virtual void set_columns(const std::string& schema) = 0;
    /// Durably accepts the files of an attempt as those of the partition.
    virtual void accept_files(std::size_t partition, const std::vector<written_file>& staged, const partition_errors& errors = {}) = 0;
    /// The same for one file, or for none if `staged` is empty.
    void accept(std::size_t partition, const std::string& staged, std::int64_t rows) {
        accept_files(partition, std::vector<written_file>(staged.empty() ? 0 : 1, {staged, rows}));
    }
    /// Publishes the accepted files, and removes all other attempts. Files without rows are left out, unless none has any.
    virtual void commit(const ledger_change& change = {}) = 0;
    /// Makes `abort` remove the accepted files too.
    virtual void discard_staged() noexcept = 0;
    /// Removes the staged files, except the accepted ones of a resumable write.
    virtual void abort() noexcept = 0;
};

/// Fills in what a write takes from the existing output: the partition columns, and the columns of a Delta table.
void adopt_format(output_request& request);

/// Begins or resumes a write. Throws if the output exists and may not be replaced, or the options are invalid.
std::unique_ptr<output_transaction> begin_output(const output_request& request);

}  // namespace covey::data::detail
