// Resumed writes after outages, with other spellings of their paths, and after other writers. The oracle is the list of the input's values.
// COVEY_SIM_SEEDS sets the number of seeds, and COVEY_SIM_SEED picks one.
#include <covey/core/random.hpp>
#include <covey/data/detail/operators.hpp>

#include <data/io_support.hpp>
#include <data/support.hpp>
#include <support/bin_dir.hpp>
#include <support/seeds.hpp>
#include <support/stderr.hpp>

#include <nlohmann/json.hpp>

#include <atomic>
#include <map>
#include <numeric>

namespace covey_test_data_outages {

using namespace covey_test_data;
namespace io = covey_test::io;
namespace fs = std::filesystem;
using Catch::Contains;
using covey_test::stderr_of;
using io::strings;
using values = std::set<std::int64_t>;

/// The services that the functions call: two that may be down for some values, and one that interrupts the run.
struct services {
    std::mutex mutex;
    std::array<values, 3> down;
    std::int64_t answers = 0;  // of the second

    void reset() {
        const std::lock_guard lock(mutex);
        down = {};
        answers = 0;
    }
} current;

std::int64_t ask(std::int64_t value, std::size_t service) {
    const std::lock_guard lock(current.mutex);
    if (current.down.at(service).contains(value)) throw std::runtime_error(service == 2 ? "interrupted" : "the service is down");
    if (service == 1) ++current.answers;
    return value;
}

struct model {
    numbers operator()(std::span<const std::int64_t> rows) const {
        const std::lock_guard lock(current.mutex);
        if (std::ranges::any_of(rows, [](std::int64_t each) { return current.down[1].contains(each); }))
            throw std::runtime_error("the service is down");
        current.answers += std::ssize(rows);
        return {rows.begin(), rows.end()};
    }
};

/// Does to a Delta table what other tools do.
class other_writer {
public:
    other_writer(const temporary_directory& folder, std::string table) : m_folder(folder), m_table(std::move(table)) {}

    int versions() const {
        int count = 0;
        while (fs::exists(m_folder.file(commit_name(count)))) ++count;
        return count;
    }

    void append(std::int64_t value) const {
        const std::string name = "other" + std::to_string(versions()) + ".parquet";
        const std::string file = io::write_file(m_folder.file(m_table + "/" + name), data::to_batch(numbers{value}));
        const nlohmann::json add{{"path", name}, {"size", fs::file_size(file)}, {"dataChange", true}};
        commit(nlohmann::json{{"add", add}}.dump() + "\n");
    }

    /// Moves the rows of one file to another, as a compaction does.
    void rewrite() const {
        const auto live = files_at(versions() - 1);
        if (live.empty()) return;
        nlohmann::json add = live.begin()->second;
        add["path"] = "other" + std::to_string(versions()) + ".parquet";
        add["dataChange"] = false;
        fs::copy_file(m_folder.file(m_table + "/" + live.begin()->first), m_folder.file(m_table + "/" + add["path"].get<std::string>()));
        commit(removal(live.begin()->first, false) + nlohmann::json{{"add", add}}.dump() + "\n");
    }

    void delete_rows() const {
        if (const auto live = files_at(versions() - 1); !live.empty()) commit(removal(live.begin()->first, true));
    }

    void restore(int version) const {
        const auto wanted = files_at(version);
        const auto live = files_at(versions() - 1);
        std::string actions = R"({"commitInfo":{"operation":"RESTORE"}})"
                              "\n";
        for (const auto& each : wanted) {
            if (!live.contains(each.first)) {
                nlohmann::json add = each.second;
                add["dataChange"] = true;
                actions += nlohmann::json{{"add", add}}.dump() + "\n";
            }
        }
        for (const auto& each : live) {
            if (!wanted.contains(each.first)) actions += removal(each.first, true);
        }
        commit(actions);
    }

private:
    static std::string removal(const std::string& path, bool changes_rows) {
        return nlohmann::json{{"remove", {{"path", path}, {"dataChange", changes_rows}}}}.dump() + "\n";
    }
    std::string commit_name(int version) const {
        const std::string number = std::to_string(version);
        return m_table + "/_delta_log/" + std::string(20 - number.size(), '0') + number + ".json";
    }
    void commit(const std::string& actions) const { m_folder.write(commit_name(versions()), actions); }

    std::map<std::string, nlohmann::json> files_at(int version) const {
        std::map<std::string, nlohmann::json> files;
        for (int each = 0; each <= version; ++each) {
            std::istringstream lines(covey_test::read_file(m_folder.file(commit_name(each))));
            for (std::string line; std::getline(lines, line);) {
                const nlohmann::json action = nlohmann::json::parse(line);
                if (action.contains("add")) files[action["add"]["path"].get<std::string>()] = action["add"];
                if (action.contains("remove")) files.erase(action["remove"]["path"].get<std::string>());
            }
        }
        return files;
    }

    const temporary_directory& m_folder;
    std::string m_table;
};

struct outcome {
    std::string failure;
    std::string warnings;
};

struct fixture {
    fixture() { current.reset(); }

