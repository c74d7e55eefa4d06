// Partitioned and appending writes, and Delta Lake as a sink.
#include <data/duckdb.hpp>
#include <data/s3_server.hpp>
#include <data/support.hpp>
#include <support/bin_dir.hpp>
#include <support/skip.hpp>

#include <filesystem>

namespace covey_test_data_tables {

using namespace covey_test_data;
namespace io = covey_test::io;
namespace fs = std::filesystem;
using arrow::field;
using Catch::Contains;
using data::col;
using io::strings;

data::dataset<> sales(const std::string& rows) {
    return data::from_batches(
        {io::make_batch({field("id", arrow::int64()), field("_shop", arrow::utf8()), field("day", arrow::date32())}, rows)});
}
data::dataset<> first_sales() { return sales(R"([[1, "007", 0], [2, "a/b %é=", null], [3, null, 1], [4, "007", 0]])"); }
data::dataset<> more_sales() { return sales(R"([[5, "007", 0], [6, "8", 2]])"); }
const char* const all_sales =
    "id: int64, _shop: string, day: date32[day] = 1|007|1970-01-01; 2|a/b %é=|null; 3|null|1970-01-02; "
    "4|007|1970-01-01; 5|007|1970-01-01; 6|8|1970-01-03; ";

std::string contents(covey::peer& self, const data::dataset<>& plan) {
    const io::contents found{.batches = {self.run(plan.collect())}};
    std::string text = io::describe(*found.batches[0]->schema()) + " = ";
    for (const std::string& row : sorted(found.rows())) text += row + "; ";
    return text;
}

void check_appending(covey::peer& self, const std::string& folder) {
    using writer = covey::task<void> (data::dataset<>::*)(std::string_view, data::write_options) const;
    const std::map<std::string, writer> writers{
        {"/parquet", &data::dataset<>::write_parquet}, {"/csv", &data::dataset<>::write_csv}, {"/delta", &data::dataset<>::write_delta}};
    for (const auto& entry : writers) {
        if (entry.first == "/csv" && folder.starts_with("s3:")) continue;  // it is committed like Parquet
        const std::string out = folder + entry.first;
        CAPTURE(out);
        const auto write = [&](const data::dataset<>& plan, const data::write_options& options) {
            return (plan.*entry.second)(out, options);
        };
        const auto stored = [&] { return contents(self, data::read(out).select("id", "_shop", "day")); };
        self.run(write(first_sales().limit(0), {.append = true, .partition_by = "_shop, day"}));
        CHECK(self.run(data::read(out).select("id", "_shop", "day").count()) == 0);
        self.run(write(first_sales(), {.append = true}));
        self.run(write(first_sales().limit(0), {.append = true}));
        for (int repeat = 0; repeat < 2; ++repeat)
            self.run(write(more_sales().select("day", "id", "_shop"), {.resume = true, .append = true, .feed = "more"}));
        CHECK(stored() == all_sales);

        CHECK_THAT(failure_of(self, write(more_sales(), {})), Contains("already exists") && Contains("`append`"));
        CHECK_THAT(failure_of(self, write(more_sales(), {.append = true, .partition_by = "day"})), Contains("partitioned by _shop,day"));
        CHECK_THAT(failure_of(self, write(more_sales().with_column("extra", 1), {.append = true})),
                   Contains("cannot append") && Contains("extra"));
        CHECK_THAT(failure_of(self, write(more_sales().with_column("id", "x"), {.append = true})), Contains("id: string"));
        CHECK_THAT(failure_of(self, write(more_sales(), {.overwrite = true, .append = true})), Contains("both"));
        CHECK_THAT(failure_of(self, write(more_sales().with_column("x", 0.5), {.overwrite = true, .partition_by = "x"})),
                   Contains("double"));
        CHECK_THAT(failure_of(self, write(more_sales(), {.overwrite = true, .partition_by = "id,_shop,day"})), Contains("every column"));
        CHECK(stored() == all_sales);

        self.run(write(more_sales(), {.overwrite = true, .partition_by = "_shop"}));
        CHECK_THAT(stored(), Catch::EndsWith("_shop: string, day: date32[day] = 5|007|1970-01-01; 6|8|1970-01-03; "));
        self.run(write(first_sales(), {.overwrite = true}));
        self.run(write(more_sales(), {.append = true}));
        CHECK(stored() == all_sales);
    }
}

TEST_CASE("partitioned output keeps its values and types through appends and overwrites", "[data]") {
    group peers(2);
    const temporary_directory folder;
    check_appending(peers[0], folder.path());
    CHECK(io::names_in(folder.path()) == strings{"csv", "delta", "parquet"});
    CHECK_THAT(failure_of(peers[0], more_sales().write_csv(folder.file("parquet"), {.append = true})), Contains("end in .parquet"));
    CHECK_THAT(failure_of(peers[0], more_sales().write_csv(folder.file("a.csv"), {.append = true})), Contains("need a folder"));
    CHECK_THAT(failure_of(peers[0], more_sales().write_parquet(folder.file("delta"), {.append = true})), Contains("covey has not written"));
    CHECK_THAT(failure_of(peers[0], more_sales().write_delta(folder.file("csv"), {.overwrite = true})), Contains("not a Delta table"));

    peers[0].run(first_sales().write_parquet(folder.file("mine"), {.partition_by = "day"}));
    folder.write("mine/day=1970-01-01/thesis.txt", "precious");
    CHECK_THAT(failure_of(peers[0], more_sales().write_parquet(folder.file("mine"), {.overwrite = true})), Contains("thesis.txt"));
    fs::remove_all(folder.file("mine/day=1970-01-01"));
    CHECK_THAT(failure_of(peers[0], data::read(folder.file("mine")).count()), Contains("missing"));
}

TEST_CASE("partitioned output, appends and Delta tables work on S3", "[data][waits]") {
    if (const std::string why = covey_test::s3_server::unavailable(); !why.empty()) return covey_test::skip(why);
    const covey_test::s3_server server;
    group peers(2);
    check_appending(peers[0], covey_test::s3_server::uri("tables"));
}

TEST_CASE("an interrupted partitioned append is invisible, and adds its rows once when resumed", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const auto plan = data::range(8).with_column("key", col("value") / 2);
    for (const data::file_format format : {data::file_format::json_lines, data::file_format::delta}) {
        const std::string out = folder.file(format == data::file_format::delta ? "delta" : "files");
        const auto write = format == data::file_format::delta ? &data::dataset<>::write_delta : &data::dataset<>::write_json_lines;
        peers[0].run((plan.*write)(out, {.partition_by = "key"}));

        io::output_request request{.path = out, .how = {.format = format}, .resume = true, .fingerprint = "plan", .append = true};
        io::adopt_format(request);
        const data::batch rows = peers[0].run(plan.collect());
        const auto add = [&](io::output_transaction& output, std::size_t partition, const data::batch& some) {
            const auto writer = io::open_writer(request.how, output.stage(partition), some->schema(), 0);
            writer->write(some);
            writer->finish();
            output.set_columns(io::save_schema(some->schema()));
            output.accept_files(partition, writer->files());
        };
        add(*io::begin_output(request), 0, rows->Slice(0, 5));
        CHECK(peers[0].run(data::read(out).count()) == 8);
        const auto resumed = io::begin_output(request);
        CHECK(resumed->finished() == std::map<std::size_t, std::int64_t>{{0, 5}});
        add(*resumed, 1, rows->Slice(5));
        const std::string staging = folder.file(io::names_in(folder.path()).at(0));
        fs::copy(staging, folder.file("before"));
        resumed->commit();
        fs::rename(folder.file("before"), staging);  // as if killed before the cleanup
        CHECK(io::begin_output(request)->finished().empty());
        CHECK(contents(peers[0], data::read(out)) == contents(peers[0], plan.union_with(plan)));
    }
}

TEST_CASE("the stored folders of both format versions are read and appended to", "[data]") {
    group peers(1);
    const temporary_directory folder;
    fs::copy(covey_test::in_bin_dir("../corpus/samples/writes_engine1/plain_done"), folder.file("v1"));
    peers[0].run(data::range(9).filter(col("value") == 8).write_json_lines(folder.file("v1"), {.append = true}));
    CHECK(peers[0].run(data::read<std::int64_t>(folder.file("v1")).collect()) == first_numbers(9));
    CHECK(!fs::exists(folder.file("v1/_covey_manifest.json")));

    fs::copy(covey_test::in_bin_dir("../corpus/samples/committed_v2"), folder.file("v2"), fs::copy_options::recursive);
    peers[0].run(more_sales().write_json_lines(folder.file("v2"), {.append = true}));
    CHECK(contents(peers[0], data::read(folder.file("v2"))) == all_sales);

    fs::copy(covey_test::in_bin_dir("../corpus/samples/staging_v2"), folder.file(".out_covey_staging"));
    const auto resumed = io::begin_output({.path = folder.file("out"),
                                           .how = {.format = data::file_format::json_lines, .partition_by = {"_shop", "day"}},
                                           .resume = true,
                                           .fingerprint = "plan 2"});
    resumed->commit();
    CHECK(contents(peers[0], data::read(folder.file("out"))) == contents(peers[0], first_sales()));
}

TEST_CASE("a write to a Delta table respects its rules and other writers", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const std::string out = folder.file("t");
    const auto commit = [&](int version, const std::string& text) {
        folder.write("t/_delta_log/0000000000000000000" + std::to_string(version) + ".json", text);
    };
    const auto define = [&](const std::string& protocol, const std::string& settings) {
        commit(0, R"({"protocol":{"minReaderVersion":1,)" + protocol + "}}\n" + R"({"metaData":{"id":"1","configuration":{)" + settings +
                      R"(},"schemaString":"{\"type\":\"struct\",\"fields\":[{\"name\":\"value\",\"type\":\"byte\",\"nullable\":false},)" +
                      R"({\"name\":\"note\",\"type\":\"string\"}]}"}})");
    };
    const auto append = [&](const data::expression& value) {
        return failure_of(peers[0], data::range(1).with_column("value", value).write_delta(out, {.append = true}));
    };
    define(R"("minWriterVersion":7,"writerFeatures":["rowTracking"])", "");
    CHECK_THAT(append(1), Contains("rowTracking"));
    define(R"("minWriterVersion":3)", R"("delta.constraints.positive":"value > 0")");
    CHECK_THAT(append(1), Contains("delta.constraints.positive"));
    define(R"("minWriterVersion":2)", R"("delta.appendOnly":"true")");
    CHECK_THAT(failure_of(peers[0], data::range(1).write_delta(out, {.overwrite = true})), Contains("appendOnly"));
    CHECK_THAT(append(std::nullopt), Contains("forbids"));
    CHECK_THAT(append(300), Contains("int8"));
    CHECK_THAT(append(1.5), Contains("int8"));
    CHECK(append(1) == "no failure");
    CHECK(contents(peers[0], data::read(out)) == "value: int8, note: string = 1|null; ");

