// Random plans on random tables, against DuckDB. COVEY_SIM_SEEDS sets the number of seeds, and COVEY_SIM_SEED picks one.
#include <data/duckdb.hpp>
#include <data/oracle_formulas.hpp>
#include <data/support.hpp>
#include <support/seeds.hpp>
#include <support/skip.hpp>

#include <arrow/compute/api_vector.h>

#include <array>
#include <deque>
#include <memory>

namespace covey_test_oracle {

namespace duckdb = covey_test::duckdb;
using covey_test_data::group;
using covey_test_data::temporary_directory;

/// All that decides a trial. It stays valid if a step is removed or a number is lowered.
struct trial {
    std::uint64_t seed = 0;
    std::vector<std::uint64_t> steps{};  ///< the seed of each
    int depth = 2;                       ///< of expressions
    std::uint64_t rows_max = 0;          ///< of a file
    std::size_t peers = 1;
    data::run_options options{};
    table_format format = table_format::parquet;
    std::string zone = "UTC";  ///< of the timestamps that have one
    bool is_stored = false;    ///< the result is also written with partitions and read back
};

trial trial_of(std::uint64_t seed) {
    dice random(seed);
    trial made{.seed = seed, .steps = std::vector<std::uint64_t>(1 + random.below(5))};
    for (std::uint64_t& each : made.steps) each = random.next();
    made.rows_max = random.one_of<std::uint64_t>({10, 100, 400});
    made.peers = 1 + random.below(4);
    made.options.memory_mib = random.one_of<std::uint32_t>({0, 1});
    made.options.block_kib = random.one_of<std::uint32_t>({0, made.rows_max > 10 ? 8U : 1U, 64});
    using enum table_format;
    made.format = random.one_of<table_format>({parquet, parquet, parquet, ipc, csv, json_lines});
    made.zone = random.one_of<std::string>({"UTC", "America/New_York", "Asia/Kolkata"});
    made.is_stored = random.chance(0.3);
    return made;
}

/// A plan, and a script that makes the same rows as the table `t`. Its column `n` has their order.
class query {
public:
    query(const trial& what, const temporary_directory& folder) : m_trial(what), m_folder(folder) {
        sql += "CREATE OR REPLACE MACRO to_local(t) AS timezone('" + what.zone + "', t::TIMESTAMPTZ);\n";
        sql += "CREATE OR REPLACE MACRO from_local(t) AS timezone('" + what.zone + "', t::TIMESTAMP);\n";
        plan = read_table("t", "a", m_columns);
        for (const std::uint64_t seed : what.steps) {
            dice random(seed);
            add_step(random);
        }
        sql += "COPY (SELECT " + names() + " FROM t ORDER BY n) TO '" + folder.file("expected.parquet") + "';\n";
        plan = plan.select(name_list());
    }

    std::set<std::string> rounded_columns() const {
        std::set<std::string> found;
        for (const column& each : m_columns) {
            if (each.what == kind::rounded) found.insert(each.name);
        }
        return found;
    }

    data::dataset<> plan = data::range(0).as<data::batch>();
    std::string sql = std::string("PRAGMA disable_optimizer;\n") + sql_macros;  // so that it computes all that can fail
    bool is_ordered = true;

private:
    data::dataset<> read_table(const std::string& table, const std::string& prefix, std::vector<column>& columns) {
        const std::string path = m_folder.file(prefix);
        // Keys repeat often, so the other side of a join is small.
        const std::uint64_t rows_max = table == "t" ? m_trial.rows_max : std::min<std::uint64_t>(m_trial.rows_max, 8);
        const std::uint64_t seed = m_trial.seed * 26 + static_cast<std::uint64_t>(prefix[0]);
        const auto written = write_table(path, prefix, seed, rows_max, m_trial.format, m_trial.zone);
        columns = written.columns;
        sql += "CREATE OR REPLACE TABLE " + table + " AS SELECT *, " + prefix + "id AS " + (table == "t" ? "n" : "other_n") +
               " FROM read_parquet('" + path + "/parquet/*/*.parquet', union_by_name = true, hive_partitioning = true);\n";
        if (m_trial.format == table_format::parquet) return data::read(path + "/parquet");
        const strings formats{"Parquet", "Arrow IPC", "CSV", "JSON Lines"};
        sql += "-- covey reads " + formats[static_cast<std::size_t>(m_trial.format)] + ": " + written.column_types + "\n";
        return data::read(path + "/other", {.column_types = written.column_types});
    }

