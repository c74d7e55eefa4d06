// Finds the dialect, the columns and the splits of a CSV file.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/config.hpp>
#include <covey/data/detail/csv_infer.hpp>
#include <covey/data/detail/csv_sniff.hpp>
#include <covey/data/detail/format.hpp>
#include <covey/wire/codec.hpp>

#include <arrow/type.h>

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::data::detail::csv {

inline void check_options(const csv_read_options& options) {
    const auto is_unset_or = [](char c, std::string_view allowed) { return c == 0 || allowed.find(c) != npos; };
    if (options.delimiter == '"' || is_line_end(options.delimiter) || static_cast<unsigned char>(options.delimiter) >= 0x80) {
        throw data_error("csv.delimiter must be an ASCII character other than a quote or a line end");
    }
    if (!is_unset_or(options.decimal_point, ".,")) throw data_error("csv.decimal_point must be '.' or ','");
    if (!is_unset_or(options.thousands_separator, ".,' ") ||
        (options.decimal_point != 0 && options.thousands_separator == options.decimal_point)) {
        throw data_error("csv.thousands_separator must be a dot, comma, apostrophe or space, and differ from csv.decimal_point");
    }
    if (options.sample_bytes < 1) throw data_error("csv.sample_bytes must be positive");
    if (options.record_bytes_max < 1 || options.record_bytes_max > 1 << 30)
        throw data_error("csv.record_bytes_max must be from 1 to 1 GiB");
}

struct file_sample {
    std::vector<column_sample> columns{};
    std::int64_t text_bytes = 0;
    std::int64_t rows = 0;
    bool complete = false;  ///< it is the whole file
};

/// Bad records are left out of the sample. Reading reports them.
inline file_sample take_sample(const sniffed_file& file, const csv_read_options& options) {
    file_sample sample{.columns = std::vector<column_sample>(file.format.columns.size())};
    block_reader blocks(file.rows, file.format, options, options.sample_bytes);
    while (const std::optional<block> next = blocks.next()) {
        if (sample.text_bytes >= options.sample_bytes) return sample;
        parsed_rows rows(*next, file.format, options);
        sample.text_bytes += static_cast<std::int64_t>(next->text.size());
        sample.rows += rows.size();
        for (std::size_t i = 0; i < sample.columns.size(); ++i) {
            rows.for_each(i, [&](const cell& field) { sample.columns[i].add(field, options.thousands_separator); });
        }
    }
    sample.complete = true;
    return sample;
}

/// Names the unnamed columns that have values, and numbers repeated names.
inline void name_columns(dialect& format, const file_sample& sample, const source& from, const std::string& path) {
    const schema_ptr row_type = load_schema(from.row_schema);
    std::vector<column_format>& columns = format.columns;
    const bool has_header = format.header_line != 0;
    const bool by_position = !has_header && row_type != nullptr && static_cast<std::size_t>(row_type->num_fields()) == columns.size();
    std::set<std::string> taken;
    for (const column_format& each : columns) taken.insert(each.name);
    std::map<std::string, int> uses;
    for (std::size_t i = 0; i < columns.size(); ++i) {
        std::string& name = columns[i].name;
        if (name.empty()) {
            if (has_header && columns.size() > 1 && !sample.columns[i].has_text()) continue;
            name = by_position ? row_type->field(static_cast<int>(i))->name() : "column_" + std::to_string(i + 1);
            if (taken.insert(name).second) continue;
        } else if (++uses[name] == 1) {
            continue;
        } else if (row_type != nullptr && find_column(*row_type, name) >= 0) {
            fail_at(path, format.header_line, "there are several columns named " + excerpt(name) + "; rename all but one");
        }
        const std::string stem = name + '_';
        int& number = uses[name];
        number = std::max(number, 2);
        while (!taken.insert(stem + std::to_string(number)).second) ++number;
        name = stem + std::to_string(number);
    }
}

/// Gives each column its own decimal point, or else the one on which the file's numeric columns agree.
inline void choose_decimal_points(dialect& format, const file_sample& sample, const csv_read_options& options) {
    const char implied = implied_decimal_point(format.delimiter, options);
    std::set<char> in_use;
    for (const column_sample& each : sample.columns) {
        const char point = each.decimal_point();
        if (point != 0 && each.type(point)->id() == arrow::Type::DOUBLE) in_use.insert(point);
    }
    const char common = in_use.size() == 1 ? *in_use.begin() : '\0';
    for (std::size_t i = 0; i < format.columns.size(); ++i) {
        const char own = sample.columns[i].decimal_point();
        format.columns[i].decimal_point = implied != 0 ? implied : own != 0 ? own : common;
    }
}

inline schema_ptr infer_schema(const sniffed_file& file, const file_sample& sample, const schema_ptr& declared) {
    // A program that quotes names and some columns, but not others, marks text that way.
    const bool quotes_mark_text = file.quoted_header && std::any_of(sample.columns.begin(), sample.columns.end(),
                                                                    [](const column_sample& each) { return each.has_unquoted_text(); });
    arrow::FieldVector fields;
    for (std::size_t i = 0; i < sample.columns.size(); ++i) {
        const column_format& column = file.format.columns[i];
        const column_sample& values = sample.columns[i];
        if (column.name.empty()) continue;
        type_ptr type = values.type(column.decimal_point);
        const bool is_marked =
            quotes_mark_text && values.has_text() && !values.has_unquoted_text() && column.decimal_point != file.format.delimiter;
        if (is_marked || (type->id() == arrow::Type::NA && !sample.complete)) type = arrow::utf8();
        fields.push_back(arrow::field(column.name, std::move(type)));
    }
    if (declared != nullptr) {
        const arrow::Schema inferred(fields);
        for (const auto& field : declared->fields()) {
            const int index = find_column(inferred, field->name());
            if (index >= 0) fields[static_cast<std::size_t>(index)] = inferred.field(index)->WithType(field->type());
        }
    }
    return arrow::schema(std::move(fields));
}

/// Returns what the column's values are likely to lose, or an empty string.
inline std::string doubt_of_text(const sniffed_file& file, const column_sample& values, const csv_read_options& options,
                                 const std::string& name) {
    const std::string column = "column " + excerpt(name);
    // Most programs mean spaces as part of the text, unless the header has them too or they are outside quotes.
    if (!options.keep_spaces && !file.padded_header && !file.format.padded && !values.padded_value().empty())
        return "the spaces around values of " + column + " are removed, as in " + values.padded_value() +
               "; set csv.keep_spaces to keep them";
    // A program that quotes does so for all text, or only where it must.
    if (file.format.delimiter == '\t' && !file.quoted_header && values.has_unquoted_text() && !values.needless_quotes().empty()) {
        return "the quotes of " + values.needless_quotes() + " in " + column +
               " are removed; clear csv.quoting if they are part of the text";
    }
    if (!values.has_escaped_null()) return {};
    return column +
           " has \\N, which stays text, as do other escapes with a backslash; export the file with quotes and empty fields for nulls";
}

inline std::vector<column_doubt> find_doubts(const sniffed_file& file, const file_sample& sample, const source& from,
                                             const arrow::Schema& columns) {
    const schema_ptr declared = declared_types(from);
    const std::string& path = file.rows.file.path;
    std::vector<column_doubt> all;
    if (file.other_header != 0) {
        all.push_back({"",
                       {path, line_position(file.other_header),
                        "this line and the others above " + line_position(file.format.header_line) +
                            " are left out as notes; set csv.skip_lines to the number of lines above the header"}});
    }
    if (file.format.delimiter == '\t' && !file.quoted_header && std::ranges::any_of(sample.columns, &column_sample::quotes_rows)) {
        all.push_back(
            {"",
             {path, "", "text between two quotes has lines with tabs, which are read as one value; clear csv.quoting if they are rows"}});
    }
    for (std::size_t i = 0; i < sample.columns.size(); ++i) {
        const std::string& name = file.format.columns[i].name;
        const column_sample& values = sample.columns[i];
        const auto field = columns.GetFieldByName(name);
        if (field == nullptr) continue;
        std::string cause = arrow::is_string(field->type()->id()) ? doubt_of_text(file, values, from.csv, name) : "";
        if (!cause.empty()) all.push_back({name, {path, "", std::move(cause)}});
        if (field->type()->id() == arrow::Type::DOUBLE && !values.long_number().empty() && find_column(*declared, name) < 0)
            all.push_back(doubt_of_digits(file.rows.file, name, values.long_number()));
    }
    return all;
}

/// Cuts the rows at record borders. Only lexing from the start can tell which line ends are inside quotes, so this reads the whole file.
inline std::vector<split> cut_rows(const sniffed_file& file, const csv_read_options& options, std::int64_t split_bytes) {
    std::vector<split> splits{file.rows};
    if (!file.format.seekable || split_bytes <= 0 || file.rows.end - file.rows.begin <= split_bytes) return splits;
    block_reader blocks(file.rows, file.format, options, split_bytes);
    std::int64_t offset = file.rows.begin;
    for (std::optional<block> next = blocks.next(); next && !next->ends_input; next = blocks.next()) {
        const auto size = static_cast<std::int64_t>(next->text.size());
        if (offset > splits.back().begin && offset + size - splits.back().begin > split_bytes) {
            splits.back().end = offset;
            splits.push_back({.file = file.rows.file, .begin = offset, .end = file.rows.end, .first_row = next->first_line - 1});
            if (file.rows.end - offset <= split_bytes) break;
        }
        offset += size;
    }
    return splits;
}

/// Estimates a split's size in memory as its text and four bytes for each value.
inline std::int64_t estimate_bytes(const split& part, const dialect& format, const file_sample& sample) {
    constexpr std::int64_t compression_ratio = 4;
    std::int64_t text_bytes = part.end - part.begin;
    if (!format.seekable) {
        text_bytes = sample.complete ? sample.text_bytes
                                     : std::max(sample.text_bytes, part.file.size * (is_compressed(part.file) ? compression_ratio : 1));
    }
    const std::int64_t rows = text_bytes / std::max<std::int64_t>(1, sample.text_bytes / std::max<std::int64_t>(1, sample.rows));
    return text_bytes + 4 * std::min(text_bytes, rows * static_cast<std::int64_t>(format.columns.size()));
}

}  // namespace covey::data::detail::csv

namespace covey::data::detail {

COVEY_INLINE file_layout inspect_csv(const source& from, const input_file& file, std::int64_t split_bytes) {
    csv::check_options(from.csv);
    std::optional<csv::sniffed_file> found = csv::sniff(file, from.csv);
    if (!found) return {};
    const csv::file_sample sample = csv::take_sample(*found, from.csv);
    csv::name_columns(found->format, sample, from, file.path);
    csv::choose_decimal_points(found->format, sample, from.csv);

    file_layout layout{.schema = csv::infer_schema(*found, sample, declared_types(from))};
    layout.doubts = csv::find_doubts(*found, sample, from, *layout.schema);
    if (found->format.seekable && found->rows.begin == found->rows.end) return layout;
    layout.splits = csv::cut_rows(*found, from.csv, split_bytes);
    byte_buffer details;
    wire::encode(details, found->format);
    for (split& each : layout.splits) {
        each.bytes = csv::estimate_bytes(each, found->format, sample);
        each.details = as_text(bytes_view(details.data(), details.size()));
    }
    return layout;
}

}  // namespace covey::data::detail
