// Row types, row-wise operators, expressions and what the optimizer does with them.
#include <data/support.hpp>

#include <array>
#include <chrono>
#include <optional>

namespace covey_test_data_rows {

using namespace covey_test_data;
using namespace std::chrono_literals;
using Catch::Contains;
using data::col;

enum class colour : std::uint8_t { red, green };
struct point {
    float x = 0;
    std::optional<std::int16_t> y;
    bool operator==(const point&) const = default;
};
struct everything {
    bool flag = false;
    std::uint64_t large = 0;
    colour shade = colour::red;
    std::string text;
    std::vector<std::uint8_t> bytes;
    std::optional<point> where;
    std::vector<point> path;
    std::array<double, 2> pair{};
    std::vector<std::optional<std::string>> notes;
    std::chrono::sys_days day;
    std::chrono::sys_time<std::chrono::milliseconds> time;
    std::chrono::microseconds span{};
    bool operator==(const everything&) const = default;
};

std::vector<everything> varied_rows(int count) {
    std::vector<everything> rows;
    for (int i = 0; i < count; ++i) {
        const auto length = static_cast<std::size_t>(i % 4);
        everything row{i % 3 == 0,
                       ~static_cast<std::uint64_t>(i),
                       static_cast<colour>(i % 2),
                       "é" + std::to_string(i),
                       std::vector<std::uint8_t>(length, 255),
                       {},
                       {},
                       {},
                       {},
                       {},
                       {},
                       {}};
        if (i % 5 != 0) row.where = point{static_cast<float>(i), i % 2 == 0 ? std::optional<std::int16_t>(-7) : std::nullopt};
        row.path.assign(length, point{0.5F, static_cast<std::int16_t>(i)});
        row.pair = {i * 0.25, -1};
        if (i % 2 == 0) row.notes = {std::nullopt, ""};
        row.day = std::chrono::sys_days(std::chrono::days(i - 10));
        row.time += i * 1500ms;
        row.span = -i * 1us;
        rows.push_back(row);
    }
    return rows;
}

TEST_CASE("every kind of field survives blocks, functions and Parquet", "[data]") {
    const std::vector<everything> rows = varied_rows(700);
    CHECK(data::to_rows<everything>(data::detail::slice_rows(data::to_batch(rows), 13, 9)) ==
          std::vector(rows.begin() + 13, rows.begin() + 22));

    group peers(2);
    const temporary_directory folder;
    const auto copied = data::from_rows(rows).map([](const everything& each) { return each; }).sort(data::descending("large"));
    peers[0].run(copied.write_parquet(folder.file("out"), {.run = small_blocks}));
    CHECK(peers[0].run(data::read<everything>(folder.file("out")).filter(col("large") > 0).collect()) == rows);
}

struct narrow {
    std::int8_t value = 0;
};
struct nullable {
    std::optional<std::int64_t> value;
};

TEST_CASE("a conversion that would change a value names the column", "[data]") {
    CHECK_THROWS_WITH(data::to_rows<narrow>(data::to_batch(numbers{300})), Contains("\"value\"") && Contains("int8"));
    CHECK_THROWS_WITH(data::to_rows<narrow>(data::to_batch(std::vector<nullable>(1))), Contains("std::optional"));
    CHECK_THROWS_WITH(data::to_rows<point>(data::to_batch(numbers{1})), Contains("no column \"x\"") && Contains("value: int64"));
    CHECK_THROWS_WITH(data::to_rows<bool>(data::to_batch(numbers{2})), Contains("would change its value"));
    CHECK_THROWS_WITH(data::to_rows<float>(data::to_batch(std::vector{1e300})), Contains("would change its value"));
    CHECK_THROWS_WITH(data::to_rows<std::chrono::minutes>(data::to_batch(std::vector{61s})), Contains("finer unit"));
    CHECK_THROWS_WITH(data::to_batch(std::vector<std::string>{"\xff"}), Contains("UTF-8"));
}

TEST_CASE("a table shows control characters as text", "[data]") {
    CHECK(data::to_table(data::to_batch(std::vector<std::string>{"a\x1b[2J\n\xc2\x9bé"})) == "value\na\\x1b[2J\\n\\x9bé\n");
    CHECK(data::to_table(data::to_batch(std::vector<std::string>{"a\xe2\x80\xaez"})) == "value\na\\xe2\\x80\\xaez\n");  // right-to-left
    CHECK(data::to_table(data::to_batch(std::vector<point>{{1.5F, {}}})) == "x    y\n1.5  null\n");
}

std::string label(std::int64_t n, const std::string& prefix) { return prefix + std::to_string(n); }

TEST_CASE("row functions are fused, take arguments and keep the order", "[data]") {
    group peers(2);
    const auto plan = data::range(5000)
                          .filter([divisor = 3](std::int64_t n) { return n % divisor == 0; })
                          .flat_map([](std::int64_t n) { return numbers(static_cast<std::size_t>(n % 4), n); })
                          .map_batches({.batch_size = 7},
                                       [](std::span<const std::int64_t> some) {
                                           return numbers(some.begin(), some.size() <= 7 ? some.end() : some.begin());
                                       })
                          .map(covey::fn<label>, "n");
    std::vector<std::string> expected;
    for (std::int64_t n = 0; n < 5000; n += 3) expected.insert(expected.end(), static_cast<std::size_t>(n % 4), label(n, "n"));

    data::run_statistics statistics;
    CHECK(peers[0].run(plan.collect({.block_kib = 16, .statistics = &statistics})) == expected);
    CHECK(plan.explain() == "stage 1\n  range 5000\n  filter\n  flat_map\n  map_batches\n  map\n  result\n");
    CHECK(operator_named(statistics, "filter").rows == 1667);
    CHECK(operator_named(statistics, "flat_map").rows == std::ssize(expected));
    CHECK_THAT(statistics.text(), Contains("1667") && Contains("flat_map"));
    CHECK(peers[0].run(plan.count()) == std::ssize(expected));

    const auto batches = drain(peers[0], plan.batches(1000, small_blocks));
    CHECK(flattened(batches) == expected);
    CHECK(batches.size() == 3);
    CHECK(batches[1].size() == 1000);
}

TEST_CASE("limit, union, repartition and shuffle keep their promises about order", "[data]") {
    group peers(2);
    const auto all = data::range(20'000);
    data::run_statistics statistics;
    CHECK(peers[0].run(data::range(1'000'000'000).limit(5).collect({.statistics = &statistics})) == first_numbers(5));
    CHECK(operator_named(statistics, "range").partitions == 1);
    CHECK(peers[0].run(all.map([](std::int64_t n) { return n; }).limit(1).count({.statistics = &statistics})) == 1);
    CHECK(operator_named(statistics, "map").rows == 1);
    CHECK(peers[0].run(all.limit(12'345).collect(small_blocks)) == first_numbers(12'345));
    CHECK(peers[0].run(all.limit(0).count()) == 0);
    CHECK(peers[0].run(all.limit(2).union_with(data::range(0)).union_with(data::range(3)).collect()) == numbers{0, 1, 0, 1, 2});

    CHECK(peers[0].run(all.repartition(7).collect({.block_kib = 16, .statistics = &statistics})) == first_numbers(20'000));
    CHECK(operator_named(statistics, "read stage 1").partitions == 7);

    const numbers shuffled = peers[0].run(all.random_shuffle(1).collect(small_blocks));
    CHECK(sorted(shuffled) == first_numbers(20'000));
    CHECK(peers[0].run(all.random_shuffle(1).collect(small_blocks)) == shuffled);
    const auto wide = all.with_column("text", std::string(100, 'x')).random_shuffle(1);
    CHECK(peers[0].run(wide.select("value").as<std::int64_t>().collect(small_blocks)) ==
          peers[0].run(wide.as<std::int64_t>().collect(small_blocks)));
    CHECK(peers[0].run(all.random_shuffle(2).collect(small_blocks)) != shuffled);
    CHECK(std::accumulate(shuffled.begin(), shuffled.begin() + 1000, std::int64_t{0}) / 1000 == Approx(10'000).margin(1000));
}

struct sale {
    std::int64_t id = 0;
    std::string shop;
    std::optional<double> price;
    std::chrono::sys_days day;
};

TEST_CASE("columns and predicates are pushed into the scan", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const auto make_sale = [](std::int64_t n) {
        return sale{n, n % 2 == 0 ? "even" : "odd", n % 10 == 0 ? std::nullopt : std::optional(0.5 * static_cast<double>(n)),
                    std::chrono::sys_days(std::chrono::days(n))};
    };
    peers[0].run(data::range(1000).map(make_sale).repartition(10).write_parquet(folder.file("sales")));
    const auto sales = data::read(folder.file("sales"));

    const auto plan = sales.filter(col("id") >= 890 && col("SHOP") == "even")
                          .with_column("total", col("price") * 2)
                          .filter(col("total") < 896)
                          .select("total");
    CHECK_THAT(plan.explain(), Contains("columns total, price, id, SHOP; skipping by ((id >= 890) && (SHOP == \"even\"))\n"));
    data::run_statistics statistics;
    CHECK(peers[0].run(plan.as<double>().collect({.statistics = &statistics})) == std::vector<double>{892, 894});
    CHECK(operator_named(statistics, "read").rows == 200);

    CHECK(peers[0].run(sales.filter(col("day") < "1970-01-04").count({.statistics = &statistics})) == 3);
    CHECK(operator_named(statistics, "read").rows == 100);
    CHECK(peers[0].run(sales.filter(col("day") < std::chrono::sys_days() + 49h).count()) == 3);
    CHECK(peers[0].run(sales.filter(data::call("is_null", col("price"))).count()) == 100);
    CHECK(peers[0].run(sales.sort("price").limit(10).filter(col("id") > 500).count()) == 0);
    CHECK(data::to_table(peers[0].run(sales.filter(col("id") < 0).select("shop", "id").collect())) == "shop  id\n");
}

TEST_CASE("an invalid plan fails with the cause", "[data]") {
    group peers(2);
    const auto all = data::range(10);
    CHECK_THAT(failure_of(peers[0], all.select("vaule").count()), Contains("no column \"vaule\"") && Contains("value: int64"));
    CHECK_THAT(failure_of(peers[0], all.filter(col("value") + 1).count()), Contains("true or false"));
    CHECK_THAT(failure_of(peers[0], all.filter(col("value") == "a").count()), Contains("(value == \"a\")"));
    CHECK_THAT(failure_of(peers[0], all.with_column("x", 1 / col("value")).collect()), Contains("divide by zero"));
    CHECK_THAT(failure_of(peers[0], all.select("value").union_with(all.with_column("x", 1)).collect()), Contains("same columns"));
    CHECK_THAT(failure_of(peers[0], data::read_parquet("/no/such/folder").count()), Contains("/no/such/folder"));
    CHECK_THROWS_WITH(all.repartition(0), Contains("from 1"));
    CHECK_THROWS_WITH(all.aggregate(data::count(), data::count()), Contains("two columns named \"count\""));
    const auto throwing = all.map([](std::int64_t n) { return n == 7 ? throw std::invalid_argument("seven") : n; });
    CHECK_THROWS_WITH(peers[0].run(throwing.collect()), Contains("std::invalid_argument: seven"));
}

TEST_CASE("bad input stops a run at its line, or is skipped and listed", "[data]") {
    group peers(2);
    const temporary_directory folder;
    const std::string file = folder.write("in.csv", "X;Y\r\n1,5;2\r\noops;3\r\n2,5;\r\n");
    CHECK_THAT(failure_of(peers[0], data::read<point>(file).collect()), Contains(file + ", line 3") && Contains("oops"));

    data::run_statistics statistics;
    const auto lenient = data::read<point>(file, {.on_bad_input = data::bad_input::skip});
    CHECK(peers[0].run(lenient.collect({.statistics = &statistics})) == std::vector<point>{{1.5F, 2}, {2.5F, {}}});
    REQUIRE(statistics.skipped.size() == 1);
    CHECK(statistics.skipped[0].position == "line 3");
    CHECK(peers[0].run(data::read_text(file).limit(1).collect()) == std::vector<std::string>{"X;Y"});
    CHECK(peers[0].run(data::read_binary(file).collect()).at(0).path == file);
    CHECK(peers[0].run(data::read_documents(file).collect()).at(0).text.starts_with("X;Y\r\n1,5"));
    for (const std::string name : {"_index.md", "_posts/a.md", "b.md", ".git/c.md"}) folder.write("site/" + name, name);
    for (const char* path : {"site", "site/**/*.md"}) CHECK(peers[0].run(data::read_documents(folder.file(path)).count()) == 3);
    CHECK(peers[0].run(data::read_text(folder.file("site")).count()) == 1);
}

}  // namespace covey_test_data_rows