    strings name_list() const {
        strings all;
        for (const column& each : m_columns) all.push_back(each.name);
        return all;
    }
    std::string names() const {
        std::string text;
        for (const column& each : m_columns) text += (text.empty() ? "" : ", ") + each.name;
        return text;
    }
    std::vector<column> keys() const {
        std::vector<column> found;
        std::ranges::copy_if(m_columns, std::back_inserter(found), [](const column& each) { return each.what <= kind::uuid; });
        return found;
    }
    std::string new_name() { return "x" + std::to_string(++m_names); }
    void replace_table(const std::string& select) { sql += "CREATE OR REPLACE TABLE t AS SELECT " + select + ";\n"; }

    void add_step(dice& random) {
        switch (random.below(16)) {
            case 0: return project(random);
            case 1: return rearrange(random);
            case 2: return distinct(random);
            case 3:
            case 4: return aggregate(random);
            case 5:
            case 6: return sort(random);
            case 7:
            case 8: return join(random);
            case 9:
            case 10:
            case 11: return filter(random);
            default: return compute(random);
        }
    }

    void filter(dice& random) {
        const formula test = formula_maker(random, m_columns).condition(m_trial.depth);
        plan = plan.filter(test.ours);
        replace_table("* EXCLUDE (keep) FROM (SELECT *, " + test.sql + " AS keep FROM t) WHERE keep");
    }

    void compute(dice& random) {
        const formula value = formula_maker(random, m_columns).any(m_trial.depth);
        const bool replaces = random.chance(0.2);
        column& target = replaces ? m_columns[random.below(m_columns.size())] : m_columns.emplace_back(column{new_name(), value.what});
        target.what = value.what;
        plan = plan.with_column(target.name, value.ours);
        replace_table((replaces ? "* REPLACE (" : "*, ") + value.sql + " AS " + target.name + (replaces ? ")" : "") + " FROM t");
    }

    void project(dice& random) {
        random.shuffle(std::span(m_columns));
        if (m_columns.size() > 1 && random.chance(0.5)) {
            plan = plan.drop(m_columns.back().name);
            m_columns.pop_back();
        } else if (random.chance(0.5)) {
            m_columns.resize(1 + random.below(m_columns.size()));
            plan = plan.select(name_list());
        } else {
            const std::string before = std::exchange(m_columns[0].name, new_name());
            plan = plan.rename(before, m_columns[0].name);
            return replace_table("* RENAME (" + before + " AS " + m_columns[0].name + ") FROM t");
        }
        replace_table(names() + ", n FROM t");
    }

    void rearrange(dice& random) {
        const auto unchanged = [](const data::batch& rows) { return rows; };
        switch (random.below(6)) {
            case 0: plan = plan.repartition(static_cast<std::int64_t>(1 + random.below(5))); return;
            case 1:
                plan = plan.random_shuffle(random.next());
                is_ordered = false;
                return;
            case 2:
                plan = plan.union_with(plan);
                return replace_table("* FROM t UNION ALL SELECT * REPLACE (n + (SELECT max(n) + 1 FROM t) AS n) FROM t");
            case 3: plan = plan.map_batches({.batch_size = 7}, unchanged); return;
            case 4:
                if (keys().empty()) return;
                plan = plan.group_by(random.one_of(keys()).name).map_groups(unchanged);
                is_ordered = false;
                return;
            default: return limit(random);
        }
    }

    void limit(dice& random) {
        if (!is_ordered) return;
        const auto rows = random.one_of<std::int64_t>({0, 1, 2, 10, 150});
        plan = plan.limit(rows);
        replace_table("* FROM t ORDER BY n LIMIT " + std::to_string(rows));
    }

    void distinct(dice& random) {
        if (keys().empty()) return;
        m_columns = keys();
        random.shuffle(std::span(m_columns));
        m_columns.resize(std::min<std::size_t>(m_columns.size(), 1 + random.below(3)));
        plan = plan.select(name_list()).distinct();
        replace_table("DISTINCT " + names() + ", 0 AS n FROM t");
        is_ordered = false;
    }

