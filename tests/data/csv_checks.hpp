// Assertions that the CSV tests share.
#pragma once

#include <cluster/process.hpp>
#include <data/csv_support.hpp>

#include <catch2/catch.hpp>

#include <string>
#include <string_view>
#include <vector>

namespace covey_test::csv {

using strings = std::vector<std::string>;

/// Reads `text` as a file, and checks that the smallest splits and batches give the same result.
inline table read_text(std::string_view text, settings how = {}) {
    const temporary_directory folder;
    const std::string path = folder.write("input.csv", text);
    table whole = read_path(path, how);
    how.split_bytes = how.batch_bytes = 1;
    const table pieces = read_path(path, how);
    CHECK(pieces.rows == whole.rows);
    CHECK(pieces.positions == whole.positions);
    CHECK(pieces.skipped == whole.skipped);
    return whole;
}

inline void check_table(std::string_view text, const std::string& schema, const strings& rows, const settings& how = {}) {
    INFO(text);
    const table found = read_text(text, how);
    CHECK(found.schema == schema);
    CHECK(found.rows == rows);
}

/// Checks that reading fails at a line, with a cause that contains all `words`, whatever the size of splits and batches.
inline void check_error(std::string_view text, int line, const strings& words, settings how = {}) {
    INFO(text);
    const temporary_directory folder;
    const std::string path = folder.write("input.csv", text);
    for (const std::int64_t bytes : {1 << 20, 1}) {
        how.split_bytes = how.batch_bytes = bytes;
        try {
            const table found = read_path(path, how);
            FAIL_CHECK("read as " << found.schema);
        } catch (const data::data_error& error) {
            CHECK(error.where().file == path);
            CHECK(error.where().position == "line " + std::to_string(line));
            for (const std::string& word : words) CHECK_THAT(error.where().cause, Catch::Contains(word));
        }
    }
}

inline std::string utf16_bytes(std::u16string_view text, bool big_endian) {
    std::string bytes;
    for (const char16_t unit : text) {
        bytes += static_cast<char>(big_endian ? unit >> 8 : unit & 0xFF);
        bytes += static_cast<char>(big_endian ? unit & 0xFF : unit >> 8);
    }
    return bytes;
}

}  // namespace covey_test::csv
