// What inspection learns about a CSV file, and text helpers that all parts of the format use.
#pragma once

#include <covey/data/csv_options.hpp>
#include <covey/data/error.hpp>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::data::detail::csv {

inline constexpr std::size_t npos = std::string_view::npos;

/// One field of every record.
struct column_format {
    std::string name{};             ///< empty if the column is left out because it has neither a name nor values
    char decimal_point = 0;         ///< 0 if unknown: each number must then be unambiguous
    bool quotes_mark_text = false;  ///< if all its values are quoted
};

/// How to read the records of one file. It is serialized into `split::details`.
struct dialect {
    csv_encoding encoding = csv_encoding::utf8;
    char delimiter = ',';
    bool padded = false;  ///< there are spaces outside quotes, which must be removed before parsing
    bool quoting = true;
    bool doubts_quotes = false;  ///< it is separated by tabs, and has not shown whether quotes are text
    bool trims = false;          ///< spaces around unquoted text are padding
    bool keep_empty_rows = false;
    bool keep_last_empty_rows = false;
    bool seekable = false;         ///< splits are byte ranges of the file; otherwise `begin` is an offset in the decoded text
    std::int64_t header_line = 0;  ///< 0 if there is no header
    std::vector<column_format> columns{};
};

inline std::string line_position(std::int64_t line) { return "line " + std::to_string(line); }

[[noreturn]] inline void fail_at(const std::string& path, std::int64_t line, std::string cause) {
    throw data_error(bad_record{.file = path, .position = line_position(line), .cause = std::move(cause)});
}

inline bool is_space(char c) { return c == ' ' || c == '\t'; }
inline bool is_digit(char c) { return c >= '0' && c <= '9'; }
inline bool is_line_end(char c) { return c == '\n' || c == '\r'; }

inline std::string_view trimmed(std::string_view text) {
    while (!text.empty() && is_space(text.front())) text.remove_prefix(1);
    while (!text.empty() && is_space(text.back())) text.remove_suffix(1);
    return text;
}

/// Returns true if a record has only delimiters and white space.
inline bool is_blank(std::string_view record, char delimiter) {
    return std::all_of(record.begin(), record.end(), [delimiter](char c) { return c == delimiter || is_space(c) || is_line_end(c); });
}

/// Returns true if a record has no value. Spaces that fill the fields of a row are values, unless they are padding.
inline bool is_empty_row(std::string_view record, const dialect& format) {
    if (!is_blank(record, format.delimiter)) return false;
    const auto is_text = [&format](char c) { return is_space(c) && c != format.delimiter; };
    return format.trims || std::ranges::none_of(record, is_text) ||
           static_cast<std::size_t>(std::ranges::count(record, format.delimiter)) + 1 != format.columns.size();
}

/// Returns the offset after the first line end (LF, CRLF or CR) at or after `at`, or the size if there is none.
inline std::size_t next_line(std::string_view text, std::size_t at) {
    while (at < text.size() && !is_line_end(text[at])) ++at;
    if (at + 1 < text.size() && text[at] == '\r' && text[at + 1] == '\n') ++at;
    return std::min(at + 1, text.size());
}

inline std::int64_t count_line_ends(std::string_view text) {
    std::int64_t count = 0;
    for (std::size_t at = text.find('\n'); at != npos; at = text.find('\n', at + 1)) ++count;
    for (std::size_t at = text.find('\r'); at != npos; at = text.find('\r', at + 1)) {
        if (at + 1 == text.size() || text[at + 1] != '\n') ++count;
    }
    return count;
}

/// Returns UTF-8 text in quotes, shortened and on one line, for a message.
inline std::string excerpt(std::string_view text) {
    constexpr std::size_t length_max = 60;
    std::size_t length = std::min(text.size(), length_max);
    while (length > 0 && length < text.size() && (static_cast<unsigned char>(text[length]) & 0xC0U) == 0x80U) --length;
    std::string shown(text.substr(0, length));
    std::replace_if(shown.begin(), shown.end(), [](char c) { return static_cast<unsigned char>(c) < ' '; }, ' ');
    return '"' + shown + (length < text.size() ? "...\"" : "\"");
}

/// Returns a character as a C++ literal, for a message.
inline std::string literal(char c) { return c == '\t' ? "'\\t'" : std::string{'\'', c, '\''}; }

}  // namespace covey::data::detail::csv
