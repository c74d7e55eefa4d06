// JSON Lines, text and binary files.
#include <data/io_support.hpp>

#include <random>

namespace io_lines_test {
using namespace covey_test;
using namespace covey_test::io;

TEST_CASE("random splits and batches return each line once", "[data][io]") {
    const temporary_directory folder;
    std::mt19937 random(11);
    for (int round = 0; round < 200; ++round) {
        const std::string terminator = random() % 2 == 0 ? "\n" : "\r\n";
        std::string text = random() % 2 == 0 ? "" : "\xEF\xBB\xBF";
        const std::size_t scale = round % 10 == 0 ? 9000 : 1;  // lines longer than one read
        strings lines(random() % 12 + 1);
        for (std::string& line : lines) {
            line.assign(random() % 9 * scale, static_cast<char>('a' + random() % 26));
            text.append(line).append(terminator);
        }
        if (!lines.back().empty() && random() % 2 == 0) text.resize(text.size() - terminator.size());
        const read_settings settings{.split_bytes = static_cast<std::int64_t>((random() % 30 + 1) * scale),
                                     .batch_bytes = static_cast<std::int64_t>((random() % 30 + 1) * scale)};
        CAPTURE(round, settings.split_bytes, settings.batch_bytes);
        REQUIRE(scan(at(folder.write("a.txt", text)), settings).rows() == lines);
    }
}

TEST_CASE("text is read as other systems save it", "[data][io]") {
    using namespace std::string_literals;
    const temporary_directory folder;
    const strings expected{"a", "\xF0\x9F\x98\x80"};
    CHECK(rows_at(folder.write("mac.txt", "a\r\xF0\x9F\x98\x80\r")) == expected);
    CHECK(rows_at(folder.write("little.txt", "\xFF\xFE\x61\0\r\0\n\0\x3D\xD8\0\xDE"s)) == expected);
    CHECK(rows_at(folder.write("big.txt", "\xFE\xFF\0\x61\0\n\xD8\x3D\xDE\0"s)) == expected);
    const contents unpaired = scan(skipping(at(folder.write("unpaired.txt", "\xFF\xFE\x3D\xD8\n\0\x61\0"s))));
    CHECK((unpaired.rows() == strings{"a"} && unpaired.skipped_positions() == strings{"line 1"}));
    CHECK(rows_at(folder.write("empty.txt", "")).empty());
    CHECK_THROWS_WITH(rows_at(folder.write("unmarked.txt", "a\0b\0"s)), Contains("UTF-16"));

    const std::string latin = folder.write("latin.txt", "one\ntwo\ncaf\xE9\nfour\n");
    CHECK_THROWS_WITH(scan(at(latin), {.split_bytes = 6}), Contains(latin + ", line 3") && Contains("UTF-8"));
    const contents found = scan(skipping(at(latin)));
    CHECK(found.rows() == strings{"one", "two", "four"});
    CHECK(found.skipped_positions() == strings{"line 3"});
    CHECK(scan(at(folder.write("many.txt", std::string(70'000, '\n')))).batches.front()->num_rows() == 65536);
}

TEST_CASE("a binary file is one row", "[data][io]") {
    const temporary_directory folder;
    const std::string first = folder.write("a.gz", "not decompressed");
    const std::string second = folder.write("b", "");
    const source from{.format = file_format::binary, .paths = {folder.path()}};
    CHECK(scan(from).rows() == strings{first + "|not decompressed", second + "|"});
    CHECK(scan(from, {.columns = {{0}}}).rows() == strings{first, second});
}

TEST_CASE("a document is one row of UTF-8, or bad input", "[data][io]") {
    using namespace std::string_literals;
    const temporary_directory folder;
    const std::string long_text = std::string(3 << 20, 'a') + "\xC3\xA9";
    const std::vector<std::pair<std::string, std::string>> good{{"", ""},
                                                                {"one\r\n\r\ntwo", "one\r\n\r\ntwo"},
                                                                {"\xEF\xBB\xBF", ""},
                                                                {"\xEF\xBB\xBFx", "x"},
                                                                {"\xFF\xFE\xE9\0\n\0"s, "\xC3\xA9\n"},
                                                                {"\xFE\xFF\xD8\x3D\xDE\0"s, "\xF0\x9F\x98\x80"},
                                                                {long_text, long_text}};
    strings rows;
    for (const auto& [bytes, text] : good) rows.push_back(folder.write("good" + std::to_string(rows.size()), bytes) + "|" + text);
    std::size_t bad_count = 0;
    for (const std::string& bytes : {"caf\xE9"s, "a\0b\0"s, "\xFF\xFEx"s, "\xFF\xFE\0\0x\0\0\0"s, long_text + "\xC3"}) {
        const std::string path = folder.write("bad" + std::to_string(bad_count++), bytes);
        CHECK_THROWS_WITH(scan({.format = file_format::documents, .paths = {path}}), Contains(path) && Contains("save it as UTF-8"));
    }
    const source all = skipping({.format = file_format::documents, .paths = {folder.path()}});
    const contents found = scan(all);
    CHECK((found.rows() == rows));
    CHECK(found.skipped_positions().size() == bad_count);
    CHECK(scan(all, {.columns = {{0}}}).rows().size() == good.size());
}

TEST_CASE("JSON types are inferred without changing values", "[data][io]") {
    const temporary_directory folder;
    const std::string path = folder.write("a.jsonl",
                                          "\xEF\xBB\xBF{\"n\":1,\"day\":\"2024-01-02\",\"big\":18446744073709551615,\"x\":1}\r\n\r\n  \n"
                                          "\xEF\xBB\xBF{\"x\":0.5,\"n\":null,\"ok\":true}");
    for (const std::int64_t split_bytes : {1, 7, 1000}) {
        const contents found = scan(at(path), {.split_bytes = split_bytes});
        CHECK(describe(*found.schema) == "n: int64, day: string, big: uint64, x: double, ok: bool");
        CHECK(found.rows() == strings{"1|2024-01-02|18446744073709551615|1|null", "null|null|null|0.5|true"});
    }
    CHECK(scan(at(path), {.columns = std::vector<int>{}}).count() == 2);
    CHECK(scan({.paths = {path}, .column_types = "day=date, n=string"}, {.columns = {{0, 1}}}).rows() ==
          strings{"1|2024-01-02", "null|null"});
    CHECK(scan(at(folder.write("b.jsonl", "{}\n{}\n"))).count() == 2);
    CHECK(scan(at(folder.write("c.jsonl", "{\"a\":[null,null],\"b\":{},\"c\":[]}\n{\"a\":[null]}\n"))).count() == 2);
}

TEST_CASE("a bad JSON line is named, or skipped and listed", "[data][io]") {
    const temporary_directory folder;
    const strings bad{R"({"a":})",
                      R"({"a":1)",
                      "null",
                      R"([{"a":1}])",
                      R"({"a":1} null {"a":2})",
                      "{\"a\":\"\xFF\"}",
                      R"({"a":1,"a":2})",
                      R"({"a":)" + std::string(500, '[') + std::string(500, ']') + "}"};
    for (const std::string& line : bad) {
        CAPTURE(line);
        const std::string path = folder.write("a.jsonl", "{\"a\":1}\n\n{\"a\":2}\n" + line + "\n{\"a\":3}\n");
        CHECK_THROWS_WITH(scan(at(path), {.split_bytes = 9}), Contains(path + ", line 4: "));
        const contents found = scan(skipping(at(path)));
        CHECK(found.rows() == strings{"1", "2", "3"});
        CHECK(found.skipped_positions() == strings{"line 4"});
    }
    CHECK_THROWS_WITH(rows_at(folder.write("b.json", "[\n{\"a\":1}\n]\n")), Contains("line 1") && Contains("JSON array"));
    CHECK_THROWS_WITH(rows_at(folder.write("c.json", "{\n\"a\":1\n}\n")), Contains("several lines"));
}

TEST_CASE("a JSON field or type that appears after the sample is never dropped", "[data][io]") {
    const temporary_directory folder;
    std::string head;
    for (int i = 0; i < 1100; ++i) head.append(R"({"n":1,"pad":")").append(1000, 'x').append("\"}\n");
    const std::string field = folder.write("field.jsonl", head + R"({"n":2,"late":"here"})");
    CHECK_THROWS_WITH(scan(at(field), {.columns = {{0}}}), Contains("line 1101") && Contains("\"late\"") && Contains("column_types"));
    CHECK(scan({.paths = {field}, .column_types = "late=string"}).rows().back() == "2|null|here");
    CHECK(scan(with_row_type(field, {arrow::field("N", arrow::int8(), false)})).rows().back() == "2");

    const std::string type = folder.write("type.jsonl", head + R"({"n":2.5})");
    CHECK_THROWS_WITH(scan(at(type)), Contains("line 1101") && Contains("column \"n\"") && Contains("column_types"));
    CHECK(scan({.paths = {type}, .column_types = "n=double"}).rows().back() == "2.5|null");
}

TEST_CASE("JSON values are converted to the row type only if they fit", "[data][io]") {
    const temporary_directory folder;
    const std::string path = folder.write("a.jsonl", "{\"n\":3.0}\n{\"n\":3.5}\n{}\n{\"n\":300}\n{\"n\":4}\n");
    const contents found = scan(skipping(with_row_type(path, {arrow::field("n", arrow::int8(), false)})));
    CHECK(found.rows() == strings{"3", "4"});
    CHECK(found.skipped_positions() == strings{"line 2", "line 3", "line 4"});
}

TEST_CASE("JSON Lines survive a round trip, with any compression", "[data][io]") {
    const temporary_directory folder;
    const arrow::FieldVector fields{arrow::field("i", arrow::int64()),
                                    arrow::field("x", arrow::float64()),
                                    arrow::field("s\"", arrow::utf8()),
                                    arrow::field("v", arrow::list(arrow::float32())),
                                    arrow::field("o", arrow::struct_({arrow::field("b", arrow::boolean())})),
                                    arrow::field("t", arrow::timestamp(arrow::TimeUnit::MICRO, "UTC")),
                                    arrow::field("d", arrow::date32()),
                                    arrow::field("m", arrow::decimal128(5, 2))};
    const batch rows =
        make_batch(fields, R"([[-9223372036854775808, 1.0, "a\"\\\n\u0001é", [0.1, null], [true], 1700000000000001, 19000, "1.50"],
                                              [null, NaN, "", [], [null], null, null, null],
                                              [0, -Inf, null, null, null, 0, 0, "-0.01"],
                                              [1, 1e300, "2024-01-01", [Inf], [false], 0, 0, "0.00"]])");
    for (const char* name : {"a.jsonl", "a.jsonl.gz", "a.jsonl.zst", "a.jsonl.bz2"}) {
        CAPTURE(name);
        const contents found = scan(with_row_type(write_file(folder.file(name), rows), fields), {.split_bytes = 100});
        CHECK(found.whole()->Equals(*rows, arrow::EqualOptions().nans_equal(true)));
        CHECK((found.splits.size() == 1) == (std::string(name) != "a.jsonl"));
    }
    CHECK(read_file(write_file(folder.file("b.jsonl"), value_of(rows->SelectColumns({1})))) ==
          "{\"x\":1.0}\n{\"x\":NaN}\n{\"x\":-Infinity}\n{\"x\":1e+300}\n");
    CHECK(rows_at(folder.file("b.jsonl")) == strings{"1", "nan", "-inf", "1e+300"});

    const std::string compressed = read_file(folder.file("a.jsonl.gz"));
    CHECK_THROWS_WITH(rows_at(folder.write("cut.jsonl.gz", compressed.substr(0, compressed.size() / 2))), Contains("cut.jsonl.gz"));
    CHECK_THROWS_WITH(write_file(folder.file("c.jsonl"), make_batch({arrow::field("raw", arrow::binary())}, "[]")),
                      Contains("\"raw\"") && Contains("Parquet"));
    CHECK(!std::filesystem::exists(folder.file("c.jsonl")));
}

}  // namespace io_lines_test
