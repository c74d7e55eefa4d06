// Inference and conversion of CSV values.
#include <data/csv_checks.hpp>

#include <catch2/catch.hpp>

#include <string>

namespace csv_type_tests {

using namespace covey_test::csv;

settings typed(const data::detail::type_ptr& type) {
    return {.row_schema = data::detail::save_schema(arrow::schema({arrow::field("a", type)}))};
}

TEST_CASE("CSV types are inferred", "[data][csv]") {
    check_table("a\n1\n+2\n-9223372036854775808\n", "a: int64", {"1", "2", "-9223372036854775808"});
    check_table("a\n1\n2.5\n1E3\n-inf\nNaN\n", "a: double", {"1", "2.5", "1000", "-inf", "nan"});
    check_table("a\nTRUE\nfalse\n", "a: bool", {"true", "false"});
    check_table("a\n2024-02-29\n", "a: date32[day]", {"2024-02-29"});
    check_table("a\n2024-01-02\n2024-01-02 03:04\n", "a: timestamp[us]", {"2024-01-02 00:00:00.000000", "2024-01-02 03:04:00.000000"});
    check_table("a\n2024-01-02T03:00:00.123456789+01:00\n", "a: timestamp[ns, tz=UTC]", {"2024-01-02 02:00:00.123456789Z"});
    check_table("a\n1\nx\n2\ny\n3\n", "a: string", {"1", "x", "2", "y", "3"});
    check_table("\"a\",\"b\"\n\"1\",2\n", "a: string, b: int64", {"1|2"});
}

TEST_CASE("CSV values that a conversion would damage stay text", "[data][csv]") {
    for (const std::string value : {"007", "+4930123456", "9223372036854775808", "0x1F", "1e999", "01/02/2024"}) {
        check_table("a\n" + value + "\n12\n", "a: string", {value, "12"});
    }
    check_table("a\n9007199254740993\n5e-1\n", "a: string", {"9007199254740993", "5e-1"});
    check_table("a,b\n\"1,2\",x\n\"3,4\",y\n", "a: string, b: string", {"1,2|x", "3,4|y"});
}

TEST_CASE("CSV nulls", "[data][csv]") {
    check_table("a,b,c\nNA,NA,\nnull,1,\n\"\",\"\",\n,#N/A,\n", "a: string, b: int64, c: null", {"NA|~|~", "null|1|~", "|~|~", "~|~|~"});
    check_table("a,b\n1,\"x\"\n\"2\",", "a: int64, b: string", {"1|x", "2|~"});
}

TEST_CASE("ambiguous CSV numbers are not guessed", "[data][csv]") {
    check_table("a,b\n1.234,x\n", "a: double, b: string", {"1.234|x"});
    check_error("a;b\n1.234;x\n", 2, {"\"1.234\"", "ambiguous", "csv.decimal_point"});
    check_error("a\tb\n7\tx\n1,234\ty\n", 3, {"\"1,234\"", "ambiguous"});
    check_error("a,b\n\"1,234\",x\n", 2, {"csv.thousands_separator"});
    check_error("a;b\n1.234;2,5\n", 2, {"\"1.234\"", "csv.thousands_separator"});
    check_error("a;b\n2,5;x\n1.234,5;y\n", 3, {"csv.thousands_separator to '.'"});
    check_table("a;b\n1,234;0,125\n", "a: double, b: double", {"1.234|0.125"});
    check_table("a;b\n1.234;x\n", "a: double, b: string", {"1.234|x"}, {.csv = {.decimal_point = '.'}});
    check_table("a;b\n1.234;-1.234.567,5\n", "a: int64, b: double", {"1234|-1234567.5"}, {.csv = {.thousands_separator = '.'}});
    check_table("a;b\n1 234;1\u00A0234,5\n", "a: int64, b: double", {"1234|1234.5"}, {.csv = {.thousands_separator = ' '}});
    check_table("a;b\n1.23.4;x\n", "a: string, b: string", {"1.23.4|x"}, {.csv = {.thousands_separator = '.'}});
}

TEST_CASE("a CSV column's type holds every value", "[data][csv]") {
    const std::string text = "id,price\n1,2.5\n2,3\n3,about 4\n4,5\n";
    check_table(text, "id: int64, price: string", {"1|2.5", "2|3", "3|about 4", "4|5"});
    check_error(text, 4, {"\"about 4\"", "column \"price\"", "double", "column_types", "price=string"}, {.column_types = "PRICE=double"});
    check_table("a\n2024-01-01\n2024-01-02\n2024-02-30\n", "a: string", {"2024-01-01", "2024-01-02", "2024-02-30"});
    check_table("a;b\n1,5;x\n2,5;x\n3.5;x\n", "a: string, b: string", {"1,5|x", "2,5|x", "3.5|x"});
    check_table("a\n9007199254740993\n0.5\n", "a: decimal128(38, 1)", {"9007199254740993.0", "0.5"});
    check_table("a\n1000000000.428571428571\n2\n", "a: decimal128(38, 12)", {"1000000000.428571428571", "2.000000000000"});
    for (const std::string printed : {"0.30000000000000004", "0.10000000000000000555", "1.500000000000000000", "1.234567890123456789e-01"})
        CHECK(read_text("a\n" + printed + "\n").schema == "a: double");
    check_error("a\n2024-01-01 10:00Z\n2024-01-01 13:00\n", 3, {"with a UTC offset"}, {.column_types = "a=timestamp[us,tz=UTC]"});
}

TEST_CASE("the CSV reader changes no value to fit a type that was inferred", "[data][csv]") {
    const settings small{.csv = {.sample_bytes = 4}};
    for (const std::string value : {"2.5", "x", "007", "9223372036854775808"}) {
        check_error("a\n1\n2\n3\n" + value + "\n", 5, {'"' + value + '"', "column \"a\"", "int64", "column_types"}, small);
    }
    check_error("a\n1.5\n2\n9007199254740993\n", 4, {"too many digits"}, small);
    check_table("a\n1\n2\n3\n2.5\n", "a: double", {"1", "2", "3", "2.5"}, {.csv = small.csv, .column_types = "a=double"});
}

TEST_CASE("declared CSV types win", "[data][csv]") {
    check_table("a\n007\n12.0\n", "a: int8", {"7", "12"}, typed(arrow::int8()));
    check_error("a\n128\n", 2, {"int8"}, typed(arrow::int8()));
    check_error("a\n-1\n", 2, {"uint64"}, typed(arrow::uint64()));
    check_error("a\n0xFF\n", 2, {"int32"}, typed(arrow::int32()));
    check_error("a\n1e60\n", 2, {"float"}, typed(arrow::float32()));
    check_table("a\n18446744073709551615\n", "a: uint64", {"18446744073709551615"}, typed(arrow::uint64()));
    check_table("a\n1\n0\n", "a: bool", {"true", "false"}, typed(arrow::boolean()));
    check_table("a\n10:30\n", "a: time32[s]", {"10:30:00"}, typed(arrow::time32(arrow::TimeUnit::SECOND)));
    check_table("a;b\n-1,5;x\n", "a: decimal128(5, 2), b: string", {"-1.50|x"}, typed(arrow::decimal128(5, 2)));
    for (const std::string value : {"1.005", "1000", "1e-90"})
        check_error("a\n" + value + "\n", 2, {value}, typed(arrow::decimal128(5, 2)));
    check_error("a\n01/02/2024\n", 2, {"YYYY-MM-DD"}, typed(arrow::date32()));
}

TEST_CASE("a CSV reader converts only the requested columns, from their text", "[data][csv]") {
    const covey_test::temporary_directory folder;
    const std::string text = "A,b,c\n1.50,x,2\n";
    const data::detail::input_file file{.path = folder.write("a.csv", text), .size = static_cast<std::int64_t>(text.size())};
    const data::detail::file_layout layout = data::detail::inspect_csv({}, file, 1 << 20);
    const data::detail::file_request request{
        .columns =
            arrow::schema({arrow::field("c", arrow::float64()), arrow::field("z", arrow::int64()), arrow::field("a", arrow::utf8())})};
    const data::batch rows = data::detail::open_csv({}, layout.splits.at(0), request)->next();
    CHECK(data::detail::describe(*rows->schema()) == "A: string, c: double");
    CHECK(row_text(*rows, 0) == "1.50|2");
}

}  // namespace csv_type_tests
