// The type rules where DuckDB cannot judge, and results that must not depend on how the input is divided or pruned.
#include <data/io_support.hpp>
#include <data/support.hpp>

#include <chrono>
#include <cmath>
#include <filesystem>
#include <map>

namespace covey_test_data_types {

using namespace covey_test_data;
using arrow::field;
using Catch::Contains;
using covey_test::io::make_batch;
using covey_test::io::write_file;
using data::col;

/// Returns the columns and rows of a plan, such as "a: int64 = 1; 2", or its error.
std::string outcome(group& peers, const data::dataset<>& plan, const data::run_options& options = {}) {
    try {
        const covey_test::io::contents found{.batches = {peers[0].run(plan.collect(options))}};
        std::string rows;
        for (const std::string& each : found.rows()) rows += (rows.empty() ? "" : "; ") + each;
        return data::detail::describe(*found.batches[0]->schema()) + " = " + rows;
    } catch (const data::data_error& error) {
        return error.what();
    }
}

data::dataset<> table(const arrow::FieldVector& fields, const std::string& rows) { return data::from_batches({make_batch(fields, rows)}); }

TEST_CASE("expressions have the stated types, or fail with the cause", "[data]") {
    group peers(1);
    const auto row = table({field("i", arrow::int64()), field("u", arrow::uint8()), field("b", arrow::int8()), field("f", arrow::float32()),
                            field("m", arrow::decimal128(9, 2)), field("s", arrow::utf8()), field("d", arrow::date32()),
                            field("t", arrow::timestamp(arrow::TimeUnit::NANO)), field("none", arrow::null())},
                           R"([[9999999, 200, 100, 0.1, "19.99", "30/01/2024", 19753, 1, null]])");
    const auto value = [&](const data::expression& formula) { return outcome(peers, row.with_column("x", formula).select("x")); };
    CHECK(value(col("i") * 1.5) == "x: double = 14999998.5");
    CHECK(value(col("i") * col("f") > 999'999.91) == "x: bool = true");
    CHECK(value(data::call("max_element_wise", col("i") * 2 + 1, 0.5)) == "x: double = 19999999");
    CHECK(value(col("u") + col("b")) == "x: int16 = 300");
    CHECK(value(col("u") > -1) == "x: bool = true");
    CHECK(value(col("f") == 0.1) == "x: bool = true");
    CHECK(value(col("m") * (1 - col("m"))) == "x: decimal128(19, 4) = -379.6101");
    CHECK(value(col("m") * 1.1) == "x: decimal128(11, 3) = 21.989");
    CHECK(value(col("m") * (1.0 / 3) < 6.67) == "x: bool = true");
    CHECK(value(col("m") / 1) == "x: double = 19.99");
    CHECK(value(col("m") == data::decimal<6, 3>::from_units(19'990)) == "x: bool = true");
    CHECK(value(col("m").is_in(std::vector{0.5, 19.99})) == "x: bool = true");
    CHECK(value(col("i").is_in(1, std::nullopt)) == "x: bool = null");
    CHECK(value(col("t") < "9999-12-31" && col("t") > "1970-01-01T01:00:00+01:00") == "x: bool = true");
    CHECK(value(col("d").add_months(1)) == "x: date32[day] = 2024-02-29");
    CHECK(value(data::call("days_between", col("d"), col("d").add_months(1))) == "x: int64 = 29");
    CHECK(value(col("s").parse_time("%d/%m/%Y").cast("date") + 1 == col("d")) == "x: bool = true");
    CHECK(value(col("s").matches("^[0-9]+/01")) == "x: bool = true");
    CHECK(value(col("none") + 1 > 0 || col("none").like("a")) == "x: bool = null");
    CHECK(value(col("b") != 100 && 1 / (col("b") - 100) > 0) == "x: bool = false");
    CHECK(value(data::coalesce(col("b"), data::expression(1) / 0)) == "x: int64 = 100");

    CHECK_THAT(value(col("b") + col("b")), Contains("(b + b)") && Contains("overflow"));
    CHECK_THAT(value(col("m") % 0), Contains("divide by zero"));
    CHECK_THAT(value(col("m").cast("decimal(3,2)")), Contains("19.99 does not fit"));
    CHECK_THAT(value(col("m").cast("money")), Contains("unknown type \"money\""));
    CHECK_THAT(value(col("s").replace("01", "02").parse_time("%d/%m/%Y")), Contains("\"30/02/2024\" is not a time"));
    CHECK_THAT(value(col("d") < "yesterday"), Contains("not a date"));
    CHECK_THAT(value(col("i").upper()), Contains("must be text"));
    CHECK_THAT(value(data::call("cumulative_sum", col("i"))), Contains("one row at a time"));
    CHECK_THAT(outcome(peers, row.rename("i", "u").select("b")), Contains("there is a column \"u\""));
    CHECK_THAT(outcome(peers, row.drop("nothing")), Contains("no column \"nothing\""));
}

TEST_CASE("casts round, text keeps its digits, and daylight saving time has no last year", "[data]") {
    group peers(1);
    const auto values = [&](const std::string& rows, const data::expression& formula) {
        return outcome(peers, table({field("x", arrow::utf8())}, rows).with_column("x", formula.cast("string"))).substr(12);
    };
    const data::expression x = col("x");
    CHECK(values(R"([[" 12 "], ["1.5"], ["-2.5"], ["1e3"], ["0x10"], [null]])", x.cast("int32")) == "12; 2; -3; 1000; 16; null");
    CHECK_THAT(values(R"([["1.5"], ["127.5"]])", x.cast("int8")), Contains("127.5"));
    CHECK(values(R"([["0"], ["-1e-8"], ["0.0000000005"]])", x.cast("decimal(12,9)")) == "0.000000000; -0.000000010; 0.000000001");
    CHECK_THAT(values(R"([["340282366920938463463374607431768211457"]])", x.cast("decimal(9,0)")), Contains("does not fit"));
    CHECK(values(R"([["1e300"], ["-0.125"]])", x.cast("double").round(20).round(2)) == "1e+300; -0.13");
    CHECK(values(R"([["2024-01-02 23:04:05"]])", x.cast("date")) == "2024-01-02");
    CHECK(values(R"([["2024-01-02 03:04:05.6"], ["1969-12-31 23:59:59.2"]])", x.cast("timestamp[s]")) ==
          "2024-01-02 03:04:06; 1969-12-31 23:59:59");
    CHECK(values(R"([["2015 1:02:03.045 PM +0200"]])", x.parse_time("%Y %I:%M:%S.%f %p %z")) == "2015-01-01 11:02:03.045000Z");
    CHECK_THAT(values(R"([["3."]])", x.parse_time("%S.%f")), Contains("is not a time"));
    CHECK_THAT(values(R"([["2015 EST"]])", x.parse_time("%Y %Z")), Contains("use %z"));

    const auto in = [&x](const std::string& zone) { return x.cast("timestamp[s,tz=" + zone + "]"); };
    const std::string times = R"([["2050-03-13 07:59:59Z"], ["2050-03-13 08:00:00Z"], ["9999-07-01 05:30:00Z"]])";
    CHECK(values(times, data::call("hour", in("America/Chicago"))) == "1; 3; 0");
    CHECK(values(times, data::call("hour", in("Australia/Sydney"))) == "18; 19; 15");
    CHECK(values(times, in("America/Chicago").cast("date")) == "2050-03-13; 2050-03-13; 9999-07-01");
    CHECK(values(times, data::call("hour", in("America/Chicago").truncate_to("day").cast("timestamp"))) == "6; 6; 5");
}

TEST_CASE("a constant keeps its value", "[data]") {
    using namespace std::chrono_literals;
    group peers(1);
    const auto row = table({field("u", arrow::uint64()), field("i", arrow::int64()), field("fine", arrow::timestamp(arrow::TimeUnit::NANO)),
                            field("coarse", arrow::timestamp(arrow::TimeUnit::MICRO))},
                           "[[18446744073709551615, -1, -1500, -2]]");
    const auto value = [&](const data::expression& formula) { return outcome(peers, row.with_column("x", formula).select("x")); };
    CHECK(value(col("u") == 18'446'744'073'709'551'615ULL && col("i") != 18'446'744'073'709'551'615ULL) == "x: bool = true");
    CHECK(value(7ULL) == "x: int64 = 7");
    const std::chrono::sys_time<std::chrono::nanoseconds> time(-1500ns);
    CHECK(value(col("fine") == time && col("fine").is_in(time) && col("coarse") < time) == "x: bool = true");
    CHECK(value(col("fine") - time) == "x: duration[ns] = 0");
    CHECK(value(data::expression(time).cast("timestamp[ns]") == col("fine")) == "x: bool = true");
    CHECK(value(time) == "x: timestamp[us] = 1969-12-31 23:59:59.999998");
}

TEST_CASE("text is read as the value that it spells, or refused with a remedy", "[data]") {
    group peers(1);
    const auto value = [&](const std::string& text, const data::expression& formula) {
        return outcome(peers, table({field("x", arrow::utf8())}, "[[null], [\"" + text + "\"]]").with_column("x", formula));
    };
    const data::expression x = col("x");
    CHECK(value("0x7F", x.cast("int8")) == "x: int8 = null; 127");
    CHECK_THAT(value("0xFF", x.cast("int8")), Contains("0xFF does not fit int8"));
    CHECK(value("-0.125" + std::string(50, '0'), x.cast("decimal(3,2)")) == "x: decimal128(3, 2) = null; -0.13");
    CHECK(value("0.124" + std::string(50, '9'), x.cast("decimal(3,2)")) == "x: decimal128(3, 2) = null; 0.12");
    CHECK(value(" 10:11:12.5", x.cast("time")) == "x: time64[us] = null; 10:11:12.500000");
    CHECK_THAT(value("25:00", x.cast("time")), Contains("\"25:00\"") && Contains("23:59:00"));
    CHECK(value("2024-01-05T10:00:00+02:00", x.cast("timestamp[s]")) == "x: timestamp[s] = null; 2024-01-05 08:00:00");
    CHECK_THAT(value("2024-01-05 10:00:00", x.cast("timestamp[s,tz=Asia/Tokyo]")), Contains("+01:00"));
    CHECK_THAT(value("5.1.2024", x.cast("date")), Contains("\"5.1.2024\"") && Contains("parse_time"));

    CHECK(value("2024 10 1", x.parse_time("%Y %W %w").cast("date")) == "x: date32[day] = null; 2024-03-04");
    CHECK(value("2024-060 %V", x.parse_time("%Y-%j %%V").cast("date")) == "x: date32[day] = null; 2024-02-29");
    CHECK_THAT(value("2024 10 1", x.parse_time("%G %V %u")), Contains("ISO weeks"));
    CHECK_THAT(value("2024 10", x.parse_time("%Y %-U")), Contains("needs a year and a weekday"));
    CHECK_THAT(value("060", x.parse_time("%j")), Contains("needs a year"));
    CHECK_THAT(value("03 PM", x.parse_time("%H %p")), Contains("need each other"));
    CHECK_THAT(value("12:30", x.parse_time("%I:%M")), Contains("need each other"));

    CHECK_THAT(value("-128", data::call("abs", x.cast("int8"))), Contains("overflow of int8; cast"));
    CHECK_THAT(value("64", data::call("power", 2, x.cast("int64"))), Contains("overflow of int64"));
    CHECK_THAT(value("nan", x.cast("double").cast("int64")), Contains("nan does not fit int64"));
    CHECK_THAT(value("-1", x.cast("int8").cast("uint8")), Contains("-1 does not fit uint8"));
    CHECK_THAT(value("a", x + "b"), Contains("not defined for string and string"));

    const temporary_directory folder;
    const std::string lines = folder.write("a.jsonl", R"({"n":"0xFF","t":"10:11:12"})");
    CHECK_THAT(outcome(peers, data::read(lines, {.column_types = "n=int8"})), Contains("0xFF does not fit"));
    CHECK(outcome(peers, data::read(lines, {.column_types = "t=time"}).select("t")) == "t: time64[us] = 10:11:12.000000");
    folder.write("hive/k=0xFF/a.csv", "a\n1\n");
    CHECK_THAT(outcome(peers, data::read(folder.file("hive"), {.column_types = "k=int8"})), Contains("cannot be read as int8"));
}

TEST_CASE("a time in a zone is the same instant as text, in files and as a folder", "[data]") {
    group peers(1);
    const temporary_directory folder;
    // Monrovia was 44 minutes and 30 seconds behind UTC until 1972.
    const std::map<std::string, std::string> texts{{"Africa/Monrovia", "1970-01-01 00:00:00+0000; 2050-07-01 22:30:00+0000; null"},
                                                   {"America/St_Johns", "1969-12-31 20:30:00-0330; 2050-07-01 20:00:00-0230; null"},
                                                   {"+05:45", "1970-01-01 05:45:00+0545; 2050-07-02 04:15:00+0545; null"}};
    for (const auto& [zone, expected] : texts) {
        CAPTURE(zone);
        const auto rows = table({field("i", arrow::int64()), field("t", arrow::timestamp(arrow::TimeUnit::SECOND, zone))},
                                "[[1, 0], [2, 2540327400], [3, null]]");
        CHECK(outcome(peers, rows.with_column("t", col("t").cast("string")).select("t")) == "t: string = " + expected);
        peers[0].run(rows.write_csv(folder.file("a.csv"), {.overwrite = true}));
        peers[0].run(rows.write_json_lines(folder.file("a.jsonl"), {.overwrite = true}));
        peers[0].run(rows.write_parquet(folder.file("hive"), {.overwrite = true, .partition_by = "t"}));
        for (const char* name : {"a.csv", "a.jsonl", "hive"}) {
            const auto stored = data::read(folder.file(name), {.column_types = "t=timestamp[s,tz=UTC]"});
            CHECK(outcome(peers, stored.with_column("t", col("t").cast("int64"))) == "i: int64, t: int64 = 1|0; 2|2540327400; 3|null");
        }
        const auto unquoted = data::read_text(folder.file("a.csv")).filter(!col("value").contains("\""));
        CHECK(peers[0].run(unquoted.count()) == 3);
    }
}

TEST_CASE("a partition's folder is not taken for null, and has a name that fits", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const auto rows = table({field("i", arrow::int64()), field("k", arrow::utf8())}, R"([[1, "NULL"], [2, "Null"]])");
    peers[0].run(rows.write_parquet(folder.file("t"), {.partition_by = "k"}));
    CHECK(std::filesystem::exists(folder.file("t/k=%4EULL")));
    CHECK(outcome(peers, data::read(folder.file("t"))) == "i: int64, k: string = 1|NULL; 2|Null");

    peers[0].run(rows.with_column("k", std::string(253, 'a')).write_delta(folder.file("fits"), {.partition_by = "k"}));
    const auto too_long = rows.with_column("k", std::string(85, '/'));
    CHECK_THAT(failure_of(peers[0], too_long.write_delta(folder.file("long"), {.partition_by = "k"})), Contains("255 bytes"));
    CHECK(!std::filesystem::exists(folder.file("long")));
}

struct priced {
    data::decimal<9, 2> price;
    std::vector<double> history;
    bool operator==(const priced&) const = default;
};

TEST_CASE("a decimal is read exactly, or as the nearest double", "[data]") {
    const arrow::FieldVector fields{field("price", arrow::decimal128(20, 3)), field("history", arrow::list(arrow::decimal128(30, 2)))};
    const auto rows = data::to_rows<priced>(make_batch(fields, R"([["-0.350", ["0.35", "19.99", "12345678901234567890.12"]]])"));
    CHECK((rows == std::vector<priced>{{data::decimal<9, 2>::from_units(-35), {0.35, 19.99, 12345678901234567890.12}}}));
    CHECK(rows[0].price.text() == "-0.35");
    CHECK(data::to_table(data::to_batch(rows)).starts_with("price  history\n-0.35  "));
    CHECK(data::to_batch(rows)->column(0)->type()->ToString() == "decimal128(9, 2)");
    CHECK_THROWS_WITH(data::to_rows<priced>(make_batch(fields, R"([["0.351", []]])")), Contains("\"price\"") && Contains("0.351"));
    CHECK_THROWS_WITH(data::to_batch(std::vector<priced>{{data::decimal<9, 2>::from_units(1'000'000'000), {}}}), Contains("does not fit"));
}

TEST_CASE("sums and joins do not depend on the partitions", "[data]") {
    group peers(2);
    const auto large = table({field("i", arrow::int64()), field("x", arrow::float64())},
                             "[[9223372036854775807, 1e16], [9223372036854775807, 1], [-9223372036854775807, 1], [-7, -1e16]]");
    for (const std::int64_t parts : {1, 2, 4}) {
        CHECK(outcome(peers, large.repartition(parts).aggregate(data::sum("i"), data::sum("x"))) ==
              "sum_i: int64, sum_x: double = 9223372036854775800|2");
    }
    CHECK_THAT(outcome(peers, large.limit(2).aggregate(data::sum("i"))), Contains("sum_i: overflow of int64"));

    const auto whole = data::range(5000).as<data::batch>();
    for (const char* type : {"double", "float", "uint64", "decimal(12,3)"}) {
        CAPTURE(type);
        CHECK(peers[0].run(whole.join(whole.with_column("value", col("value").cast(type)), "value").count(small_blocks)) == 5000);
    }
}

TEST_CASE("pruning changes no column, type or row", "[data]") {
    group peers(1);
    const temporary_directory folder;
    for (int day = 1; day <= 12; ++day) {
        folder.write("days/day=" + std::to_string(day) + "/a.csv", day < 12 ? "amount\n7\n" : "amount,coupon\n7.5,spring\n");
    }
    const auto first = data::read(folder.file("days")).with_column("half", col("amount") / 2).filter(col("day") == 1);
    data::run_statistics statistics;
    CHECK(outcome(peers, first.select("half", "coupon"), {.statistics = &statistics}) == "half: double, coupon: string = 3.5|null");
    CHECK(operator_named(statistics, "read").rows == 1);

    // The second file makes the column a double, in which the first one's 0.1 is above 0.1.
    write_file(folder.file("drift/a.parquet"), make_batch({field("userId", arrow::float32())}, "[[0.1]]"));
    write_file(folder.file("drift/b.parquet"), make_batch({field("userid", arrow::float64())}, "[[0.1]]"));
    CHECK(outcome(peers, data::read(folder.file("drift"), {.path_column = "file"}).filter(col("userId") > 0.1).drop("file"),
                  {.statistics = &statistics}) == "userId: double = 0.10000000149011612");
    CHECK(operator_named(statistics, "read").rows == 1);
}

TEST_CASE("JSON types come from the whole file", "[data]") {
    group peers(2);
    const temporary_directory folder;
    std::string text;
    for (int i = 0; i < 900; ++i) text.append(R"({"a":null,"b":[],"c":10,"e":{},"pad":")").append(10'000, 'x').append("\"}\n");
    const std::string late = folder.write("late.jsonl", text + R"({"a":"gift","b":["gift"],"c":10.5,"late":true})");
    peers[0].run(data::read(late).drop("pad").write_parquet(folder.file("late.parquet")));
    CHECK(outcome(peers, data::read(folder.file("late.parquet")).filter(col("late")).select("a", "c", "e")) ==
          "a: string, c: double, e: map<string, string> = gift|10.5|null");

    const std::string mixed = folder.write("mixed.jsonl", R"({"v":1.50,"w":{"v":1}})"
                                                          "\n"
                                                          R"({"v":"n/a"})"
                                                          "\n"
                                                          R"({"v" : [1, {"v":"}"}] })");
    CHECK(outcome(peers, data::read(mixed).select("v")) == R"(v: string = 1.50; n/a; [1, {"v":"}"}])");
    CHECK(outcome(peers, data::read(mixed, {.column_types = "v=string"}).with_column("w", col("w").field("v"))) ==
          R"(v: string, w: int64 = 1.50|1; n/a|null; [1, {"v":"}"}]|null)");
    const std::string escaped = folder.write("escaped.jsonl", "{\"caf\\u00e9\":1}\n{\"caf\\u00e9\":NaN}\n{\"caf\\u00e9\":\"a\"}\n");
    CHECK(outcome(peers, data::read(escaped, {.column_types = "café=string"})) == "café: string = 1; NaN; a");
}

TEST_CASE("a limit after a sort and a filter after a join drop rows before the shuffle", "[data]") {
    group peers(2);
    const auto all = data::range(50'000).with_column("key", col("value") * 7919 % 1000);
    data::run_statistics statistics;
    CHECK(outcome(peers, all.sort(data::descending("key")).limit(3), {.statistics = &statistics}) ==
          "value: int64, key: int64 = 321|999; 1321|999; 2321|999");
    CHECK(operator_named(statistics, "sort blocks").rows < 100);

    // Both sides have `value`, which means the left one.
    const auto other = data::range(1000).with_column("other", col("value")).with_column("tenth", col("value") / 10);
    const auto joined = all.join(other, data::join_key("key", "other")).filter(col("tenth") == 99 && col("value") == 1321);
    CHECK(outcome(peers, joined.select("value_right"), {.statistics = &statistics}) == "value_right: int64 = 999");
    CHECK(operator_named(statistics, "shuffle by other").rows == 10);
    CHECK(operator_named(statistics, "inner join").rows == 1);
    const auto unmatched = all.join(data::range(2).with_column("key", col("value") + 1), "key").filter(1000 / col("key") == 500);
    CHECK(peers[0].run(unmatched.count()) == 50);
}

TEST_CASE("a filter after a join skips the input of the side that has its columns", "[data]") {
    group peers(2);
    const temporary_directory folder;
    const auto left = data::range(1000).with_column("day", col("value") / 100).with_column("Tag", 0);
    const auto right = data::range(1000).with_column("day", 0).with_column("tag", col("value") / 100);
    peers[0].run(left.write_csv(folder.file("left"), {.partition_by = "day"}));
    peers[0].run(right.repartition(10).write_parquet(folder.file("right")));
    const auto rows_read = [&](data::join_kind kind, const data::expression& condition) {
        data::run_statistics statistics;
        const auto plan = data::read(folder.file("left")).join(data::read(folder.file("right")), kind, "value").filter(condition);
        const std::int64_t found = peers[0].run(plan.count({.statistics = &statistics}));
        return numbers{operator_named(statistics, "read " + folder.file("left")).rows,
                       operator_named(statistics, "read " + folder.file("right")).rows, found};
    };
    using data::join_kind::full, data::join_kind::inner;
    CHECK(rows_read(inner, col("day") == 3) == numbers{100, 1000, 100});  // the right side's is `day_right`
    CHECK(rows_read(full, col("day") == 3) == numbers{1000, 1000, 100});
    CHECK(rows_read(inner, col("tag") == 3) == numbers{1000, 1000, 100});  // the left side has that name in another letter case
    peers[0].run(left.drop("Tag").write_csv(folder.file("left"), {.overwrite = true, .partition_by = "day"}));
    CHECK(rows_read(inner, col("tag") == 3 && col("day") < 5) == numbers{500, 100, 100});
    CHECK(rows_read(data::join_kind::left, col("tag").is_null()) == numbers{1000, 1000, 0});
}

TEST_CASE("a limit after a sort reads only the row groups that can have its rows", "[data]") {
    group peers(2);
    const temporary_directory folder;
    // 40 files of one row group. Their ranges overlap, and pairs of them tie.
    const auto key = col("value") / 200 * 3 + col("value") % 5;
    const auto all = data::range(4000).with_column("key", data::if_else(col("value") % 7 == 0, std::nullopt, key));
    for (const data::expression& typed : {col("key") - 30, col("key").cast("decimal(9,2)"), col("key") * -0.5,
                                          data::expression("2024-01-01").cast("date").add_months(col("key"))}) {
        CAPTURE(typed.text());
        const auto rows = all.with_column("key", typed);
        peers[0].run(rows.repartition(40).write_parquet(folder.file("t"), {.overwrite = true}));
        for (const bool is_descending : {false, true}) {
            const auto first = [is_descending](const data::dataset<>& input) {
                return input.sort(data::sort_key{"KEY", is_descending}).limit(3);
            };
            const auto stored = data::read(folder.file("t"));
            data::run_statistics statistics;
            CHECK(outcome(peers, first(stored), {.statistics = &statistics}) == outcome(peers, first(rows)));
            CHECK(operator_named(statistics, "read " + folder.path()).rows == 400);
            const auto is_middle = col("value") / 1000 == 2;
            CHECK(outcome(peers, first(stored.filter(is_middle))) == outcome(peers, first(rows.filter(is_middle))));
            const auto other = col("value") % 999;
            CHECK(outcome(peers, first(stored.with_column("key", other))) == outcome(peers, first(rows.with_column("key", other))));
        }
    }
}

struct visit {
    std::int64_t user = 0;
    std::int64_t time = 0;
};

TEST_CASE("map_groups sees each group once, in the order of its rows", "[data]") {
    group peers(2);
    const auto visits = data::range(6000).with_column("user", col("value") % 7).rename("value", "time").as<visit>();
    const auto lengths = visits.group_by("user").map_groups([](std::span<const visit> rows) {
        return numbers(std::ranges::is_sorted(rows, {}, &visit::time) ? 1 : 0, rows[0].user * 10'000 + std::ssize(rows));
    });
    CHECK(sorted(peers[0].run(lengths.collect(small_blocks))) == numbers{858, 10'857, 20'857, 30'857, 40'857, 50'857, 60'857});
}

TEST_CASE("a shuffle whose blocks are spilled keeps its rows", "[data]") {
    group peers(2);
    data::run_statistics statistics;
    const auto plan = data::range(150'000).with_column("key", col("value") * 7919 % 150'000).repartition(2).sort("key").select("key");
    CHECK((peers[0].run(plan.as<std::int64_t>().collect({.memory_mib = 1, .block_kib = 256, .statistics = &statistics})) ==
           first_numbers(150'000)));
    CHECK(statistics.spilled_bytes > 0);
}

TEST_CASE("a sort whose tasks run several partitions is stable", "[data]") {
    group peers(1);
    // Blocks of more than 1,024 rows, so that the inputs of the partitions overlap.
    constexpr std::int64_t rows = 200'000;
    const auto plan = data::range(rows).with_column("key", col("value") % 125).sort("key").select("value");
    data::run_statistics statistics;
    const auto stored = peers[0].run(plan.materialize({.block_kib = 20, .statistics = &statistics}));
    numbers expected = first_numbers(rows);
    for (std::int64_t& each : expected) each = each % (rows / 125) * 125 + each / (rows / 125);
    CHECK((peers[0].run(stored.as<std::int64_t>().collect()) == expected));
    CHECK(operator_named(statistics, "sort by").partitions < 64);
}

}  // namespace covey_test_data_types
