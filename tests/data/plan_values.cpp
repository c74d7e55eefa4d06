// Values and types that a source or a write could lose or repeat.
#include <covey/core/random.hpp>

#include <data/io_support.hpp>
#include <data/support.hpp>
#include <support/seeds.hpp>
#include <support/stderr.hpp>

#include <arrow/io/file.h>
#include <arrow/table.h>
#include <arrow/util/key_value_metadata.h>
#include <parquet/arrow/writer.h>

namespace covey_test_data_values {

using namespace covey_test_data;
namespace io = covey_test::io;
using Catch::Contains;
using covey_test::stderr_of;
using data::col;
using io::strings;

struct fixture {
    strings rows_of(const data::dataset<>& rows) { return io::contents{.batches = {peers[0].run(rows.collect())}}.rows(); }
    std::string warnings(const data::dataset<>& rows) {
        return stderr_of([&] { peers[0].run(rows.collect()); });
    }
    std::string warnings(const std::string& name, const std::string& text, const data::read_options& options = {}) {
        return warnings(data::read(folder.write(name, text), options));
    }

    group peers{1};
    temporary_directory folder;
};

TEST_CASE_METHOD(fixture, "a message names the option that would tidy a CSV file", "[data]") {
    const std::string text = "id,code\n1,A1\n2 ,  return x\n";
    CHECK_THAT(warnings("a.csv", text), Contains("a.csv") && Contains(R"("  return x" in column "code" does; set csv.trim_spaces)"));
    CHECK(warnings("a.csv", text, {.csv = {.keep_spaces = true}}).empty());
    CHECK(warnings("a.csv", "id, code\n1, A1\n").empty());
    CHECK(warnings("a.csv", "id,code\n1 ,\" A1\"\n,\n").empty());
    CHECK_THAT(warnings("a.csv", "id,code\n,\n1,A1\n"), Contains("line 2") && Contains("csv.empty_rows"));
    CHECK_THAT(warnings("a.csv", "Report,,\nBy,Ann,\n,,\nid,a,b\n1,2,3\n"), Contains("line 2") && Contains("skip_lines"));
    CHECK(warnings("a.csv", "Report,,\n\nid,a,b\n1,2,3\n").empty());
}

TEST_CASE_METHOD(fixture, "the extension sets the delimiter of a written file", "[data]") {
    const auto written = [&](const std::string& name, char delimiter) {
        peers[0].run(data::range(1).with_column("b", col("value") + 1).write_csv(folder.file(name), {.csv = {.delimiter = delimiter}}));
        return covey_test::read_file(folder.file(name));
    };
    CHECK_THAT(written("a.tsv", 0), Contains("0\t1"));
    CHECK_THAT(written("a.csv", 0), Contains("0,1"));
    CHECK_THAT(written("b.tsv", ';'), Contains("0;1"));
}

TEST_CASE_METHOD(fixture, "one column of a .tsv file may have tabs and commas", "[data]") {
    CHECK(rows_of(data::read(folder.write("a.tsv", "text\n\"a\tb\"\nc,d\ne,f\n"))) == strings{"a\tb", "c,d", "e,f"});
}

TEST_CASE_METHOD(fixture, "a CSV column has one type, however its rows are divided into files and samples", "[data]") {
    const strings pool{"", "NA", "5", "-10", "2.5", "007", "XL", "true", "2024-01-02", "2024-01-02 03:04", "0.12345678901234567891", "1e3"};
    covey_test::run_seeds(30, [&](std::uint64_t seed) {
        covey::random_source random(seed);
        const std::string name = std::to_string(seed);
        std::string all;
        for (int file = 0; file < 3; ++file) {
            std::string rows;
            for (const std::uint64_t pick : {random.below(3), random.below(pool.size()) % (seed % 12 + 1)})
                rows += "1," + pool[pick] + "\n";
            folder.write(name + "/" + std::to_string(file) + ".csv", "id,v\n" + rows);
            all += rows;
        }
        CAPTURE(all);
        const data::batch whole = peers[0].run(data::read(folder.write(name + ".csv", "id,v\n" + all)).collect());
        CHECK(peers[0].run(data::read(folder.file(name)).collect())->Equals(*whole));
        CHECK(peers[0].run(data::read(folder.file(name + ".csv"), {.csv = {.sample_bytes = 1}}).collect())->Equals(*whole));
    });
    folder.write("rain/1.csv", "rain\n10\n5\n");
    folder.write("rain/2.csv", "rain\nNA\n");
    CHECK(rows_of(data::read(folder.file("rain")).sort("rain")) == strings{"5", "10", "null"});
}

TEST_CASE_METHOD(fixture, "the order of a column of numbers and words is refused until its type is declared", "[data]") {
    const std::string csv = folder.write("a.csv", "id,size\n1,38\n2,100\n3,XL\n");
    const std::string json = folder.write("a.jsonl", "{\"id\":1,\"size\":38}\n{\"id\":2,\"size\":100}\n{\"id\":3,\"size\":\"XL\"}\n");
    for (const std::string& path : {csv, json}) {
        const auto all = data::read(path, {.on_bad_input = data::bad_input::skip});
        CHECK(rows_of(all.sort("id")) == strings{"1|38", "2|100", "3|XL"});
        CHECK(rows_of(all.filter(col("size") != "XL").with_column("size", col("size").cast("int64")).sort("size")) ==
              strings{"1|38", "2|100"});
        peers[0].run(all.write_parquet(path + "-out", {.partition_by = "size"}));
        for (const data::dataset<>& plan :
             {all.sort("size"), all.filter(col("size") > "39"), all.aggregate(data::sum("size")),
              all.rename("size", "s").aggregate(data::max("s")), all.with_column("s", col("size")).sort("s").limit(1),
              peers[0].run(all.materialize()).sort("SIZE")}) {
            CHECK_THAT(failure_of(peers[0], plan.collect()), Contains("size=string"));
        }
        CHECK(rows_of(data::read(path, {.column_types = "size=string"}).sort("size")) == strings{"2|100", "1|38", "3|XL"});
    }
}

TEST_CASE_METHOD(fixture, "numbers that stay text, in a column or a Hive key, have no order until their type is declared", "[data]") {
    const std::string huge = "18446744073709551615";
    const std::string file = folder.write("a.csv", "k\n5\n" + huge + "\n900\n");
    CHECK_THAT(failure_of(peers[0], data::read(file).aggregate(data::max("k")).collect()), Contains("k=string"));
    CHECK(rows_of(data::read(file, {.column_types = "k=uint64"}).sort("k")) == strings{"5", "900", huge});
    const auto with_keys = [&](const strings& keys, const std::string& text) {
        std::filesystem::remove_all(folder.file("hive"));
        for (const std::string& key : keys) folder.write("hive/k=" + key + "/a.csv", text);
        return folder.file("hive");
    };
    for (const std::string other : {"unknown", "NA", "9.5", huge.c_str()}) {
        for (const char* text : {"id\n1\n", "id,k\n1,x\n"}) {
            const std::string path = with_keys({"9", "10", other}, text);
            CHECK_THAT(failure_of(peers[0], data::read(path).sort("k").collect()), Contains("k=string"));
            CHECK_THAT(failure_of(peers[0], data::read(path).filter(col("k") > "9").collect()), Contains("k=string"));
            CHECK(rows_of(data::read(path).filter(col("k") == other)) == strings{"1|" + other});
        }
    }
    CHECK(rows_of(data::read(with_keys({"9.5", "10"}, "id\n1\n"), {.column_types = "k=double"}).sort("k")) == strings{"1|9.5", "1|10"});
    CHECK(rows_of(data::read(with_keys({"09", "10"}, "id\n1\n")).sort("k")) == strings{"1|09", "1|10"});
}

struct output_fixture : fixture {
    /// Returns the error, or "no failure".
    std::string append(const data::dataset<>& rows) {
        const data::write_options options{.append = true};
        return failure_of(peers[0], is_delta ? rows.write_delta(out, options) : rows.write_parquet(out, options));
    }
    data::dataset<> csv(const std::string& text, const data::read_options& options = {}) {
        return data::read(folder.write(std::to_string(++files) + ".csv", text), options);
    }

