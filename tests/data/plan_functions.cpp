// The edges of the everyday functions. oracle.py compares them with DuckDB.
#include <data/io_support.hpp>
#include <data/support.hpp>

#include <arrow/compute/api_scalar.h>

namespace covey_test_data_functions {

using namespace covey_test_data;
namespace io = covey_test::io;
namespace cp = arrow::compute;
using Catch::Contains;
using data::col;
using io::strings;

strings rows_of(covey::peer& self, const data::dataset<>& plan) {
    return io::contents{.batches = {self.run(plan.collect(small_blocks))}}.rows();
}

TEST_CASE("text and time functions give a value, or name the mistake", "[data]") {
    group peers(1);
    const auto one = data::range(1)
                         .with_column("text", "a-12\n-é")
                         .with_column("at", data::expression("2024-07-01 22:30:05.25Z").cast("timestamp[ms,tz=Asia/Kolkata]"));
    const auto value = [&](const data::expression& formula) { return rows_of(peers[0], one.with_column("x", formula).select("x")).at(0); };
    CHECK(value(col("text").extract(R"((\d)(\d))", 2)) == "2");
    CHECK(value(col("text").extract("z")) == "null");
    CHECK(value(col("text").split("-").element(-1)) == "é");
    CHECK(value(col("text").split("-").element(4)) == "null");
    CHECK(value(col("at").format_time("%F %T.%f%z %%")) == "2024-07-02 04:00:05.250000+0530 %");
    CHECK(value(data::call("utf8_lpad", cp::PadOptions(3, "0"), col("value").cast("string"))) == "000");
    CHECK(value(data::call("is_in", cp::SetLookupOptions(io::ids({0})->column(0)), col("value"))) == "true");
    CHECK_THROWS_WITH(value(col("text").extract("a)(b")), Contains("regular expression"));
    CHECK_THROWS_WITH(value(col("text").extract("(a)", 2)), Contains("lacks the group 2;"));
    CHECK_THROWS_WITH(value(col("text").split("")), Contains("separator"));
    CHECK_THROWS_WITH(value(col("text").element(1)), Contains("needs a list"));
    CHECK_THROWS_WITH(value(col("at").format_time("%Z")), Contains("\"%Z\""));
    CHECK_THROWS_WITH(data::call("utf8_lpad", cp::RoundOptions(), col("text")), Contains("takes PadOptions"));
    CHECK_THAT(data::call("utf8_lpad", cp::PadOptions(3), col("text")).text(), Contains("width=3") && !Contains("ARROW"));
}

TEST_CASE("quantiles, offsets, cross joins and lists built at run time work across partitions", "[data]") {
    group peers(2);
    const auto all = data::range(20'001).with_column("k", col("value") % 2);
    const std::vector<data::aggregation> results{data::median("value"), data::quantile("value", 0.25), data::count_distinct("k")};
    CHECK(rows_of(peers[0], all.aggregate(results)) == strings{"10000|5000|2"});
    const std::vector<data::sort_key> order{data::descending("k")};
    const auto by_key = all.group_by(strings{"k"}).aggregate(results).sort(order);
    CHECK(rows_of(peers[0], by_key.select("k", "median_value", "quantile_0.25_value")) == strings{"1|10000|5000.5", "0|10000|5000"});
    CHECK(rows_of(peers[0], all.limit(0).aggregate(data::median("k"))) == strings{"null"});
    CHECK_THROWS_WITH(data::quantile("k", 1.5), Contains("from 0 to 1"));

    CHECK(rows_of(peers[0], all.offset(19'999)) == strings{"19999|1", "20000|0"});
    CHECK(rows_of(peers[0], all.sort(data::descending("value")).offset(3).limit(1)) == strings{"19997|1"});
    CHECK(peers[0].run(all.offset(30'000).collect())->num_columns() == 2);
    CHECK(peers[0].run(all.offset(1).limit(INT64_MAX).count()) == 20'000);
    CHECK(peers[0].run(all.cross_join(data::range(7)).count(small_blocks)) == 140'007);
    CHECK(peers[0].run(all.cross_join(all.limit(0)).count()) == 0);
    CHECK(peers[0].run(all.join(all, std::vector<data::join_key>{"k", "value"}).count()) == 20'001);
}

}  // namespace covey_test_data_functions