    /// Writes a file with values from `100 * number` on. Its time is later than those of all earlier ones.
    void write_input(int number, int rows, const std::string& more = {}) {
        std::string text;
        values& own = files[number];
        own.clear();
        for (int i = 0; i < rows; ++i) text += "{\"value\":" + std::to_string(*own.insert(100 * number + i).first) + more + "}\n";
        fs::last_write_time(folder.write(name_of(number), text), time += std::chrono::seconds(1));
    }
    static std::string name_of(int number) { return "in/" + std::to_string(1000 + number) + ".jsonl"; }

    outcome run(covey::task<void> write) {
        outcome result;
        result.warnings = stderr_of([&] {
            try {
                peers[0].run(std::move(write));
            } catch (const std::exception& error) {
                result.failure = error.what();
            }
        });
        return result;
    }
    numbers stored() { return sorted(peers[0].run(data::read<std::int64_t>(out).collect())); }

    group peers{1};
    temporary_directory folder;
    std::string in = folder.file("in");
    std::string out = folder.file("out");
    std::map<int, values> files;
    fs::file_time_type time = fs::file_time_type::clock::now();
};

/// One write, and what happens between its runs.
class history : fixture {
public:
    explicit history(std::uint64_t seed)
        : m_random(seed),
          m_is_delta(seed % 2 == 0),
          m_overwrites(seed % 3 == 0),
          m_appends(seed % 3 == 1),
          m_wants_new_files(m_appends && seed / 6 % 2 == 1),
          m_uses_pool(m_random.chance(0.4)) {
        for (std::uint64_t left = m_random.chance(0.2) ? 12 : 1 + m_random.below(4); left > 0; --left) add_file();  // many share partitions
        fs::create_directory_symlink(in, folder.file("link"));
    }

    /// Returns what is wrong, or an empty string.
    std::string check() {
        constexpr int runs = 5;
        for (int number = 0; number < runs; ++number) {
            if (number > 0) change_something();
            const bool is_last = number + 1 == runs;
            current.reset();
            if (!is_last && m_random.chance(0.6)) begin_outage();
            const outcome result = run(write());
            m_log += "; ran" + (result.failure.empty() ? "" : ": " + result.failure);
            if (result.failure.find("interrupted") != std::string::npos) {
                m_is_cost_known = false;
                peers[0].run(data::range(1).count());  // the cancelled tasks end first
                continue;
            }
            if (const std::string problem = judge(result); !problem.empty()) return problem + m_log + "\n" + result.warnings;
            if (m_has_ended) break;
        }
        return {};
    }

private:
    values expected() const {
        values all;
        for (const auto& each : files) all.insert(each.second.begin(), each.second.end());
        return all;
    }
    int any_file() { return std::next(files.begin(), static_cast<std::ptrdiff_t>(m_random.below(files.size())))->first; }

    void add_file() { write_input(++m_files_made, 1 + static_cast<int>(m_random.below(6)), m_random.chance(0.2) ? R"(,"more":1)" : ""); }

    void change_something() {
        const other_writer other(folder, "out");
        const std::uint64_t choice = m_random.below(15);
        m_log += "; change " + std::to_string(choice);
        if (choice < 6) return add_file();
        if (choice == 6) {
            const int number = any_file();
            write_input(number, static_cast<int>(files[number].size()) + 1);
        } else if ((choice == 7 || choice == 12) && files.size() > 1) {
            const int number = any_file();
            fs::remove(folder.file(name_of(number)));
            m_removed.merge(files.extract(number).mapped());
            if (m_random.chance(0.5)) add_file();
        } else if (choice == 8 && m_is_delta && other.versions() > 0) {
            return other.append(-1);
        } else if (choice == 10 && m_is_delta && other.versions() > 0) {
            return other.rewrite();
        } else if (choice == 13 && m_is_delta && other.versions() > 0) {
            other.delete_rows();
        } else if (choice == 9 && m_is_delta && other.versions() > 1) {
            other.restore(static_cast<int>(m_random.below(static_cast<std::uint64_t>(other.versions() - 1))));
        } else if (choice == 9 && !m_is_delta && !m_appends && fs::exists(out)) {
            fs::remove(out + "/part-00000.parquet");
            m_is_cost_known = false;
            return;
        } else {
            return;
        }
        m_is_cost_known = false;
        m_may_refuse = true;
    }

    void begin_outage() {
        const std::size_t service = m_random.below(3);
        const std::int64_t first = std::int64_t{100} * any_file() + static_cast<std::int64_t>(m_random.below(3));
        const double share = m_random.chance(0.5) ? 1 : 0.4;
        const std::lock_guard lock(current.mutex);
        for (const std::int64_t each : expected()) {
            if (each >= first && m_random.chance(share)) current.down.at(service).insert(each);
            if (service < 2 && m_random.chance(0.1)) current.down.at(1 - service).insert(each);
        }
        m_log += "; outage of " + std::to_string(service) + " from " + std::to_string(first);
    }

    strings paths() {
        const std::uint64_t choice = m_random.below(16);
        m_log += "; paths " + std::to_string(choice);
        if (choice == 0) {
            m_may_refuse = true;
            m_is_cost_known = false;
            return {folder.file("link")};
        }
        if (choice < 3) return {in + "/"};
        if (choice < 5) return {in + "/../in/*.jsonl"};
        if (choice > 7) return {in};
        strings all;
        for (const auto& each : files) all.push_back(folder.file(name_of(each.first)));
        if (choice == 7) {  // another order cuts other partitions
            std::ranges::reverse(all);
            m_may_refuse = true;
            m_is_cost_known = false;
        }
        return all;
    }

