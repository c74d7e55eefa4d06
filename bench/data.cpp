// Queries on two peers of one thread, against Acero and DuckDB with two threads on the same Parquet files.
//   bench_data [--rows 20000000] [--query-rows 8000000] [--only operators|queries|tpch] [--repeat 3]
//              [--duckdb build/tools/duckdb/bin/duckdb] [--show-stages yes] [--csv FILE]
#include <data/tables.hpp>
#include <data/tpch.hpp>
#include <support/duckdb.hpp>
#include <support/processes.hpp>

#include <arrow/acero/exec_plan.h>
#include <arrow/acero/options.h>
#include <arrow/dataset/discovery.h>
#include <arrow/dataset/file_parquet.h>
#include <arrow/dataset/plan.h>
#include <arrow/dataset/scanner.h>
#include <arrow/filesystem/localfs.h>
#include <arrow/table.h>
#include <arrow/util/thread_pool.h>

#include <cmath>
#include <filesystem>
#include <functional>
#include <iostream>

namespace {

namespace data = covey::data;
namespace tables = covey_test_tables;
namespace cp = arrow::compute;
using bench::duckdb_seconds;

/// Returns the number of groups.
std::int64_t group_with_acero(const std::string& folder) {
    arrow::fs::FileSelector files;
    files.base_dir = folder;
    const auto factory = arrow::dataset::FileSystemDatasetFactory::Make(std::make_shared<arrow::fs::LocalFileSystem>(), files,
                                                                        std::make_shared<arrow::dataset::ParquetFileFormat>(), {});
    const std::shared_ptr<arrow::dataset::Dataset> dataset = factory.ValueOrDie()->Finish().ValueOrDie();
    const auto scan = std::make_shared<arrow::dataset::ScanOptions>();
    scan->filter = cp::less(cp::field_ref("quantity"), cp::literal(25));
    arrow::dataset::SetProjection(
        scan.get(), arrow::dataset::ProjectionDescr::FromNames({"product", "quantity", "price"}, *dataset->schema()).ValueOrDie());
    const std::vector<cp::Aggregate> results{
        {"hash_count_all", "count"}, {"hash_sum", "price", "sum_price"}, {"hash_max", "quantity", "max_quantity"}};
    const auto plan = arrow::acero::Declaration::Sequence({{"scan", arrow::dataset::ScanNodeOptions(dataset, scan)},
                                                           {"filter", arrow::acero::FilterNodeOptions(scan->filter)},
                                                           {"aggregate", arrow::acero::AggregateNodeOptions(results, {"product"})}});
    return arrow::acero::DeclarationToTable(plan).ValueOrDie()->num_rows();
}

/// What the comparisons share.
struct workbench {
    const bench::arguments& how;
    bench::report& figures;
    covey::peer& self;
    std::string folder;
    std::string duckdb;
    data::run_statistics stages{};
    data::run_options recorded{.statistics = &stages};

    /// `theirs` returns its time.
    void compare(const std::string& name, const char* rival, double goal, const std::function<void()>& ours,
                 const std::function<double()>& theirs) {
        bench::samples our_times;
        bench::samples their_times;
        for (unsigned i = 0; i < how.number("--repeat", 3); ++i) {
            their_times.add(theirs());
            our_times.add(bench::seconds(ours));
        }
        report(name, rival, goal, our_times, their_times);
    }

    void report(const std::string& name, const char* rival, double goal, const bench::samples& ours, const bench::samples& theirs) {
        const bench::figure& added =
            figures.add(bench::compare(name, 2, "s", ours, theirs, rival, {bench::goal::kind::ratio_at_most, goal}));
        std::printf("%-44s %6.2f s, %-8s %6.2f s: %.2f x (%s) %s\n", name.c_str(), added.ours, rival, added.peer, added.ratio(),
                    added.goal_text().c_str(), added.verdict());
        if (!how.text("--show-stages", "").empty()) std::cout << stages.text() << std::endl;
    }

