// Delta Lake tables.
#include <data/io_support.hpp>

#include <arrow/compute/expression.h>
#include <arrow/util/crc32.h>
#include <arrow/util/key_value_metadata.h>
#include <nlohmann/json.hpp>

namespace io_delta_test {
using namespace covey_test;
using namespace covey_test::io;

const char* const protocol = R"({"protocol":{"minReaderVersion":1,"minWriterVersion":2}})";

/// Returns a schema as a JSON string.
std::string schema_string(const std::vector<std::pair<std::string, std::string>>& columns) {
    std::string fields;
    for (const auto& [name, type] : columns) {
        fields.append(fields.empty() ? "" : ",").append(R"({\"name\":\")").append(name).append(R"(\",\"type\":\")").append(type);
        fields += R"(\",\"nullable\":true,\"metadata\":{}})";
    }
    return R"("{\"type\":\"struct\",\"fields\":[)" + fields + R"(]}")";
}

std::string metadata(const std::vector<std::pair<std::string, std::string>>& columns, const std::string& partitions = "",
                     const std::string& configuration = "") {
    return R"({"metaData":{"format":{"provider":"parquet"},"schemaString":)" + schema_string(columns) + R"(,"partitionColumns":[)" +
           partitions + R"(],"configuration":{)" + configuration + "}}}";
}

struct table : temporary_directory {
    static std::string log_name(int version, const std::string& suffix) {
        const std::string digits = std::to_string(version);
        return "_delta_log/" + std::string(20 - digits.size(), '0') + digits + suffix;
    }

    void commit(int version, const strings& actions) const {
        std::string text = "{\"commitInfo\":{}}\n";
        for (const std::string& action : actions) text.append(action).append("\n");
        write(log_name(version, ".json"), text);
    }

    /// Writes a data file, and returns the action that adds it.
    std::string add(const std::string& name, const batch& rows, const std::string& partitions = "{}", const std::string& uri = "") const {
        const auto size = std::filesystem::file_size(write_file(file(name), rows));
        return R"({"add":{"path":")" + (uri.empty() ? name : uri) + R"(","size":)" + std::to_string(size) +
               R"(,"modificationTime":1,"partitionValues":)" + partitions + "}}";
    }

    void checkpoint(int version, const std::string& suffix, const std::string& actions) const {
        using arrow::field;
        const auto text_map = arrow::map(arrow::utf8(), arrow::utf8());
        const arrow::FieldVector fields{
            field("add", arrow::struct_({field("path", arrow::utf8()), field("partitionValues", text_map), field("size", arrow::int64()),
                                         field("modificationTime", arrow::int64()), field("stats_parsed", arrow::binary())})),
            field("remove", arrow::struct_({field("path", arrow::utf8())})),
            field("metaData",
                  arrow::struct_({field("format", arrow::struct_({field("provider", arrow::utf8())})), field("schemaString", arrow::utf8()),
                                  field("partitionColumns", arrow::list(arrow::utf8())), field("configuration", text_map)})),
            field("protocol", arrow::struct_({field("minReaderVersion", arrow::int32()), field("minWriterVersion", arrow::int32())}))};
        write_file(file(log_name(version, suffix)), make_batch(fields, "[" + actions + "]"));
    }
};

TEST_CASE("a Delta table is the result of its commits", "[data][io]") {
    const table delta;
    delta.commit(0, {protocol, metadata({{"id", "long"}})});
    CHECK(describe(*scan(at(delta.path())).schema) == "id: int64");
    CHECK(rows_at(delta.path()).empty());

    delta.commit(1, {delta.add("a b%.parquet", ids({1}), "{}", "a%20b%25.parquet"), delta.add("old.parquet", ids({2}))});
    const batch wider = make_batch({arrow::field("name", arrow::utf8()), arrow::field("id", arrow::int64())}, R"([["c", 3]])");
    delta.commit(2, {R"({"remove":{"path":"old.parquet"}})", metadata({{"id", "long"}, {"name", "string"}}),
                     delta.add("c.parquet", wider, "{}", "file:" + delta.file("c.parquet"))});
    delta.add("uncommitted.parquet", ids({4}));
    CHECK(rows_at(delta.path()) == strings{"1|null", "3|c"});
    CHECK_THROWS_WITH(scan({.format = file_format::parquet, .paths = {delta.path()}}), Contains("Delta table"));

    delta.commit(4, {});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("version 3 is missing"));
    delta.commit(3, {"{\"add\":"});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("3.json, line 2"));
    for (const std::string size : {"1e30", "1.5", "-1", "18446744073709551615"}) {
        delta.commit(3, {R"({"add":{"path":"c.parquet","modificationTime":1e30,"size":)" + size + "}}"});
        CHECK_THROWS_WITH(rows_at(delta.path()), Contains("3.json, line 2") && Contains("size is not a count"));
    }
    CHECK_THROWS_WITH(scan({.format = file_format::delta, .paths = {delta.file("none")}}), Contains("not a Delta table"));
}

