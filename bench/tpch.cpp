// All 22 TPC-H queries on two peers of one thread, against DuckDB with two threads on the same Parquet files. Each result is compared
// with DuckDB's. `--tables` keeps the files for later runs, and `--duckdb none` runs only covey, for a profiler.
//   bench_tpch [--scale 1] [--repeat 3] [--queries 1,6] [--tables FOLDER] [--duckdb build/tools/duckdb/bin/duckdb]
//              [--generator build/tools/tpch/bin/tpchgen-cli] [--show-stages yes] [--csv FILE]
#include <data/tpch_rest.hpp>
#include <support/duckdb.hpp>
#include <support/processes.hpp>

#include <cmath>
#include <filesystem>
#include <iostream>
#include <map>

namespace {

namespace data = covey::data;
namespace fs = std::filesystem;
using covey_test_tpch::query;

constexpr std::array tables{"region", "nation", "supplier", "customer", "part", "partsupp", "orders", "lineitem"};

/// Makes the standard's rows, and lets DuckDB write them with its default encodings and row groups.
void generate(const std::string& generator, const std::string& duckdb, const std::string& folder, const std::string& scale) {
    const std::string raw = folder + "/raw";
    const pid_t child = fork();
    if (child == 0) {
        execl(generator.c_str(), "tpchgen-cli", "parquet", "--scale-factor", scale.c_str(), "--output-dir", raw.c_str(), nullptr);
        _exit(1);
    }
    int status = 1;
    bench::require(waitpid(child, &status, 0) == child && status == 0, "the generator runs");
    std::string script;
    for (const char* name : tables) script += std::string("COPY (FROM 'raw/") + name + ".parquet') TO '" + name + ".parquet';";
    bench::duckdb_seconds(duckdb, folder, script, "SELECT 1");
    fs::remove_all(raw);
}

/// Returns the queries by their numbers: those in a list such as "1,6", or all.
std::map<int, query> selected_queries(const std::string& folder, const std::string& scale, const std::string& list) {
    std::vector<query> all = covey_test_tpch::queries(folder);
    std::array<char, 32> fraction{};
    static_cast<void>(std::snprintf(fraction.data(), fraction.size(), "%.10f", 0.0001 / std::stod(scale)));
    for (query& each : covey_test_tpch::other_queries(folder, {"FRANCE", "JAPAN", "GERMANY", fraction.data()}))
        all.push_back(std::move(each));
    std::map<int, query> selected;
    for (query& each : all) {
        const std::string number = each.sql.substr(each.sql.rfind('Q') + 1);
        if (list.empty() || ("," + list + ",").find("," + number + ",") != std::string::npos)
            selected.emplace(std::stoi(number), std::move(each));
    }
    return selected;
}

/// Returns a statement that fails unless the table `result` has the rows of ours.parquet.
std::string comparison(const query& what) {
    std::string select = "SELECT *";
    for (const std::string& name : what.rounded)
        select.append(name == *what.rounded.begin() ? " REPLACE (" : ", ").append(name).append("::FLOAT AS ").append(name);
    if (!what.rounded.empty()) select += ")";
    const std::string ours = select + " FROM 'ours.parquet'";
    const std::string theirs = select + " FROM result";
    return "SELECT error('the results differ') FROM ((" + ours + " EXCEPT ALL " + theirs + ") UNION ALL (" + theirs + " EXCEPT ALL " +
           ours + "))";
}

}  // namespace

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments how(argc, argv,
                               {"--scale", "--repeat", "--queries", "--tables", "--duckdb", "--generator", "--show-stages", "--csv"});
    const bool compares = how.text("--duckdb", "") != "none";
    const std::string duckdb = fs::absolute(how.text("--duckdb", "build/tools/duckdb/bin/duckdb"));
    const std::string generator = how.text("--generator", "build/tools/tpch/bin/tpchgen-cli");
    if ((compares && !fs::exists(duckdb)) || !fs::exists(generator)) {
        std::cerr << "this benchmark needs DuckDB and a generator; run tools/deps duckdb tpch\n";
        return 77;
    }
    const std::string kept = how.text("--tables", "");
    std::string folder = kept.empty() ? fs::temp_directory_path() / "covey-bench-XXXXXX" : fs::absolute(kept);
    if (kept.empty()) bench::require(mkdtemp(folder.data()) != nullptr, "a temporary folder can be made");
    const std::string scale = how.text("--scale", "1");
    if (!fs::exists(folder + "/lineitem.parquet")) generate(generator, duckdb, folder, scale);
    std::string views;
    for (const char* name : tables) views += std::string("CREATE VIEW ") + name + " AS FROM '" + name + ".parquet';";

    bench::report figures("tpch", how);
    bench::processes peers(1);
    const std::map<int, query> all = selected_queries(folder, scale, how.text("--queries", ""));
    std::map<int, std::pair<bench::samples, bench::samples>> times;  // ours and DuckDB's; 0 has the means
    data::run_statistics stages;
    for (unsigned round = 0; round < how.number("--repeat", 3); ++round) {
        double our_mean = 1;
        double their_mean = 1;
        for (const auto& entry : all) {
            const query& each = entry.second;
            data::batch result;
            const double ours = bench::seconds([&] { result = peers.self().run(each.plan.collect({.statistics = &stages})); });
            if (!how.text("--show-stages", "").empty()) std::cout << 'Q' << entry.first << '\n' << stages.text() << std::endl;
            if (!compares) continue;
            peers.self().run(data::from_batches({result}).write_parquet(folder + "/ours.parquet", {.overwrite = true}));
            const double theirs =
                bench::duckdb_seconds(duckdb, folder, views, "CREATE TEMP TABLE result AS " + each.sql + "\n;\n" + comparison(each));
            times[entry.first].first.add(ours);
            times[entry.first].second.add(theirs);
            our_mean *= std::pow(ours, 1.0 / static_cast<double>(all.size()));
            their_mean *= std::pow(theirs, 1.0 / static_cast<double>(all.size()));
        }
        if (!compares) continue;
        times[0].first.add(our_mean);
        times[0].second.add(their_mean);
    }
    for (const auto& [number, both] : times) {
        const std::string name =
            number == 0 ? std::to_string(all.size()) + " queries at scale " + scale + ", geometric mean" : "Q" + std::to_string(number);
        const bench::goal goal{bench::goal::kind::ratio_at_most, number == 0 ? 1.0 : 1.5};
        const bench::figure& added = figures.add(bench::compare(name, 2, "s", both.first, both.second, "DuckDB", goal));
        std::printf("%-40s %6.3f s, DuckDB %6.3f s: %.2f x %s\n", name.c_str(), added.ours, added.peer, added.ratio(), added.verdict());
    }
    if (kept.empty()) fs::remove_all(folder);
    return figures.write();
}