    covey::task<void> write() {
        data::dataset<> rows = data::read(paths()).select("value");
        if (m_wants_new_files && m_random.chance(0.3)) {
            m_log += "; plan " + std::to_string(++m_plan);
            m_may_refuse = true;
            m_is_cost_known = false;
        }
        if (m_wants_new_files) rows = rows.filter(data::col("value") > -m_plan);
        const auto first = rows.as<std::int64_t>().map(covey::fn<ask>, std::size_t{0}).skip_errors();
        const auto second = m_uses_pool ? first.map_batches<model>({.batch_size = 2}) : first.map(covey::fn<ask>, std::size_t{1});
        const auto plan = second.skip_errors().map(covey::fn<ask>, std::size_t{2});
        const data::write_options options{
            .overwrite = m_overwrites, .resume = true, .append = m_appends, .new_files_only = m_wants_new_files};
        return m_is_delta ? plan.write_delta(out, options) : plan.write_parquet(out, options);
    }

    std::string judge(const outcome& result) {
        const auto says = [](const std::string& text, const char* words) { return text.find(words) != std::string::npos; };
        if (!result.failure.empty()) {
            const bool follows_interruption = !m_is_cost_known && says(result.failure, "unfinished write");
            const bool has_cause = says(result.failure, "cannot resume") || says(result.failure, "`new_files_only` cannot tell");
            const bool is_refusal = has_cause && (follows_interruption || (m_may_refuse && !m_overwrites));
            m_is_cost_known = false;
            return is_refusal || says(result.failure, "every row was skipped") ? "" : "the run has failed";
        }
        // The user has been told, and the output is no longer that of one run.
        m_has_ended = m_may_refuse && (says(result.warnings, "does not write them again") || says(result.warnings, "now appends all"));
        if (m_has_ended) return {};
        numbers found = stored();
        std::erase(found, -1);
        if (std::ranges::adjacent_find(found) != found.end()) return "a row is there twice";
        const values all = expected();
        for (const std::int64_t each : found) {
            if (!all.contains(each) && !(m_appends && m_removed.contains(each))) return std::to_string(each) + " is not in the input";
        }
        for (const std::int64_t each : all) {
            const bool has_failed = current.down[0].contains(each) || current.down[1].contains(each);
            if (!std::ranges::binary_search(found, each) && (!has_failed || (m_is_cost_known && m_written.contains(each))))
                return std::to_string(each) + " is missing";
        }
        if (m_is_cost_known && current.answers != std::ssize(found) - std::ssize(m_written)) return "it has computed finished rows again";
        m_written = {found.begin(), found.end()};
        return {};
    }

