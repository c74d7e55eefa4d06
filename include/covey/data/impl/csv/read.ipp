// Reads one split of a CSV file.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/config.hpp>
#include <covey/data/detail/csv_convert.hpp>
#include <covey/data/detail/format.hpp>
#include <covey/wire/codec.hpp>

#include <arrow/record_batch.h>
#include <arrow/type.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey::data::detail::csv {

/// Returns the field of `wanted` that each column of `own` provides, by the column's index. An exact name takes precedence.
inline std::map<std::size_t, std::shared_ptr<arrow::Field>> match_columns(const arrow::Schema& own, const schema_ptr& wanted) {
    std::map<std::size_t, std::shared_ptr<arrow::Field>> matches;
    if (wanted == nullptr) return matches;
    for (const auto& field : wanted->fields()) {
        const int index = field->name().empty() ? -1 : find_column(own, field->name());
        if (index < 0) continue;
        std::shared_ptr<arrow::Field>& match = matches[static_cast<std::size_t>(index)];
        if (match == nullptr || own.field(index)->name() == field->name()) match = field;
    }
    return matches;
}

inline std::vector<conversion> plan_conversions(const source& from, const dialect& format, const schema_ptr& wanted) {
    const arrow::Schema own(vector_of(format.columns, [](const column_format& each) { return arrow::field(each.name, arrow::null()); }));
    const auto declared = match_columns(own, declared_types(from));
    const auto in_row_type = match_columns(own, load_schema(from.row_schema));
    std::vector<conversion> plan;
    for (const auto& [index, field] : match_columns(own, wanted)) {
        plan.push_back({.index = index,
                        .name = format.columns[index].name,
                        .type = field->type(),
                        .declared = declared.contains(index),
                        .nullable = !in_row_type.contains(index) || in_row_type.at(index)->nullable(),
                        .decimal_point = format.columns[index].decimal_point,
                        .thousands_separator = from.csv.thousands_separator,
                        .keep_spaces = !format.trims,
                        .has_escaped_nulls = format.delimiter == '\t' && (!format.quoting || format.doubts_quotes)});
    }
    return plan;
}

class split_reader final : public batch_reader {
public:
    split_reader(const source& from, const split& part, const file_request& request)
        : m_path(part.file.path),
          m_options(from.csv),
          m_format(wire::decode<dialect>(as_bytes_view(part.details))),
          m_plan(plan_conversions(from, m_format, request.columns)),
          m_blocks(part, m_format, m_options, request.batch_bytes > 0 ? request.batch_bytes / expansion : block_bytes_max),
          m_bytes_expected(m_format.seekable ? part.end - part.begin : 0),
          m_skipped(request.skipped) {}

    batch next() override {
        while (const std::optional<block> text = m_blocks.next()) {
            if (text->ends_input) m_bytes_expected = 0;
            parsed_rows rows(*text, m_format, m_options);
            reject_unnamed_values(rows);
            const std::int64_t size = rows.size();
            batch converted = convert(rows);
            for (const auto& [line, cause] : rows.problems()) {
                if (m_skipped == nullptr) fail_at(m_path, line, cause);
                m_skipped->push_back({.file = m_path, .position = line_position(line), .cause = cause});
            }
            if (rows.size() == 0) continue;
            m_lines = rows.lines();
            return rows.size() == size ? converted : convert(rows);
        }
        if (m_blocks.bytes_read() < m_bytes_expected) {
            throw data_error(bad_record{.file = m_path, .cause = "the file has become shorter while being read; run again"});
        }
        return nullptr;
    }

    std::string position(std::int64_t row) const override { return line_position(m_lines.at(static_cast<std::size_t>(row))); }

private:
    /// A digit and its delimiter become eight bytes.
    static constexpr std::int64_t expansion = 4;

    void reject_unnamed_values(parsed_rows& rows) const {
        for (std::size_t i = 0; i < m_format.columns.size(); ++i) {
            if (!m_format.columns[i].name.empty()) continue;
            rows.for_each(i, [&](const cell& field) {
                if (trimmed(field.text).empty()) return;
                rows.reject("the value " + excerpt(field.text) + " is in field " + std::to_string(i + 1) +
                            ", which has no column name; name the column in the header, or remove the value");
            });
        }
    }

    /// The result is only usable if no row has been rejected meanwhile.
    batch convert(parsed_rows& rows) const {
        arrow::FieldVector fields;
        arrow::ArrayVector columns;
        for (const conversion& each : m_plan) {
            columns.push_back(column_converter(rows, each).convert());
            fields.push_back(arrow::field(each.name, columns.back()->type()));
        }
        return arrow::RecordBatch::Make(arrow::schema(std::move(fields)), rows.size(), std::move(columns));
    }

    std::string m_path;
    csv_read_options m_options;
    dialect m_format;
    std::vector<conversion> m_plan;
    block_reader m_blocks;
    std::int64_t m_bytes_expected;
    std::vector<bad_record>* m_skipped;
    std::vector<std::int64_t> m_lines;  ///< of the last batch
};

}  // namespace covey::data::detail::csv

namespace covey::data::detail {

COVEY_INLINE std::unique_ptr<batch_reader> open_csv(const source& from, const split& part, const file_request& request) {
    return std::make_unique<csv::split_reader>(from, part, request);
}

}  // namespace covey::data::detail
