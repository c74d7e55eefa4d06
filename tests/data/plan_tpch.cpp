// Nine TPC-H queries against DuckDB, on small tables.
#include <data/duckdb.hpp>
#include <data/support.hpp>
#include <data/tpch.hpp>
#include <support/skip.hpp>

namespace covey_test_data_tpch {

using namespace covey_test_data;
namespace duckdb = covey_test::duckdb;
using covey_test_tpch::query;

TEST_CASE("TPC-H queries on decimal columns equal DuckDB's", "[data][busy]") {
    if (duckdb::program() == nullptr) return covey_test::skip(duckdb::missing);
    const temporary_directory folder;
    const std::vector<query> all = covey_test_tpch::queries(folder.path());
    const auto result_file = [&folder](std::size_t i) { return folder.file(std::to_string(i) + ".parquet"); };
    std::string script = covey_test_tpch::generate(folder.path(), 1, 2048);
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