    define(R"("minWriterVersion":2)", "");
    io::output_request request{.path = out, .how = {.format = data::file_format::delta}, .append = true};
    io::adopt_format(request);
    const auto appending = io::begin_output(request);
    commit(2, R"({"commitInfo":{}})");
    appending->commit();
    CHECK(covey_test::read_file(folder.file("t/_delta_log/00000000000000000002.json")) == R"({"commitInfo":{}})");
    const auto replacing = io::begin_output({.path = out, .how = {.format = data::file_format::delta}, .overwrite = true});
    commit(4, R"({"commitInfo":{}})");
    CHECK_THROWS_WITH(replacing->commit(), Contains("another writer"));

    const std::string other = folder.file("other");
    CHECK_THAT(failure_of(peers[0], sales(R"([[1, "", 0]])").write_delta(other, {.partition_by = "_shop"})),
               Contains("would be read as null"));
    CHECK_THAT(failure_of(peers[0], data::range(1).with_column("x", std::chrono::seconds(1)).write_delta(other)),
               Contains("lacks the type duration"));
}

TEST_CASE("DuckDB finds the rows of partitioned folders, and those that a Delta log names", "[data]") {
    namespace duckdb = covey_test::duckdb;
    if (duckdb::program() == nullptr) return covey_test::skip(duckdb::missing);
    group peers(2);
    const temporary_directory folder;
    const auto rows = [](const data::dataset<>& plan) { return plan.rename("_shop", "shop"); };
    peers[0].run(rows(first_sales()).write_parquet(folder.file("hive"), {.partition_by = "shop,day"}));
    peers[0].run(rows(more_sales()).write_parquet(folder.file("hive"), {.append = true}));
    peers[0].run(data::range(3).write_delta(folder.file("delta")));
    peers[0].run(rows(first_sales()).write_delta(folder.file("delta"), {.overwrite = true, .partition_by = "shop,day"}));
    peers[0].run(rows(more_sales()).write_delta(folder.file("delta"), {.append = true}));
    std::string script = R"(
CREATE TABLE log AS FROM read_json('@delta/_delta_log/*.json', columns = {add: 'JSON', remove: 'JSON'});
CREATE TABLE live AS SELECT '@delta/' || url_decode(add->>'path') AS filename, add->>'$.partitionValues.shop' AS shop,
    (add->>'$.partitionValues.day')::DATE AS day FROM log WHERE (add->>'path') NOT IN (SELECT remove->>'path' FROM log WHERE remove IS NOT NULL);
COPY (SELECT id, shop AS _shop, day FROM live JOIN read_parquet('@delta/**/*.parquet', filename = true, union_by_name = true, hive_partitioning = false)
    USING (filename)) TO '@delta.parquet';
COPY (SELECT id, shop AS _shop, day FROM read_parquet('@hive/*/*/*.parquet', hive_types = {day: DATE})) TO '@hive.parquet';
)";
    for (std::size_t at = script.find('@'); at != std::string::npos; at = script.find('@', at + folder.path().size()))
        script.replace(at, 1, folder.path() + "/");
    REQUIRE_THAT(duckdb::run(folder, script), Catch::Equals(""));
    for (const char* name : {"hive.parquet", "delta.parquet"}) CHECK(contents(peers[0], data::read(folder.file(name))) == all_sales);
}

}  // namespace covey_test_data_tables
