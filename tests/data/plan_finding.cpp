// Which files a path names, and what their folders add.
#include <data/io_support.hpp>
#include <data/support.hpp>

#include <filesystem>

#include <sys/stat.h>

namespace covey_test_data_finding {

using namespace covey_test_data;
namespace io = covey_test::io;
namespace fs = std::filesystem;
using Catch::Contains;
using data::col;
using io::strings;

strings names_of(const std::vector<data::bad_record>& records) {
    strings names;
    for (const data::bad_record& each : records) names.push_back(fs::path(each.file).filename());
    return sorted(names);
}

std::string columns_at(const std::string& path) { return io::describe(*io::scan(io::at(path)).schema); }

TEST_CASE("every file under a path is read or listed, apart from markers", "[data]") {
    group peers(1);
    const temporary_directory folder;
    for (const char* name : {"a.txt", "_DSC2.txt", "_raw/b.txt", ".c.txt", "_SUCCESS", ".a.txt.crc"}) folder.write(name, "x");
    REQUIRE(::mkfifo(folder.file("pipe.txt").c_str(), 0600) == 0);
    data::run_statistics statistics;
    const data::run_options options{.statistics = &statistics};
    for (const std::string& path : {folder.path(), folder.file("**/*.txt")}) {
        CHECK(peers[0].run(data::read_binary(path).count(options)) == 3);
        CHECK(names_of(statistics.ignored) == strings{".c.txt", "pipe.txt"});
        CHECK(peers[0].run(data::read_text(path).count(options)) == 2);
        CHECK(names_of(statistics.ignored) == strings{".c.txt", "_raw", "pipe.txt"});
    }
    CHECK(peers[0].run(data::read_text(strings{folder.path(), folder.file("a.txt"), folder.file("*.txt")}).count(options)) == 2);
    folder.write("_schema.json", "{}");
    CHECK(peers[0].run(data::read(folder.path()).count(options)) == 2);
    fs::remove(folder.file("_schema.json"));
    fs::create_symlink("gone", folder.file("link.txt"));
    for (const std::string& path : {folder.path(), folder.file("*.txt")}) {
        CHECK_THAT(failure_of(peers[0], data::read_binary(path).count()), Contains("link.txt") && Contains("symbolic link"));
        peers[0].run(data::read_binary(path, {.on_bad_input = data::bad_input::skip}).count(options));
        CHECK(names_of(statistics.skipped) == strings{"link.txt"});
    }
}

TEST_CASE("a file name that is not UTF-8 becomes a URI that can be read again", "[data]") {
    group peers(1);
    const temporary_directory folder;
    folder.write("in/caf\xE9 1%.txt", "x");
    const std::string uri = peers[0].run(data::read_binary(folder.file("in")).collect()).at(0).path;
    CHECK_THAT(uri, Catch::StartsWith("file:///") && Catch::EndsWith("/caf%E9%201%25.txt"));
    CHECK(peers[0].run(data::read_documents(uri).collect()).at(0).path == uri);
    CHECK(io::scan({.paths = {folder.file("in")}, .path_column = "file"}).rows() == strings{"x|" + uri});
    folder.write("key/\xE9=1/a.txt", "x");
    CHECK_THROWS_WITH(io::rows_at(folder.file("key")), Contains("not valid UTF-8"));
}

TEST_CASE("a Hive key has the type that is stored or inferred, unless the plan treats it as text", "[data]") {
    struct as_text {
        std::string k;
    };
    group peers(1);
    const temporary_directory folder;
    const arrow::FieldVector fields{arrow::field("k", arrow::float64())};
    io::write_file(folder.file("stored/k=10.0/a.parquet"), io::make_batch(fields, "[[10]]"));
    io::write_file(folder.file("stored/k=2.5/a.parquet"), io::make_batch(fields, "[[2.5]]"));
    for (const char* name : {"date/k=2024-01-03", "date/k=2024-02-01", "time/k=2024-01-03T10:00:00", "text/k=2024-02-30"})
        io::write_file(folder.file(name) + "/a.parquet", io::ids({1}));
    CHECK(columns_at(folder.file("stored")) == "k: double");
    CHECK(columns_at(folder.file("date")) == "id: int64, k: date32[day]");
    CHECK(columns_at(folder.file("time")) == "id: int64, k: timestamp[us]");
    CHECK(columns_at(folder.file("text")) == "id: int64, k: string");

    for (const auto& [name, text] : {std::pair("stored", "10.0"), {"date", "2024-01-03"}, {"time", "2024-01-03T10:00:00"}}) {
        const auto rows = data::read(folder.file(name));
        CHECK(peers[0].run(rows.as<as_text>().collect()).at(0).k == text);
        CHECK(peers[0].run(data::read<as_text>(folder.file(name)).collect()).at(0).k == text);
        CHECK(peers[0].run(rows.filter(col("k") == text).count()) == 1);
        CHECK(peers[0].run(rows.rename("k", "key").filter(col("key").starts_with(text)).count()) == 1);
    }
    CHECK(peers[0].run(data::read(folder.file("date")).filter(col("k") >= "2024-02").count()) == 1);
    CHECK(peers[0].run(data::read(folder.file("date")).filter(col("k").month() == 2).count()) == 1);
}

TEST_CASE("keys do not depend on how a path is spelled, and an outer folder replaces no column", "[data]") {
    group peers(1);
    const temporary_directory folder;
    peers[0].run(data::range(1).with_column("shop", "8").write_parquet(folder.file("a[1]/t"), {.partition_by = "shop"}));
    fs::create_directory_symlink(folder.file("a[1]/t/shop=8"), folder.file("link"));
    for (const char* path : {"a[1]/t", "a[1]/t/shop=8", "a[1]/t/shop=8/part-00000.parquet", "a[1]/t/*/*.parquet", "link"}) {
        CAPTURE(path);
        CHECK(columns_at(folder.file(path)) == "value: int64, shop: string");
    }
    folder.write("lr=1/results/a.csv", "lr,loss\n5,2\n");
    CHECK(io::rows_at(folder.file("lr=1/results")) == strings{"5|2"});
    CHECK(io::rows_at(folder.file("lr=1")) == strings{"1|2"});
}

TEST_CASE("no path gives the rows that a table has deleted", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const auto rows = data::range(2).with_column("k", col("value"));
    peers[0].run(rows.write_delta(folder.file("t"), {.partition_by = "k"}));
    peers[0].run(rows.limit(1).replace_delta_partitions(folder.file("t"), col("k") == 0));
    fs::create_directory_symlink(folder.file("t/k=0"), folder.file("link"));
    for (const char* path : {"t/k=0", "t/*/*.parquet", "**/*.parquet", "t/*", "link"}) {
        CAPTURE(path);
        CHECK_THROWS_WITH(io::rows_at(folder.file(path)), Contains("Delta table"));
    }
    CHECK(io::rows_at(folder.file("t/k=1")) == strings{"1|1"});

    io::write_file(folder.file("iceberg/data/a.parquet"), io::ids({1}));
    folder.write("iceberg/metadata/v1.metadata.json", "{}");
    CHECK_THROWS_WITH(io::rows_at(folder.file("iceberg/data")), Contains("Iceberg"));
    io::write_file(folder.file("hudi/a.parquet"), io::ids({1}));
    folder.write("hudi/.hoodie/hoodie.properties", "");
    CHECK_THROWS_WITH(io::rows_at(folder.file("hudi")), Contains("Hudi"));
}

TEST_CASE("an error about valid JSON names the field and the remedy", "[data]") {
    const temporary_directory folder;
    const std::string chat = folder.write("a.jsonl", R"({"id":1,"turns":[{"content":"a"},{"content":[1]}]})");
    CHECK_THAT(io::rows_at(chat).at(0), Contains("[1]"));
    CHECK(io::scan({.paths = {chat}, .column_types = "turns=string"}).rows() == strings{R"(1|[{"content":"a"},{"content":[1]}])"});
    CHECK_THROWS_WITH(io::rows_at(folder.write("b.jsonl", R"({"a":{"b":1,"b":2}})")), Contains("\"a.b\" occurs twice"));
    CHECK_THROWS_WITH(io::rows_at(folder.write("c.jsonl", R"({"a":1 "b":2})")), Contains("not valid JSON"));
}

TEST_CASE("hexadecimal text inside a list does not wrap around", "[data]") {
    const data::batch rows = io::make_batch({arrow::field("a", arrow::list(arrow::utf8()))}, R"([[["0xFF"]]])");
    CHECK_THROWS_WITH(io::cast_column(rows->column(0), arrow::list(arrow::int8()), "a"), Contains("0xFF"));
    CHECK_NOTHROW(io::cast_column(rows->column(0), arrow::list(arrow::int16()), "a"));
}

}  // namespace covey_test_data_finding
