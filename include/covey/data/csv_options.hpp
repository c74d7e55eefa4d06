// Options of the CSV format.
#pragma once

#include <cstdint>
#include <optional>

namespace covey::data {

/// The character encoding of CSV input. A byte order mark overrides it.
enum class csv_encoding : std::uint8_t {
    automatic,     ///< UTF-16 if the text looks like it, otherwise UTF-8
    utf8,          ///< UTF-8
    utf16le,       ///< UTF-16, little-endian
    utf16be,       ///< UTF-16, big-endian
    windows_1252,  ///< Windows-1252, which includes the letters of ISO 8859-1
};

/// Whether CSV input has a row of column names.
enum class csv_header : std::uint8_t {
    automatic,  ///< it has one; a header that looks like data is an error
    present,    ///< it has one, whatever the names look like
    absent,     ///< the columns are `column_1`, `column_2` and so on, or the row type's fields if there are equally many
};

/// What a CSV row without any value means. An empty line is such a row only in a file with one column.
enum class csv_empty_rows : std::uint8_t {
    automatic,  ///< a row of nulls, unless only such rows follow it and a column name is unquoted
    skip,       ///< it is left out
    keep,       ///< it is a row of nulls
};

/// The dialect of CSV input. The defaults detect it for each file.
struct csv_read_options {
    char delimiter = 0;                                     ///< separates fields; 0 detects a comma, semicolon, tab or '|'
    char decimal_point = 0;                                 ///< '.' or ','; 0 detects it
    char thousands_separator = 0;                           ///< '.', ',', '\'' or ' ' (also no-break spaces); 0 allows none
    csv_encoding encoding = csv_encoding::automatic;        ///< the character encoding
    csv_header header = csv_header::automatic;              ///< whether there are column names
    std::int32_t skip_lines = -1;                           ///< lines above the table; a negative number detects them
    csv_empty_rows empty_rows = csv_empty_rows::automatic;  ///< what rows without any value mean
    std::optional<bool> quoting{};         ///< if false, '"' is an ordinary character. Unset, a tab-separated file must show which it is
    bool keep_spaces = false;              ///< keeps the spaces around column names and unquoted text, even if the header has some
    std::int64_t sample_bytes = 16 << 20;  ///< decimal points and unnamed columns are found in about this much of each file
    std::int64_t record_bytes_max = 16 << 20;  ///< a longer record is bad input; at most 1 GiB
    bool trim_spaces = false;                  ///< removes the spaces around unquoted text, even if the header has none
};

/// The dialect of CSV output.
struct csv_write_options {
    char delimiter = 0;             ///< separates fields; 0 is a tab in a .tsv file, and otherwise a comma
    bool spreadsheet_safe = false;  ///< adds a byte order mark, and puts ' before text that a spreadsheet would run as a formula
};

}  // namespace covey::data