    /// Returns a function of a column, and its SQL. Adds the result's column.
    std::pair<data::aggregation, std::string> some_aggregation(dice& random, std::vector<column>& results) {
        const column input = random.one_of(keys());
        const auto make = [&](const data::aggregation& ours, const std::string& theirs, kind what) {
            results.push_back({new_name(), what});
            return std::pair(ours.as(results.back().name), theirs + " AS " + results.back().name);
        };
        const std::string argument = "(" + input.name + ")";
        switch (random.below(is_number(input.what) ? 10 : 5)) {
            case 0: return make(data::count(), "count(*)", kind::integer);
            case 1: return make(data::count(input.name), "count" + argument, kind::integer);
            case 2: return make(data::count_distinct(input.name), "count(DISTINCT " + input.name + ")", kind::integer);
            case 3: return make(data::min(input.name), "min" + argument, input.what);
            case 4: return make(data::max(input.name), "max" + argument, input.what);
            case 5: return make(data::mean(input.name), "avg" + argument, kind::rounded);
            case 6:
                if (input.what != kind::decimal) break;
                if (random.chance(0.5)) return make(data::variance(input.name), "var_samp" + argument, kind::rounded);
                return make(data::stddev(input.name), "stddev_samp" + argument, kind::rounded);
            default: break;
        }
        const char* const width = input.what == kind::integer ? "::BIGINT" : input.what == kind::natural ? "::UBIGINT" : "";
        return make(data::sum(input.name), "sum" + argument + width, input.what == kind::real ? kind::rounded : input.what);
    }

    void aggregate(dice& random) {
        std::vector<column> results = keys();
        if (results.empty()) return;
        random.shuffle(std::span(results));
        results.resize(std::min<std::size_t>(results.size(), random.below(3)));
        const std::vector<column> by = results;
        const auto first = some_aggregation(random, results);
        const auto second = some_aggregation(random, results);
        const data::grouped groups = by.empty()       ? plan.group_by()
                                     : by.size() == 1 ? plan.group_by(by[0].name)
                                                      : plan.group_by(by[0].name, by[1].name);
        plan = groups.aggregate(first.first, second.first);
        std::string listed;
        for (const column& each : by) listed += each.name + ", ";
        replace_table(listed + first.second + ", " + second.second + ", 0 AS n FROM t" + (by.empty() ? "" : " GROUP BY ALL"));
        m_columns = results;
        is_ordered = by.empty();
    }

    void sort(dice& random) {
        std::vector<column> by = keys();
        if (by.empty()) return;
        random.shuffle(std::span(by));
        if (!is_ordered) {  // only rows that are the same may tie
            by.resize(std::min<std::size_t>(by.size(), 2));
            m_columns = by;
            plan = plan.select(name_list());
        }
        std::array<data::sort_key, 2> ours;
        std::string theirs;
        for (std::size_t i = 0; i < ours.size(); ++i) {
            const column& key = by[i % by.size()];
            ours[i] = {key.name, random.chance(0.5)};
            if (key.what == kind::real) theirs += "isnan(" + key.name + ") NULLS LAST, ";
            theirs += key.name + (ours[i].is_descending ? " DESC" : "") + " NULLS LAST, ";
        }
        plan = plan.sort(ours[0], ours[1]);
        replace_table(names() + ", row_number() OVER (ORDER BY " + theirs + "n) AS n FROM t");
        is_ordered = true;
        if (random.chance(0.5)) limit(random);
    }

