// Finds the delimiter and the header in the first lines of a CSV file.
#pragma once

#include <covey/data/detail/csv_rows.hpp>
#include <covey/data/detail/csv_values.hpp>

#include <arrow/csv/parser.h>

#include <algorithm>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

namespace covey::data::detail::csv {

/// The header must end within this many bytes of the skipped lines.
inline constexpr std::size_t head_bytes = 1 << 20;
inline constexpr std::size_t head_records = 100;
inline constexpr std::size_t columns_max = 100'000;

struct head_field {
    std::string text{};
    bool quoted = false;
};

/// One of the first records that are not blank.
struct head_record {
    std::vector<head_field> fields{};
    std::int64_t line = 0;
    std::int64_t next_line = 0;
    std::size_t filled = 0;  ///< the number of fields that are not empty
    std::size_t extent = 0;  ///< the number of fields up to the last such field
    bool after_blank = false;
    bool has_data = false;  ///< a field looks like data
    bool has_stray_quote = false;
    quote_fault fault = quote_fault::none;
};

/// The first records as one delimiter separates them.
struct head_table {
    char delimiter = ',';
    bool padded = false;
    std::vector<head_record> records{};
    std::size_t width = 1;           ///< the most common field count above 1, or 1 if the delimiter does not appear to separate columns
    bool may_be_one_column = false;  ///< that is a valid reading too, and no column of data speaks against it
};

/// Parses the first record of `text` and removes it.
inline head_record take_record(std::string_view& text, std::int64_t line, char delimiter, const csv_read_options& options) {
    const bool quoting = options.quoting.value_or(true);
    arrow::csv::BlockParser parser(parse_options(delimiter, quoting), -1, -1, 1);
    std::uint32_t parsed = 0;
    check(parser.ParseFinal(text, &parsed));
    const std::string_view raw = text.substr(0, parsed);
    text.remove_prefix(parsed);

    head_record record{.line = line, .next_line = line + count_line_ends(raw)};
    check(parser.VisitLastRow([&](const std::uint8_t* data, std::uint32_t size, bool quoted) {
        const std::string_view field = make_cell(data, size, quoted).text;
        record.fields.push_back({std::string(field), quoted});
        if (!trimmed(field).empty()) {
            ++record.filled;
            record.extent = record.fields.size();
        }
        record.has_data = record.has_data || looks_like_data(trimmed(field));
        record.has_stray_quote = record.has_stray_quote || (quoting && !quoted && field.find('"') != npos);
        return arrow::Status::OK();
    }));
    if (!quoting) return record;
    for (const quote_fault fault : {quote_fault::text_after, quote_fault::unclosed}) {
        if (has_fault(raw, delimiter, fault)) record.fault = fault;
    }
    return record;
}

/// Returns the most common field count that is at least `min`, or else `min`. Among equals, the first to get there wins.
inline std::size_t common_width(std::span<const head_record> records, std::size_t min) {
    std::map<std::size_t, std::size_t> counts;
    std::size_t best = min;
    for (const head_record& each : records) {
        if (each.fields.size() < min) continue;
        const std::size_t count = ++counts[each.fields.size()];
        if (count > counts[best]) best = each.fields.size();
    }
    return best;
}

/// `text` ends with a line end if it is `complete`. Otherwise the file goes on.
inline head_table split_head(std::string_view text, bool complete, std::int64_t line, char delimiter, const csv_read_options& options) {
    head_table table{.delimiter = delimiter};
    table.padded = options.quoting.value_or(true) && !options.keep_spaces && has_fault(text, delimiter, quote_fault::space_outside);
    std::string unpadded;
    if (table.padded) {
        padding_filter(delimiter).append(text, unpadded);
        text = unpadded;
    }
    std::vector<head_record>& records = table.records;
    bool after_blank = false;
    while (!text.empty() && records.size() < head_records) {
        if (const std::size_t size = next_line(text, 0); is_blank(text.substr(0, size), delimiter)) {
            text.remove_prefix(size);
            ++line;
            after_blank = true;
            continue;
        }
        head_record record = take_record(text, line, delimiter, options);
        if (text.empty() && !complete) break;
        line = record.next_line;
        record.after_blank = std::exchange(after_blank, false);
        records.push_back(std::move(record));
    }
    const auto is_wide = [](const head_record& each) { return each.fields.size() > 1; };
    const auto are_alike = [&](const head_record& a, const head_record& b) { return is_wide(a) && a.fields.size() == b.fields.size(); };
    if (records.empty()) return table;
    // One column of text has a delimiter now and then, whereas a table below a title has it in most rows.
    const auto first = std::ranges::find_if(records, is_wide);
    const bool is_usual = 2 * std::count_if(first, records.end(), is_wide) > records.end() - first;
    const bool has_table = is_wide(records.back()) || std::adjacent_find(first, records.end(), are_alike) != records.end();
    if (first == records.begin() || (has_table && is_usual) || (records.size() > 1 && are_alike(records.back(), records.end()[-2])))
        table.width = common_width(records, 2);
    return table;
}

/// Returns true if one of the columns has only data, such as numbers, in the records of that width.
inline bool has_column_of_data(std::span<const head_record> rows, std::size_t width) {
    std::vector<unsigned> kinds(width);
    for (const head_record& row : rows) {
        for (std::size_t i = 0; i < width && row.fields.size() == width; ++i) {
            const std::string_view text = trimmed(row.fields[i].text);
            kinds[i] |= text.empty() || is_null_word(text) ? 0U : looks_like_data(text) ? 1U : 2U;
        }
    }
    return std::ranges::count(kinds, 1U) != 0;
}

/// Tries each delimiter, and returns the table of the one that leaves the fewest records unsplit or irregular.
inline head_table choose_delimiter(std::string_view text, bool complete, std::int64_t line, const csv_read_options& options) {
    const auto rank = [](const head_table& table) {
        std::size_t unsplit = 0;
        std::size_t irregular = 0;
        for (const head_record& each : table.records) {
            unsplit += each.fields.size() == 1 || each.has_stray_quote || each.fault != quote_fault::none ? 1U : 0U;
            irregular += each.fields.size() != table.width ? 1U : 0U;
        }
        return std::pair(unsplit, irregular);
    };
    // A tie goes to the earlier one: commas are common in the values of other dialects, but not the reverse.
    std::optional<head_table> best;
    for (const char delimiter : {'\t', ';', ',', '|'}) {
        if (text.find(delimiter) == npos) continue;
        head_table table = split_head(text, complete, line, delimiter, options);
        if (delimiter == options.decimal_point && (table.records.empty() || table.records[0].fields.size() == 1)) continue;
        if (table.width > 1 && (!best || rank(table) < rank(*best))) best = std::move(table);
    }
    if (best && best->records[0].fields.size() > 1) return *std::move(best);
    head_table plain = split_head(text, complete, line, options.decimal_point == ',' ? ';' : ',', options);
    if (!best) return plain;

    // The first line is a title, or the name of one column whose values have the delimiter.
    const auto is_one_value = [](const head_record& each) { return each.fields.size() == 1 && each.fault == quote_fault::none; };
    if (!std::ranges::all_of(plain.records, is_one_value)) return *std::move(best);
    const auto names_in = [&best](const head_record& each) { return each.fields.size() == best->width ? each.filled : 0; };
    const std::span<const head_record> rows(std::ranges::max_element(best->records, {}, names_in) + 1, best->records.end());
    best->may_be_one_column = !has_column_of_data(rows, best->width);
    const bool is_ragged = std::ranges::any_of(rows, [&best](const head_record& each) { return each.fields.size() != best->width; });
    return options.skip_lines >= 0 || (best->may_be_one_column && is_ragged) ? std::move(plain) : *std::move(best);
}

inline std::string two_headers(std::int64_t other_line) {
    return "cannot tell whether this line or " + line_position(other_line) +
           " is the header; set csv.skip_lines to the number of lines above the header";
}

/// Returns the index of the header: the first record after titles, comments and a block of notes that ends with a blank row.
inline std::size_t find_header(const head_table& table, const std::string& path) {
    const std::vector<head_record>& records = table.records;
    if (table.width == 1) return 0;
    const auto is_comment = [&](const head_record& each) {
        return each.fields[0].text.starts_with('#') && each.fields.size() != table.width;
    };
    // With two columns, a lone second name is a header above an unnamed index.
    const auto is_title = [&](const head_record& each) {
        return is_comment(each) || (each.filled <= 1 && (each.extent <= 1 || table.width > 2));
    };
    const auto heads_data = [&](auto header) {
        return !header->has_data && std::any_of(header + 1, records.end(), [](const head_record& each) { return each.has_data; });
    };
    const auto first = std::find_if_not(records.begin(), records.end(), is_title);
    if (first == records.end()) return 0;

    std::size_t extent = 0;
    for (const head_record& each : records) extent = std::max(extent, each.fields.size() == table.width ? each.extent : 0);
    const auto full = std::find_if(first, records.end(), [&](const head_record& each) { return each.extent >= extent; });
    if (full != records.end() && full->after_blank && full->filled == full->extent && heads_data(full)) {
        return static_cast<std::size_t>(full - records.begin());
    }
    const bool is_header = heads_data(first) && !table.may_be_one_column;
    if (!std::all_of(records.begin(), first, is_comment) && !is_header && (!first->after_blank || first->has_data)) {
        fail_at(path, records[0].line,
                two_headers(first->line) + ", or csv.delimiter if " + literal(table.delimiter) + " does not separate the columns");
    }
    return static_cast<std::size_t>(first - records.begin());
}

/// Returns a name that suggests that the header is a row of data. Quoted names and rising years, as in `land,2019,2020`, do not.
inline std::optional<std::string_view> name_like_data(const head_record& header) {
    std::vector<std::string_view> names;
    for (const head_field& each : header.fields) {
        if (!each.quoted && looks_like_data(trimmed(each.text))) names.push_back(trimmed(each.text));
    }
    const auto is_year = [](std::string_view name) {
        return name.size() == 4 && leading_digits(name) == name && name >= "1800" && name < "2200";
    };
    const bool are_years =
        names.size() > 1 && std::all_of(names.begin(), names.end(), is_year) && std::is_sorted(names.begin(), names.end());
    return names.empty() || are_years ? std::nullopt : std::optional(names[0]);
}

/// Returns the field count of the rows. It differs from the header's if only the rows, or only the header, end with delimiters.
inline std::size_t row_width(const head_record& header, std::span<const head_record> rows) {
    const std::size_t width = common_width(rows, 1);
    const auto contradicts = [&](const head_record& row) {
        return row.fields.size() == header.fields.size() || row.extent > header.extent;
    };
    return rows.empty() || width < header.extent || std::any_of(rows.begin(), rows.end(), contradicts) ? header.fields.size() : width;
}

/// Returns the delimiter that a line such as Excel's `sep=;` names, or 0.
inline char delimiter_hint(std::string_view line) {
    while (!line.empty() && is_line_end(line.back())) line.remove_suffix(1);
    if (line.size() == 7 && line.front() == '"' && line.back() == '"') line = line.substr(1, 5);
    if (line.size() != 5 || (!line.starts_with("sep=") && !line.starts_with("SEP=") && !line.starts_with("Sep="))) return 0;
    return line[4] == '"' || static_cast<unsigned char>(line[4]) >= 0x80 ? '\0' : line[4];
}

/// The beginning of a file's decoded text, from some line on.
class file_head {
public:
    explicit file_head(text_input input) : m_input(std::move(input)) { fill(); }

