// Warnings of what a source or a write is likely to lose or to repeat.
#include <data/io_support.hpp>
#include <data/support.hpp>
#include <support/stderr.hpp>

#include <arrow/io/file.h>
#include <arrow/table.h>
#include <arrow/util/key_value_metadata.h>
#include <parquet/arrow/writer.h>

namespace covey_test_data_doubts {

using namespace covey_test_data;
namespace io = covey_test::io;
using Catch::Contains;
using covey_test::stderr_of;

struct fixture {
    std::string warnings(const data::dataset<>& rows) {
        return stderr_of([&] { peers[0].run(rows.collect()); });
    }
    std::string warnings(const std::string& name, const std::string& text, const data::read_options& options = {}) {
        return warnings(data::read(folder.write(name, text), options));
    }

    group peers{1};
    temporary_directory folder;
};

TEST_CASE_METHOD(fixture, "spaces that are removed from CSV text get a warning, unless they are padding", "[data]") {
    const std::string text = "id,code\n1,A1\n2 ,  return x\n";
    CHECK_THAT(warnings("a.csv", text), Contains("a.csv") && Contains(R"("code" are removed, as in "  return x"; set csv.keep_spaces)"));
    CHECK(warnings(data::read(folder.file("a.csv")).select("id")).empty());
    CHECK(warnings("a.csv", text, {.csv = {.keep_spaces = true}}).empty());
    CHECK(warnings("a.csv", "id, code\n1, A1\n").empty());
    CHECK(warnings("a.csv", "id,code\n1,\" A1\"\n").empty());
}

TEST_CASE_METHOD(fixture, "the quotes and nulls of a TSV file without quoting get a warning, and so does a doubtful header", "[data]") {
    const std::string swallowed = "id\ttext\n1\t\"open\n2\ta 12\"\n3\tx\n";
    CHECK_THAT(warnings("a.tsv", swallowed), Contains("read as one value; clear csv.quoting"));
    CHECK(warnings("a.tsv", swallowed, {.csv = {.quoting = false}}).empty());
    CHECK_THAT(warnings("a.tsv", "id\ttext\n1\t\"Hello\"\n2\tx\n"), Contains(R"(the quotes of "Hello")"));
    CHECK(warnings("a.tsv", "id\ttext\n1\t\"a\tb\"\n2\t\"c\nd\"\n\\N\tx\n").empty());
    CHECK_THAT(warnings("a.tsv", "id\ttext\n1\t\\N\n2\tx\n"), Contains(R"(column "text" has \N)"));
    CHECK_THAT(warnings("a.csv", "name,comment,\nAnn,fine,\n\nBob,good,late\nCy,3,\n"), Contains("line 1") && Contains("skip_lines"));
    CHECK(warnings("a.csv", "Report,,\n\nid,a,b\n1,2,3\n").empty());
}

TEST_CASE_METHOD(fixture, "a file that is named .tsv gets a warning if it is written with commas", "[data]") {
    const auto write = [&](const std::string& name, char delimiter) {
        const auto rows = data::range(1).with_column("b", data::col("value") + 1);
        return stderr_of([&] { peers[0].run(rows.write_csv(folder.file(name), {.csv = {.delimiter = delimiter}})); });
    };
    CHECK_THAT(write("a.tsv", ','), Contains("a.tsv is written with commas"));
    CHECK_THAT(covey_test::read_file(folder.file("a.tsv")), Contains("0,1"));
    CHECK(write("b.tsv", '\t').empty());
}

TEST_CASE_METHOD(fixture, "decimals that an inferred double rounds get a warning, and printed doubles do not", "[data]") {
    const auto both = [&](const std::string& number, const data::read_options& options = {}) {
        const std::string of_csv = warnings("a.csv", "id,v\n1,2.5\n2," + number + "\n", options);
        const std::string of_json = warnings("a.jsonl", R"({"t":"1.12345678901234567891","v":)" + number + "}\n", options);
        CHECK(of_csv.empty() == of_json.empty());
        return of_csv + of_json;
    };
    for (const std::string number : {"1000000000.428571428571", "-9007199254740993.0", "0.10000000000000000001"})
        CHECK_THAT(both(number), Contains(R"(column "v" is read as double, which rounds)") && Contains(number.substr(1)));
    for (const std::string number : {"0.30000000000000004", "0.10000000000000000555", "1.500000000000000000", "1.234567890123456789e-01"})
        CHECK(both(number).empty());
    CHECK(both("1000000000.428571428571", {.column_types = "v=double"}).empty());
}

TEST_CASE_METHOD(fixture, "what pandas keeps only in a file's metadata gets a warning", "[data]") {
    const std::string frame = R"({"index_columns": [{"kind": "range", "name": "key", "start": 7, "stop": 8, "step": 1}, "id"],
                                  "columns": [{"field_name": "id", "numpy_type": "period[M]"}]})";
    const data::batch rows = io::ids({672})->ReplaceSchemaMetadata(arrow::key_value_metadata({"pandas"}, {frame}));
    const auto file = io::value_of(arrow::io::FileOutputStream::Open(folder.file("a.parquet")));
    io::check(parquet::arrow::WriteTable(*io::value_of(arrow::Table::FromRecordBatches({rows})), arrow::default_memory_pool(), file, 10,
                                         parquet::default_writer_properties(),
                                         parquet::ArrowWriterProperties::Builder().store_schema()->build()));
    io::check(file->Close());
    const auto all = data::read(folder.file("a.parquet"));
    CHECK_THAT(warnings(all), Contains(R"(the index "key" is not read)") && Contains(R"("id" has periods)"));
    CHECK_THAT(warnings(all.select("id")), !Contains("index") && Contains("periods"));
}

TEST_CASE_METHOD(fixture, "a write notices its own output in its input", "[data]") {
    io::write_file(folder.file("in/a.parquet"), io::ids({1}));
    std::filesystem::create_directory_symlink(folder.file("in"), folder.file("link"));
    const auto all = data::read(folder.file("link"));
    const std::string inside = folder.file("in/scored");
    const auto warnings_of = [&](covey::task<void> write) { return stderr_of([&] { peers[0].run(std::move(write)); }); };
    CHECK(warnings_of(all.write_parquet(inside, {.resume = true})).empty());
    CHECK_THAT(failure_of(peers[0], all.write_parquet(inside, {.resume = true})), Contains("scored/part-00000") && Contains("own output"));
    CHECK(peers[0].run(data::read(inside).count()) == 1);
    CHECK(warnings_of(data::read(inside).write_parquet(inside, {.overwrite = true})).empty());
    CHECK_THAT(warnings_of(all.write_parquet(inside, {.overwrite = true})), Contains("own output"));
    CHECK(warnings_of(all.write_parquet(folder.file("in/all.parquet"))).empty());
    CHECK_THAT(warnings_of(all.write_parquet(folder.file("in/all.parquet"), {.overwrite = true})), Contains("own output"));
}

}  // namespace covey_test_data_doubts
