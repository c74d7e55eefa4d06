// What pandas keeps only in the metadata of a Parquet or Arrow file: an index of evenly spaced numbers, and which columns are periods.
#pragma once

#include <covey/data/impl/io/delta_types.ipp>

#include <arrow/util/key_value_metadata.h>

namespace covey::data::detail::io {

inline nlohmann::json pandas_frame(const arrow::Schema& columns) {
    const int entry = columns.HasMetadata() ? columns.metadata()->FindKey("pandas") : -1;
    return entry < 0 ? nlohmann::json() : nlohmann::json::parse(columns.metadata()->value(entry), nullptr, false);
}

/// Returns a named index that is no column. As in pyarrow, it counts only if it has as many values as the file has rows.
inline std::optional<range_index> find_range_index(const nlohmann::json& frame, const arrow::Schema& columns, std::int64_t rows) {
    for (const nlohmann::json& index : json_member(frame, "index_columns")) {
        const nlohmann::json& name = json_member(index, "name");
        const auto is_number = [&index](const char* key) { return json_member(index, key).is_number_integer(); };
        if (!name.is_string() || find_column(columns, name.get<std::string>()) >= 0) continue;
        if (!is_number("start") || !is_number("stop") || !is_number("step")) continue;
        range_index found{name.get<std::string>(), index.at("start").get<std::int64_t>(), index.at("step").get<std::int64_t>()};
        const int128 span = int128{index.at("stop").get<std::int64_t>()} - found.start;
        if (found.step != 0 && (span + found.step - (found.step > 0 ? 1 : -1)) / found.step == rows) return found;
    }
    return std::nullopt;
}

/// Gives those columns `period_key`.
inline schema_ptr with_periods_marked(const nlohmann::json& frame, const arrow::Schema& columns) {
    arrow::FieldVector fields = columns.fields();
    for (const nlohmann::json& column : json_member(frame, "columns")) {
        const nlohmann::json& name = json_member(column, "field_name");
        const nlohmann::json& type = json_member(column, "numpy_type");
        if (!name.is_string() || !type.is_string() || !type.get<std::string>().starts_with("period[")) continue;
        if (const int index = columns.GetFieldIndex(name.get<std::string>()); index >= 0)
            fields.begin()[index] = columns.field(index)->WithMetadata(arrow::key_value_metadata({period_key}, {""}));
    }
    return arrow::schema(std::move(fields));
}

/// Adds the index to the batches of a reader that leaves out no row.
class indexed_reader final : public batch_reader {
public:
    indexed_reader(std::unique_ptr<batch_reader> rows, range_index index, std::int64_t first_row)
        : m_rows(std::move(rows)), m_index(std::move(index)), m_next_row(first_row) {}

    batch next() override {
        const batch rows = m_rows->next();
        if (rows == nullptr) return nullptr;
        std::vector<std::int64_t> values(static_cast<std::size_t>(rows->num_rows()));
        for (std::int64_t& each : values) each = static_cast<std::int64_t>(m_index.start + int128{m_index.step} * m_next_row++);
        const auto column = std::make_shared<arrow::Int64Array>(rows->num_rows(), arrow::Buffer::FromVector(std::move(values)));
        return value_of(rows->AddColumn(rows->num_columns(), m_index.name, column));
    }
    std::string position(std::int64_t row) const override { return m_rows->position(row); }

private:
    std::unique_ptr<batch_reader> m_rows;
    range_index m_index;
    std::int64_t m_next_row;
};

}  // namespace covey::data::detail::io
