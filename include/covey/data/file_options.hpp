// Options for reading and writing files.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/data/csv_options.hpp>

#include <cstdint>
#include <string_view>
#include <type_traits>

namespace covey::data {

/// The formats that can be read. Parquet, CSV, JSON Lines and Delta Lake can also be written.
enum class file_format : std::uint8_t {
    automatic,   ///< chosen from the files' extensions, or `delta` for a folder with a `_delta_log`
    parquet,     ///< Apache Parquet
    csv,         ///< delimited text
    json_lines,  ///< one JSON object per line
    ipc,         ///< Arrow IPC files (Feather 2) and streams
    text,        ///< a row per line, in the column `text`
    binary,      ///< a row per file, in the columns `path` and `bytes`
    delta,       ///< the current snapshot of a Delta Lake table
    documents,   ///< a row per text file, in the columns `path` and `text`
    tar,         ///< a row per sample of a WebDataset shard, in the columns `shard`, `key` and `files`
};

/// What happens to a record or file that cannot be read.
enum class bad_input : std::uint8_t {
    fail,  ///< the run throws data_error
    skip,  ///< it is left out, and listed in `run_statistics::skipped`
};

/// Options of the `read` functions, which copy the strings.
struct read_options {
    bad_input on_bad_input = bad_input::fail;  ///< whether bad input is skipped
    option_text column_types{};                ///< types of CSV, JSON and Hive columns, such as "zip=string,price=double"
    option_text path_column{};                 ///< if set, a column of this name holds each row's file
    bool hive_partitions = true;               ///< folders named `key=value` become columns
    csv_read_options csv{};                    ///< overrides what is detected in CSV files
};

}  // namespace covey::data