    void compare_operators(std::int64_t rows) {
        self.run(tables::orders(rows).repartition(20).write_parquet(folder + "/orders"));
        self.run(tables::orders(rows, 90).repartition(20).write_parquet(folder + "/skewed"));
        self.run(tables::customers(rows).repartition(2).write_parquet(folder + "/customers"));
        arrow::dataset::internal::Initialize();
        bench::require(arrow::SetCpuThreadPoolCapacity(2).ok(), "Acero has two threads");

        const data::dataset<> orders = data::read(folder + "/orders");
        const data::dataset<> skewed = data::read(folder + "/skewed");
        const data::dataset<> customers = data::read(folder + "/customers");
        const auto group = [&](const data::dataset<>& input) { return self.run(tables::group_query(input).collect(recorded))->num_rows(); };
        const auto store = [&](const data::dataset<>& plan) { self.run(plan.materialize(recorded)); };
        const auto write = [&](const data::dataset<>& plan) {
            self.run(plan.write_parquet(folder + "/out", {.overwrite = true, .run = recorded}));
        };
        const std::string views = "CREATE VIEW orders AS FROM 'orders/*.parquet'; CREATE VIEW customers AS FROM 'customers/*.parquet';";
        const auto timed = [](auto work) { return [work] { return bench::seconds(work); }; };
        const auto in_duckdb = [&](std::string statement) {
            return [&, statement = std::move(statement)] { return duckdb_seconds(duckdb, folder, views, statement); };
        };

        bench::require(group(orders) == group_with_acero(folder + "/orders"), "both find the same groups");
        compare("scan, filter and group by", "Acero", 1.25, [&] { group(orders); }, timed([&] { group_with_acero(folder + "/orders"); }));
        const std::pair<const char*, std::string> queries[] = {{"sort", "FROM orders ORDER BY customer"},
                                                               {"join", "FROM orders JOIN customers USING (customer)"}};
        for (const auto& query : queries) {
            const std::string name = query.first;
            const auto plan = [&](const data::dataset<>& input) {
                return name == "sort" ? input.sort("customer") : input.join(customers, "customer");
            };
            compare(
                name + " into memory", "DuckDB", 2, [&] { store(plan(orders)); }, in_duckdb("CREATE TEMP TABLE result AS " + query.second));
            compare(
                name + " into Parquet", "DuckDB", 2, [&] { write(plan(orders)); },
                in_duckdb("COPY (" + query.second + ") TO 'duckdb.parquet'"));
            compare(name + ", one key in 90% of rows", "uniform", 2, [&] { store(plan(skewed)); }, timed([&] { store(plan(orders)); }));
        }
        compare("group by, one key in 90% of rows", "uniform", 2, [&] { group(skewed); }, timed([&] { group(orders); }));
    }

    void compare_queries(std::int64_t rows) {
        const std::string events =
            "SELECT i id, (hash(i) % 1000000)::BIGINT user_id, 'page ' || hash(i + 1) % 500000 page, "
            "(hash(i + 2) % 10000000) / 100 amount FROM range(" +
            std::to_string(rows) + ") t(i)";
        const std::string users = "SELECT i user_id, 'user ' || i AS name, (hash(i) % 100)::INTEGER country FROM range(1000000) t(i)";
        duckdb_seconds(duckdb, folder, "COPY (" + events + ") TO 'events.parquet'; COPY (" + users + ") TO 'users.parquet';",
                       "COPY (FROM 'events.parquet') TO 'events.csv'");
        const auto query = [&](const char* name, double goal, const data::dataset<>& plan, const std::string& sql) {
            compare(
                name, "DuckDB", goal, [&] { self.run(plan.materialize(recorded)); },
                [&] { return duckdb_seconds(duckdb, folder, "", "CREATE TEMP TABLE result AS " + sql); });
        };
        const data::dataset<> all = data::read(folder + "/events.parquet");
        query("group by a text key, 500,000 groups", 1.3, all.group_by("page").aggregate(data::count(), data::sum("amount")),
              "SELECT page, count(*), sum(amount) FROM 'events.parquet' GROUP BY page");
        query("top 10 by a double", 1.5, all.sort(data::descending("amount")).limit(10),
              "FROM 'events.parquet' ORDER BY amount DESC LIMIT 10");
        query("join a million users, then filter on 1%", 2,
              all.join(data::read(folder + "/users.parquet"), "user_id").filter(data::col("country") == 7),
              "FROM 'events.parquet' JOIN 'users.parquet' USING (user_id) WHERE country = 7");
        compare(
            "CSV to Parquet", "DuckDB", 1.2,
            [&] {
                self.run(data::read(folder + "/events.csv").write_parquet(folder + "/converted", {.overwrite = true, .run = recorded}));
            },
            [&] { return duckdb_seconds(duckdb, folder, "", "COPY (FROM 'events.csv') TO 'duckdb.parquet'"); });
    }

