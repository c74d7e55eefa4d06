// Input that could change or split without a word, or cost more than its size.
#include <data/io_support.hpp>
#include <support/seeds.hpp>
#include <support/skip.hpp>

#include <arrow/io/memory.h>
#include <arrow/table.h>
#include <nlohmann/json.hpp>
#include <parquet/arrow/writer.h>

#include <random>

namespace io_exact_test {
using namespace covey_test;
using namespace covey_test::io;

TEST_CASE("a JSON integer that a double cannot hold is kept", "[data][io]") {
    const temporary_directory folder;
    const std::string id = "1344800117571260417";
    folder.write("two/a.jsonl", "{\"id\":" + id + "}\n");
    folder.write("two/b.jsonl", "{\"id\":2.0}\n");
    CHECK(rows_at(folder.file("two")) == strings{id, "2.0"});
    CHECK_THROWS_WITH(scan({.paths = {folder.file("two")}, .column_types = "id=double"}), Contains("a.jsonl, line 1") && Contains(id));
    CHECK(scan({.paths = {folder.file("two")}, .column_types = "id=int64"}).rows() == strings{id, "2"});
    for (const std::string& text :
         {"{\"a\":0.5}\n{\"a\":-" + id + "}\n", "{\"a\":[0.5]}\n{\"a\":[1," + id + "]}\n",
          "{\"a\":{\"b\":1e3}}\n{\"a\":{\"b\":" + id + "}}\n", "{\"a\":1}\n{\"a\":" + std::string(57, '7') + "}\n"}) {
        const std::string path = folder.write("a.jsonl", text);
        CHECK_THAT(rows_at(path).at(1), Contains(id) || Contains(std::string(57, '7')));
    }
    const std::string exact = "{\"a\":0.5}\n{\"a\":9007199254740994}\n{\"a\":1.234567890123456789e30}\n{\"a\":123456789012345680000}\n";
    CHECK(scan(at(folder.write("b.jsonl", exact))).count() == 4);
}

/// Returns the rows as JSON, with each array of entries as an object.
nlohmann::json as_objects(const nlohmann::json& value) {
    if (!value.is_structured()) return value;
    const bool is_map = value.is_array() && (value.empty() || value[0].contains("key"));
    nlohmann::json result = is_map ? nlohmann::json::object() : value;
    for (const auto& each : value.items()) {
        if (is_map) result[each.value()["key"].get<std::string>()] = as_objects(each.value()["value"]);
    }
    if (is_map) return result;
    for (nlohmann::json& each : result) each = as_objects(each);
    return result;
}

TEST_CASE("JSON objects whose keys are data become maps with the same entries", "[data][io]") {
    run_seeds(4, [](std::uint64_t seed) {
        CAPTURE(seed);
        const temporary_directory folder;
        std::mt19937_64 random(seed);
        const std::size_t files = seed % 2 == 0 ? 1 : 20;
        std::vector<nlohmann::json> records;
        for (std::size_t file = 0; file < files; ++file) {
            std::string text;
            for (std::size_t row = 0; row < 1500 / files; ++row) {
                nlohmann::json counts = nlohmann::json::object();
                for (auto keys = random() % 5; keys > 0; --keys) counts["w\":{,é" + std::to_string(random() % 100'000)] = random() % 9;
                if (random() % 20 == 0) counts = nullptr;
                if (seed % 4 > 1) counts = {{"inner", nlohmann::json::array({{{"deep", counts}}})}};
                text += records.emplace_back(nlohmann::json{{"id", records.size()}, {"counts", counts}}).dump(-1, ' ', row % 2 == 0) + "\n";
            }
            folder.write("in/" + std::to_string(100 + file) + ".jsonl", text);
        }
        const contents found = scan(at(folder.file("in")));
        REQUIRE_THAT(describe(*found.schema), Contains("map<string, int64"));
        const batch stored = scan(at(write_file(folder.file("out.parquet"), found.whole()))).whole();
        std::istringstream lines(read_file(write_file(folder.file("out.jsonl"), stored)));
        std::vector<nlohmann::json> written;
        for (std::string line; std::getline(lines, line);) written.push_back(as_objects(nlohmann::json::parse(line)));
        CHECK((written == records));
    });
}

TEST_CASE("wide JSON objects stay structs, and a map's bad lines are named", "[data][io]") {
    const temporary_directory folder;
    std::string dense;
    std::string sparse;
    std::string top;
    for (int i = 0; i < 6000; ++i) {
        const std::string member = "\"k" + std::to_string(i) + "\":1";
        if (i < 1500) dense.append(i == 0 ? "" : ",").append(member);
        if (i < 1200) sparse.append("{\"m\":{").append(member).append("}}\n");
        top.append("{\"id\":1,").append(member).append("}\n");
    }
    dense = "{\"m\":{" + dense + "}}\n";
    CHECK(scan(at(folder.write("dense.jsonl", dense + dense + "{\"m\":{\"k1\":1}}\n"))).schema->field(0)->type()->num_fields() == 1500);
    for (const char* line :
         {R"({"m":{"a"}})", R"({"m":{"a":1,}})", R"({"m":{]})", R"({"m":{1}})", R"({"m":{"a":1:2}})", R"({"m":{"a":x}})"}) {
        CAPTURE(line);
        const contents found = scan(skipping(at(folder.write("bad.jsonl", sparse + line))));
        CHECK(found.count() == 1200);
        CHECK(found.skipped_positions() == strings{"line 1201"});
    }
    const std::string path = folder.write("top.jsonl", top);
    CHECK_THROWS_WITH(rows_at(path), Contains("top.jsonl") && Contains("names are data"));
    CHECK(scan(with_row_type(path, {arrow::field("id", arrow::int64(), false)})).count() == 6000);
}

TEST_CASE("a CSV file that lacks the header of the others is refused", "[data][io]") {
    const temporary_directory folder;
    folder.write("a.csv", "name,city\nAda,London\n");
    folder.write("b.csv", "Alan,Wilmslow\nGrace,Arlington\n");
    const auto check = [](const source& from) {
        const listing files = list_files(from);
        check_headers(from, files, inspect_files(from, files, 1 << 20, nullptr).schemas);
    };
    CHECK_THROWS_WITH(check(at(folder.path())), Contains("b.csv") && Contains("a.csv") && Contains("header"));
    CHECK_NOTHROW(check({.paths = {folder.path()}, .csv = {.header = csv_header::present}}));
    const arrow::FieldVector fields{arrow::field("name", arrow::utf8()), arrow::field("city", arrow::utf8())};
    CHECK_THROWS_WITH(check(with_row_type(folder.file("b.csv"), fields)), Contains("names no field") && Contains("csv.header"));
    folder.write("b.csv", "Name,country\nAlan,England\n");
    CHECK_NOTHROW(check(at(folder.path())));
    CHECK_NOTHROW(check(with_row_type(folder.path(), fields)));
}

TEST_CASE("a shard whose samples are not adjacent is refused", "[data][io]") {
    const temporary_directory folder;
    for (const char* name : {"1.wav", "1.txt", "2.wav", "2.txt"}) folder.write(name, "x");
    const char* const pack = R"(cd "$0" && tar cf a.tar *.txt *.wav && tar cf b.tar 1.txt 2.* 1.wav && gzip -k a.tar b.tar &&
                                tar cf one.tar 1.* 2.* && cat one.tar one.tar > twice.tar)";
    REQUIRE(process({"/bin/sh", "-c", pack, folder.path()}).wait(limit(std::chrono::seconds(60))) == 0);
    try {
        list_files(at(folder.file("one.tar")));
    } catch (const data_error& error) {
        return skip(error.what());
    }
    for (const char* name : {"a.tar", "b.tar", "a.tar.gz", "b.tar.gz"}) {
        CHECK_THROWS_WITH(scan(at(folder.file(name))), Contains(name) && Contains("not adjacent"));
        CHECK(!scan(skipping(at(folder.file(name)))).skipped.empty());
    }
    CHECK(scan(at(folder.file("twice.tar"))).count() == 4);
}

TEST_CASE("a null in a list of a fixed size survives Parquet, at any depth", "[data][io]") {
    const temporary_directory folder;
    const type_ptr pair = arrow::fixed_size_list(arrow::float32(), 2);
    const std::vector<std::pair<type_ptr, std::string>> columns{
        {pair, "[[[1, 2]], [null], [[3, null]], [null]]"},
        {pair, "[[null], [null]]"},
        {arrow::list(pair), "[[[[1, 2], null]], [null], [[[3, 4]]]]"},
        {arrow::struct_({arrow::field("v", pair)}), "[[[[1, 2]]], [null], [[null]], [[[3, 4]]]]"},
        {arrow::fixed_size_list(pair, 2), "[[[[1, 2], null]], [null], [[[3, 4], [5, 6]]]]"}};
    for (const auto& [type, text] : columns) {
        CAPTURE(type->ToString(), text);
        const batch rows = make_batch({arrow::field("e", type)}, text);
        const std::string path = write_file(folder.file("a.parquet"), rows);
        for (const std::int64_t batch_bytes : {1, 1 << 20}) CHECK(scan(at(path), {.batch_bytes = batch_bytes}).whole()->Equals(*rows));
    }
}

TEST_CASE("Snappy pages of both versions are read exactly, and damaged ones never crash", "[data][io]") {
    const temporary_directory folder;
    run_seeds(8, [&](std::uint64_t seed) {
        CAPTURE(seed);
        std::mt19937_64 random(seed);
        std::string text = "[[null]";
        for (int row = 0; row < 3000; ++row)
            text += row < 200 || random() % 9 == 0 ? ",[null]" : ",[" + std::to_string(random() % (seed % 8 < 4 ? 1000 : 1ULL << 62)) + "]";
        const batch rows = make_batch({arrow::field("n", arrow::int64())}, text + "]");
        parquet::WriterProperties::Builder how;
        how.compression(arrow::Compression::SNAPPY)->data_pagesize(500)->write_batch_size(100)->max_rows_per_page(150);
        how.data_page_version(seed % 2 == 0 ? parquet::ParquetDataPageVersion::V1 : parquet::ParquetDataPageVersion::V2);
        if (seed % 4 < 2) how.disable_dictionary();
        const auto output = value_of(arrow::io::BufferOutputStream::Create());
        check(parquet::arrow::WriteTable(*value_of(arrow::Table::FromRecordBatches({rows})), arrow::default_memory_pool(), output, 2000,
                                         how.build()));
        const std::string bytes = value_of(output->Finish())->ToString();
        CHECK(scan(at(folder.write("a.parquet", bytes))).whole()->Equals(*rows));
        for (int round = 0; round < 30; ++round) {
            std::string damaged = bytes;
            damaged[4 + random() % (bytes.size() / 2)] = static_cast<char>(random());
            const contents found = scan(skipping(at(folder.write("b.parquet", damaged))));
            CHECK((found.count() == rows->num_rows() || !found.skipped.empty()));
        }
    });
}

}  // namespace io_exact_test
