// The bytes of a CSV file.
#pragma once

#include <data/csv_support.hpp>
#include <fuzz/targets/support.hpp>

#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <optional>
#include <string>

namespace covey_fuzz {

inline void csv(bytes_view bytes) {
    using covey_test::csv::table;
    struct scratch_file {
        std::filesystem::path path = std::filesystem::temp_directory_path() / ("covey-fuzz-" + std::to_string(::getpid()) + ".csv");
        ~scratch_file() {
            std::error_code ignored;
            std::filesystem::remove(path, ignored);
        }
    } const file;
    std::ofstream(file.path, std::ios::binary) << as_text(bytes);

    const auto read = [&](std::int64_t size) -> std::optional<table> {
        try {
            return covey_test::csv::read_path(file.path,
                                              {.csv = {.record_bytes_max = 200}, .skip = true, .split_bytes = size, .batch_bytes = size});
        } catch (const data::data_error& error) {
            require(error.where().position.starts_with("line "), error.what());
            return std::nullopt;
        }
    };
    const std::optional<table> whole = read(1 << 20);
    const std::optional<table> pieces = read(1 + static_cast<std::int64_t>(bytes.size() % 16));
    require(whole.has_value() == pieces.has_value(), "splits change whether a file is refused");
    if (!whole) return;
    require(whole->schema == pieces->schema && whole->rows == pieces->rows, "splits change the rows");
    require(whole->positions == pieces->positions && whole->skipped == pieces->skipped, "splits change the lines or the bad records");
}

}  // namespace covey_fuzz
