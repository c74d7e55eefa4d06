// Parquet and Arrow IPC.
#include <data/io_support.hpp>
#include <support/skip.hpp>

#include <arrow/array/util.h>
#include <arrow/compute/api_scalar.h>
#include <arrow/compute/exec.h>
#include <arrow/compute/expression.h>
#include <arrow/csv/reader.h>
#include <arrow/io/file.h>
#include <arrow/ipc/writer.h>
#include <arrow/table.h>
#include <parquet/arrow/writer.h>

#include <fstream>
#include <random>

namespace io_parquet_test {
using namespace covey_test;
using namespace covey_test::io;
namespace cp = arrow::compute;

batch sequence(std::size_t count) {
    std::vector<std::int64_t> values(count);
    std::iota(values.begin(), values.end(), 0);
    return ids(values);
}

std::string write_groups(const std::string& path, const batch& rows, std::int64_t group_rows) {
    const auto file = value_of(arrow::io::FileOutputStream::Open(path));
    const auto properties = parquet::WriterProperties::Builder().set_size_statistics_level(parquet::SizeStatisticsLevel::None)->build();
    check(parquet::arrow::WriteTable(*value_of(arrow::Table::FromRecordBatches({rows})), arrow::default_memory_pool(), file, group_rows,
                                     properties));
    check(file->Close());
    return path;
}

bool same_values(const batch& left, const batch& right) { return left->Equals(*right, arrow::EqualOptions().nans_equal(true)); }

TEST_CASE("the public Parquet files have the expected rows and survive a round trip", "[data][io]") {
    const char* data = std::getenv("COVEY_TEST_DATA");
    if (data == nullptr || !std::filesystem::exists(std::string(data) + "/parquet/rows.tsv")) {
        return skip("COVEY_TEST_DATA does not name a folder with the public Parquet files");
    }
    const std::string folder = std::string(data) + "/parquet/";
    const temporary_directory scratch;
    std::ifstream expected(folder + "rows.tsv");
    int compared = 0;
    std::string name;
    for (std::int64_t count = 0; expected >> name >> count;) {
        CAPTURE(name);
        const contents found = scan(at(folder + name), {.batch_bytes = 4096});
        CHECK(found.count() == count);
        CHECK(scan(at(folder + name), {.columns = std::vector<int>{}}).count() == count);
        const batch rows = found.whole();
        CHECK(same_values(scan(at(write_file(scratch.file(name), rows))).whole(), rows));

        const std::string values = folder + name.substr(0, name.rfind('.')) + "_expect.csv";
        if (!std::filesystem::exists(values)) continue;
        arrow::csv::ReadOptions header{.use_threads = false, .skip_rows = 1, .column_names = found.schema->field_names()};
        arrow::csv::ConvertOptions types = arrow::csv::ConvertOptions::Defaults();
        types.null_values = {""};
        types.strings_can_be_null = true;
        for (const auto& field : found.schema->fields()) types.column_types[field->name()] = field->type();
        const auto reader =
            value_of(arrow::csv::TableReader::Make(arrow::io::default_io_context(), value_of(arrow::io::ReadableFile::Open(values)), header,
                                                   arrow::csv::ParseOptions::Defaults(), types));
        CHECK(same_values(value_of(value_of(reader->Read())->CombineChunksToBatch()), rows));
        ++compared;
    }
    CHECK(compared > 0);
}

TEST_CASE("Parquet is split by row groups and read in bounded batches", "[data][io]") {
    const temporary_directory folder;
    const batch rows = sequence(200'000);
    const std::string path = write_file(folder.file("a.parquet"), rows, {}, 80'000);
    const contents found = scan(at(path), {.split_bytes = 400'000, .batch_bytes = 32'000});
    REQUIRE(found.splits.size() == 4);
    CHECK(found.splits[1].first_row == 50'000);
    CHECK(found.splits[1].rows == 50'000);
    CHECK(found.batches.front()->num_rows() == 4000);
    CHECK(same_values(found.whole(), rows));
    CHECK(scan(at(path), {.split_bytes = 1 << 30, .batch_bytes = 1 << 30}).batches.front()->num_rows() == 65536);

    // The footer does not show that these dictionary-encoded strings are long.
    const auto text = value_of(arrow::MakeArrayFromScalar(arrow::StringScalar(std::string(1000, 'x')), 5000));
    const batch repeated = arrow::RecordBatch::Make(arrow::schema({arrow::field("text", arrow::utf8())}), 5000, {text});
    const contents long_rows = scan(at(write_groups(folder.file("b.parquet"), repeated, 5000)), {.batch_bytes = 200'000});
    CHECK(long_rows.count() == 5000);
    for (const batch& each : long_rows.batches) CHECK(each->column_data(0)->buffers[2]->size() <= 200'000);
}

TEST_CASE("only the requested columns are returned, in the requested order", "[data][io]") {
    const temporary_directory folder;
    const arrow::FieldVector fields{arrow::field("a", arrow::struct_({arrow::field("x", arrow::int8()), arrow::field("y", arrow::int8())})),
                                    arrow::field("b", arrow::dictionary(arrow::int32(), arrow::utf8())), arrow::field("c", arrow::int32())};
    const std::string path = write_file(folder.file("a.parquet"), make_batch(fields, R"([[[1, 2], "p", 3], [null, "q", null]])"));
    const contents found = scan(at(path), {.columns = {{2, 1}}});
    CHECK(found.rows() == strings{"3|p", "null|q"});
    CHECK(found.schema->field(1)->type()->Equals(arrow::utf8()));
}

TEST_CASE("statistics prune row groups", "[data][io]") {
    const temporary_directory folder;
    const batch rows = make_batch({arrow::field("n", arrow::int32()), arrow::field("x", arrow::float64())},
                                  "[[1, 1], [null, NaN], [3, 3], [3, 4], [null, 5], [null, 6]]");
    const std::string path = write_groups(folder.file("a.parquet"), rows, 2);
    const auto groups = [&path](const cp::Expression& filter) {
        std::string kept;
        for (const split& part : scan(at(path), {.split_bytes = 1, .filter = &filter}).splits) kept += std::to_string(part.begin);
        return kept;
    };
    const cp::Expression n = cp::field_ref("n");
    const cp::Expression x = cp::field_ref("x");
    CHECK(groups(cp::greater(n, cp::literal(std::int64_t{2}))) == "1");
    CHECK(groups(cp::is_null(n)) == "02");
    CHECK(groups(cp::greater(x, cp::literal(4.5))) == "2");
    CHECK(groups(cp::not_equal(x, cp::literal(1.0))) == "012");
    CHECK(groups(cp::or_(cp::equal(n, cp::literal(1)), cp::greater(x, cp::literal(5.0)))) == "02");
    CHECK(groups(cp::and_(cp::equal(n, cp::literal(1)), cp::is_null(cp::field_ref("absent")))) == "0");
    // Another file may make the column a double, and then 3 / 2 > 1.
    CHECK(groups(cp::greater(cp::call("divide", {n, cp::literal(2)}), cp::literal(1))) == "012");
}

TEST_CASE("pruning never drops a row that passes a random filter", "[data][io]") {
    std::mt19937 random(7);
    const auto pick = [&random](const auto& choices) { return choices[random() % choices.size()]; };
    std::string text = "[";
    for (int row = 0; row < 60; ++row) {
        text.append(row == 0 ? "[" : ",[").append(pick(strings{"null", "-1", "0", "2", "2"})).append(",");
        text.append(pick(strings{"null", "NaN", "-0.0", "0.0", "2", "Inf"})).append("]");
    }
    const batch rows = make_batch({arrow::field("n", arrow::int32()), arrow::field("x", arrow::float64())}, text + "]");
    const temporary_directory folder;
    const source from = at(write_groups(folder.file("a.parquet"), rows, 2));
    const listing files = list_files(from);
    const std::function<cp::Expression(int)> condition = [&](int depth) {
        const cp::Expression column = cp::field_ref(pick(strings{"n", "x"}));
        switch (random() % (depth == 0 ? 4 : 6)) {
            case 0: return cp::call(pick(strings{"is_null", "is_valid", "is_nan"}), {column});
            case 1: {
                const auto set =
                    value_of(arrow::json::ArrayFromJSONString(arrow::float64(), pick(strings{"[0]", "[2, null]", "[NaN]", "[]"})));
                return cp::call("is_in", {column}, cp::SetLookupOptions(set));
            }
            case 4: return cp::not_(condition(depth - 1));
            case 5: return cp::call(pick(strings{"and_kleene", "or_kleene", "and", "or"}), {condition(depth - 1), condition(depth - 1)});
            default:
                return cp::call(pick(strings{"equal", "not_equal", "less", "less_equal", "greater", "greater_equal"}),
                                {column, pick(std::vector{cp::literal(0), cp::literal(2), cp::literal(0.5), cp::literal(std::nan("")),
                                                          cp::field_ref("n")})});
        }
    };
    std::size_t pruned = 0;
    for (int round = 0; round < 300; ++round) {
        const cp::Expression filter = condition(3);
        CAPTURE(filter.ToString());
        std::set<std::int64_t> kept;
        for (const split& part : inspect_files(from, files, 1, &filter).splits) kept.insert(part.begin);
        pruned += 30 - kept.size();
        const arrow::BooleanArray passes(
            value_of(cp::ExecuteScalarExpression(value_of(filter.Bind(*rows->schema())), cp::ExecBatch(*rows))).array());
        strings dropped;
        for (std::int64_t row = 0; row < passes.length(); ++row) {
            if (passes[row] == true && !kept.contains(row / 2)) dropped.push_back(rows->Slice(row / 2 * 2, 2)->ToString());
        }
        CAPTURE(dropped);
        REQUIRE(dropped.empty());
    }
    CHECK(pruned > 500);
}

TEST_CASE("a damaged Parquet page or file is reported, or skipped and listed", "[data][io]") {
    const temporary_directory folder;
    std::string bytes = read_file(write_file(folder.file("a.parquet"), sequence(3000), {.compression = "none"}, 8000));
    const std::int64_t victim = 1500;
    bytes.at(bytes.find(std::string_view(reinterpret_cast<const char*>(&victim), 8))) ^= 1;
    const std::string path = folder.write("a.parquet", bytes);
    CHECK_THROWS_WITH(scan(at(path), {.split_bytes = 1}), Contains(path + ", rows 1001 to 2000") && Contains("checksum"));
    CHECK(scan(at(path), {.columns = std::vector<int>{}}).count() == 3000);

    const std::string other = folder.write("b.parquet", "not Parquet at all");
    CHECK_THROWS_WITH(scan(at(other)), Contains(other + ": cannot read the file as Parquet"));
    const contents found = scan(skipping(at(folder.path())));
    CHECK(found.count() == 2000);
    CHECK(found.rows().back() == "2999");
    CHECK(found.skipped_positions() == strings{"", "rows 1001 to 2000"});
}

TEST_CASE("a file that changes after it is listed is an error, even when skipping", "[data][io]") {
    const temporary_directory folder;
    const source from = skipping(at(write_file(folder.file("a.parquet"), ids({1}))));
    const listing files = list_files(from);
    contents found = scan(from);
    write_file(from.paths[0], sequence(100));
    CHECK_THROWS_WITH(inspect_files(from, files, 100, nullptr), Contains("changed from"));
    CHECK_THROWS_WITH(open_split(from, files.format, found.splits[0], {found.schema, {0}, 100, &found.skipped}), Contains("changed from"));
    std::filesystem::remove(from.paths[0]);
    CHECK_THROWS_WITH(inspect_files(from, files, 100, nullptr), Contains("removed"));
}

TEST_CASE("Snappy pages of both versions are read, with and without dictionaries", "[data][io]") {
    const temporary_directory folder;
    std::string text = "[[null, null, null]";
    for (int i = 0; i < 3000; ++i)
        text += ",[" + (i % 9 == 0 ? "null" : std::to_string(i / 4)) + ",\"row " + std::to_string(i % 70) + "\",null]";
    const batch rows =
        make_batch({arrow::field("a", arrow::int64()), arrow::field("b", arrow::utf8()), arrow::field("c", arrow::int32())}, text + "]");
    for (const auto version : {parquet::ParquetDataPageVersion::V1, parquet::ParquetDataPageVersion::V2}) {
        for (const bool has_dictionary : {false, true}) {
            parquet::WriterProperties::Builder how;
            how.compression(parquet::Compression::SNAPPY)->data_page_version(version)->data_pagesize(512)->write_batch_size(200);
            if (!has_dictionary) how.disable_dictionary();
            const std::string path = folder.file("a.parquet");
            const auto file = value_of(arrow::io::FileOutputStream::Open(path));
            check(parquet::arrow::WriteTable(*value_of(arrow::Table::FromRecordBatches({rows})), arrow::default_memory_pool(), file, 2000,
                                             how.build()));
            check(file->Close());
            CHECK(scan(at(path)).whole()->Equals(*rows));
        }
    }
}

TEST_CASE("Arrow IPC files and streams are read", "[data][io]") {
    const temporary_directory folder;
    const batch rows = make_batch({arrow::field("a", arrow::int8()), arrow::field("b", arrow::dictionary(arrow::int8(), arrow::utf8()))},
                                  R"([[1, "x"], [2, null], [3, "y"]])");
    for (const bool is_stream : {false, true}) {
        const std::string path = folder.file(is_stream ? "a.arrows" : "a.feather");
        const auto file = value_of(arrow::io::FileOutputStream::Open(path));
        const auto writer =
            value_of(is_stream ? arrow::ipc::MakeStreamWriter(file, rows->schema()) : arrow::ipc::MakeFileWriter(file, rows->schema()));
        for (int row = 0; row < 3; ++row) check(writer->WriteRecordBatch(*rows->Slice(row, 1)));
        check(writer->Close());
        check(file->Close());
        const contents found = scan(at(path), {.split_bytes = 1, .columns = {{1, 0}}});
        CHECK(found.rows() == strings{"x|1", "null|2", "y|3"});
        CHECK(found.splits.size() == (is_stream ? 1U : 3U));
        CHECK(scan(at(path), {.columns = {{1}}}).rows() == strings{"x", "null", "y"});
        CHECK(scan(at(path), {.columns = std::vector<int>{}}).count() == 3);
    }
    const std::string stream = read_file(folder.file("a.arrows"));
    const contents cut = scan(skipping(at(folder.write("cut.arrows", stream.substr(0, stream.size() - 20)))));
    CHECK(cut.rows() == strings{"1|x", "2|null"});
    CHECK(cut.skipped_positions() == strings{"record batch 3 to the end"});
    CHECK_THROWS_WITH(rows_at(folder.write("bad.arrow", "some text")), Contains("bad.arrow: cannot read the file as Arrow IPC"));
}

}  // namespace io_parquet_test
