// Finds the dialect, the columns and the splits of a CSV file.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/config.hpp>
#include <covey/data/detail/csv_infer.hpp>
#include <covey/data/detail/csv_sniff.hpp>
#include <covey/data/detail/format.hpp>
#include <covey/wire/codec.hpp>

#include <arrow/type.h>
#include <arrow/util/string.h>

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
    if (options.keep_spaces && options.trim_spaces) throw data_error("csv.keep_spaces and csv.trim_spaces contradict each other; set one");
    if (options.sample_bytes < 1) throw data_error("csv.sample_bytes must be positive");
    if (options.record_bytes_max < 1 || options.record_bytes_max > 1 << 30)
        throw data_error("csv.record_bytes_max must be from 1 to 1 GiB");
}

struct file_sample {
    std::vector<column_sample> columns{};
    std::int64_t text_bytes = 0;
    std::int64_t rows = 0;
    std::int64_t first_empty_line = 0;
    bool complete = false;  ///< it is the whole file
};

/// Looks at about `bytes` of the `wanted` columns. Bad records are left out, and reading reports them.
inline file_sample take_sample(const split& part, const dialect& format, const csv_read_options& options, std::int64_t bytes,
                               const std::vector<bool>& wanted) {
    file_sample sample{.columns = std::vector<column_sample>(format.columns.size())};
    block_reader blocks(part, format, options, bytes);
    while (const std::optional<block> next = blocks.next()) {
        if (sample.text_bytes >= bytes) return sample;
        parsed_rows rows(*next, format, options);
        sample.text_bytes += static_cast<std::int64_t>(std::max<std::size_t>(next->text.size(), 1));
        sample.rows += rows.size();
        if (sample.first_empty_line == 0) sample.first_empty_line = rows.first_empty_line();
        for (std::size_t i = 0; i < sample.columns.size(); ++i) {
            if (wanted[i]) rows.for_each(i, [&](const cell& field) { sample.columns[i].add(field, format, options.thousands_separator); });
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
        if (point != 0 && is_number(*each.kinds({.decimal_point = point}).field({})->type())) in_use.insert(point);
    }
    const char common = in_use.size() == 1 ? *in_use.begin() : '\0';
    for (std::size_t i = 0; i < format.columns.size(); ++i) {
        const char own = sample.columns[i].decimal_point();
        format.columns[i].decimal_point = implied != 0 ? implied : own != 0 ? own : common;
    }
}

/// A program that quotes names and some columns, but not others, marks text that way.
inline void find_marked_text(sniffed_file& file, const file_sample& sample) {
    if (!file.quoted_header || std::ranges::none_of(sample.columns, &column_sample::has_unquoted_text)) return;
    for (std::size_t i = 0; i < sample.columns.size(); ++i) {
        column_format& column = file.format.columns[i];
        column.quotes_mark_text = !sample.columns[i].has_unquoted_text() && column.decimal_point != file.format.delimiter;
    }
}

/// Its fields store their value_kinds.
inline schema_ptr infer_schema(const dialect& format, const file_sample& sample, const arrow::Schema& declared) {
    arrow::FieldVector fields;
    for (std::size_t i = 0; i < sample.columns.size(); ++i) {
        const column_format& column = format.columns[i];
        if (!column.name.empty()) fields.push_back(sample.columns[i].kinds(column).field(column.name));
    }
    const arrow::Schema inferred(fields);
    for (const auto& field : declared.fields()) {
        const int index = find_column(inferred, field->name());
        if (index >= 0) fields[static_cast<std::size_t>(index)] = inferred.field(index)->WithType(field->type());
    }
    return arrow::schema(std::move(fields));
}

inline option_notes find_notes(const sniffed_file& file, const file_sample& sample, const csv_read_options& options,
                               const arrow::Schema& columns) {
    const std::string& path = file.rows.file.path;
    option_notes notes;
    if (file.other_header != 0) {
        notes["skip_lines"] = {path, line_position(file.other_header),
                               "this line and the others above " + line_position(file.format.header_line) +
                                   " are left out as notes; set csv.skip_lines to the number of lines above the header"};
    }
    if (sample.first_empty_line != 0 && options.empty_rows == csv_empty_rows::automatic && !file.quoted_header) {
        notes["empty_rows"] = {
            path, line_position(sample.first_empty_line),
            "this empty row is a row of nulls; set csv.empty_rows to skip to leave such rows out, or to keep to accept them"};
    }
    for (std::size_t i = 0; i < sample.columns.size() && !options.keep_spaces; ++i) {
        const auto field = columns.GetFieldByName(file.format.columns[i].name);
        const std::string& example = sample.columns[i].padded_value();
        if (field == nullptr || example.empty() || !arrow::is_string(field->type()->id())) continue;
        notes.emplace("trim_spaces", bad_record{path, "",
                                                "text keeps its spaces, as " + example + " in column " + excerpt(field->name()) +
                                                    " does; set csv.trim_spaces to remove them, or csv.keep_spaces to accept them"});
    }
    return notes;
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
    const csv::file_sample sample = csv::take_sample(found->rows, found->format, from.csv, from.csv.sample_bytes,
                                                     std::vector<bool>(found->format.columns.size(), true));
    csv::name_columns(found->format, sample, from, file.path);
    csv::choose_decimal_points(found->format, sample, from.csv);
    csv::find_marked_text(*found, sample);

    file_layout layout{.schema = csv::infer_schema(found->format, sample, *declared_types(from))};
    layout.notes = csv::find_notes(*found, sample, from.csv, *layout.schema);
    if (sample.text_bytes == 0) return layout;
    layout.splits = csv::cut_rows(*found, from.csv, split_bytes);
    byte_buffer details;
    wire::encode(details, found->format);
    for (split& each : layout.splits) {
        each.bytes = csv::estimate_bytes(each, found->format, sample);
        each.is_sampled = sample.complete;
        each.details = as_text(bytes_view(details.data(), details.size()));
    }
    return layout;
}

COVEY_INLINE std::string infer_csv_split(const source& from, const split& part, const std::vector<std::string>& names) {
    const auto format = wire::decode<csv::dialect>(as_bytes_view(part.details));
    const schema_ptr declared = declared_types(from);
    const std::vector<bool> wanted = vector_of(format.columns, [&](const csv::column_format& column) {
        return (names.empty() || mentions(names, column.name)) && find_column(*declared, column.name) < 0;
    });
    if (std::ranges::count(wanted, true) == 0) return {};
    try {
        return save_schema(csv::infer_schema(format, csv::take_sample(part, format, from.csv, INT64_MAX, wanted), *declared));
    } catch (const data_error&) {
        return {};  // the reader meets the same, or a value that does not fit
    }
}

}  // namespace covey::data::detail