    covey::random_source m_random;
    bool m_is_delta;
    bool m_overwrites;
    bool m_appends;
    bool m_wants_new_files;
    bool m_uses_pool;
    std::int64_t m_plan = 1;
    int m_files_made = 0;
    values m_removed;
    values m_written;
    bool m_may_refuse = false;
    bool m_is_cost_known = true;
    bool m_has_ended = false;
    std::string m_log;
};

TEST_CASE("a resumed write gives the rows of one clean run, or says why not", "[data][busy]") {
    covey_test::run_seeds(12, [](std::uint64_t seed) {
        const std::string problem = history(seed).check();
        INFO("COVEY_SIM_SEED=" << seed << ": " << problem);
        CHECK(problem.empty());
    });
}

TEST_CASE_METHOD(fixture, "rows that keep failing change nothing, and count against no limit", "[data]") {
    const auto plan = data::read<std::int64_t>(in).map(covey::fn<ask>, std::size_t{1}).skip_errors(1);
    data::run_statistics statistics;
    const auto write = [&] { return run(plan.write_delta(out, {.resume = true, .run = {.statistics = &statistics}, .append = true})); };
    current.down[1] = {100, 201, 300};
    for (int number = 1; number <= 3; ++number) {
        write_input(number, 2);
        CHECK(write().failure.empty());
    }
    CHECK(write().failure.empty());
    CHECK(statistics.skipped.size() == 3);
    CHECK(other_writer(folder, "out").versions() == 3);
    current.reset();
    CHECK(write().failure.empty());
    CHECK(current.answers == 3);
    CHECK(stored() == numbers{100, 101, 200, 201, 300, 301});
}

TEST_CASE_METHOD(fixture, "too many failures on the way to a failed row fail the run, and lose nothing", "[data]") {
    constexpr std::int64_t count = 100'005;
    write_input(1, 1);
    const auto rows = data::read<std::int64_t>(in).flat_map([](std::int64_t) { return first_numbers(count); });
    const auto plan = rows.map(covey::fn<ask>, std::size_t{0}).skip_errors().map(covey::fn<ask>, std::size_t{1}).skip_errors();
    const auto write = [&] { return run(plan.write_parquet(out, {.resume = true})).failure; };
    current.down[1] = {5, count - 1};
    CHECK(write().empty());
    current.reset();
    for (std::int64_t each = 0; each < count; ++each) current.down[0].insert(each);
    current.down[0].erase(5);
    CHECK_THAT(write(), Contains("service is down") && Contains("limit of 100,000"));
    current.reset();
    CHECK(write().empty());
    CHECK((stored() == first_numbers(count)));
}

std::atomic<std::int64_t> draws{0};

TEST_CASE_METHOD(fixture, "failed rows that cannot be tried alone are computed with all others, or reported", "[data]") {
    write_input(1, 3);
    const auto rows = data::read<std::int64_t>(in);
    const auto ordered = rows.map(covey::fn<ask>, std::size_t{1}).skip_errors().sort("value");
    for (const data::write_options& options : {data::write_options{.resume = true, .append = true}, {.resume = true}, {true, true}}) {
        fs::remove_all(out);
        current.down[1] = {101};
        run(ordered.write_parquet(out, options));
        current.reset();
        const outcome again = run(ordered.write_parquet(out, options));
        CHECK(again.failure.empty());
        CHECK(stored().size() == (options.overwrite ? 3U : 2U));
        if (!options.overwrite) CHECK_THAT(again.warnings, Contains("lacks the rows that have failed"));
    }

    const auto varying = rows.map([](std::int64_t) { return ++draws; }).map(covey::fn<ask>, std::size_t{1}).skip_errors();
    current.down[1] = {draws + 2};
    run(varying.write_parquet(out + "2", {.resume = true}));
    CHECK_THAT(run(varying.write_parquet(out + "2", {.resume = true})).warnings, Contains("lacks 1 rows"));
}

TEST_CASE_METHOD(fixture, "a resumed write keeps a sorted order although rows have failed", "[data]") {
    const auto ordered = data::range(40).sort("value").repartition(8).as<std::int64_t>();
    const auto plain = data::range(600).sort("value").as<std::int64_t>();
    const auto asking = [](const data::dataset<std::int64_t>& rows) {
        return rows.map(covey::fn<ask>, std::size_t{1}).skip_errors().map(covey::fn<ask>, std::size_t{2});
    };
    const auto in_order = [&] { return peers[0].run(data::read<std::int64_t>(out).collect()); };
    for (const auto& [rows, count] : {std::pair(ordered, 40), std::pair(plain, 600)}) {
        fs::remove_all(out);
        data::run_statistics statistics;
        const data::write_options options{.resume = true, .run = {.block_kib = 1, .statistics = &statistics}};
        current.down[1] = {1};
        current.down[2] = {count - 1};
        CHECK_THAT(run(asking(rows).write_parquet(out, options)).failure, Contains("interrupted"));
        peers[0].run(data::range(1).count());  // the cancelled tasks end first
        current.reset();
        CHECK(run(asking(rows).write_parquet(out, options)).failure.empty());
        CHECK(statistics.resumed_partitions > 0);
        CHECK((in_order() == first_numbers(static_cast<std::size_t>(count))));
    }

    // The partitions of a union with files are known after the commit. The first one lacks one row, or all.
    write_input(1, 1);
    const auto both = asking(ordered.union_with(data::read<std::int64_t>(in)));
    for (const values& failing : {values{1}, values{0, 1, 2, 3, 4}}) {
        for (const bool overwrites : {false, true}) {
            for (const bool is_delta : {false, true}) {
                CAPTURE(failing.size(), overwrites, is_delta);
                const data::write_options options{.overwrite = overwrites, .resume = true};
                const auto write = [&] { return run(is_delta ? both.write_delta(out, options) : both.write_parquet(out, options)); };
                fs::remove_all(out);
                current.down[1] = failing;
                write();
                current.reset();
                const outcome again = write();
                const bool is_redone = overwrites || (!is_delta && failing.size() > 1);
                numbers expected = first_numbers(40);
                expected.push_back(100);
                std::erase_if(expected, [&](std::int64_t each) { return !is_redone && failing.contains(each); });
                CHECK(again.failure.empty());
                CHECK((again.warnings.find("lacks the rows that have failed") == std::string::npos) == is_redone);
                CHECK(in_order() == expected);
            }
        }
    }
}

TEST_CASE_METHOD(fixture, "a repeated write warns of the rows that the small side of its join has lacked", "[data]") {
    write_input(1, 20);
    const std::string side = folder.write("side.jsonl", "{\"value\":100}\n{\"value\":101}\n");
    const auto plan = data::read(in).join(data::read<std::int64_t>(side).map(covey::fn<ask>, std::size_t{1}).skip_errors(), "value");
    for (const int round : {0, 1, 2}) {  // a write, an append, and an append that another has followed
        CAPTURE(round);
        fs::remove_all(out);
        data::run_statistics statistics;
        const data::write_options options{.resume = true, .run = {.statistics = &statistics}, .append = round > 0};
        current.down[1] = {101};
        run(plan.write_parquet(out, options));
        CHECK(statistics.broadcast_joins == 1);
        if (round == 2) run(data::range(1).write_parquet(out, {.append = true}));
        current.reset();
        const outcome again = run(plan.write_parquet(out, options));
        CHECK(again.failure.empty());
        CHECK_THAT(again.warnings, Contains("lacks the rows that have failed"));
        CHECK(stored() == (round == 2 ? numbers{0, 100} : numbers{100}));
    }
    fs::remove_all(out);
    current.down[1] = {101};
    run(plan.write_parquet(out, {.resume = true}));
    current.reset();
    CHECK(run(plan.write_parquet(out, {.overwrite = true, .resume = true})).failure.empty());
    CHECK(stored() == numbers{100, 101});
}

TEST_CASE_METHOD(fixture, "an append may leave out files of earlier ones, unless it would read one of them again", "[data]") {
    for (int number = 1; number <= 101; ++number) write_input(number, 1);
    fs::create_directory_symlink(in, folder.file("link"));
    const auto append = [&](const std::vector<int>& wanted, std::uint32_t block_kib, const std::string& through = "in") {
        strings paths;
        for (const int number : wanted) paths.push_back(folder.file(through + name_of(number).substr(2)));
        return run(data::read(paths).write_parquet(out, {.resume = true, .run = {.block_kib = block_kib}, .append = true})).failure;
    };
    for (const std::vector<int>& wanted : {std::vector{1, 2}, {1, 3}, {3, 4, 5}, {5, 6}}) CHECK(append(wanted, 1).empty());
    CHECK_THAT(append({6, 7}, 1, "link"), Contains("other paths"));
    write_input(5, 2);
    CHECK_THAT(append({5, 7}, 1), Contains("other paths"));
    CHECK(stored() == numbers{100, 200, 300, 400, 500, 600});

    fs::remove_all(out);
    write_input(5, 1);
    std::vector<int> many(100);
    std::iota(many.begin(), many.end(), 1);
    CHECK(append(many, 0).empty());  // the first ones share a partition
    for (const int number : {1, 2, 3}) CHECK(append({number, 101}, 0).empty());
    CHECK(stored().size() == many.size() + 1);
}

TEST_CASE_METHOD(fixture, "an append goes on after a cleanup of its input, and refuses files that were only moved", "[data]") {
    const auto append = [&](const std::string& path) {
        const auto plan = data::read<std::int64_t>(path).map(covey::fn<ask>, std::size_t{1}).skip_errors();
        return run(plan.write_delta(out, {.resume = true, .append = true}));
    };
    for (int number = 1; number <= 50; ++number) write_input(number, 1);  // the first ones share a partition
    append(in);
    fs::remove(folder.file(name_of(1)));
    write_input(51, 1);
    CHECK_THAT(append(in).warnings, Contains("has lost 1 of the files") && Contains(name_of(51)));
    write_input(52, 1);
    current.down[1] = {5200};
    append(in);
    current.reset();
    const outcome again = append(in);
    CHECK((again.failure + again.warnings).empty());
    CHECK(current.answers == 1);
    fs::rename(folder.file(name_of(2)), folder.file("in/renamed.jsonl"));
    CHECK_THAT(append(in).failure, Contains("rows of " + in + "/renamed.jsonl a second time"));
    CHECK(stored().size() == 52);

    // A compressed file is known by its name, whatever its time.
    fs::remove_all(out);
    const auto append_listed = [&](const strings& paths) {
        return run(data::read(paths).write_parquet(out, {.resume = true, .append = true})).failure;
    };
    CHECK(append_listed({folder.file(name_of(3)), folder.file(name_of(4))}).empty());
    const std::string compressed = io::write_file(folder.file(name_of(3) + ".gz"), data::to_batch(numbers{300}), {.compression = "gzip"});
    CHECK_THAT(append_listed({compressed, folder.file(name_of(4))}), Contains(".gz a second time"));

    // A table's writers move its rows to other files.
    fs::remove_all(out);
    const std::string table = folder.file("table");
    run(data::range(2).write_delta(table));
    CHECK(append(table).failure.empty());
    run(data::range(2).write_delta(table, {.overwrite = true}));
    CHECK_THAT(append(table).failure, Contains("a second time"));
}

TEST_CASE_METHOD(fixture, "an append goes on with new columns, and with another plan if it is told to", "[data]") {
    const data::write_options options{.resume = true, .append = true, .add_columns = true};
    data::write_options only_new = options;
    only_new.new_files_only = true;
    write_input(1, 1);
    run(data::read(in).write_delta(out, options));
    write_input(2, 1, R"(,"more":"x")");
    CHECK(run(data::read(in).write_delta(out, options)).failure.empty());
    CHECK(peers[0].run(data::read(out).filter(data::col("more") == "x").count()) == 1);

    const auto above = [&](int limit) { return data::read(in).filter(data::col("value") > limit); };
    for (int number = 3; number <= 5; ++number) {
        if (number != 4) write_input(number, 1);
        const outcome edited = run(above(number / 2).write_delta(out, only_new));
        CHECK((edited.failure + edited.warnings).empty());
    }
    CHECK(stored() == numbers{100, 200, 300, 500});
    CHECK_THAT(run(above(7).sort("value").write_delta(out, only_new)).failure, Contains("without a shuffle"));
    CHECK_THAT(run(above(7).write_delta(out, {.new_files_only = true})).failure, Contains("needs `append` and `resume`"));
    CHECK_THAT(run(above(400).write_delta(out, options)).warnings, Contains("has read 4 of these files") && Contains("new_files_only"));
    write_input(1, 2);
    CHECK_THAT(run(above(8).write_delta(out, only_new)).failure, Contains("which rows of " + folder.file(name_of(1))));
    CHECK(stored() == numbers{100, 200, 300, 500, 500});
}

TEST_CASE_METHOD(fixture, "an append knows the files of a first load, a rebuild and a compaction", "[data]") {
    const data::write_options nightly{.resume = true, .append = true};
    const data::write_options only_new{.resume = true, .append = true, .new_files_only = true};
    for (const bool is_delta : {false, true}) {
        const auto write = [&](const data::dataset<>& rows, const data::write_options& options) {
            const outcome result = run(is_delta ? rows.write_delta(out, options) : rows.write_parquet(out, options));
            return result.failure + result.warnings;
        };
        const auto load = [&](const data::write_options& options) {
            fs::remove_all(out);
            fs::remove_all(in);
            write_input(1, 1);
            write(data::read(in), options);
            write_input(2, 1);
        };
        for (const data::write_options& first : {data::write_options{}, {.resume = true}, {.append = true}}) {
            CAPTURE(is_delta, first.resume, first.append);
            load(first);
            CHECK_THAT(write(data::read(in), nightly), Contains(first.append ? "had no `resume`" : "has read 1 of these files"));
            load(first);
            CHECK(write(data::read(in), only_new).empty());
            CHECK(stored() == numbers{100, 200});
            load(first);
            write(data::read(out).repartition(1), {.overwrite = true});
            CHECK(write(data::read(in), only_new).empty());
            write_input(3, 1);
            CHECK(write(data::read(in), nightly).empty());
            CHECK(stored() == numbers{100, 200, 300});
        }
        load(nightly);
        write(data::read(out).repartition(1), {.overwrite = true});
        write(data::read(in), nightly);
        CHECK(stored() == numbers{100, 200});
        write_input(3, 1);
        write(data::read(in), {.overwrite = true});
        CHECK_THAT(write(data::read(in), nightly), Contains("adds their rows again"));
    }
}

struct nightly_fixture : fixture {
    /// Returns the error and the warnings.
    std::string write(const data::dataset<>& rows, const data::write_options& options) {
        const outcome result = run(is_delta ? rows.write_delta(out, options) : rows.write_parquet(out, options));
        return result.failure + result.warnings;
    }
    /// Writes a file with one value into a folder of the input.
    std::string add(const std::string& part, int value) {
        const std::string name = std::to_string(value);
        const std::string path = folder.write("in/" + part + "/" + name + ".csv", "value,key\n" + name + ",k\n");
        fs::last_write_time(path, time += std::chrono::seconds(1));
        return path;
    }
    data::dataset<> feed(const std::string& part) const { return data::read(in + "/" + part); }
    data::dataset<> plan(int number) const { return data::read(in).filter(data::col("value") > -number); }
    numbers stored() { return sorted(peers[0].run(data::read(out).select("value").as<std::int64_t>().collect())); }

