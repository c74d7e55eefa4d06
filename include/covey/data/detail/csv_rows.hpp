// Parses a block with Arrow's BlockParser, and tracks each row's line and what is wrong with it.
#pragma once

#include <covey/data/detail/csv_blocks.hpp>
#include <covey/data/detail/tsv_quoting.hpp>

#include <arrow/csv/parser.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::data::detail::csv {

struct cell {
    std::string_view text{};
    bool quoted = false;
};

inline cell make_cell(const std::uint8_t* data, std::uint32_t size, bool quoted) {
    return {std::string_view(reinterpret_cast<const char*>(data), size), quoted};
}

/// The rows of one block. Bad records are left out, and empty rows unless the dialect keeps them.
class parsed_rows {
public:
    parsed_rows(const block& from, const dialect& format, const csv_read_options& options) {
        if (!from.problem.empty()) {
            m_problems.emplace(from.first_line, from.problem);
            return;
        }
        const std::vector<record> records = locate_records(from, format, options);
        const std::map<std::size_t, std::int32_t> other_widths = parse(from.text, format, records.size());
        const bool all_utf8 = is_utf8(from.text);
        auto other = other_widths.begin();
        m_rows.reserve(records.size());
        for (std::size_t i = 0; i < records.size(); ++i) {
            const record& each = records[i];
            const bool blank = is_empty_row(each.text, format);
            const bool fits = other == other_widths.end() || other->first != i;
            std::string cause;
            if (!all_utf8 && !is_utf8(each.text)) {
                cause = encoding_cause;
            } else if (each.fault != quote_fault::none) {
                cause = describe_fault(each.fault);
            } else if (!fits && !blank) {
                cause = describe_width(other->second, format);
            } else if (format.doubts_quotes && has_two_readings(each.text, format)) {
                cause = "the quotes may enclose a field or be part of the text; set csv.quoting to true for the first, or to false";
            }
            if (blank && fits && format.keep_empty_rows && m_first_empty_line == 0) m_first_empty_line = each.line;
            if (fits) {
                m_rows.push_back({each.line, cause.empty() && (!blank || format.keep_empty_rows)});
                m_size += m_rows.back().kept ? 1 : 0;
            } else {
                ++other;
            }
            if (cause.empty()) continue;
            if (const std::int64_t lines = count_line_ends(each.text); lines > 1) {
                cause += " (the record ends on " + line_position(each.line + lines - 1) + ")";
            }
            m_problems.emplace(each.line, std::move(cause));
        }
    }

    std::int64_t size() const { return m_size; }

    /// Returns the line of the first row without values, or 0.
    std::int64_t first_empty_line() const { return m_first_empty_line; }

    /// Returns the cause of each bad record, by its first line.
    const std::map<std::int64_t, std::string>& problems() const { return m_problems; }

    /// Returns the first line of each row.
    std::vector<std::int64_t> lines() const {
        std::vector<std::int64_t> kept;
        kept.reserve(static_cast<std::size_t>(m_size));
        for (const row& each : m_rows) {
            if (each.kept) kept.push_back(each.line);
        }
        return kept;
    }

    /// Calls `visit(cell)` for each row.
    template <class Visit>
    void for_each(std::size_t column, const Visit& visit) {
        if (m_size == 0) return;
        m_visited = 0;
        check(m_parser->VisitColumn(static_cast<std::int32_t>(column), [&](const std::uint8_t* data, std::uint32_t size, bool quoted) {
            if (m_rows[m_visited].kept) visit(make_cell(data, size, quoted));
            ++m_visited;
            return arrow::Status::OK();
        }));
    }

    /// Makes the row that `for_each` is visiting a bad record.
    void reject(std::string cause) {
        m_rows[m_visited].kept = false;
        --m_size;
        m_problems.emplace(m_rows[m_visited].line, std::move(cause));
    }

private:
    struct record {
        std::string_view text;
        std::int64_t line;
        quote_fault fault;
    };
    struct row {
        std::int64_t line;
        bool kept;
    };