    void join(dice& random) {
        if (m_next_table == 'd') return;  // each join multiplies the rows
        std::vector<column> others;
        data::dataset<> other = read_table("u", std::string(1, m_next_table++), others);
        std::vector<std::pair<column, column>> pairs;
        for (const column& left : keys()) {
            for (const column& right : others) {
                const bool are_exact = left.what <= kind::decimal && right.what <= kind::decimal;
                if (left.what == right.what || are_exact || (is_instant(left.what) && is_instant(right.what)))
                    pairs.emplace_back(left, right);
            }
        }
        if (pairs.empty()) return;
        std::erase_if(pairs, [&, what = random.one_of(keys()).what, all = pairs](const auto& each) {
            return each.first.what != what && std::ranges::any_of(all, [what](const auto& pair) { return pair.first.what == what; });
        });
        const auto [left, right] = random.one_of(pairs);
        auto how = static_cast<data::join_kind>(random.below(6));
        if (how == data::join_kind::full && left.what != right.what) how = data::join_kind::left;  // DuckDB has other common types
        // A second key is a condition on each side, and both sides may have a column of the same name.
        const std::string second = random.chance(0.3) ? new_name() : "";
        std::string side = "* RENAME (" + right.name + " AS " + left.name + ")";
        if (const std::string name = random.one_of(m_columns).name; name != left.name && m_next_table == 'c' && random.chance(0.4)) {
            other = other.with_column(name, data::col("bid"));
            side += ", bid AS " + others.emplace_back(column{name + "_right", kind::integer}).name;
        }
        if (second.empty()) {
            plan = plan.join(other, how, data::join_key(left.name, right.name));
        } else {
            const formula test = formula_maker(random, m_columns).condition(0);
            other = other.with_column(second, data::col(others[0].name) > 2);
            plan = plan.with_column(second, test.ours).join(other, how, data::join_key(left.name, right.name), second);
            replace_table("*, " + test.sql + " AS " + second + " FROM t");
            side += ", " + others[0].name + " > 2 AS " + second;
            m_columns.push_back({second, kind::boolean});
        }
        if (how < data::join_kind::semi) {
            for (column& each : m_columns) each.what = each.name == left.name && how == data::join_kind::right ? right.what : each.what;
            std::ranges::copy_if(others, std::back_inserter(m_columns),
                                 [name = right.name](const column& each) { return each.name != name; });
        }
        const strings kinds{"INNER", "LEFT", "RIGHT", "FULL", "SEMI", "ANTI"};
        replace_table(names() + ", 0 AS n FROM t " + kinds[static_cast<std::size_t>(how)] + " JOIN (SELECT " + side + " FROM u) USING (" +
                      left.name + (second.empty() ? "" : ", " + second) + ")");
        is_ordered = false;
        if (random.chance(0.5)) filter(random);
    }

    const trial& m_trial;
    const temporary_directory& m_folder;
    std::vector<column> m_columns;
    int m_names = 0;
    char m_next_table = 'b';
};

/// Writes rows to a Delta table if it has their types, or else to Hive folders, and reads them back.
data::batch round_trip(covey::peer& self, const data::batch& rows, const trial& what, const std::string& path) {
    namespace io = covey_test::io;
    constexpr std::int64_t folders_max = 12;
    const data::dataset<> given = data::from_batches({rows});
    const std::string columns = io::describe(*rows->schema());
    const bool is_delta =
        what.seed % 2 == 0 && !covey_test::has(columns, "uint") && !covey_test::has(columns, "uuid") && !covey_test::has(columns, "time64");
    strings keys;
    for (const auto& field : rows->schema()->fields()) {
        const arrow::DataType& type = *field->type();
        if (type.num_fields() != 0 || arrow::is_floating(type.id()) || (is_delta && arrow::is_string(type.id()))) continue;
        if (arrow::is_time(type.id()) || type.id() == arrow::Type::BINARY) continue;
        if (rows->num_columns() > 1 &&
            io::value_of(arrow::compute::Unique(io::storage_of(rows->GetColumnByName(field->name()))))->length() <= folders_max)
            keys.push_back(field->name());
    }
    const data::write_options options{.run = what.options, .partition_by = keys.empty() ? "" : dice(what.seed).one_of(keys)};
    self.run(is_delta ? given.write_delta(path, options) : given.write_parquet(path, options));
    return self.run(data::read(path).select(rows->schema()->field_names()).collect());
}

/// A trial with its files.
struct staged_trial {
    explicit staged_trial(trial given) : what(std::move(given)) {}

