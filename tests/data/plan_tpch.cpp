// All 22 TPC-H queries against DuckDB, on small tables.
#include <data/duckdb.hpp>
#include <data/support.hpp>
#include <data/tpch_rest.hpp>
#include <support/skip.hpp>

namespace covey_test_data_tpch {

using namespace covey_test_data;
namespace duckdb = covey_test::duckdb;
using covey_test_tpch::query;

TEST_CASE("TPC-H queries on decimal columns equal DuckDB's", "[data][busy]") {
    if (duckdb::program() == nullptr) return covey_test::skip(duckdb::missing);
    const temporary_directory folder;
    std::vector<query> all = covey_test_tpch::queries(folder.path());
    for (query& each : covey_test_tpch::other_queries(folder.path())) all.push_back(std::move(each));
    REQUIRE(all.size() == 22);
    const auto result_file = [&folder](std::size_t i) { return folder.file(std::to_string(i) + ".parquet"); };
    std::string script = covey_test_tpch::generate(folder.path(), 1, 2048) + covey_test_tpch::extend(folder.path());
    for (std::size_t i = 0; i < all.size(); ++i) script += "COPY (" + all[i].sql + "\n) TO '" + result_file(i) + "';\n";
    REQUIRE_THAT(duckdb::run(folder, script), Catch::Equals(""));

    group peers(3);
    for (std::size_t i = 0; i < all.size(); ++i) {
        CAPTURE(all[i].sql);
        const data::batch expected = covey_test::io::scan(covey_test::io::at(result_file(i))).whole();
        REQUIRE(expected->num_rows() > expected->column(0)->null_count());
        CHECK_THAT(duckdb::difference(peers[0].run(all[i].plan.collect()), expected, true, all[i].rounded), Catch::Equals(""));
    }
}

}  // namespace covey_test_data_tpch
