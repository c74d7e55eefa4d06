// Paths, globs, partitions, and the schema of several files.
#include <data/io_support.hpp>

#include <arrow/compute/expression.h>

#include <random>
#include <regex>

namespace io_listing_test {
using namespace covey_test;
using namespace covey_test::io;
namespace cp = arrow::compute;

strings listed(const temporary_directory& folder, const std::string& pattern) {
    strings names;
    for (const input_file& file : list_files({.format = file_format::binary, .paths = {folder.file(pattern)}}).files) {
        names.push_back(file.path.substr(folder.path().size() + 1));
    }
    return names;
}

TEST_CASE("folders are listed recursively, without hidden names", "[data][io]") {
    const temporary_directory folder;
    for (const char* name : {"b", "a/c", "a/_d", "a/.e/f", "_g/h", "x[1]"}) folder.write(name, "");
    std::filesystem::create_directory_symlink(folder.path(), folder.file("a/cycle"));
    CHECK(listed(folder, "") == strings{"_g/h", "a/_d", "a/c", "b", "x[1]"});
    CHECK(listed(folder, "**") == strings{"_g/h", "a/_d", "a/c", "b", "x[1]"});
    CHECK(listed(folder, "_g") == strings{"_g/h"});
    CHECK(listed(folder, "*/_*") == strings{"a/_d"});
    CHECK(listed(folder, "x[1]") == strings{"x[1]"});
    CHECK(listed(folder, "a/../b") == strings{"b"});
    CHECK_THROWS_WITH(listed(folder, "none"), Contains("no such file"));
    CHECK_THROWS_WITH(listed(folder, "*.csv"), Contains("no file matches"));
    const std::string relative = std::filesystem::relative(folder.file("b"));
    CHECK(list_files({.format = file_format::text, .paths = {relative}}).files.at(0).path == std::filesystem::canonical(folder.file("b")));
    CHECK_THROWS_WITH(list_files(at("ftp://user:secret@127.0.0.1/a")), Contains("ftp://") && !Contains("secret"));
}

TEST_CASE("random globs match what the equivalent regular expression matches", "[data][io]") {
    const temporary_directory folder;
    std::set<std::string> files;
    for (const char* parent : {"", "a/", "ab/", "a/b/", "ab/a/", "a/b/a/"}) {
        for (const char* name : {"aa", "ba", "c"}) folder.write(*files.insert(std::string(parent) + name).first, "");
    }
    const std::vector<std::pair<std::string, std::string>> segments{
        {"a", "a/"}, {"*", "[^/]+/"}, {"?", "[^/]/"}, {"a*", "a[^/]*/"}, {"[ab]a", "[ab]a/"}, {"[!a]", "[bc]/"}, {"**", "([^/]+/)*"}};
    std::mt19937 random(3);
    for (int round = 0; round < 200; ++round) {
        std::string glob;
        std::string pattern;
        bool ends_in_any_depth = false;
        for (auto left = random() % 4 + 1; left > 0; --left) {
            const auto& [text, equivalent] = segments[random() % segments.size()];
            glob.append(text).append("/");
            pattern += equivalent;
            ends_in_any_depth = text == "**";
        }
        const std::regex matcher(pattern + (ends_in_any_depth ? ".+" : ".*"));  // a folder that matches is read whole
        strings expected;
        std::ranges::copy_if(files, std::back_inserter(expected),
                             [&](const std::string& file) { return std::regex_match(file + "/", matcher); });
        CAPTURE(glob);
        if (expected.empty()) {
            CHECK_THROWS_AS(listed(folder, glob), data_error);
        } else {
            CHECK(listed(folder, glob) == expected);
        }
    }
}

TEST_CASE("the format is detected from the extensions", "[data][io]") {
    const temporary_directory folder;
    CHECK(list_files(at(folder.write("a.CSV.gz", ""))).format == file_format::csv);
    CHECK(list_files(at(folder.write("b.ndjson", ""))).format == file_format::json_lines);
    CHECK_THROWS_WITH(list_files(at(folder.path())), Contains("a.CSV.gz") && Contains("b.ndjson"));
    CHECK_THROWS_WITH(list_files(at(folder.write("c.xlsx", ""))), Contains("c.xlsx") && Contains("extension"));
}

TEST_CASE("Hive partitions become typed columns and prune files", "[data][io]") {
    const temporary_directory folder;
    write_file(folder.file("year=2023/zip=007/a.parquet"), ids({1}));
    write_file(folder.file("year=2024/zip=a%2Fb+c/a.parquet"), ids({2}));
    write_file(folder.file("year=__HIVE_DEFAULT_PARTITION__/a.parquet"), ids({3}));
    const contents found = scan(at(folder.path()));
    CHECK(describe(*found.schema) == "id: int64, year: int64, zip: string");
    CHECK(found.rows() == strings{"1|2023|007", "2|2024|a/b+c", "3|null|null"});
    CHECK(scan({.paths = {folder.path()}, .hive_partitions = false}).rows() == strings{"1", "2", "3"});
    CHECK(describe(*scan({.paths = {folder.path()}, .column_types = "year=string", .path_column = "file"}).schema) ==
          "id: int64, year: string, zip: string, file: string");
    CHECK_THROWS_WITH(scan({.paths = {folder.path()}, .column_types = "zip=int32"}), Contains("a/b+c") && Contains("int32"));
    CHECK_THROWS_WITH(scan({.paths = {folder.path()}, .column_types = "yaer=string"}), Contains("yaer"));
    CHECK_THROWS_WITH(scan({.paths = {folder.path()}, .column_types = "year=number"}), Contains("unknown type"));
    CHECK_THROWS_WITH(scan({.paths = {folder.path()}, .path_column = "id"}), Contains("path_column"));

    folder.write("year=1999/never_opened.parquet", "damaged");
    const auto filtered = [&folder](const cp::Expression& filter) { return scan(at(folder.path()), {.filter = &filter}); };
    const cp::Expression year = cp::field_ref("year");
    CHECK(filtered(cp::greater(year, cp::literal(2023))).rows() == strings{"2|2024|a/b+c"});
    CHECK(filtered(cp::is_null(year)).rows() == strings{"3|null|null"});
    CHECK(filtered(cp::equal(year, cp::literal(1))).schema->Equals(*found.schema));
}

TEST_CASE("files with different columns are unified by name", "[data][io]") {
    const temporary_directory folder;
    const std::string first =
        write_file(folder.file("a.parquet"),
                   make_batch({arrow::field("n", arrow::int32()), arrow::field("s", arrow::utf8())}, R"([[16777217, "x"]])"));
    write_file(folder.file("b.parquet"),
               make_batch({arrow::field("S", arrow::boolean()), arrow::field("n", arrow::float32())}, "[[true, 0.5]]"));
    const contents found = scan(at(folder.path()));
    CHECK(describe(*found.schema) == "n: double, s: string, S: bool");
    CHECK(found.rows() == strings{"16777217|x|null", "0.5|null|true"});
    CHECK(scan(at(folder.path()), {.columns = {{2}}}).rows() == strings{"null", "true"});
    const std::string last = write_file(folder.file("c.parquet"), make_batch({arrow::field("s", arrow::int8())}, "[[1]]"));
    CHECK_THROWS_WITH(scan(at(folder.path())), Contains(first) && Contains(last) && Contains("\"s\""));
    CHECK(scan({.paths = {folder.path()}, .column_types = "s=string"}).rows() == strings{"16777217|x", "0.5|true", "null|1"});

    folder.write("csv/a.csv", "Id,code\n1,5\n");
    folder.write("csv/b.csv", "CODE,id\nx,2.5\n");
    CHECK(rows_at(folder.file("csv")) == strings{"1|5", "2.5|x"});
    folder.write("json/a.jsonl", R"({"o":{"x":1}})");
    folder.write("json/b.jsonl", R"({"o":{"y":"b","x":0.5}})");
    CHECK(rows_at(folder.file("json")) == strings{"{x:double = 1, y:string = null}", "{x:double = 0.5, y:string = b}"});
}

TEST_CASE("a row type rejects missing columns, nulls and lossy casts", "[data][io]") {
    const temporary_directory folder;
    const arrow::FieldVector fields{arrow::field("n", arrow::int64()), arrow::field("x", arrow::float64()),
                                    arrow::field("v", arrow::list(arrow::int64()))};
    const std::string path =
        write_file(folder.file("a.parquet"), make_batch(fields, "[[1, 0.5, [1]], [null, 0.1, [999]], [300, NaN, [null]], [0, 2, []]]"));
    const auto rejected = [&path](const std::shared_ptr<arrow::Field>& member) {
        return scan(skipping(with_row_type(path, {member}))).skipped_positions();
    };
    CHECK(rejected(arrow::field("n", arrow::int8(), false)) == strings{"row 2", "row 3"});
    CHECK(rejected(arrow::field("n", arrow::boolean())) == strings{"row 3"});
    CHECK(rejected(arrow::field("x", arrow::float32())) == strings{"row 2"});
    CHECK(rejected(arrow::field("v", arrow::list(arrow::field("item", arrow::int8(), false)))) == strings{"row 2", "row 3"});
    CHECK(rejected(arrow::field("v", arrow::int8())) == strings{""});
    CHECK(scan(skipping(with_row_type(path, {arrow::field("N", arrow::int8(), false), arrow::field("absent", arrow::utf8())}))).rows() ==
          strings{"1|null", "0|null"});
    CHECK_THROWS_WITH(scan(with_row_type(path, {arrow::field("n", arrow::int64(), false)})),
                      Contains(path + ", row 2") && Contains("null"));
    CHECK_THROWS_WITH(scan(with_row_type(path, {arrow::field("absent", arrow::utf8(), false)})), Contains(path) && Contains("\"absent\""));
}

}  // namespace io_listing_test
