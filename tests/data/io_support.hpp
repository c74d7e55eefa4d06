// Reading and writing through the file layer, without the engine.
#pragma once

#include <catch2/catch.hpp>

#include <cluster/process.hpp>
#include <covey/data/detail/format.hpp>

#include <arrow/json/from_string.h>
#include <arrow/scalar.h>

#include <filesystem>
#include <numeric>
#include <set>

namespace covey_test::io {

using namespace covey::data;
using namespace covey::data::detail;
using Catch::Contains;
using strings = std::vector<std::string>;

/// Makes a batch from rows such as `[[1, "a"], [2, null]]`.
inline batch make_batch(const arrow::FieldVector& fields, const std::string& rows) {
    return value_of(arrow::RecordBatch::FromStructArray(value_of(arrow::json::ArrayFromJSONString(arrow::struct_(fields), rows))));
}

/// Makes a batch of the column `id`.
inline batch ids(const std::vector<std::int64_t>& values) {
    const auto column = std::make_shared<arrow::Int64Array>(std::ssize(values), arrow::Buffer::FromVector(values));
    return arrow::RecordBatch::Make(arrow::schema({arrow::field("id", arrow::int64())}), column->length(), {column});
}

inline std::string row_type(arrow::FieldVector fields) { return save_schema(arrow::schema(std::move(fields))); }

/// Writes a file in the format of its extension, and returns its path.
inline std::string write_file(const std::string& path, const batch& rows, output_format how = {}, std::int64_t buffer_bytes = 1 << 20) {
    if (path.starts_with('/')) std::filesystem::create_directories(std::filesystem::path(path).parent_path());
    if (path.find(".jsonl") != std::string::npos) how.format = file_format::json_lines;
    if (path.find(".csv") != std::string::npos) how.format = file_format::csv;
    const auto writer = open_writer(how, path, rows->schema(), buffer_bytes);
    writer->write(rows);
    writer->finish();
    return path;
}

inline void write_partition(output_transaction& output, std::size_t partition, const batch& rows) {
    output.accept(partition, write_file(output.stage(partition), rows), rows->num_rows());
}

struct read_settings {
    std::int64_t split_bytes = 1 << 20;
    std::int64_t batch_bytes = 1 << 20;
    const arrow::compute::Expression* filter = nullptr;
    std::optional<std::vector<int>> columns{};
};

struct contents {
    schema_ptr schema{};
    std::vector<split> splits{};
    std::vector<batch> batches{};
    std::vector<bad_record> skipped{};

    std::int64_t count() const {
        return std::accumulate(batches.begin(), batches.end(), std::int64_t{0},
                               [](auto sum, auto& each) { return sum + each->num_rows(); });
    }

    /// Returns each row as "1|a|null".
    strings rows() const {
        strings result;
        for (const batch& each : batches) {
            for (std::int64_t row = 0; row < each->num_rows(); ++row) {
                std::string& text = result.emplace_back();
                for (int i = 0; i < each->num_columns(); ++i) {
                    text.append(i == 0 ? "" : "|").append(value_of(each->column(i)->GetScalar(row))->ToString());
                }
            }
        }
        return result;
    }

    strings skipped_positions() const {
        strings result;
        for (const bad_record& record : skipped) result.push_back(record.position);
        return result;
    }

    batch whole() const {
        return value_of(batches.empty() ? arrow::RecordBatch::MakeEmpty(schema) : arrow::ConcatenateRecordBatches(batches));
    }
};

inline contents scan(const source& from, const read_settings& settings = {}) {
    const listing files = list_files(from);
    inspection found = inspect_files(from, files, settings.split_bytes, settings.filter);
    contents result{.schema = source_schema(from, files, found.schemas), .splits = found.splits, .skipped = found.skipped};
    std::vector<int> all(static_cast<std::size_t>(result.schema->num_fields()));
    std::iota(all.begin(), all.end(), 0);
    const scan_request request{result.schema, settings.columns.value_or(all), settings.batch_bytes, &result.skipped};
    for (const split& part : result.splits) {
        const auto reader = open_split(from, files.format, part, request);
        while (batch rows = reader->next()) {
            check(rows->ValidateFull());
            result.batches.push_back(std::move(rows));
        }
    }
    return result;
}

inline source at(const std::string& path) { return {.paths = {path}}; }
inline source skipping(source from) {
    from.on_bad_input = bad_input::skip;
    return from;
}
inline source with_row_type(const std::string& path, arrow::FieldVector fields) {
    return {.paths = {path}, .row_schema = row_type(std::move(fields))};
}
inline strings rows_at(const std::string& path) { return scan(at(path)).rows(); }

inline strings names_in(const std::string& folder) {
    std::set<std::string> names;
    for (const auto& entry : std::filesystem::directory_iterator(folder)) names.insert(entry.path().filename());
    return {names.begin(), names.end()};
}

}  // namespace covey_test::io