    /// Returns about `head_bytes` of text, with a final line end if it is complete.
    std::string_view text() const { return std::string_view(m_text).substr(m_used, complete() ? npos : head_bytes); }
    bool complete() const { return m_ended && m_text.size() - m_used <= head_bytes; }
    std::int64_t line() const { return m_line; }
    std::int64_t offset() const { return static_cast<std::int64_t>(m_dropped + m_used); }
    const detected_encoding& found() const { return m_input.found(); }

    /// Moves on to a line, or to the end of the file. Throws if a line on the way is longer than `head_bytes`.
    void skip_to(std::int64_t line, const std::string& path) {
        for (; m_line < line && !text().empty(); ++m_line) {
            const std::size_t size = next_line(text(), 0);
            if (size == text().size() && !complete()) fail_at(path, m_line, "a line above the table is longer than 1 MiB; remove it");
            m_used += size;
            fill();
        }
    }

private:
    void fill() {
        while (!m_ended && m_text.size() - m_used <= head_bytes) {
            m_text.erase(0, m_used);
            m_dropped += std::exchange(m_used, 0);
            m_ended = !m_input.read(m_text);
            if (m_ended && !m_text.empty() && !is_line_end(m_text.back())) m_text += '\n';
        }
    }

    text_input m_input;
    std::string m_text;
    std::size_t m_used = 0;
    std::size_t m_dropped = 0;
    std::int64_t m_line = 1;
    bool m_ended = false;
};

struct sniffed_file {
    dialect format{};  ///< with the names as the header has them, and no decimal points
    bool quoted_header = false;
    std::int64_t other_header = 0;  ///< a line that was taken for a note, although it has nearly as many values as the header
    split rows{};                   ///< everything after the header
};

/// Checks the header and takes the column names from it.
inline void read_header(const head_table& table, const csv_read_options& options, const std::string& path, sniffed_file& file) {
    const std::size_t index = options.skip_lines < 0 ? find_header(table, path) : 0;
    const head_record& header = table.records[index];
    const auto is_alike = [&](std::size_t i) {
        const head_record& each = table.records[i];
        return i < index && each.fields.size() == header.fields.size() && each.filled > 1 && each.filled + 1 >= header.filled;
    };
    for (std::size_t i = 0; i <= index; ++i) {
        const head_record& each = table.records[i];
        if (is_alike(i) && (i == 0 || is_alike(i + 1)) && !name_like_data(each)) fail_at(path, each.line, two_headers(header.line));
        if (is_alike(i) && file.other_header == 0) file.other_header = each.line;
        // A stray quote in a title is harmless unless it takes in further lines.
        if (each.fault != quote_fault::none && (i == index || each.next_line > each.line + 1))
            fail_at(path, each.line, describe_fault(each.fault));
    }
    if (const auto name = name_like_data(header); name && options.header == csv_header::automatic) {
        fail_at(path, header.line,
                "the column name " + excerpt(*name) +
                    " looks like data; set csv.header to present or absent, or csv.skip_lines if the header is further down");
    }
    file.format.header_line = header.line;
    file.format.columns.resize(row_width(header, std::span(table.records).subspan(index + 1)));
    for (std::size_t i = 0; i < header.extent; ++i) {
        const std::string_view name = header.fields[i].text;
        if (!is_utf8(name)) fail_at(path, header.line, std::string(encoding_cause));
        file.format.columns[i].name = options.keep_spaces ? name : trimmed(name);
        file.format.trims = file.format.trims || (!options.keep_spaces && !header.fields[i].quoted && name != trimmed(name));
    }
    file.quoted_header = std::all_of(header.fields.begin(), header.fields.end(), [](const head_field& each) { return each.quoted; });
    file.rows.first_row = header.next_line - 1;
}

/// Returns whether the head of a tab-separated file has quoted fields, if it proves that.
inline std::optional<bool> find_quoting(const file_head& head, csv_read_options options) {
    options.quoting = false;
    const quote_evidence found(head.text(), split_head(head.text(), head.complete(), head.line(), '\t', options).width, head.complete());
    return found.needs_quoting || found.is_broken ? std::optional(found.needs_quoting) : std::nullopt;
}

/// Returns true for a .tsv file whose first line has no other delimiter. If it has one column, its values may have any.
inline bool is_tab_separated(const std::string& path, std::string_view text) {
    return is_tsv(path) && text.substr(0, next_line(text, 0)).find_first_of(",;|") == npos;
}

/// Returns nothing if the file has no records.
inline std::optional<sniffed_file> sniff(const input_file& input, csv_read_options options) {
    const std::string& path = input.path;
    file_head head(text_input::of_file(open_stream(input), path, options.encoding));
    const char hint = delimiter_hint(head.text().substr(0, next_line(head.text(), 0)));
    head.skip_to(1 + std::max<std::int64_t>(options.skip_lines, hint == 0 ? 0 : 1), path);

    const char delimiter = options.delimiter != 0 ? options.delimiter : hint == 0 && is_tab_separated(path, head.text()) ? '\t' : hint;
    head_table table = delimiter != 0 ? split_head(head.text(), head.complete(), head.line(), delimiter, options)
                                      : choose_delimiter(head.text(), head.complete(), head.line(), options);
    const bool is_open = table.delimiter == '\t' && !options.quoting.has_value();
    if (is_open && !head.text().starts_with('"')) options.quoting = find_quoting(head, options);
    if (is_open && options.quoting == false) table = split_head(head.text(), head.complete(), head.line(), '\t', options);
    if (table.records.empty()) {
        if (head.complete()) return std::nullopt;
        fail_at(path, head.line(),
                "the first record does not end within 1 MiB; look for an unclosed quote, and check that the file is CSV");
    }
    if (table.width == 1 && head.text().find_first_not_of(" \t\r\n,;") == npos && head.complete()) return std::nullopt;

    sniffed_file file{.format = {.encoding = head.found().encoding,
                                 .delimiter = table.delimiter,
                                 .padded = table.padded,
                                 .quoting = options.quoting.value_or(true),
                                 .trims = options.trim_spaces}};
    dialect& format = file.format;
    if (options.header == csv_header::absent) {
        format.columns.resize(common_width(table.records, 1));
        file.rows.first_row = head.line() - 1;
    } else {
        read_header(table, options, path, file);
    }
    if (format.columns.size() > columns_max) {
        fail_at(path, table.records[0].line, "there are more than " + std::to_string(columns_max) + " columns; check csv.delimiter");
    }
    format.doubts_quotes = is_open && !options.quoting.has_value() && !file.quoted_header;
    if (format.doubts_quotes && head.text().starts_with('"')) format.doubts_quotes = find_quoting(head, options) != true;
    format.keep_empty_rows = options.empty_rows != csv_empty_rows::skip;
    format.keep_last_empty_rows = options.empty_rows == csv_empty_rows::keep || (format.keep_empty_rows && file.quoted_header);
    format.seekable = format.encoding == csv_encoding::utf8 && !format.padded && !is_compressed(input);

    head.skip_to(file.rows.first_row + 1, path);
    file.rows.file = input;
    file.rows.end = input.size;
    file.rows.begin =
        format.seekable ? std::min(head.offset() + static_cast<std::int64_t>(head.found().mark_bytes), input.size) : head.offset();
    return file;
}

}  // namespace covey::data::detail::csv
