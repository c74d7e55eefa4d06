// CSV as people save it: encodings, delimiters, headers and malformed records.
#include <data/csv_checks.hpp>

#include <arrow/io/compressed.h>
#include <arrow/io/file.h>
#include <arrow/util/compression.h>

#include <catch2/catch.hpp>

#include <string>

namespace csv_dialect_tests {

using namespace covey_test::csv;
using namespace std::string_literals;
using data::detail::check;
using data::detail::value_of;

void check_clean(std::string_view text, const settings& how = {}) {
    check_table(text, "id: int64, name: string, price: double", {"1|Lee, Ann|2.5", "2|Zoë|-10.25"}, how);
}

TEST_CASE("CSV dialects give the clean file's result", "[data][csv]") {
    check_clean("id,name,price\n1,\"Lee, Ann\",2.5\n2,Zoë,-10.25\n");
    check_clean("\xEF\xBB\xBFid,name,price\r\n1,\"Lee, Ann\",2.5\r\n2,Zoë,-10.25");
    check_clean("id,name,price\r1,\"Lee, Ann\",2.5\r2,Zoë,-10.25\r");
    check_clean("id;name;price\n1;Lee, Ann;2,5\r\n2;Zoë;-10,25\n");
    check_clean("id\tname\tprice\n1\tLee, Ann\t2.5\n2\tZoë\t-10.25\n");
    check_clean("id|name|price\n1|Lee, Ann|2.5\n2|Zoë|-10.25\n");
    check_clean("sep=:\r\nid:name:price\r\n1:Lee, Ann:2.5\r\n2:Zoë:-10.25\r\n");
    check_clean("\"id\",\"name\",\"price\"\n\"1\",\"Lee, Ann\",\"2.5\"\n\"2\",\"Zoë\",\"-10.25\"\n");
    check_clean("id , name , price \n 1 , \"Lee, Ann\" , 2.5\n2, Zoë , -10.25 \n");
    check_clean("id name price\n1 \"Lee, Ann\" 2.5\n2 Zoë -10.25\n", {.csv = {.delimiter = ' '}});
    check_clean("id,name,price\n1,\"Lee, Ann\",\"2,5\"\n2,Zoë,\"-10,25\"\n", {.csv = {.decimal_point = ','}});
    check_table("a,b\n x ,\" y \"\n", "a: string, b: string", {" x | y "});
    check_table("a,b\n x ,\" y \"\n", "a: string, b: string", {"x| y "}, {.csv = {.trim_spaces = true}});
    check_table("a,b\n x , \"y\"\n , \n", "a: string, b: string", {" x |y", " | "});
    check_table("a\n \nx\n \n", "a: string", {" ", "x", " "});
    check_table("a, b\n x , \"y\"\n", "a: string,  b: string", {" x | \"y\""}, {.csv = {.keep_spaces = true}});
    check_table("x,\"a;b\"\n", "x: null, a;b: null", {});
}

TEST_CASE("inner empty rows of CSV are nulls, and last ones and trailing delimiters are left out", "[data][csv]") {
    check_clean("\n,,\nid,name,price\n\n1,\"Lee, Ann\",2.5\n  \n,,,,\n2,Zoë,-10.25\n\n,,\n  \n,,");
    check_table("a,b\n,\n1,2\n,\n3,\n,\n", "a: int64, b: int64", {"~|~", "1|2", "~|~", "3|~"});
    check_table("a,b\r\n,\r\n,\r\n", "a: null, b: null", {});
    check_clean("id,name,price,,\n1,\"Lee, Ann\",2.5,,\n2,Zoë,-10.25,,\n");
    check_clean("id,name,price\n1,\"Lee, Ann\",2.5,\n2,Zoë,-10.25,");
    check_clean("id,name,price,\n1,\"Lee, Ann\",2.5\n2,Zoë,-10.25\n");
    check_clean(",id,name,price\n,1,\"Lee, Ann\",2.5\n,2,Zoë,-10.25\n");
    check_table("a,b\n1,2\n,\n\n", "a: int64, b: int64", {"1|2", "~|~"}, {.csv = {.empty_rows = data::csv_empty_rows::keep}});
    check_table("a\n1\n\n2\n\n", "a: int64", {"1", "~", "2"});
    check_table("\"a\"\n1\n\n2\n", "a: int64", {"1", "~", "2"});
    check_table("\"a\"\n1\n\n2\n", "a: int64", {"1", "2"}, {.csv = {.empty_rows = data::csv_empty_rows::skip}});
    // An unquoted comma has shifted the values into the last, empty field.
    check_error("id,name,note\n1,Ann,x\n2,Lee, Bo,\n3,Cy,y\n", 3, {"expected 3 fields but found 4"});
    check_error("a,b,\n1,2,\n3,4,5\n", 3, {"\"5\"", "no column name"}, {.csv = {.sample_bytes = 5}});
}

TEST_CASE("CSV titles above the header are left out", "[data][csv]") {
    const std::string rows = "id,name,price\n1,\"Lee, Ann\",2.5\n2,Zoë,-10.25\n";
    for (const char* title : {"Sales\n", "Sales,,\n,,\n", "Sales; draft\n\n", "Sales, 2024\n\n", "# a, b\n# c\n", "\"Sales,\nnorth\"\n",
                              "Report\nExported,2024-01-02,\nBy,Ann,\n,,\n"}) {
        check_clean(title + rows);
    }
    check_clean("\"a,b,c\nd,e,f\n" + rows, {.csv = {.skip_lines = 2}});
    check_clean("Sales, 2024\nid;name;price\n1;Lee, Ann;2,5\n2;Zoë;-10,25\n");
    CHECK(read_text("Sales\n\n" + rows).positions == strings{"line 4", "line 5"});
    check_table("People\n\nname,city\nAnn,Rome\n", "name: string, city: string", {"Ann|Rome"});

    check_error("name\nLee, Ann\nDoe, Bo\n", 1, {"line 2", "csv.skip_lines", "csv.delimiter"});
    check_table("name\nLee, Ann\nDoe, Bo\n", "name: string", {"Lee, Ann", "Doe, Bo"}, {.csv = {.delimiter = ';'}});
    check_table("note\na;b\nc;d\ne\nf\n", "note: string", {"a;b", "c;d", "e", "f"});
    check_table("note\na;b\nc\n\nd\ne;f\n", "note: string", {"a;b", "c", "~", "d", "e;f"});
    const std::string unnamed = "name,comment,\nAnn,fine,\n\nBob,good,late\nCy,3,\n";
    check_error(unnamed, 1, {"line 4", "csv.skip_lines"});
    check_error("Report\n" + unnamed, 2, {"line 5", "csv.skip_lines"});
    check_table(unnamed, "name: string, comment: string, column_3: string", {"Ann|fine|~", "Bob|good|late", "Cy|3|~"},
                {.csv = {.skip_lines = 0}});
    check_error("price\n1,5\n2,5\n", 1, {"csv.delimiter"});
    check_table("price\n1,5\n2,5\n", "price: double", {"1.5", "2.5"}, {.csv = {.decimal_point = ','}});
    check_error("a,b\nx,y,z\nu,v,w\n", 2, {"expected 2 fields but found 3", "csv.skip_lines"});
}

TEST_CASE("one column of CSV whose values have another delimiter is not split", "[data][csv]") {
    const std::string bar = GENERATE("|", ";", "\t");
    const auto check_column = [](const strings& values, const settings& how = {}) {
        std::string text = "tags\n";
        for (const std::string& each : values) text += each + "\n";
        check_table(text, "tags: string", values, how);
    };
    check_column({"Action" + bar + "Drama", "Comedy" + bar + "Drama", "War"});
    check_column({"a" + bar + "b", "c" + bar + "d" + bar + "e", "f" + bar + "2", "g" + bar + "h"});
    const strings pairs{"red" + bar + "blue", "sale" + bar + "2024", "new" + bar + "old"};
    check_error("tags\n" + pairs[0] + "\n" + pairs[1] + "\n" + pairs[2] + "\n", 1, {"csv.skip_lines", "csv.delimiter"});
    check_column(pairs, {.csv = {.skip_lines = 0}});
    check_table("Sales\nid" + bar + "n\na" + bar + "1\nb" + bar + "NA\n", "id: string, n: int64", {"a|1", "b|~"});
    check_error("Sales\nid" + bar + "n\na" + bar + "1\nb\n", 4, {"expected 2 fields"});
}

TEST_CASE("CSV headers", "[data][csv]") {
    check_table("a,a,,a_2,a\n1,2,3,4,5\n", "a: int64, a_3: int64, column_3: int64, a_2: int64, a_4: int64", {"1|2|3|4|5"});
    check_table(",value\n0,x\n", "column_1: int64, value: string", {"0|x"});
    check_table("land,2019,2020\nx,1,2\n", "land: string, 2019: int64, 2020: int64", {"x|1|2"});
    check_error("Ann,31\nBo,45\n", 1, {"\"31\"", "csv.header"});
    check_table("Ann,31\nBo,45\n", "Ann: string, 31: int64", {"Bo|45"}, {.csv = {.header = data::csv_header::present}});
    const data::csv_read_options absent{.header = data::csv_header::absent};
    check_table("Ann,31\nBo,45\n", "column_1: string, column_2: int64", {"Ann|31", "Bo|45"}, {.csv = absent});

    const std::string person =
        data::detail::save_schema(arrow::schema({arrow::field("name", arrow::utf8(), false), arrow::field("age", arrow::int32(), false)}));
    check_table("Ann,31\n,45\n", "name: string, age: int32", {"Ann|31", "|45"}, {.csv = absent, .row_schema = person});
    check_table("AGE,Name\n31,7\n", "AGE: int32, Name: string", {"31|7"}, {.row_schema = person});
    check_error("name,age,age\nAnn,1,2\n", 1, {"several columns named \"age\""}, {.row_schema = person});

    check_table("a,b", "a: null, b: null", {});
    for (const char* empty : {"", "\xEF\xBB\xBF", "\r\n\n", ";;\n;;\n", "sep=;\n"}) check_table(empty, "", {});
}

TEST_CASE("CSV encodings", "[data][csv]") {
    const std::u16string text = u"id\tname\tprice\r\n1\tLee, Ann\t2,5\r\n2\tZoë\t-10,25\r\n";
    for (const bool big_endian : {false, true}) {
        check_clean(utf16_bytes(u"\uFEFF" + text, big_endian));
        check_clean(utf16_bytes(text, big_endian));
    }
    check_table(utf16_bytes(u"\uFEFFa\n😀€\n", false), "a: string", {"😀€"});
    check_error(utf16_bytes(u"\uFEFFa\nb\nc"s + char16_t{0xD800} + u"\n", false), 3, {"UTF-16"});
    check_error(utf16_bytes(u"\uFEFFa\nb\nc", false) + "d", 3, {"UTF-16"});

    const std::string western = "a,b\n\"x\ny\",1\nZo\xEB \x80,2\n";
    check_error(western, 4, {"UTF-8", "csv.encoding"});
    check_error(western, 4, {"UTF-8"}, {.no_columns = true});
    check_table(western, "a: string, b: int64", {"x\ny|1", "Zoë €|2"}, {.csv = {.encoding = data::csv_encoding::windows_1252}});
    check_error("a\nx\n\x81\ny\n", 3, {"csv.encoding"}, {.csv = {.encoding = data::csv_encoding::windows_1252}});
    check_error("Zo\xEB,b\n1,2\n", 1, {"csv.encoding"});
    check_error("a,b\nsome text\0 and more,2\n"s, 2, {"NUL"});
    check_error("\xFF\xFE\0\0a\0\0\0"s, 1, {"UTF-32"});
    check_error("PK\3\4rest", 1, {"workbook"});
}

TEST_CASE("malformed CSV records are reported with their lines", "[data][csv]") {
    check_error("a,b\n\"x\r\ny\rz\",1\n\nw\n", 6, {"expected 2 fields but found 1"});
    check_error("a,b\n1,2\n3,4,5\n", 3, {"found 3"}, {.no_columns = true});
    check_error("a,b\n1,x\n2,\"y\n3,z\n", 3, {"never closed"});
    check_error("a;\"b\n1;2\n", 1, {"never closed"});
    check_error("a,b\n1,\"x\n2,y\n3,\"z\"\n", 2, {"closing quote", "ends on line 4"});
    check_error("a,b\n1, \"x\" \"y\"\n", 2, {"closing quote"});
    check_table("a,b\n1,5\" disk\n", "a: int64, b: string", {"1|5\" disk"});
    check_table("a\tb\n1\t\"Hi\" he said\n2\t\"x\n", "a: int64, b: string", {"1|\"Hi\" he said", "2|\"x"}, {.csv = {.quoting = false}});
    check_error("a,b\n1,x\n2,\"" + std::string(40, 'y') + "\"\n3,z\n", 3, {"longer than 20 bytes", "csv.record_bytes_max"},
                {.csv = {.record_bytes_max = 20}});
}

TEST_CASE("a tab-separated file is read as its quotes prove, or refused", "[data][csv]") {
    const std::string columns = "id: int64, text: string";
    for (const char* text : {"id\ttext\n1\t\"open\n2\ta 12\"\n3\tx\n", "id\ttext\n1\t\"Yes\"\n"}) check_error(text, 2, {"csv.quoting"});
    check_table("id\ttext\n1\t\"Yes\"\n", columns, {"1|Yes"}, {.csv = {.quoting = true}});
    check_table("id\ttext\n1\t\"Yes\"\n", columns, {"1|\"Yes\""}, {.csv = {.quoting = false}});
    check_table("\"id\"\t\"text\"\n1\t\"Yes\"\n", columns, {"1|Yes"});
    check_table("id\ttext\n1\t\"Yes\"\n2\t\"a\"\"b\"\n3\t\\N\n", columns, {"1|Yes", "2|a\"b", "3|\\N"});
    check_table("id\ttext\n1\t\"a\tb\"\n2\t\"c\nd\"\n", columns, {"1|a\tb", "2|c\nd"});
    check_table("id\ttext\n1\t\"Hi\" he said\n2\t\"Yes\"\n3\t\\N\n", columns, {"1|\"Hi\" he said", "2|\"Yes\"", "3|~"});
    check_table("id\ttext\n1\t\"open\n2\tx\n", columns, {"1|\"open", "2|x"});
}

TEST_CASE("skipped CSV records are listed", "[data][csv]") {
    const std::string text = "a,b\n1,\"x\ny\"\n2\n3,\xFF\noops,z\n5,v\n6,w\n7,\"open\n8,u\n";
    const table found = read_text(text, {.column_types = "a=int64", .skip = true});
    CHECK(found.rows == strings{"1|x\ny", "5|v", "6|w", "8|u"});
    CHECK(found.positions == strings{"line 2", "line 7", "line 8", "line 10"});
    REQUIRE(found.skipped.size() == 4);
    CHECK_THAT(found.skipped[0].text(), Catch::Contains("input.csv, line 4: expected 2 fields"));
    CHECK_THAT(found.skipped[1].text(), Catch::Contains("line 5: the text"));
    CHECK_THAT(found.skipped[2].text(), Catch::Contains("line 6: the value \"oops\" in column \"a\""));
    CHECK_THAT(found.skipped[3].text(), Catch::Contains("line 9: a quote is never closed"));
    CHECK(read_text(text, {.skip = true, .no_columns = true}).rows.size() == 5);
}

TEST_CASE("large CSV files are split or streamed", "[data][csv]") {
    constexpr std::size_t count = 1500;
    std::string text = "Title\nid,text\n";
    for (std::size_t i = 0; i < count; ++i) text += std::to_string(i) + ",\"a\r\n" + std::string(1000, 'b') + "\"\r\n";
    const covey_test::temporary_directory folder;
    const settings how{.csv = {.sample_bytes = 10'000}, .split_bytes = 200'000, .batch_bytes = 400'000};
    const table plain = read_path(folder.write("plain.csv", text), how);
    CHECK(plain.splits == 8);
    REQUIRE(plain.rows.size() == count);
    CHECK(plain.rows.back() == "1499|a\r\n" + std::string(1000, 'b'));
    CHECK(plain.positions.back() == "line 3001");

    const auto codec = value_of(arrow::util::Codec::Create(arrow::Compression::GZIP));
    const auto stream = value_of(
        arrow::io::CompressedOutputStream::Make(codec.get(), value_of(arrow::io::FileOutputStream::Open(folder.file("a.csv.gz")))));
    check(stream->Write(std::string_view(text)));
    check(stream->Close());
    const table compressed = read_path(folder.file("a.csv.gz"), how);
    CHECK(compressed.splits == 1);
    CHECK(compressed.batches >= 15);
    CHECK((compressed.rows == plain.rows && compressed.positions == plain.positions));
}

TEST_CASE("a UTF-16 character may span two reads of a CSV file", "[data][csv]") {
    // The surrogate pair begins two bytes before 1 MiB.
    const std::size_t filler = (1 << 19) - 4;
    const covey_test::temporary_directory folder;
    const table found = read_path(folder.write("wide.csv", utf16_bytes(u"\uFEFFa\n" + std::u16string(filler, u'x') + u"😀\n", false)));
    CHECK((found.rows == strings{std::string(filler, 'x') + "😀"}));
}

TEST_CASE("invalid CSV options are refused", "[data][csv]") {
    CHECK_THROWS_WITH(read_text("a\n", {.csv = {.delimiter = '"'}}), Catch::Contains("csv.delimiter"));
    CHECK_THROWS_WITH(read_text("a\n", {.csv = {.decimal_point = 'x'}}), Catch::Contains("csv.decimal_point"));
    CHECK_THROWS_WITH(read_text("a\n", {.csv = {.decimal_point = '.', .thousands_separator = '.'}}), Catch::Contains("differ"));
    CHECK_THROWS_WITH(read_text("a\n", {.csv = {.record_bytes_max = 0}}), Catch::Contains("csv.record_bytes_max"));
}

}  // namespace csv_dialect_tests
