// Options for running a dataset's plan, and what a run reports.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>
#include <covey/data/detail/arrow_fwd.hpp>
#include <covey/data/error.hpp>
#include <covey/data/file_options.hpp>

#include <cstdint>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

namespace covey::data {

/// The work of one operator, over all peers. Repeated work is not counted.
struct operator_statistics {
    std::string name{};           ///< as in `explain`
    std::uint32_t stage = 0;      ///< the stage's number in `explain`
    std::int64_t partitions = 0;  ///< the partitions that it has finished
    std::int64_t rows = 0;        ///< rows that it produced
    std::int64_t bytes = 0;       ///< their size in memory
    duration busy{};              ///< the time that workers spent in it
};

/// What a run did.
struct run_statistics {
    std::vector<operator_statistics> operators{};  ///< in the order of `explain`
    std::vector<bad_record> skipped{};             ///< everything that `bad_input::skip` or `skip_errors` left out
    std::int64_t restarted_partitions = 0;         ///< partitions that ran again because a peer was lost
    std::int64_t resumed_partitions = 0;           ///< partitions that an earlier run had written
    std::int64_t spilled_bytes = 0;                ///< bytes that the run moved to disk
    std::int64_t max_queued_bytes = 0;             ///< the most that waited for the consumer at one time
    duration elapsed{};                            ///< from the start of the run to its end
    std::int64_t broadcast_joins = 0;              ///< joins that sent a small side to every task, and did not shuffle the other
    std::vector<bad_record> ignored{};             ///< files and folders below the input's paths that were not read, such as hidden ones
    std::int64_t restarted_runs =
        0;  ///< how often the whole run began again, because a repeated partition gave other rows, or a class other types

    /// Returns a table with a line for each operator.
    std::string text() const;
};

/// Options of every operation that runs a plan.
struct run_options {
    std::uint32_t memory_mib = 0;          ///< the budget on each peer; 0: half of the smallest peer's memory
    std::uint32_t block_kib = 0;           ///< the size of a block; 0: a sixteenth of a worker's budget, at most 32 MiB
    bool show_progress = false;            ///< draws a progress bar for each stage on standard error
    run_statistics* statistics = nullptr;  ///< filled when the run ends. Without it, skipped input is logged as warnings
    /// Filled when the run ends, with the rows that `skip_errors` has left out: a batch for each function that has thrown, as it got them.
    std::vector<batch>* skipped_rows = nullptr;
};

/// What a write with `resume` does with the work of an earlier run that had another plan, program, Python code or arguments.
enum class changed_write : std::uint8_t {
    refuse,   ///< it throws data_error
    keep,     ///< it keeps that work, provided that the plan is the same
    restart,  ///< it discards unfinished work
};

/// Options of the `write` operations, which copy the strings.
struct write_options {
    bool overwrite = false;         ///< replaces an existing dataset when the new one is complete
    bool resume = false;            ///< keeps finished partitions after a failure, and skips them in the next run
    option_text compression{};      ///< such as "zstd" or "gzip". The default is snappy for Parquet, and none otherwise
    csv_write_options csv{};        ///< for `write_csv`
    run_options run{};              ///< budget, progress and statistics
    bool append = false;            ///< adds the rows to a folder or table with the same columns, or creates it
    option_text partition_by{};     ///< columns such as "year,month", whose values become folders named `key=value`
    bool add_columns = false;       ///< an append to a Delta table adds the columns that the table lacks
    bool keep_partitioning = true;  ///< without `partition_by`, an overwrite of a Delta table keeps the table's partition columns
    bool new_files_only =
        false;           ///< an `append` with `resume` goes on after another write or plan, with the files that those have not read
    option_text feed{};  ///< names an `append` with `resume`, which then has a ledger of its own
    changed_write if_changed = changed_write::refuse;  ///< for `resume`
};

/// Options of `map_batches`. All but the first apply only to a class.
struct batch_options {
    std::uint32_t batch_size = 1024;  ///< the max number of rows in one call
    std::uint32_t min_instances = 1;  ///< started before the run, and kept until it ends
    std::uint32_t max_instances = 0;  ///< 0: as many as the peers' workers, or their resources, allow
    /// Resources and labels of each instance; see call_options. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
};

/// The base of a class for `map_batches` that runs code outside this program, as `python::stage` does. It needs a static function
/// `source_version`, which takes the constructor's arguments and returns a text that changes with that code.
struct foreign_model {
    double cores = 0;  ///< those of `batch_options`; set before `on_start`
};

}  // namespace covey::data
