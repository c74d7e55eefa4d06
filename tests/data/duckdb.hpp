// Runs SQL in DuckDB, and compares its result with covey's.
#pragma once

#include <covey/data/detail/types.hpp>

#include <data/io_support.hpp>

#include <arrow/compute/cast.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <optional>
#include <set>

namespace covey_test::duckdb {

using covey::data::batch;

inline constexpr const char* missing = "DuckDB is not installed; run tools/deps duckdb";
inline const char* program() { return std::getenv("COVEY_TEST_DUCKDB"); }

/// Runs a script. Returns its error, or an empty string.
inline std::string run(const temporary_directory& folder, const std::string& sql) {
    const std::string script =
        folder.write("script.sql", "SET autoinstall_known_extensions = false; SET threads = 1; SET TimeZone = 'UTC';\n" + sql);
    process running({program(), "-init", "/dev/null", "-bail", "-f", script});
    return running.wait(limit(std::chrono::seconds(60))) == 0 ? "" : "DuckDB failed: " + running.err();
}

/// Leaves out what the engines choose differently: the width of offsets, the unit of a timestamp and the precision of a decimal.
inline std::string type_text(const arrow::DataType& type) {
    if (arrow::is_decimal(type.id())) return "decimal with scale " + std::to_string(io::scale_of(type));
    if (arrow::is_string(type.id())) return "string";
    if (io::is_uuid(type)) return "uuid";
    if (type.id() == arrow::Type::TIMESTAMP)
        return static_cast<const arrow::TimestampType&>(type).timezone().empty() ? "timestamp" : "zoned timestamp";
    std::string text = type.name();
    for (const auto& field : type.fields()) text += "<" + type_text(*field->type()) + ">";
    return text;
}

/// Returns each value as text.
inline std::vector<std::string> cell_texts(const io::array_ptr& given) {
    io::array_ptr column = io::storage_of(given);
    const arrow::Type::type id = column->type_id();
    std::vector<std::string> cells(static_cast<std::size_t>(column->length()));
    const auto fill = [&](const auto& text_of) {
        std::int64_t row = 0;
        for (std::string& each : cells) {
            each += column->IsNull(row) ? "null" : text_of(row);
            ++row;
        }
    };
    if (id == arrow::Type::STRUCT) {
        for (const auto& member : static_cast<const arrow::StructArray&>(*column).fields()) {
            fill([members = cell_texts(member)](std::int64_t row) { return "{" + members.begin()[row] + "}"; });
        }
    } else if (id == arrow::Type::LIST || id == arrow::Type::MAP) {
        const auto& lists = static_cast<const arrow::ListArray&>(*column);
        fill([&lists, elements = cell_texts(lists.values())](std::int64_t row) {
            std::string text = "[";
            for (auto i = lists.value_offset(row); i < lists.value_offset(row + 1); ++i) text.append(elements.begin()[i]) += ',';
            return text + "]";
        });
    } else if (id == arrow::Type::TIMESTAMP) {
        fill([ticks = io::exact_values(*column), tick = io::nanoseconds_per_tick(*column->type())](std::int64_t row) {
            return std::to_string(static_cast<std::int64_t>(ticks[row] * tick / 1000)) + " us";
        });
    } else {
        column = io::value_of(arrow::compute::Cast(*column, arrow::utf8(), arrow::compute::CastOptions::Unsafe()));
        fill([&](std::int64_t row) {
            const std::string text = static_cast<const arrow::StringArray&>(*column).GetString(row);
            return arrow::is_floating(id) && text == "-0" ? "0" : text;
        });
    }
    return cells;
}

struct comparable_row {
    std::string exact;
    std::vector<double> rounded;  ///< only finite values
    auto operator<=>(const comparable_row&) const = default;
};

inline std::vector<comparable_row> comparable_rows(const arrow::RecordBatch& rows, const std::set<std::string>& rounded) {
    std::vector<comparable_row> all(static_cast<std::size_t>(rows.num_rows()));
    for (int i = 0; i < rows.num_columns(); ++i) {
        const std::vector<std::string> cells = cell_texts(rows.column(i));
        const bool may_be_rounded = rounded.contains(rows.column_name(i));
        std::size_t row = 0;
        for (comparable_row& each : all) {
            const std::string& text = cells[row++];
            const bool is_rounded = may_be_rounded && text != "null" && std::isfinite(std::stod(text));
            if (is_rounded) each.rounded.push_back(std::stod(text));
            each.exact += (is_rounded ? "~" : text) + " | ";
        }
    }
    return all;
}

/// Returns the first difference in names, types or values, or an empty string. The `rounded` columns need only be close.
inline std::string difference(const batch& ours, const batch& theirs, bool is_ordered, const std::set<std::string>& rounded) {
    const auto columns = [](const batch& rows) {
        std::string text;
        for (const auto& field : rows->schema()->fields()) text += field->name() + ": " + type_text(*field->type()) + ", ";
        return text;
    };
    if (columns(ours) != columns(theirs)) return "covey has " + columns(ours) + "\nDuckDB has " + columns(theirs);
    std::vector<comparable_row> found = comparable_rows(*ours, rounded);
    std::vector<comparable_row> expected = comparable_rows(*theirs, rounded);
    if (!is_ordered) {
        std::sort(found.begin(), found.end());
        std::sort(expected.begin(), expected.end());
    }
    const auto is_close = [](double a, double b) { return std::abs(a - b) <= 1e-9 * std::max({std::abs(a), std::abs(b), 1.0}); };
    const auto [a, b] = std::ranges::mismatch(found, expected, [&](const comparable_row& x, const comparable_row& y) {
        return x.exact == y.exact && std::ranges::equal(x.rounded, y.rounded, is_close);
    });
    if (a == found.end() && b == expected.end()) return {};
    const auto show = [](const std::vector<comparable_row>& all, auto at) {
        std::string text = std::to_string(all.size()) + " rows, with " + (at == all.end() ? "no more" : at->exact);
        for (std::size_t i = 0; at != all.end() && i < at->rounded.size(); ++i) text += " ~" + std::to_string(at->rounded[i]);
        return text;
    };
    return columns(ours) + "\ncovey has " + show(found, a) + "\nDuckDB has " + show(expected, b);
}

}  // namespace covey_test::duckdb