    void compare_tpch(std::int64_t rows) {
        duckdb_seconds(duckdb, folder, covey_test_tpch::generate(folder, (rows + 14'999) / 15'000, 122'880), "SELECT 1");
        std::string views;
        for (const char* name : covey_test_tpch::table_names)
            views += std::string("CREATE VIEW ") + name + " AS FROM '" + name + ".parquet';";
        const std::vector<covey_test_tpch::query> all = covey_test_tpch::queries(folder);
        bench::samples our_means;
        bench::samples their_means;
        for (unsigned i = 0; i < how.number("--repeat", 3); ++i) {
            double our_product = 1;
            double their_product = 1;
            for (const covey_test_tpch::query& each : all) {
                const double theirs = duckdb_seconds(duckdb, folder, views, "CREATE TEMP TABLE result AS " + each.sql);
                const double ours = bench::seconds([&] { self.run(each.plan.collect(recorded)); });
                std::printf("  %-42s %6.2f s, DuckDB   %6.2f s\n", each.sql.substr(each.sql.rfind('Q')).c_str(), ours, theirs);
                if (!how.text("--show-stages", "").empty()) std::cout << stages.text() << std::endl;
                our_product *= ours;
                their_product *= theirs;
            }
            our_means.add(std::pow(our_product, 1.0 / static_cast<double>(all.size())));
            their_means.add(std::pow(their_product, 1.0 / static_cast<double>(all.size())));
        }
        stages = {};
        report("nine TPC-H queries, geometric mean", "DuckDB", 2, our_means, their_means);
    }
};

}  // namespace

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments how(argc, argv, {"--rows", "--query-rows", "--only", "--repeat", "--duckdb", "--show-stages", "--csv"});
    const std::int64_t rows = how.number("--rows", 20'000'000);
    const std::string duckdb = std::filesystem::absolute(how.text("--duckdb", "build/tools/duckdb/bin/duckdb"));
    if (!std::filesystem::exists(duckdb)) {
        std::cerr << "this benchmark needs DuckDB; run tools/deps duckdb\n";
        return 77;
    }
    std::string folder = std::filesystem::temp_directory_path() / "covey-bench-XXXXXX";
    bench::require(mkdtemp(folder.data()) != nullptr, "a temporary folder can be made");
    bench::report figures("data", how);
    bench::processes peers(1);
    workbench runner{how, figures, peers.self(), folder, duckdb};
    const std::string only = how.text("--only", "");
    const std::int64_t query_rows = how.number("--query-rows", static_cast<unsigned>(std::min<std::int64_t>(rows, 8'000'000)));
    if (only.empty() || only == "operators") runner.compare_operators(rows);
    if (only.empty() || only == "queries") runner.compare_queries(query_rows);
    if (only.empty() || only == "tpch") runner.compare_tpch(query_rows);
    std::filesystem::remove_all(folder);
    return figures.write();
}