    bool is_delta = GENERATE(false, true);
    std::string out = folder.file("out");
    int files = 0;
};

TEST_CASE_METHOD(output_fixture, "missing values do not decide the type of an append's output", "[data]") {
    for (const std::string missing : {"NA", "\"\"", " "}) CHECK_THAT(append(csv("id,p\n1," + missing + "\n")), Contains("p=double"));
    CHECK_THAT(failure_of(peers[0], csv("id,p\n1,NA\n").write_delta(out)), Contains("p=double"));
    CHECK_FALSE(std::filesystem::exists(out));
    CHECK(append(csv("id,p,unused\n1,NA,NA\n", {.column_types = "p=int64"}).drop("unused")) == "no failure");
    for (const char* text : {"id,p\n2,9\n3,10\n", "id,p\n4,NA\n"}) CHECK(append(csv(text)) == "no failure");
    CHECK_THAT(append(csv("id,p\n5,9.5\n")), Contains("line 2") && Contains("`overwrite`") && !Contains("p=string"));
    CHECK(rows_of(data::read(out).sort("p", "id")) == strings{"2|9", "3|10", "1|null", "4|null"});
}

TEST_CASE_METHOD(output_fixture, "an append gives a renamed column the type of its new name", "[data]") {
    const auto swapped = [](const data::dataset<>& rows) { return rows.rename("n", "m").sort("m").drop("z").rename("zip", "n"); };
    for (const char* row : {"1,01234,a\n", "2,91234,b\n", "3,1.50,NA\n"})
        CHECK(append(swapped(csv(std::string("n,zip,z\n") + row))) == "no failure");
    CHECK(rows_of(data::read(out).sort("m")) == strings{"1|01234", "2|91234", "3|1.50"});
}

TEST_CASE_METHOD(output_fixture, "an append gives the right side of a join the types of its own columns", "[data]") {
    const auto joined = [&](const std::string& left, const std::string& right) {
        const auto words = csv("id,v\n" + left.substr(0, left.find(',')) + ",word\n");
        return csv("id,v\n" + left).join(csv("id,v,w\n" + right), "id").join(words, data::join_kind::semi, "id");
    };
    CHECK(append(joined("01,10\n", "01,one,007\n")) == "no failure");
    CHECK(append(joined("2,20\n", "2,two,1.50\n")) == "no failure");
    CHECK(append(joined("3,30\n", "3,3.0,8\n")) == "no failure");
    CHECK(rows_of(data::read(out).sort("v")) == strings{"01|10|one|007", "2|20|two|1.50", "3|30|3.0|8"});
}

TEST_CASE_METHOD(fixture, "an append parses text with the types of its output", "[data]") {
    const std::string first = folder.write("1.csv", "zip,price,n\n01067,1.5,1\n");
    for (const auto write : {&data::dataset<>::write_parquet, &data::dataset<>::write_delta}) {
        const std::string out = folder.file(write == &data::dataset<>::write_delta ? "table" : "folder");
        for (const std::string& path :
             {first, folder.write("2.csv", "zip,price,n\n1.50,2,NA\n"), folder.write("3.jsonl", R"({"zip":10115,"price":3,"n":null})")})
            peers[0].run((data::read(path).*write)(out, {.append = true}));
        CHECK(rows_of(data::read(out).sort("price")) == strings{"01067|1.5|1", "1.50|2|null", "10115|3|null"});
        CHECK_THAT(failure_of(peers[0], (data::read(folder.write("4.csv", "zip,price,n\n1,1,007\n")).*write)(out, {.append = true})),
                   Contains("4.csv, line 2"));
    }
}

TEST_CASE_METHOD(fixture, "the index that pandas keeps in a file's metadata is read, and its periods are refused", "[data]") {
    const std::string frame = R"({"index_columns": [{"kind": "range", "name": "key", "start": 7, "stop": 12, "step": 2}, "id"],
                                  "columns": [{"field_name": "id", "numpy_type": "period[M]"}]})";
    const data::batch rows = io::ids({672, 673, 674})->ReplaceSchemaMetadata(arrow::key_value_metadata({"pandas"}, {frame}));
    const auto file = io::value_of(arrow::io::FileOutputStream::Open(folder.file("a.parquet")));
    io::check(parquet::arrow::WriteTable(*io::value_of(arrow::Table::FromRecordBatches({rows})), arrow::default_memory_pool(), file, 1,
                                         parquet::default_writer_properties(),
                                         parquet::ArrowWriterProperties::Builder().store_schema()->build()));
    io::check(file->Close());
    const auto all = data::read(folder.file("a.parquet"));
    CHECK(rows_of(all.select("key")) == strings{"7", "9", "11"});
    CHECK_THAT(failure_of(peers[0], all.collect()), Contains(R"("id" has periods)"));
    const auto declared = data::read(folder.file("a.parquet"), {.column_types = "id=int64"});
    CHECK(rows_of(declared.filter(col("id") > 672 && col("key") < 11)) == strings{"673|9"});
}

