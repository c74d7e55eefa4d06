// Writing CSV.
#include <data/csv_checks.hpp>

#include <arrow/buffer.h>
#include <arrow/io/memory.h>
#include <arrow/json/from_string.h>

#include <catch2/catch.hpp>

#include <string>

namespace csv_write_tests {

using namespace covey_test::csv;
using data::detail::value_of;

data::batch make_batch(const arrow::FieldVector& fields, std::string_view json) {
    return value_of(arrow::RecordBatch::FromStructArray(value_of(arrow::json::ArrayFromJSONString(arrow::struct_(fields), json))));
}

/// Writes the first row and the others as separate batches.
std::string written(const data::batch& rows, const data::csv_write_options& options = {}) {
    const auto stream = value_of(arrow::io::BufferOutputStream::Create());
    const auto writer = data::detail::open_csv_writer(options, stream, rows->schema());
    if (rows->num_rows() > 0) {
        writer->write(rows->Slice(0, 1));
        writer->write(rows->Slice(1));
    }
    writer->finish();
    return value_of(stream->Finish())->ToString();
}

TEST_CASE("CSV output has a header and quotes text", "[data][csv]") {
    const arrow::FieldVector fields{arrow::field("n", arrow::int64()), arrow::field("a \"b\"", arrow::utf8())};
    CHECK(written(make_batch(fields, "[]")) == "\"n\",\"a \"\"b\"\"\"\n");
    CHECK(written(make_batch(fields, R"([[1, "=x"], [null, ""], [3, null]])"), {.delimiter = ';'}) ==
          "\"n\";\"a \"\"b\"\"\"\n1;\"=x\"\n;\"\"\n3;\n");
}

TEST_CASE("CSV output reads back", "[data][csv]") {
    const auto check_round_trip = [](const data::batch& rows) {
        strings expected;
        for (std::int64_t row = 0; row < rows->num_rows(); ++row) expected.push_back(row_text(*rows, row));
        for (const char delimiter : {',', ';', '\t'}) {
            check_table(written(rows, {.delimiter = delimiter}), data::detail::describe(*rows->schema()), expected);
        }
    };
    check_round_trip(
        make_batch({arrow::field("n", arrow::int64()), arrow::field("x", arrow::float64()), arrow::field("text", arrow::utf8()),
                    arrow::field("digits", arrow::utf8()), arrow::field("ok", arrow::boolean()), arrow::field("day", arrow::date32()),
                    arrow::field("at", arrow::timestamp(arrow::TimeUnit::MICRO, "UTC")), arrow::field("none", arrow::null())},
                   R"([[-1, 0.1, " a,\"b\"\r\n;c ", "12", true, 19000, 1700000000000001, null],
                                    [null, null, null, null, null, null, null, null],
                                    [2, 1e300, "", "34", false, 0, 0, null], [3, 2, "NA", null, null, null, null, null]])"));
    check_round_trip(make_batch({arrow::field("text", arrow::utf8())}, R"([[null], [""], ["a;b"], [null]])"));
}

TEST_CASE("CSV output can be made safe for spreadsheets", "[data][csv]") {
    const data::batch rows =
        make_batch({arrow::field("=n", arrow::int64()), arrow::field("a", arrow::utf8()), arrow::field("b", arrow::large_utf8())},
                   R"([[-1, "=1+1", "+x"], [2, "-2", "@y"], [3, "\tz", "\rw"], [4, "a=b", null]])");
    CHECK(written(rows, {.spreadsheet_safe = true}) ==
          "\xEF\xBB\xBF\"'=n\",\"a\",\"b\"\n-1,\"'=1+1\",\"'+x\"\n2,\"'-2\",\"'@y\"\n3,\"'\tz\",\"'\rw\"\n4,\"a=b\",\n");
}

TEST_CASE("CSV output refuses what it cannot represent", "[data][csv]") {
    for (const auto& type : {arrow::binary(), arrow::fixed_size_binary(2), arrow::list(arrow::int64()), arrow::month_interval()}) {
        CHECK_THROWS_WITH(written(make_batch({arrow::field("blob", type)}, "[]")),
                          Catch::Contains("column \"blob\"") && Catch::Contains("Parquet"));
    }
    CHECK_THROWS_WITH(written(make_batch({arrow::field("a", arrow::int64())}, "[]"), {.delimiter = '.'}), Catch::Contains("csv.delimiter"));
}

}  // namespace csv_write_tests
