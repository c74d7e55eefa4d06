// Delta Lake tables.
#include <data/io_support.hpp>

#include <arrow/compute/expression.h>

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

    // A file is identified by its path and its deletion vector.
    const std::string vector = R"(,"deletionVector":{"storageType":"u","pathOrInlineDv":"ab","offset":1}}})";
    delta.commit(1, {plain.substr(0, plain.size() - 2) + vector, R"({"remove":{"path":"a.parquet"}})"});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("deletionVectors"));
    delta.commit(2, {plain, R"({"remove":{"path":"a.parquet")" + vector});
    CHECK(rows_at(delta.path()) == strings{"1"});
    delta.commit(2, {R"({"sidecar":{"path":"b.parquet"}})"});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("v2Checkpoint"));
    delta.commit(2, {});

    delta.commit(0, {R"({"protocol":{"minReaderVersion":4}})", columns});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("reader version 4"));
    delta.commit(0, {R"({"protocol":{"minReaderVersion":1e30}})", columns});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("reader version 1e+30"));
    delta.commit(0, {R"({"protocol":{"minReaderVersion":2}})", metadata({{"id", "long"}}, "", R"("delta.columnMapping.mode":"name")")});
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("columnMapping"));
    delta.write(table::log_name(9, ".checkpoint.80a083e8-7026-4e79-81be-64bd76c43a11.json"), "");
    CHECK_THROWS_WITH(rows_at(delta.path()), Contains("v2Checkpoint"));
}

}  // namespace io_delta_test