    static bool has_two_readings(std::string_view text, const dialect& format) {
        const quote_evidence found(text, format.columns.size(), true);
        return found.is_ambiguous && !found.needs_quoting;
    }

    static bool ignores_empty_lines(const dialect& format) { return format.columns.size() > 1; }

    /// Returns the text and line of each record that the parser counts. The parser itself reports neither.
    static std::vector<record> locate_records(const block& from, const dialect& format, const csv_read_options& options) {
        const std::string_view text = from.text;
        std::vector<record> records;
        record current{.text = {}, .line = from.first_line, .fault = quote_fault::none};
        std::size_t begin = 0;
        std::size_t line_end = next_line(text, 0);
        std::int64_t line = from.first_line;
        // Passes the lines that end at or before `offset`. Outside quotes, each of them ends a record.
        const auto advance = [&](std::size_t offset, bool quoted) {
            for (; begin < text.size() && line_end <= offset; line_end = next_line(text, line_end)) {
                ++line;
                if (quoted) continue;
                current.text = text.substr(begin, line_end - begin);
                if (!is_line_end(text[begin]) || !ignores_empty_lines(format)) records.push_back(current);
                current = {.text = {}, .line = line, .fault = quote_fault::none};
                begin = line_end;
            }
        };
        if (format.quoting) {
            for_each_quoted(text, format.delimiter, [&](std::size_t open, std::size_t close, quote_fault fault) {
                if (fault == quote_fault::unclosed) throw data_error("internal error: a CSV block ends inside quotes");
                advance(open, false);
                advance(close, true);
                if (fault == quote_fault::space_outside && options.keep_spaces) return;
                current.fault = std::max(current.fault, fault);
            });
        }
        advance(text.size(), false);
        return records;
    }

    /// Returns the field count of each record, by index, that the parser has left out for having too many or too few.
    std::map<std::size_t, std::int32_t> parse(std::string_view text, const dialect& format, std::size_t records) {
        const auto other_widths = std::make_shared<std::map<std::size_t, std::int32_t>>();
        arrow::csv::ParseOptions how = parse_options(format.delimiter, format.quoting);
        how.ignore_empty_lines = ignores_empty_lines(format);
        how.invalid_row_handler = [other_widths](const arrow::csv::InvalidRow& invalid) {
            other_widths->emplace(static_cast<std::size_t>(invalid.number), invalid.actual_columns);
            return arrow::csv::InvalidRowResult::Skip;
        };
        m_parser = std::make_unique<arrow::csv::BlockParser>(std::move(how), static_cast<std::int32_t>(format.columns.size()), 0,
                                                             static_cast<std::int32_t>(records + 1));
        std::uint32_t parsed = 0;
        check(m_parser->Parse(text, &parsed));
        if (parsed != text.size() || static_cast<std::size_t>(m_parser->total_num_rows()) != records) {
            throw data_error("internal error: Arrow has found other records in a CSV block than expected");
        }
        return std::move(*other_widths);
    }

    static std::string describe_width(std::int32_t found, const dialect& format) {
        const std::size_t expected = format.columns.size();
        return "expected " + std::to_string(expected) + (expected == 1 ? " field" : " fields") + " but found " + std::to_string(found) +
               "; correct the record and quote values that contain " + literal(format.delimiter) +
               (format.header_line == 0
                    ? ", or set csv.delimiter"
                    : ", or set csv.delimiter, or csv.skip_lines if " + line_position(format.header_line) + " is not the header");
    }

    std::unique_ptr<arrow::csv::BlockParser> m_parser;
    std::vector<row> m_rows;  ///< one for each row of the parser
    std::map<std::int64_t, std::string> m_problems;
    std::int64_t m_size = 0;
    std::int64_t m_first_empty_line = 0;
    std::size_t m_visited = 0;
};

}  // namespace covey::data::detail::csv