TEST_CASE_METHOD(fixture, "a write refuses its own output in its input", "[data]") {
    io::write_file(folder.file("in/a.parquet"), io::ids({1}));
    std::filesystem::create_directory_symlink(folder.file("in"), folder.file("link"));
    const auto all = data::read(folder.file("link"));
    const std::string inside = folder.file("in/scored");
    const auto warnings_of = [&](covey::task<void> write) { return stderr_of([&] { peers[0].run(std::move(write)); }); };
    CHECK(warnings_of(all.write_parquet(inside, {.resume = true})).empty());
    CHECK_THAT(failure_of(peers[0], all.write_parquet(inside, {.resume = true})), Contains("scored/part-00000") && Contains("own output"));
    CHECK(peers[0].run(data::read(inside).count()) == 1);
    CHECK(warnings_of(data::read(inside).write_parquet(inside, {.overwrite = true})).empty());
    CHECK_THAT(failure_of(peers[0], all.write_parquet(inside, {.overwrite = true})), Contains("own output"));
    CHECK(warnings_of(all.write_parquet(folder.file("in/all.parquet"))).empty());
    CHECK_THAT(failure_of(peers[0], all.write_parquet(folder.file("in/all.parquet"), {.overwrite = true})), Contains("own output"));
}

}  // namespace covey_test_data_values
