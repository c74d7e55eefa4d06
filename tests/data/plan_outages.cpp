// Resumed writes after outages, changes of plan, copies of their input and other writers. The oracle is the list of the input's values.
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
#include <fstream>
#include <map>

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

    /// Moves the rows of all files to one, as a compaction does. With `changes_rows` it says that it has done more.
    void compact(bool changes_rows = false, const nlohmann::json& info = nlohmann::json::object()) const {
        const auto live = files_at(versions() - 1);
        if (live.empty()) return;
        const std::string name = "other" + std::to_string(versions()) + ".parquet";
        const std::string file = io::write_file(m_folder.file(m_table + "/" + name), io::scan(io::at(m_folder.file(m_table))).whole());
        std::string actions =
            nlohmann::json{{"add", {{"path", name}, {"size", fs::file_size(file)}, {"dataChange", changes_rows}}}}.dump() + "\n";
        for (const auto& each : live) actions += removal(each.first, changes_rows);
        commit(nlohmann::json{{"commitInfo", info}}.dump() + "\n" + actions);
    }

    void restore(int version) const {
        const auto wanted = files_at(version);
        const auto live = files_at(versions() - 1);
        const nlohmann::json info{{"operation", "RESTORE"}, {"operationParameters", {{"version", std::to_string(version)}}}};
        std::string actions = nlohmann::json{{"commitInfo", info}}.dump() + "\n";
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
    std::string name_of(int number) const { return fs::path(in).filename().string() + "/" + std::to_string(1000 + number) + ".jsonl"; }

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

std::int64_t version_of(std::int64_t value, std::int64_t version) { return value + version * 1'000'000; }

/// One write, and what happens between its runs. A row is an input's value and the version of the code that has made it.
class history : fixture {
public:
    explicit history(std::uint64_t seed)
        : m_random(seed), m_is_delta(seed % 2 == 0), m_appends(seed % 3 != 0), m_uses_pool(m_random.chance(0.4)) {
        for (std::uint64_t left = m_random.chance(0.2) ? 12 : 1 + m_random.below(4); left > 0; --left) add_file();  // many share partitions
    }

    /// Returns what is wrong, or an empty string.
    std::string check() {
        constexpr int runs = 6;
        for (int number = 0; number < runs; ++number) {
            if (number > 0) change_something();
            current.reset();
            if (number + 1 < runs && m_random.chance(0.5)) begin_outage();
            if (const std::string problem = run_and_judge(); !problem.empty()) return problem + m_log;
        }
        return {};
    }

private:
    int any_file() { return std::next(files.begin(), static_cast<std::ptrdiff_t>(m_random.below(files.size())))->first; }
    numbers rows() { return fs::exists(out) ? stored() : numbers(); }
    void add_file() { write_input(++m_files_made, 1 + static_cast<int>(m_random.below(6)), m_random.chance(0.2) ? R"(,"more":1)" : ""); }
    void remove_file(int number) {
        fs::remove(folder.file(name_of(number)));
        m_removed.merge(files.extract(number).mapped());
    }

    /// Moves the rows of a file and a new one to another file, in any order.
    void compact_input(int number) {
        strings lines{R"({"value":7})"};
        std::ifstream from(folder.file(name_of(number)));
        for (std::string line; std::getline(from, line);)
            lines.insert(lines.begin() + static_cast<std::ptrdiff_t>(m_random.below(lines.size() + 1)), line);
        std::ofstream to(m_stray = in + "/all.jsonl");
        for (const std::string& each : lines) to << each << '\n';
        remove_file(number);
    }

    void change_something() {
        const other_writer other(folder, "out");
        const std::uint64_t choice = m_random.below(16);
        m_log += "; change " + std::to_string(choice);
        const int number = any_file();
        const std::string file = folder.file(name_of(number));
        const bool is_appended = m_appends && std::ranges::includes(m_written, files[number]);
        const bool has_table = m_is_delta && other.versions() > 0;
        if (choice == 0 && is_appended) {
            m_stray = file;
            write_input(number, static_cast<int>(files[number].size()) + 1);
        } else if (choice == 1 && is_appended) {
            fs::copy(file, m_stray = in + "/copy.jsonl");
        } else if (choice == 2 && is_appended && files.size() > 1) {
            compact_input(number);
        } else if (choice == 3 && files.size() > 1) {
            remove_file(number);
        } else if (choice == 4 || choice == 5) {
            const std::string old = std::exchange(in, in + "+");
            choice == 4 ? fs::copy(old, in) : fs::rename(old, in);
        } else if (choice == 6 || choice == 7) {
            ++(choice == 6 ? m_plan : m_version);
            m_has_changed = true;
        } else if (choice == 8 && has_table) {
            other.append(-1);
        } else if (choice == 9 && has_table) {
            other.compact();
        } else if (choice == 10 && fs::exists(out) && m_appends) {
            const auto all = data::read(out).repartition(1);
            const bool is_unfinished = !m_is_delta && fs::exists(folder.file(".out_covey_staging"));
            if (!is_unfinished)
                peers[0].run(m_is_delta ? all.write_delta(out, {.overwrite = true}) : all.write_parquet(out, {.overwrite = true}));
        }
        if (m_random.chance(0.7)) add_file();
    }

    void begin_outage() {
        const std::size_t service = m_random.below(3);
        const std::int64_t first = std::int64_t{100} * any_file() + static_cast<std::int64_t>(m_random.below(3));
        const double share = m_random.chance(0.5) ? 1 : 0.4;
        const std::lock_guard lock(current.mutex);
        for (const auto& file : files) {
            for (const std::int64_t each : file.second) {
                if (each >= first && m_random.chance(share)) current.down.at(service).insert(each);
                if (service < 2 && m_random.chance(0.1)) current.down.at(1 - service).insert(each);
            }
        }
        m_log += "; outage of " + std::to_string(service) + " from " + std::to_string(first);
    }

    strings paths() {
        const std::uint64_t choice = m_stray.empty() ? m_random.below(10) : 9;
        m_log += "; paths " + std::to_string(choice);
        if (choice == 0) {
            fs::remove(folder.file("link"));
            fs::create_directory_symlink(in, folder.file("link"));
            return {folder.file("link")};
        }
        if (choice == 1) return {in + "/", in + "/*.jsonl"};
        if (choice > 3) return {in};
        strings all;
        for (const auto& each : files) all.push_back(folder.file(name_of(each.first)));
        if (choice == 3) std::ranges::reverse(all);
        return all;
    }

    covey::task<void> write(bool has_chosen) {
        const auto first = data::read(paths()).select("value").filter(data::col("value") > -m_plan).as<std::int64_t>();
        const auto asked = first.map(covey::fn<ask>, std::size_t{0}).skip_errors();
        const auto second = m_uses_pool ? asked.map_batches<model>({.batch_size = 2}) : asked.map(covey::fn<ask>, std::size_t{1});
        const auto plan = second.skip_errors().map(covey::fn<ask>, std::size_t{2}).map(covey::fn<version_of>, m_version);
        const data::write_options options{.overwrite = !m_appends,
                                          .resume = true,
                                          .append = m_appends,
                                          .new_files_only = m_appends && has_chosen,
                                          .if_changed = has_chosen ? data::changed_write::restart : data::changed_write::refuse};
        return m_is_delta ? plan.write_delta(out, options) : plan.write_parquet(out, options);
    }

    /// After a refusal, it does what the message says and runs again.
    std::string run_and_judge(bool has_chosen = false) {
        const numbers before = rows();
        const outcome result = run(write(has_chosen));
        m_log += "; ran" + (result.failure.empty() ? "" : ": " + result.failure);
        peers[0].run(data::range(1).count());  // the cancelled tasks end first
        const auto says = [&result](const std::string& words) { return result.failure.find(words) != std::string::npos; };
        if (result.failure.empty()) return m_stray.empty() ? judge(before) : "it has accepted " + m_stray;
        if (rows() != before) return "a failed run has changed the output";
        if (says("interrupted") || says("every row was skipped")) return {};
        if (m_has_changed && !has_chosen && (says("`if_changed`") || says("differ from those of its last run"))) return run_and_judge(true);
        if (m_stray.empty() || !says(m_stray + ": cannot append")) return "the run has failed";
        fs::remove(std::exchange(m_stray, {}));
        for (const auto& each : std::map(files)) {
            if (!fs::exists(folder.file(name_of(each.first)))) remove_file(each.first);
        }
        if (files.empty()) add_file();
        return run_and_judge(has_chosen);
    }

    std::string judge(const numbers& before) {
        values found;
        for (const std::int64_t each : rows()) {
            if (each == -1) continue;
            if (!found.insert(each % 1'000'000).second) return "a row is there twice";
            if (each / 1'000'000 != m_version && !(m_appends && std::ranges::binary_search(before, each)))
                return "a row is from other code";
        }
        values all;
        for (const auto& each : files) all.insert(each.second.begin(), each.second.end());
        for (const std::int64_t each : found) {
            if (!all.contains(each) && !(m_appends && m_removed.contains(each))) return std::to_string(each) + " is not in the input";
        }
        if (m_appends && !std::ranges::includes(found, m_written)) return "a row has been lost";
        for (const std::int64_t each : all) {
            const bool has_failed = current.down[0].contains(each) || current.down[1].contains(each);
            if (!found.contains(each) && !has_failed) return std::to_string(each) + " is missing";
        }
        if (m_appends && current.answers > std::ssize(found) - std::ssize(m_written)) return "it has computed finished rows again";
        m_written = found;
        m_has_changed = false;
        return {};
    }

    covey::random_source m_random;
    bool m_is_delta;
    bool m_appends;
    bool m_uses_pool;
    std::int64_t m_plan = 1;
    std::int64_t m_version = 0;
    bool m_has_changed = false;  // one of those, since the last commit
    std::string m_stray;         // a file that an append must refuse
    int m_files_made = 0;
    values m_removed;
    values m_written;
    std::string m_log;
};

TEST_CASE("a resumed write has each row once, or fails and changes nothing", "[data][busy]") {
    covey_test::run_seeds(30, [](std::uint64_t seed) {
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
    const auto write = [&] { return run(plan.write_parquet(out, {.resume = true, .append = true})).failure; };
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

TEST_CASE_METHOD(fixture, "failed rows that the earlier steps do not give again are reported", "[data]") {
    write_input(1, 3);
    const auto rows = data::read<std::int64_t>(in);
    const auto varying = rows.map([](std::int64_t) { return ++draws; }).map(covey::fn<ask>, std::size_t{1}).skip_errors();
    current.down[1] = {draws + 2};
    run(varying.write_parquet(out, {.resume = true, .append = true}));
    CHECK_THAT(run(varying.write_parquet(out, {.resume = true, .append = true})).warnings, Contains("lacks 1 rows"));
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
}

struct nightly_fixture : fixture {
    /// Returns the error and the warnings.
    std::string write(const data::dataset<>& rows, const data::write_options& options = {.resume = true, .append = true}) {
        const outcome result = run(is_delta ? rows.write_delta(out, options) : rows.write_parquet(out, options));
        return result.failure + result.warnings;
    }
    /// Writes a file with one value into a folder of the input.
    std::string add(const std::string& part, int value, const std::string& name = {}) {
        const std::string text = std::to_string(value);
        const std::string path = folder.write("in/" + part + "/" + (name.empty() ? text : name) + ".csv", "value,key\n" + text + ",k\n");
        fs::last_write_time(path, time);
        return path;
    }
    data::dataset<> feed(const std::string& part) const { return data::read(in + "/" + part); }
    data::dataset<> plan(int number) const { return data::read(in).filter(data::col("value") > -number); }
    numbers stored() { return sorted(peers[0].run(data::read(out).select("value").as<std::int64_t>().collect())); }

    bool is_delta = GENERATE(false, true);
    const data::write_options only_new{.resume = true, .append = true, .new_files_only = true};
};

TEST_CASE_METHOD(nightly_fixture, "an append stops after a load or a change of plan until the user chooses", "[data]") {
    const auto asks = Catch::Matches(".*`new_files_only`.*`feed`.*");
    for (const data::write_options& first : {data::write_options{}, {.resume = true}, {.append = true}}) {
        fs::remove_all(out);
        fs::remove_all(in);
        add("a", 1);
        CHECK(write(plan(0), first).empty());
        CHECK(write(data::read(out).repartition(1), {.overwrite = true}).empty());
        add("a", 2);
        CHECK_THAT(write(plan(0)), asks);
        CHECK(write(plan(0), only_new).empty());
        CHECK_THAT(write(plan(1)), asks);
        CHECK(write(plan(1), only_new).empty());
        add("a", 3);
        CHECK(write(plan(1)).empty());
        CHECK(stored() == numbers{1, 2, 3});
    }
    const data::write_options named{.resume = true, .append = true, .feed = "large"};
    for (const int next : {4, 5}) {
        add("a", next);
        CHECK(write(plan(-2), named).empty());
        CHECK(write(plan(1)).empty());
    }
    CHECK(stored() == numbers{1, 2, 3, 3, 4, 4, 5, 5});
    CHECK(write(data::read(add("a", 6)), {.append = true}).empty());
    CHECK_THAT(write(plan(1)), Contains("6.csv") && Contains("another write"));
    CHECK_THAT(write(plan(1), {.feed = "x"}), Contains("need `append` and `resume`"));
}

TEST_CASE_METHOD(nightly_fixture, "`new_files_only` leaves out what other feeds have added since", "[data]") {
    const data::write_options other{.resume = true, .append = true, .new_files_only = true, .feed = "other"};
    for (const int next : {1, 2, 3, 4}) {
        add("a", next);
        CHECK(write(plan(next % 2), next % 2 == 0 ? other : only_new).empty());
    }
    CHECK(write(plan(1), only_new).empty());
    CHECK(write(plan(1)).empty());
    CHECK(stored() == numbers{1, 2, 3, 4});
}

TEST_CASE_METHOD(nightly_fixture, "an append goes on after a rebuild, and refuses the files whose rows it may have dropped", "[data]") {
    add("a", 1);
    add("a", 2);
    write(plan(0));
    write(data::from_batches({peers[0].run(data::read(out).collect())}), {.overwrite = true});
    add("a", 3);
    CHECK_THAT(write(plan(0)), Contains("has been overwritten"));
    CHECK_THAT(write(plan(0), only_new), Contains("1.csv") && Contains("only some rows"));
    write(plan(0).sort("value").limit(1), {.overwrite = true});
    CHECK_THAT(write(plan(0), only_new), Contains("only some rows"));
    write(plan(0), {.overwrite = true});
    add("a", 4);
    CHECK(write(plan(0), only_new).empty());
    CHECK(stored() == numbers{1, 2, 3, 4});
}

TEST_CASE_METHOD(nightly_fixture, "an append knows its files by path and content, and not by their times", "[data]") {
    const std::string first = add("a", 1);
    const std::string second = add("a", 2);
    folder.write("in/a/quiet.csv", "value,key\n");
    CHECK(write(plan(0)).empty());
    fs::last_write_time(first, time + std::chrono::hours(1));
    REQUIRE(covey_test::process({"/bin/sh", "-c", "gzip -k $0", first}).wait(covey_test::limit(std::chrono::seconds(60))) == 0);
    fs::remove(second);
    add("a", 3);
    folder.write("in/a/quiet too.csv", "value,key\n");
    CHECK(write(plan(0)).empty());
    for (const int value : {2, 3}) {
        CHECK_THAT(write(data::read(strings{in, add("b", value, "copy")}).filter(data::col("value") > 0)),
                   Contains("copy.csv") && Contains("under another path"));
    }
    fs::remove_all(in + "/b");
    add("a", 4);
    const std::string twin = add("a", 4, "twin");
    CHECK_THAT(write(plan(0)), Contains("twin.csv") && Contains("4.csv"));
    CHECK(write(data::read(twin), {.append = true}).empty());
    fs::remove(in + "/a/4.csv");
    CHECK(write(plan(0), only_new).empty());
    CHECK(stored() == numbers{1, 2, 3, 4});

    fs::remove_all(out);
    CHECK(write(data::read(add("monday", 5, "part"))).empty());
    CHECK_THAT(write(data::read(add("tuesday", 6, "part"))), Contains("read a folder above both"));
    CHECK(write(feed("*day")).empty());
    CHECK(stored() == numbers{5, 6});
}

TEST_CASE_METHOD(nightly_fixture, "an append refuses a compaction in any order and format, but not rows that merely recur", "[data]") {
    const auto rows = [](int first, int end) { return data::range(end).select("value").filter(data::col("value") >= first); };
    const auto save = [&](const data::dataset<>& some, const std::string& name) {
        peers[0].run(name.ends_with(".csv") ? some.write_csv(in + "/" + name) : some.write_parquet(in + "/" + name));
    };
    fs::create_directory(in);
    save(rows(0, 3000), "a.csv");
    CHECK(write(data::read(in)).empty());
    fs::remove(in + "/a.csv");
    for (const int half : {0, 1}) {
        const auto some = rows(0, 3100).filter(data::col("value") % 2 == half).sort(data::descending("value"));
        save(some.with_column("value", data::col("value").cast("int32")), std::to_string(half) + ".parquet");
    }
    CHECK_THAT(write(data::read(in)), Contains(".parquet") && Contains("as after a compaction"));
    CHECK((stored() == first_numbers(3000)));
    CHECK(write(data::read(in).with_column("value", data::col("value").cast("int64")), {.overwrite = true}).empty());
    CHECK(write(data::read(in), only_new).empty());
    CHECK((stored() == first_numbers(3100)));

    save(rows(0, 10).union_with(rows(5000, 5010)), "next.parquet");
    CHECK(write(data::read(in)).empty());
    CHECK(stored().size() == 3120);
}

TEST_CASE_METHOD(nightly_fixture, "an append takes a copy of a document, and refuses a renamed one", "[data]") {
    const auto documents = data::read_documents<data::batch>(in);
    const std::string first = add("a", 1);
    CHECK(write(documents).empty());
    add("b", 1);
    CHECK(write(documents).empty());
    fs::rename(first, first + ".old");
    CHECK_THAT(write(documents), Contains("under another path"));
    CHECK(peers[0].run(data::read(out).count()) == 2);
}

TEST_CASE_METHOD(nightly_fixture, "an append records neither the files that its filter rules out nor the right side of a join", "[data]") {
    const auto day = [&](int number) { return data::read(in).filter(data::col("day") == number); };
    for (const int number : {1, 2, 3}) add("day=" + std::to_string(number), 7);
    for (const data::write_options& first : {data::write_options{}, only_new}) {
        fs::remove_all(out);
        CHECK(write(day(1), first).empty());
        CHECK(write(day(2), only_new).empty());
        CHECK(write(data::read(in), only_new).empty());
        CHECK(stored() == numbers{7, 7, 7});
    }
    fs::remove_all(out);
    for (const int next : {1, 2, 3}) {
        add("a", next);
        const auto lookup =
            data::read(folder.write(std::to_string(next) + ".csv", "value\n1\n2\n3\n10\n" + std::to_string(20 * next) + "\n"));
        const auto joined = feed("a").join(lookup, "value").select("value").as<std::int64_t>();
        current.down[1] = {next == 1 ? 10 : 0};
        folder.write("in/a/10.csv", "value,key\n10," + std::string(1000, 'k') + "\n");  // so that the lookup is the smaller side
        CHECK_THAT(write(joined.map(covey::fn<ask>, std::size_t{1}).skip_errors().as<data::batch>()), !Contains("cannot"));
    }
    CHECK(stored() == numbers{1, 2, 3, 10});
}

TEST_CASE_METHOD(nightly_fixture, "an append may sort, partition and unite its new rows, but not combine them with old ones", "[data]") {
    const data::write_options keyed{.resume = true, .append = true, .partition_by = "key"};
    add("b", 9);
    const auto constant = data::range(1).with_column("key", "k");
    for (const int next : {1, 2, 2}) {
        add("a", next);
        CHECK(write(feed("a").union_with(feed("b")).union_with(constant).sort("value"), keyed).empty());
    }
    CHECK(stored() == numbers{0, 1, 2, 9});

    fs::remove_all(out);
    for (int repeat = 0; repeat < 2; ++repeat) CHECK(write(feed("a").distinct()).empty());
    const std::string third = add("a", 3);
    CHECK_THAT(write(feed("a").distinct()), Contains("3.csv") && Contains("name only the new files"));
    CHECK(write(data::read(third).distinct()).empty());
    CHECK(stored() == numbers{1, 2, 3});

    fs::remove_all(out);
    CHECK(write(peers[0].run(feed("a").materialize())).empty());
    add("a", 4);
    CHECK_THAT(write(peers[0].run(feed("a").materialize())), Contains("has changed"));
    fs::remove_all(out);
    for (const std::int64_t value : {1, 2, 1}) CHECK(write(data::from_rows(numbers{value}).as<data::batch>()).empty());
    CHECK(stored() == numbers{1, 2});
}

TEST_CASE_METHOD(nightly_fixture, "an append keeps the columns of the files that it no longer opens", "[data]") {
    write_input(1, 1, R"(,"rare":"x")");
    const auto rows = data::read(in).with_column("rare", data::col("rare").upper());
    CHECK(write(rows).empty());
    write_input(2, 1);
    CHECK(write(rows).empty());
    CHECK(stored() == numbers{100, 200});
}

TEST_CASE_METHOD(nightly_fixture, "an append follows the compactions of a Delta table that it reads", "[data]") {
    const std::string table = folder.file("table");
    const other_writer other(folder, "table");
    peers[0].run(data::range(2).write_delta(table));
    CHECK(write(data::read(table)).empty());
    other.compact();
    CHECK(write(data::read(table)).empty());
    for (const int next : {2, 3}) {
        other.append(next);
        other.compact();
    }
    other.append(4);
    CHECK(write(data::read(table)).empty());
    other.compact();
    fs::rename(table, table + "2");
    CHECK(write(data::read(table + "2")).empty());
    other_writer(folder, "table2").compact(true);
    CHECK_THAT(write(data::read(table + "2")), Contains("updated or overwritten"));
    CHECK(stored() == first_numbers(5));
}

TEST_CASE_METHOD(fixture, "a table's ledger follows a restore, and a write that was killed at its commit", "[data]") {
    const other_writer other(folder, "out");
    const auto append = [&] { return run(data::read(in).write_delta(out, {.resume = true, .append = true})).failure; };
    for (const int number : {1, 2, 3}) {
        write_input(number, 1);
        CHECK(append().empty());
    }
    other.restore(0);
    CHECK(append().empty());
    CHECK(stored() == numbers{100, 200, 300});

    const std::string segments = out + "/_delta_log/_covey_ledger/";
    fs::remove(segments + io::names_in(segments).back());  // the mark
    CHECK(append().empty());
    CHECK(other.versions() == 5);
    fs::remove(segments + io::names_in(segments).back());
    fs::remove(out + "/_delta_log/00000000000000000004.json");
    other.append(-1);
    CHECK(append().empty());
    CHECK(stored() == numbers{-1, 100, 200, 300});
}

TEST_CASE_METHOD(fixture, "an append stops after another tool's overwrite, but not after one that only compacts", "[data]") {
    const other_writer other(folder, "out");
    const auto write = [&](const data::write_options& options) { return run(data::read(in).write_delta(out, options)).failure; };
    const data::write_options append{.resume = true, .append = true};
    const data::write_options only_new{.resume = true, .append = true, .new_files_only = true};
    const nlohmann::json info = nlohmann::json::parse(GENERATE(as<std::string>(), R"({"operationParameters": {"mode": "Overwrite"}})",
                                                               R"({"operation": "CREATE OR REPLACE TABLE AS SELECT"})"));
    write_input(1, 1);
    CHECK(write(append).empty());
    other.compact(false, info);
    write_input(2, 1);
    CHECK(write(append).empty());
    other.compact(true, info);
    other.append(-1);
    write_input(3, 1);
    CHECK_THAT(write(append), Contains("has been overwritten"));
    CHECK(run(data::read(folder.write("4.csv", "value\n400\n")).write_delta(out, {.append = true})).failure.empty());
    CHECK_THAT(write(only_new), Contains("1001.jsonl") && Contains("only some rows"));
    CHECK(stored() == numbers{-1, 100, 200, 400});
    CHECK(write({.overwrite = true}).empty());
    write_input(5, 1);
    CHECK(write(only_new).empty());
    CHECK(stored() == numbers{100, 200, 300, 500});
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
    fs::copy(samples + "/committed_gaps", folder.file("done"), fs::copy_options::recursive);
    CHECK(io::rows_at(folder.file("done")) == strings{"1"});
    fs::copy(samples + "/staging_gaps", folder.file(".out_covey_staging"));
    const nlohmann::json begun = nlohmann::json::parse(covey_test::read_file(samples + "/staging_gaps/_write.json"));
    const auto resumed = io::begin_output({.path = folder.file("out"),
                                           .how = {.format = data::file_format::json_lines},
                                           .resume = true,
                                           .fingerprint = begun.at("fingerprint").get<std::string>()});
    resumed->set_parts({"1024 1 7 8 0"}, " 0");
    CHECK(io::describe(*io::load_schema(resumed->pool_columns().at(2))) == "id: int64");
    const io::retried_rows retry = resumed->retries().at(0);
    CHECK((retry.original == 0 && retry.id == 2 && retry.hashes == std::vector<std::uint64_t>{11, 21}));
    io::write_partition(*resumed, retry.partition, io::ids({4}));
    resumed->commit();
    CHECK(io::rows_at(folder.file("out")) == strings{"2", "4"});

    // The hashes of rows are in those records.
    const data::batch row = io::make_batch({arrow::field("a", arrow::int64()), arrow::field("b", arrow::utf8())}, R"([[1, "x"]])");
    CHECK(io::hash_row(row, 0) == 0x6992'2dfb'7142'da68U);
}

}  // namespace covey_test_data_outages