    const trial what;
    const temporary_directory folder{};
    const query made{what, folder};
    std::string failure;  ///< of DuckDB
};

/// Writes the expected result of each trial. They share a process until one fails, because starting DuckDB takes longer than a query.
void ask_duckdb(std::deque<staged_trial>& all) {
    for (auto next = all.begin(); next != all.end(); ++next) {
        std::string script;
        for (auto each = next; each != all.end(); ++each) script += each->made.sql;
        const std::string failure = duckdb::run(next->folder, script);
        if (failure.empty()) return;
        while (next + 1 != all.end() && std::filesystem::exists(next->folder.file("expected.parquet"))) ++next;
        next->failure = failure;
    }
}

class oracle {
public:
    /// Returns how covey and DuckDB differ, or an empty string. A query whose values DuckDB cannot compute decides nothing.
    std::string check(const staged_trial& staged) {
        const trial& what = staged.what;
        const temporary_directory& folder = staged.folder;
        const query& made = staged.made;
        std::string problem = staged.failure;
        const bool is_undecided = covey_test::has(problem, "Out of Range Error") || covey_test::has(problem, "Conversion Error");
        undecided += is_undecided ? 1 : 0;
        if (is_undecided) return {};

        std::unique_ptr<group>& peers = m_groups.at(what.peers - 1);
        if (peers == nullptr) peers = std::make_unique<group>(what.peers);
        try {
            if (problem.empty()) {
                const data::batch found = (*peers)[0].run(made.plan.collect(what.options));
                covey_test::io::check(found->ValidateFull());
                const data::batch expected = covey_test::io::scan(covey_test::io::at(folder.file("expected.parquet"))).whole();
                problem = duckdb::difference(found, expected, made.is_ordered, made.rounded_columns());
                if (problem.empty() && what.is_stored) {
                    problem = duckdb::difference(round_trip((*peers)[0], found, what, folder.file("out")), expected, false,
                                                 made.rounded_columns());
                }
            }
        } catch (const data::data_error& error) {
            problem = std::string("covey failed: ") + error.what();
        }
        if (problem.empty()) return {};
        return problem + "\n" + std::to_string(what.peers) + " peers, at most " + std::to_string(what.rows_max) + " rows in a file" +
               (what.is_stored ? ", written and read back\n" : "\n") + made.sql + made.plan.explain();
    }

    /// Returns the problem of the smallest trial that still has one.
    std::string shrink(trial what, std::string problem) {
        for (bool has_shrunk = true; std::exchange(has_shrunk, false);) {
            for (const trial& smaller : simplifications(what)) {
                std::deque<staged_trial> one;
                one.emplace_back(smaller);
                ask_duckdb(one);
                std::string found = check(one[0]);
                if (found.empty()) continue;
                what = smaller;
                problem = std::move(found);
                has_shrunk = true;
                break;
            }
        }
        return problem;
    }

    int undecided = 0;

private:
    static std::vector<trial> simplifications(const trial& what) {
        std::vector<trial> all;
        for (std::ptrdiff_t i = std::ssize(what.steps); i-- > 0;) {
            std::vector<std::uint64_t>& steps = all.emplace_back(what).steps;
            steps.erase(steps.begin() + i);
        }
        if (what.rows_max > 1) all.emplace_back(what).rows_max /= 2;
        if (what.depth > 0) --all.emplace_back(what).depth;
        if (what.format != table_format::parquet) all.emplace_back(what).format = table_format::parquet;
        if (what.zone != "UTC") all.emplace_back(what).zone = "UTC";
        if (what.is_stored) all.emplace_back(what).is_stored = false;
        if (what.peers > 1) all.emplace_back(what).peers = 1;
        if (what.options.block_kib != 0 || what.options.memory_mib != 0) all.emplace_back(what).options = {};
        return all;
    }

    std::array<std::unique_ptr<group>, 4> m_groups;
};

TEST_CASE("random plans give DuckDB's values and types", "[data][busy]") {
    if (duckdb::program() == nullptr) return covey_test::skip(duckdb::missing);
    oracle judge;
    int trials = 0;
    std::deque<staged_trial> waiting;
    const auto check_waiting = [&] {
        ask_duckdb(waiting);
        for (; !waiting.empty(); waiting.pop_front(), ++trials) {
            const trial& what = waiting.front().what;
            const std::string problem = judge.check(waiting.front());
            if (!problem.empty()) FAIL_CHECK("COVEY_SIM_SEED=" << what.seed << ", shrunk:\n" << judge.shrink(what, problem));
        }
    };
    covey_test::run_seeds(COVEY_SANITIZED ? 20 : 200, [&](std::uint64_t seed) {
        waiting.emplace_back(trial_of(seed));
        if (waiting.size() == 50) check_waiting();
    });
    check_waiting();
    CHECK(judge.undecided <= trials / 10 + 2);
}

}  // namespace covey_test_oracle
