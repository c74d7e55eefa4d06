// The result of reading CSV depends neither on the dialect nor on the size of splits and batches.
#include <covey/core/random.hpp>

#include <data/csv_checks.hpp>
#include <fuzz/targets/csv.hpp>
#include <support/bin_dir.hpp>
#include <support/skip.hpp>

#include <arrow/json/from_string.h>
#include <arrow/util/utf8.h>

#include <catch2/catch.hpp>

#include <cstdlib>
#include <filesystem>
#include <initializer_list>
#include <string>

namespace csv_split_tests {

using namespace covey_test::csv;
using data::detail::value_of;

/// A random table in a random dialect, and what reading it must give.
class generated_file {
public:
    explicit generated_file(std::uint64_t seed) : m_random(seed) {
        m_delimiter = pick({",", ";", "\t", "|"});
        m_point = m_delimiter == "," ? "." : pick({".", ","});
        m_line_end = pick({"\n", "\r\n", "\r"});
        m_row_end = chance(4) ? m_delimiter : "";
        if (chance(5)) add_line("sep=" + m_delimiter);
        if (chance(3)) add_line("Report" + (chance(2) ? m_delimiter + m_delimiter : ""));
        add_line("id" + m_delimiter + "text" + m_delimiter + "value" + m_row_end);
        for (std::uint64_t id = 0, count = 2 + m_random.below(10); id < count; ++id) {
            if (chance(5)) add_line(chance(2) ? "" : m_delimiter);
            add_row(id);
        }
        if (chance(3)) bytes.resize(bytes.size() - m_line_end.size());
        if (chance(3)) bytes.insert(0, "\xEF\xBB\xBF");
        if (chance(5)) bytes = utf16_bytes(value_of(arrow::util::UTF8StringToUTF16(bytes)), chance(2));
    }

    std::string bytes;
    strings rows;
    strings positions;

private:
    bool chance(std::uint64_t one_in) { return m_random.below(one_in) == 0; }
    std::string pick(std::initializer_list<const char*> choices) { return choices.begin()[m_random.below(choices.size())]; }

    void add_line(const std::string& line) {
        bytes += line + m_line_end;
        ++m_line;
    }

    void add_row(std::uint64_t id) {
        positions.push_back("line " + std::to_string(m_line));
        std::string text = "t";
        std::string escaped = "t";
        for (std::uint64_t n = m_random.below(6); n > 0; --n) {
            const std::string piece = pick({"a", "é", "😀", " b", ",", ";", "\t", "|", "\"", "\n", "\r\n", "\rc"});
            text += piece;
            escaped += piece == "\"" ? "\"\"" : piece;
            if (piece[0] == '\n' || piece[0] == '\r') ++m_line;
        }
        const bool quoted = text.find_first_of(m_delimiter + "\"\t\r\n") != std::string::npos || chance(3);
        const bool null = id > 0 && chance(5);
        const std::string whole = std::to_string(m_random.below(2000));
        add_line(std::to_string(id) + m_delimiter + (quoted ? '"' + escaped + '"' : text) + m_delimiter +
                 (null ? "" : whole + m_point + "25") + m_row_end);
        rows.push_back(std::to_string(id) + '|' + text + '|' + (null ? "~" : whole + ".25"));
    }

    covey::random_source m_random;
    std::string m_delimiter;
    std::string m_point;
    std::string m_line_end;
    std::string m_row_end;
    int m_line = 1;
};

TEST_CASE("random CSV tables in random dialects", "[data][csv]") {
    const covey_test::temporary_directory folder;
    for (std::uint64_t seed = 0; seed < 150; ++seed) {
        const generated_file file(seed);
        INFO("seed " << seed << ":\n" << file.bytes);
        const std::string path = folder.write("random.csv", file.bytes);
        for (const std::int64_t size : {std::int64_t{1}, static_cast<std::int64_t>(2 + seed), std::int64_t{1} << 20}) {
            const table found = read_path(path, {.csv = {.quoting = true}, .split_bytes = size, .batch_bytes = size});
            REQUIRE(found.schema == "id: int64, text: string, value: double");
            REQUIRE(found.rows == file.rows);
            REQUIRE(found.positions == file.positions);
        }
    }
}

TEST_CASE("damaged CSV files read the same in any splits", "[data][csv][fuzz]") {
    constexpr std::string_view inserted = "\"\"\",;\t\r\n 0.\xFF";
    for (std::uint64_t seed = 0; seed < 300; ++seed) {
        std::string bytes = generated_file(seed).bytes;
        covey::random_source random(seed);
        for (std::uint64_t n = 1 + random.below(4); n > 0; --n) {
            bytes.replace(random.below(bytes.size()), random.below(3), 1, inserted[random.below(inserted.size())]);
        }
        INFO("seed " << seed << ":\n" << bytes);
        REQUIRE_NOTHROW(covey_fuzz::csv(covey::as_bytes_view(bytes)));
    }
}

TEST_CASE("the CSV fuzz corpus", "[data][csv][fuzz]") {
    for (const auto& entry : std::filesystem::directory_iterator(covey_test::in_bin_dir("../corpus/csv"))) {
        INFO(entry.path());
        const std::string bytes = covey_test::read_file(entry.path());
        REQUIRE_NOTHROW(covey_fuzz::csv(covey::as_bytes_view(bytes)));
    }
}

TEST_CASE("csv-spectrum, split at every byte", "[data][csv]") {
    const char* const folder = std::getenv("COVEY_TEST_DATA");
    if (folder == nullptr || !std::filesystem::is_directory(std::filesystem::path(folder) / "csv")) {
        covey_test::skip("COVEY_TEST_DATA does not name a folder with the csv-spectrum files in csv/");
        return;
    }
    int pairs = 0;
    for (const auto& entry : std::filesystem::directory_iterator(std::filesystem::path(folder) / "csv")) {
        const std::filesystem::path& path = entry.path();
        if (path.extension() != ".csv") continue;
        INFO(path);
        ++pairs;
        // The expected values are all text.
        const auto size = static_cast<std::int64_t>(entry.file_size());
        arrow::FieldVector fields = data::detail::inspect_csv({}, {.path = path, .size = size}, size).schema->fields();
        for (auto& field : fields) field = field->WithType(arrow::utf8());
        const std::string json = covey_test::read_file(std::filesystem::path(path).replace_extension(".json"));
        const data::batch expected =
            value_of(arrow::RecordBatch::FromStructArray(value_of(arrow::json::ArrayFromJSONString(arrow::struct_(fields), json))));
        strings rows;
        for (std::int64_t row = 0; row < expected->num_rows(); ++row) rows.push_back(row_text(*expected, row));

        CHECK(read_path(path).rows.size() == rows.size());
        const std::string as_text = data::detail::save_schema(expected->schema());
        for (std::int64_t bytes = 1; bytes <= size; ++bytes) {
            REQUIRE(read_path(path, {.row_schema = as_text, .split_bytes = bytes}).rows == rows);
            REQUIRE(read_path(path, {.row_schema = as_text, .batch_bytes = 4 * bytes}).rows == rows);
        }
    }
    CHECK(pairs == 11);
}

}  // namespace csv_split_tests
