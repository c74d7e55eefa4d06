// Reads a CSV file through inspect_csv and open_csv, into a form that tests can compare.
#pragma once

#include <covey/data/detail/format.hpp>

#include <arrow/scalar.h>

#include <cstdint>
#include <filesystem>
#include <string>
#include <vector>

namespace covey_test::csv {

namespace data = covey::data;

struct settings {
    data::csv_read_options csv{};
    std::string column_types{};
    std::string row_schema{};
    bool skip = false;
    bool no_columns = false;
    std::int64_t split_bytes = 1 << 20;
    std::int64_t batch_bytes = 1 << 20;
};

struct table {
    std::string schema{};             ///< as `describe` gives it; empty for an empty file
    std::vector<std::string> rows{};  ///< as `row_text` gives them
    std::vector<std::string> positions{};
    std::vector<data::bad_record> skipped{};
    std::size_t splits = 0;
    std::size_t batches = 0;
};

/// Returns a row's values, separated by '|', with "~" for null.
inline std::string row_text(const arrow::RecordBatch& rows, std::int64_t row) {
    std::string text;
    for (int i = 0; i < rows.num_columns(); ++i) {
        const auto value = data::detail::value_of(rows.column(i)->GetScalar(row));
        text += (i == 0 ? "" : "|") + (value->is_valid ? value->ToString() : "~");
    }
    return text;
}

inline table read_path(const std::string& path, const settings& how = {}) {
    const data::detail::source from{
        .format = data::file_format::csv, .column_types = how.column_types, .csv = how.csv, .row_schema = how.row_schema};
    const data::detail::input_file file{.path = path, .size = static_cast<std::int64_t>(std::filesystem::file_size(path))};
    const data::detail::file_layout layout = data::detail::inspect_csv(from, file, how.split_bytes);
    table result{.schema = layout.schema == nullptr ? "" : data::detail::describe(*layout.schema), .splits = layout.splits.size()};
    const data::detail::file_request request{.columns = how.no_columns ? arrow::schema(arrow::FieldVector{}) : layout.schema,
                                             .batch_bytes = how.batch_bytes,
                                             .skipped = how.skip ? &result.skipped : nullptr};
    for (const data::detail::split& part : layout.splits) {
        const auto reader = data::detail::open_csv(from, part, request);
        while (const data::batch rows = reader->next()) {
            data::detail::check(rows->ValidateFull(), "invalid batch");
            ++result.batches;
            for (std::int64_t row = 0; row < rows->num_rows(); ++row) {
                result.rows.push_back(row_text(*rows, row));
                result.positions.push_back(reader->position(row));
            }
        }
    }
    return result;
}

}  // namespace covey_test::csv