TEST_CASE("Delta partition values come from the log and have the table's types", "[data][io]") {
    const table delta;
    delta.commit(0, {protocol, metadata({{"day", "date"}, {"id", "long"}, {"at", "timestamp"}, {"code", "string"}}, R"("code","day","at")"),
                     delta.add("code=x/a.parquet", ids({1}), R"({"day":"2024-02-29","at":"2024-02-29 01:02:03.5","code":"7"})"),
                     delta.add("b.parquet", ids({2}), R"({"day":null,"at":"2024-03-01T00:00:00Z","code":""})")});
    const contents found = scan(at(delta.path()));
    CHECK(describe(*found.schema) == "day: date32[day], id: int64, at: timestamp[us, tz=UTC], code: string");
    CHECK(found.rows() == strings{"null|2|2024-03-01 00:00:00.000000Z|null", "2024-02-29|1|2024-02-29 01:02:03.500000Z|7"});
    const auto filter = arrow::compute::equal(arrow::compute::field_ref("code"), arrow::compute::literal("7"));
    CHECK(scan(at(delta.path()), {.filter = &filter, .columns = {{1}}}).rows() == strings{"1"});
}

TEST_CASE("a Delta snapshot starts at the last complete checkpoint", "[data][io]") {
    const table delta;
    const std::string head = std::string(protocol) + "," + R"({"metaData":{"format":{"provider":"parquet"},"schemaString":)" +
                             schema_string({{"id", "long"}, {"p", "integer"}}) + R"(,"partitionColumns":["p"],"configuration":[]}})";
    const std::string first = delta.add("a.parquet", ids({1}), R"([["p","5"]])");
    const std::string second = delta.add("b.parquet", ids({2}), R"([["p",null]])");
    delta.checkpoint(10, ".checkpoint.parquet", head + "," + first + R"(,{"remove":{"path":"gone.parquet"}})");
    CHECK(rows_at(delta.path()) == strings{"1|5"});

    delta.commit(11, {delta.add("b.parquet", ids({2}), R"({"p":null})")});
    delta.checkpoint(11, ".checkpoint.0000000001.0000000002.parquet", second);
    CHECK(rows_at(delta.path()) == strings{"1|5", "2|null"});

    delta.checkpoint(11, ".checkpoint.0000000002.0000000002.parquet", head + "," + first);
    std::filesystem::remove(delta.file(table::log_name(11, ".json")));
    CHECK(rows_at(delta.path()) == strings{"1|5", "2|null"});
    delta.commit(12, {R"({"remove":{"path":"a.parquet"}})"});
    CHECK(rows_at(delta.path()) == strings{"2|null"});
}

TEST_CASE("unsupported Delta features are refused by name", "[data][io]") {
    const table delta;
    const std::string columns = metadata({{"id", "long"}});
    const auto with_feature = [](const std::string& name) {
        return R"({"protocol":{"minReaderVersion":3,"readerFeatures":[")" + name + "\"]}}";
    };
    delta.commit(0, {with_feature("somethingNew"), columns});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("somethingNew"));
    const std::string plain = delta.add("a.parquet", ids({1}));
    for (const char* unused : {"timestampNtz", "columnMapping", "v2Checkpoint", "variantType", "deletionVectors"}) {
        delta.commit(0, {with_feature(unused), columns, plain});
        CHECK(rows_at(delta.path()) == strings{"1"});
    }

    delta.commit(0, {R"({"protocol":{"minReaderVersion":4}})", columns});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("reader version 4"));
    delta.commit(0, {R"({"protocol":{"minReaderVersion":1e30}})", columns});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("reader version 1e+30"));
    delta.commit(0, {R"({"protocol":{"minReaderVersion":2}})", metadata({{"id", "long"}}, "", R"("delta.columnMapping.mode":"hash")")});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("column mapping mode \"hash\""));
    delta.commit(0, {with_feature("variantType"), metadata({{"id", "variant"}})});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("the type variant"));
}

