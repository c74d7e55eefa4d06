// Runs SQL in DuckDB, and compares its result with covey's.
#pragma once

#include <covey/data/detail/types.hpp>

#include <data/io_support.hpp>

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

inline std::string cell_text(const arrow::Array& column, std::int64_t row) {
    if (column.IsNull(row)) return "null";
    if (column.type_id() == arrow::Type::TIMESTAMP) {
        const io::int128 nanoseconds = io::exact_values(column)[row] * io::nanoseconds_per_tick(*column.type());
        return std::to_string(static_cast<std::int64_t>(nanoseconds / 1000)) + " us";
    }
    if (io::is_uuid(*column.type())) return cell_text(*io::cast_column(column.Slice(row, 1), arrow::utf8(), "a UUID"), 0);
    const std::shared_ptr<arrow::Scalar> value = io::value_of(column.GetScalar(row));
    std::string text;
    if (column.type_id() == arrow::Type::LIST) {
        const arrow::Array& elements = *static_cast<const arrow::ListScalar&>(*value).value;
        for (std::int64_t i = 0; i < elements.length(); ++i) text += cell_text(elements, i) + ",";
        return "[" + text + "]";
    }
    if (column.type_id() == arrow::Type::STRUCT) {
        for (const auto& member : static_cast<const arrow::StructArray&>(column).fields()) text += cell_text(*member, row) + ",";
        return "{" + text + "}";
    }
    text = value->ToString();
    return arrow::is_floating(column.type_id()) && text == "-0" ? "0" : text;
}

struct comparable_row {
    std::string exact;
    std::vector<double> rounded;  ///< only finite values
    auto operator<=>(const comparable_row&) const = default;
};

inline std::vector<comparable_row> comparable_rows(const arrow::RecordBatch& rows, const std::set<std::string>& rounded) {
    std::vector<comparable_row> all(static_cast<std::size_t>(rows.num_rows()));
    for (int i = 0; i < rows.num_columns(); ++i) {
        std::int64_t row = 0;
        for (comparable_row& each : all) {
            const std::string text = cell_text(*rows.column(i), row++);
            const bool is_rounded = rounded.contains(rows.column_name(i)) && text != "null" && std::isfinite(std::stod(text));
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