    bool is_delta = true;
    const data::write_options nightly{.resume = true, .append = true};
    const data::write_options only_new{.resume = true, .append = true, .new_files_only = true};
};

TEST_CASE_METHOD(nightly_fixture, "an append knows a load after the appends of other feeds", "[data]") {
    is_delta = GENERATE(false, true);
    add("a", 1);
    add("b", 2);
    for (const int next : {3, 5}) {  // a first load, and a rebuild
        CHECK(write(data::read(in), {.overwrite = true}).empty());
        add("a", next);
        add("b", next + 1);
        for (const char* const part : {"a", "b"}) CHECK(write(feed(part), only_new).empty());
    }
    CHECK(stored() == numbers{1, 2, 3, 4, 5, 6});

    write(data::read(in), {.overwrite = true});
    fs::rename(in, folder.file("moved"));
    CHECK_THAT(write(data::read(folder.file("moved")), only_new), Contains("6 of these files in another folder"));
}

TEST_CASE_METHOD(nightly_fixture, "an append of new files refuses those whose rows a table may have lost", "[data]") {
    const other_writer other(folder, "out");
    add("a", 1);
    write(plan(1), only_new);
    other.append(7);
    const std::string second = add("a", 2);
    write(plan(2), only_new);
    other.restore(0);  // only the other writer's file and the second
    add("a", 3);
    const auto is_refused = Contains("cannot tell which rows of " + second + " are in the output, because rows may have been deleted");
    for (const int number : {1, 2, 3}) CHECK_THAT(write(plan(number), only_new), is_refused);
    add("b", 4);
    CHECK(write(feed("b"), only_new).empty());
    CHECK_THAT(write(plan(3), only_new), is_refused);
    CHECK_THAT(write(feed("b"), only_new), Contains("nothing is appended"));
    CHECK(stored() == numbers{1, 4});

    CHECK(write(data::read(second), {.append = true}).empty());
    other.rewrite();
    CHECK(write(plan(3), only_new).empty());
    CHECK(stored() == numbers{1, 2, 3, 4});
    other.delete_rows();
    add("a", 5);
    CHECK_THAT(write(plan(3), only_new), Contains("cannot tell which rows"));
}

TEST_CASE_METHOD(nightly_fixture, "an append of new files refuses those whose rows an overwrite may have dropped", "[data]") {
    is_delta = GENERATE(false, true);
    add("a", 1);
    add("a", 2);
    write(plan(1), only_new);
    write(data::read(out).filter(data::col("value") > 1), {.overwrite = true});
    add("a", 3);
    CHECK_THAT(write(plan(2), only_new), Contains("1.csv and 1 more files"));
    write(plan(2), {.overwrite = true});
    add("a", 4);
    CHECK(write(plan(2), only_new).empty());
    CHECK(stored() == numbers{1, 2, 3, 4});
}

TEST_CASE_METHOD(nightly_fixture, "an append of new files goes on after a first run in which every row has failed", "[data]") {
    is_delta = GENERATE(false, true);
    const auto append = [this] {
        const auto rows = data::read(in).select("value").as<std::int64_t>().map(covey::fn<ask>, std::size_t{1}).skip_errors();
        return run(is_delta ? rows.write_delta(out, only_new) : rows.write_parquet(out, only_new));
    };
    add("a", 1);
    current.down[1] = {1};
    CHECK_THAT(append().warnings, Contains("every row was skipped"));
    current.reset();
    add("a", 2);
    CHECK(append().failure.empty());
    CHECK(stored() == numbers{1, 2});
}

TEST_CASE_METHOD(nightly_fixture, "an append to partitioned output adds each file once", "[data]") {
    is_delta = GENERATE(false, true);
    data::write_options options = GENERATE(false, true) ? only_new : nightly;
    options.partition_by = "key";
    for (const int next : {1, 3, 5}) {
        add("a", next);
        add("b", next + 1);
        for (const char* const part : {"a", "a", "b"}) CHECK(write(feed(part), options).empty());
        options.partition_by = "";  // the output has it now
    }
    CHECK(stored() == numbers{1, 2, 3, 4, 5, 6});
}

TEST_CASE_METHOD(nightly_fixture, "an append with a shuffle says that it cannot leave out old files", "[data]") {
    add("a", 1);
    write(feed("a").sort("value"), nightly);
    add("a", 2);
    CHECK_THAT(write(feed("a").sort("value"), nightly), Contains("as a shuffle"));
    add("b", 3);
    write(feed("b"), nightly);
    CHECK_THAT(write(feed("a").sort("value"), nightly), Contains("has read 1 of these files already") && Contains("a shuffle"));
}

TEST_CASE_METHOD(nightly_fixture, "an append adds the files that an earlier filter has ruled out", "[data]") {
    is_delta = GENERATE(false, true);
    const auto day = [&](int number) { return data::read(in).filter(data::col("day") == number); };
    for (const int number : {1, 2, 3}) add("day=" + std::to_string(number), number);
    for (const data::write_options& first : {data::write_options{}, {.resume = true}, {.append = true}, nightly}) {
        fs::remove_all(out);
        CHECK(write(day(1), first).empty());
        CHECK(write(day(2), nightly).empty());
        CHECK(write(data::read(in), only_new).empty());
        CHECK(stored() == numbers{1, 2, 3});
    }
    for (const data::dataset<>& part : {data::read(in).limit(1), data::read(in).sort("value").limit(1)}) {
        write(part, {.overwrite = true});
        CHECK_THAT(write(data::read(in), only_new), Contains("cannot tell which rows"));
    }
}

TEST_CASE_METHOD(fixture, "an append warns of old files when its lookup table has a new name, or its folder has moved", "[data]") {
    const auto append = [&](const data::dataset<>& rows, bool only_new = false) {
        const outcome result = run(rows.write_delta(out, {.resume = true, .append = true, .new_files_only = only_new}));
        return result.failure + result.warnings;
    };
    const auto lookup = [&](const std::string& name) { return data::read(folder.write(name, "value\n100\n")); };
    write_input(1, 1);
    CHECK(append(data::read(in).join(lookup("1.csv"), "value")).empty());
    CHECK_THAT(append(data::read(in).join(lookup("2.csv"), "value")), Contains("has read 1 of these files"));

    fs::remove_all(out);
    CHECK(append(lookup("3.csv").join(data::read(in), "value")).empty());
    write_input(2, 1);
    CHECK_THAT(append(lookup("4.csv").join(data::read(in), "value")), Contains("has read 1 of these files"));

    fs::remove_all(out);
    CHECK(append(data::read(in)).empty());
    fs::rename(in, folder.file("moved"));
    CHECK_THAT(append(data::read(folder.file("moved")), true),
               Contains("2 of these files in another folder") && Contains("move them back"));
    CHECK(stored().size() == 2);
    CHECK_THAT(append(data::read(folder.file("moved"))), Contains("in another folder") && Contains("adds their rows again"));
}

TEST_CASE_METHOD(fixture, "an append adds each file once under any paths, and other files as before", "[data]") {
    for (int number = 1; number <= 6; ++number) write_input(number, 1);
    const auto append = [&](const std::vector<int>& wanted) {
        strings paths;
        for (const int number : wanted) paths.push_back(folder.file(name_of(number)));
        return run(data::read(paths).write_parquet(out, {.resume = true, .append = true}));
    };
    CHECK(append({1}).warnings.empty());
    CHECK(append({2}).warnings.empty());
    CHECK_THAT(append({1, 2, 3}).warnings, Contains("not added again"));
    CHECK(append({1, 4, 5}).failure.empty());
    CHECK(append({5, 6}).failure.empty());
    CHECK(stored() == numbers{100, 200, 300, 400, 500, 600});

    // Joins that share only one side are different writes, and an aggregate is known by all of its files.
    fs::remove_all(out);
    const auto all = data::read(in);
    for (const int number : {1, 2}) {
        const outcome joined =
            run(data::read(folder.file(name_of(number))).join(all, "value").write_parquet(out, {.resume = true, .append = true}));
        CHECK((joined.failure + joined.warnings).empty());
    }
    for (const std::string& path : {in, in + "/"})
        run(data::read(path).aggregate(data::max("value").as("value")).write_parquet(out, {.resume = true, .append = true}));
    CHECK(stored() == numbers{100, 200, 600});
}

TEST_CASE_METHOD(fixture, "a repeated write looks at what other writers have done", "[data]") {
    write_input(1, 2);
    const other_writer other(folder, "out");
    const auto overwrite = [&] { return run(data::read(in).write_delta(out, {.overwrite = true, .resume = true})).warnings; };
    run(data::range(1).write_delta(out));
    overwrite();
    other.restore(0);
    other.restore(1);
    CHECK(overwrite().empty());
    other.append(7);
    CHECK_THAT(overwrite(), Contains("has added rows"));
    CHECK(stored() == numbers{7, 100, 101});
    other.restore(0);
    CHECK_THAT(overwrite(), Contains("writes them again"));
    CHECK(stored() == numbers{100, 101});
    CHECK(overwrite().empty());

    const auto ordered = data::read(in).sort("value");
    run(ordered.write_parquet(out + "2", {.resume = true}));
    fs::remove(out + "2/part-00000.parquet");
    CHECK_THAT(run(ordered.write_parquet(out + "2", {.resume = true})).failure, Contains("missing") && Contains("overwrite"));
}

data::batch only_values(const data::batch& rows) {
    numbers all = data::to_rows<std::int64_t>(io::value_of(rows->SelectColumns({0})));
    for (const std::int64_t each : all) ask(each, 1);
    return data::to_batch(all);
}

TEST_CASE_METHOD(fixture, "a new field does not stop a function of whole batches, unless it changes the result's columns", "[data]") {
    write_input(1, 2);
    const auto unchanged = [](const data::batch& rows) { return rows; };
    const auto narrow = [&] { return run(data::read(in).map_batches(covey::fn<only_values>).write_parquet(out, {.resume = true})); };
    const auto wide = [&] { return run(data::read(in).map_batches(unchanged).write_parquet(out + "2", {.resume = true})); };
    narrow();
    wide();
    write_input(2, 1, R"(,"more":"x")");
    CHECK(narrow().failure.empty());
    CHECK(current.answers == 3);
    CHECK(stored() == numbers{100, 101, 200});
    CHECK_THAT(wide().failure, Contains("more: string"));
}

TEST_CASE_METHOD(fixture, "a large row group is resumed in parts, and its rows keep their places", "[data]") {
    constexpr std::int64_t count = 5000;
    const std::string file = io::write_file(folder.file("in.parquet"), data::to_batch(first_numbers(count)));
    const auto plan = data::read<std::int64_t>(file).map_batches<model>({.batch_size = 50});
    current.down[1] = {count - 50};
    CHECK_THAT(run(plan.write_parquet(out, {.resume = true})).failure, Contains("starts with " + file + ", row 49"));
    current.reset();
    CHECK(run(plan.write_parquet(out, {.resume = true})).failure.empty());
    CHECK(current.answers < count / 2);
    CHECK((peers[0].run(data::read<std::int64_t>(out).collect()) == first_numbers(count)));
}

TEST_CASE("the records of failed rows are read", "[data]") {
    const temporary_directory folder;
    const std::string samples = covey_test::in_bin_dir("../corpus/samples");
    fs::copy(samples + "/committed_gaps", folder.file("out"), fs::copy_options::recursive);
    fs::copy(samples + "/staging_gaps", folder.file(".out_covey_staging"));
    const auto resumed = io::begin_output({.path = folder.file("out"),
                                           .how = {.format = data::file_format::json_lines},
                                           .resume = true,
                                           .fingerprint = "other paths",
                                           .shape = "shape"});
    resumed->compare_inputs({"more inputs"});
    resumed->set_parts("more inputs", {"1024 1 5 6 0", "1024 1 7 8 0"}, " 0");
    CHECK(resumed->finished().size() == 2);
    CHECK(io::describe(*io::load_schema(resumed->pool_columns().at(2))) == "id: int64");
    const std::vector<io::retried_rows> retries = resumed->retries();
    REQUIRE(retries.size() == 2);
    for (std::size_t i = 0; i < retries.size(); ++i) {
        CHECK((retries[i].original == i && retries[i].id == 2 && retries[i].is_committed == (i == 0)));
        CHECK(retries[i].hashes == std::vector<std::uint64_t>{10 + i, 20 + i});
        io::write_partition(*resumed, retries[i].partition, io::ids({static_cast<std::int64_t>(3 + i)}));
    }
    resumed->commit();
    CHECK(io::rows_at(folder.file("out")) == strings{"1", "2", "3", "4"});

    // The hashes of rows are in those records.
    const data::batch row = io::make_batch({arrow::field("a", arrow::int64()), arrow::field("b", arrow::utf8())}, R"([[1, "x"]])");
    CHECK(io::hash_row(row, 0) == 0x6992'2dfb'7142'da68U);
}

}  // namespace covey_test_data_outages