TEST_CASE("a Delta checkpoint may have its files in sidecars", "[data][io]") {
    const table delta;
    delta.write(table::log_name(9, ".checkpoint.80a083e8-7026-4e79-81be-64bd76c43a11.json"),
                protocol + ("\n" + metadata({{"id", "long"}})) + "\n" + R"({"sidecar":{"path":"side%20car.parquet"}})");
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("side car.parquet") && Contains("missing"));
    delta.checkpoint(0, ".side", delta.add("a.parquet", ids({1}), "[]"));
    std::filesystem::create_directory(delta.file("_delta_log/_sidecars"));
    std::filesystem::rename(delta.file(table::log_name(0, ".side")), delta.file("_delta_log/_sidecars/side car.parquet"));
    delta.commit(10, {delta.add("b.parquet", ids({2}))});
    CHECK(rows_at(delta.path()) == strings{"1", "2"});
}

std::string little_endian(std::uint64_t value, int size) {
    std::string bytes;
    for (int i = 0; i < size; ++i) bytes += static_cast<char>(value >> (8 * i));
    return bytes;
}

std::string big_endian(std::uint64_t value) {
    const std::string bytes = little_endian(value, 4);
    return {bytes.rbegin(), bytes.rend()};
}

TEST_CASE("Delta deletion vectors remove rows, however the file is split", "[data][io]") {
    // A list with 3 and 65,535; bits for every other row of the next 65,536; and a run of ten rows from 131,073.
    std::string bitmap =
        little_endian(1'681'511'377, 4) + little_endian(1, 8) + little_endian(0, 4) + little_endian(12'347 + (2 << 16), 4) + '\4';
    for (const unsigned word : {0U, 1U, 1U, 32'767U, 2U, 9U, 3U, 65'535U}) bitmap += little_endian(word, 2);
    bitmap.append(8192, '\x55');
    for (const unsigned word : {1U, 1U, 9U}) bitmap += little_endian(word, 2);
    const std::string stored =
        "\1" + big_endian(bitmap.size()) + bitmap + big_endian(arrow::internal::crc32(0, bitmap.data(), bitmap.size()));
    std::vector<std::int64_t> all(140'000);
    std::iota(all.begin(), all.end(), 0);
    std::vector<std::int64_t> kept = all;
    std::erase_if(kept,
                  [](std::int64_t n) { return n == 3 || n == 65'535 || (n >> 16 == 1 && n % 2 == 0) || (n > 131'072 && n < 131'083); });

    const table delta;
    const std::string vector_file = "ab/deletion_vector_d2c639aa-8816-431a-aaf6-d3fe2512ff61.bin";
    const std::string plain = delta.add("a.parquet", ids(all));
    const auto with = [](const std::string& action, const std::string& vector) {
        return action.substr(0, action.size() - 2) + R"(,"deletionVector":{)" + vector + "}}}";
    };
    const std::string remove = R"({"remove":{"path":"a.parquet"}})";
    const std::string counts = R"(","offset":1,"cardinality":32780,"sizeInBytes":)" + std::to_string(bitmap.size());
    const std::string relative = R"("storageType":"u","pathOrInlineDv":"ab^-aqEH.-t@S}K{vb[*k^)" + counts;
    delta.write(vector_file, stored);
    delta.commit(0, {protocol, metadata({{"id", "long"}}), plain});
    for (const std::string& vector : {R"("storageType":"p","pathOrInlineDv":"file:)" + delta.file(vector_file) + counts, relative}) {
        delta.commit(1, {with(plain, vector), remove});  // a file is identified by its path and its vector
        CHECK(scan(at(delta.path()), {.split_bytes = 1, .batch_bytes = 10'000}).whole()->Equals(*ids(kept)));
        CHECK(scan(at(delta.path()), {.columns = std::vector<int>()}).count() == std::ssize(kept));
    }
    CHECK_THROWS_WITH(scan(with_row_type(delta.path(), {arrow::field("id", arrow::int8())})), Contains("row 129"));
    for (const std::size_t at : {0U, 4U, 5U, 100U}) {
        delta.write(vector_file, std::string(stored).replace(at, 1, "x"));
        CHECK_THROWS_WITH(rows_at(delta.path()), Contains(vector_file) && Contains("damaged"));
    }
    delta.write(vector_file, stored.substr(0, 100));
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("ends too soon"));
    delta.commit(2, {plain, with(remove, relative)});
    CHECK(scan(at(delta.path())).count() == std::ssize(all));

    const std::string few = delta.add("a.parquet", ids({0, 1, 2, 3}));
    const std::string row_2 =
        R"("storageType":"i","sizeInBytes":34,"pathOrInlineDv":"^Bg9^0rr910000000000iXQKl0rr91000005c8Xg0SSi2","cardinality":)";
    delta.commit(2, {with(few, row_2 + "1")});
    CHECK(rows_at(delta.path()) == strings{"0", "1", "3"});
    delta.commit(2, {with(few, row_2 + "2")});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("another number of rows"));
    delta.commit(2, {with(few, row_2 + "-1")});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("invalid deletion vector"));
}

TEST_CASE("Delta column mapping finds renamed columns by their physical names or ids", "[data][io]") {
    using nlohmann::json;
    const auto declared = [](const char* name, const json& type, const char* physical, int id) {
        return json{
            {"name", name}, {"type", type}, {"metadata", {{"delta.columnMapping.physicalName", physical}, {"delta.columnMapping.id", id}}}};
    };
    const auto struct_of = [](const std::vector<json>& fields) { return json{{"type", "struct"}, {"fields", fields}}; };
    // `a` and `b` have exchanged their names, and `c` was dropped and added again.
    const json members{{"type", "array"}, {"elementType", struct_of({declared("new", "long", "x", 5), declared("y", "long", "z", 9)})}};
    const json columns = struct_of({declared("a", "long", "b", 2), declared("b", "long", "a", 1), declared("c", "long", "c2", 8),
                                    declared("l", members, "m", 4), declared("day", "integer", "p", 7)});
    for (const std::string mode : {"name", "id"}) {
        CAPTURE(mode);
        const auto stored = [&mode](const std::string& name, const type_ptr& type, int id) {
            return arrow::field(mode == "id" ? "other " + name : name, type,
                                arrow::key_value_metadata({"PARQUET:field_id"}, {std::to_string(id)}));
        };
        const type_ptr& number = arrow::int64();
        const batch rows = make_batch({stored("a", number, 1), stored("b", number, 2), stored("c", number, 3),
                                       stored("m", arrow::list(arrow::struct_({stored("y", number, 6), stored("x", number, 5)})), 4),
                                       arrow::field("_change_type", number)},
                                      "[[1, 2, 3, [[6, 5]], 0]]");
        const table delta;
        const json definition{{"schemaString", columns.dump()},
                              {"partitionColumns", json::array({"day"})},
                              {"configuration", {{"delta.columnMapping.mode", mode}}}};
        delta.commit(0, {R"({"protocol":{"minReaderVersion":2}})", json{{"metaData", definition}}.dump(),
                         delta.add("a.parquet", rows, R"({"p":"7"})")});
        const contents found = scan(at(delta.path()));
        CHECK(found.whole()->Equals(*make_batch(found.schema->fields(), R"([[2, 1, null, [{"new": 5}], 7]])")));
        for (const std::int64_t value : {1, 2}) {
            const auto filter = arrow::compute::equal(arrow::compute::field_ref("a"), arrow::compute::literal(value));
            CHECK(scan(at(delta.path()), {.filter = &filter}).count() == value - 1);
        }
        delta.commit(1, {delta.add("b.parquet", ids({1}))});
        if (mode == "id") CHECK_THROWS_WITH(rows_at(delta.path()), Contains("b.parquet") && Contains("by their ids"));
    }
}

}  // namespace io_delta_test
