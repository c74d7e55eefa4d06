// What this release makes of the writes that 0.5 has begun or finished.
#include <data/support.hpp>
#include <data/writes_of_0_5.hpp>
#include <support/bin_dir.hpp>
#include <support/stderr.hpp>

namespace covey_test_data_upgrades {

using namespace covey_test_data;
namespace old = covey_test_0_5;
namespace fs = std::filesystem;
using Catch::Contains;

constexpr std::int64_t rows = old::files * old::file_rows;

struct fixture {
    fixture() {
        fs::copy(covey_test::in_bin_dir("../corpus/samples/writes_0.5"), folder.path(), fs::copy_options::recursive);
        fs::copy(covey_test::in_bin_dir("../corpus/samples/appends_0.5"), folder.path(), fs::copy_options::recursive);
        fs::current_path(folder.path());
        old::write_inputs();
    }
    fixture(const fixture&) = delete;
    fixture& operator=(const fixture&) = delete;
    ~fixture() {
        std::error_code ignored;
        fs::current_path(before, ignored);
    }

    std::string run(const std::string& name, const std::string& state, const std::string& in = "in") {
        old::calls = 0;
        return failure_of(peers[0], old::writes().at(name)(in, name + state, &statistics));
    }
    /// Returns the error or "no failure", and the warnings.
    std::string append(const std::string& name, const data::dataset<>& input, const data::write_options& options = {.resume = true}) {
        std::string failure;
        const std::string warnings =
            covey_test::stderr_of([&] { failure = failure_of(peers[0], old::append(name, input, name, options)); });
        return failure + warnings;
    }
    bool has_rows(const std::string& path, std::int64_t count) {
        const numbers found = peers[0].run(data::read(path).select("value").as<std::int64_t>().collect());
        return sorted(found) == first_numbers(static_cast<std::size_t>(count));
    }

    fs::path before = fs::current_path();
    temporary_directory folder;
    group peers{2};
    data::run_statistics statistics;
};

TEST_CASE_METHOD(fixture, "the writes that 0.5 has begun are continued, and those that it has finished stay", "[data]") {
    for (const auto& each : old::writes()) {
        const std::string& name = each.first;
        CAPTURE(name);
        CHECK(run(name, "_begun") == "no failure");
        CHECK(statistics.resumed_partitions > 0);
        CHECK(old::calls < rows);
        CHECK(has_rows(name + "_begun", rows));
        CHECK_THAT(covey_test::stderr_of([&] { CHECK(run(name, "_done") == "no failure"); }), Contains("the program has changed"));
        CHECK(old::calls == 0);
        CHECK(has_rows(name + "_done", rows));
    }
}

TEST_CASE_METHOD(fixture, "the writes of 0.5 take added files, and refuse changed ones with the reason", "[data]") {
    const std::array<std::string, 4> names{"folder", "table", "folder_append", "table_append"};
    for (const std::string& name : names) {
        CAPTURE(name);
        old::write_input(1, 1);
        CHECK_THAT(run(name, "_done"), Contains("input files have changed"));
        fs::remove("in/1.csv");
        old::write_input(old::files);
        CHECK_THAT(run(name, "_done"), Contains("input files have changed"));
        CHECK(has_rows(name + "_done", rows));

        old::write_input(1);
        if (name.ends_with("append")) {
            const data::write_options only_new{.resume = true, .new_files_only = true};
            CHECK_THAT(append(name + "_done", data::read("in").select("value"), only_new), Contains("cannot tell which files"));
            CHECK(run(name, "_done", "in/") == "no failure");
            CHECK(old::calls == old::file_rows);
        }
        for (const std::string state : {"_begun", "_done"}) {
            CHECK(run(name, state) == "no failure");
            CHECK(old::calls < rows);
            CHECK(has_rows(name + state, rows + old::file_rows));
        }
        fs::remove("in/" + std::to_string(old::files) + ".csv");
    }
    old::write_input(old::files);
    CHECK_THAT(run("sorted", "_done"), Contains("input files have changed") && Contains("overwrite"));
    CHECK(run("sorted", "_begun") == "no failure");
    CHECK(has_rows("sorted_begun", rows + old::file_rows));
}

TEST_CASE_METHOD(fixture, "an append that 0.5 has shuffled repeats no rows under any spelling of its path", "[data]") {
    const std::string name = GENERATE("folder_keyed", "table_keyed", "folder_sorted", "table_sorted");
    CAPTURE(name);
    const auto is_refused = Contains("an earlier release has appended these paths in another spelling");
    CHECK_THAT(append(name, data::read(old::here + "in/")), is_refused);
    CHECK_THAT(append(name, data::read(old::here + "in")), Contains("no failure"));
    CHECK(has_rows(name, rows));

    old::write_input(old::files);
    CHECK_THAT(append(name, data::read(old::here + "in/")), is_refused);
    CHECK_THAT(append(name, data::read(old::here + "in")), Contains("input files have changed") && Contains("name only the new files"));
    CHECK(has_rows(name, rows));

    const std::string added = old::here + "in/" + std::to_string(old::files) + ".csv";
    CHECK_THAT(append(name, data::read(added)), Contains("no failure") && Contains("are not recorded"));
    CHECK_THAT(append(name, data::read(old::here + "in/")), is_refused);
    CHECK(has_rows(name, rows + old::file_rows));
}

TEST_CASE_METHOD(fixture, "the first append of a plan warns of rows whose files 0.5 has not recorded", "[data]") {
    const std::string name = GENERATE("folder_load", "table_load");
    const bool wants_new_files = GENERATE(false, true);
    const int step_between = GENERATE(0, 1, 2);
    CAPTURE(name, wants_new_files, step_between);
    auto read_next = [number = old::files]() mutable {
        old::write_input(number);
        return data::read("in/" + std::to_string(number++) + ".csv");
    };
    if (step_between == 1) CHECK(append(name, read_next(), {}) == "no failure");
    if (step_between == 2) {
        const data::write_options compaction{.overwrite = true};
        const data::dataset<> all = data::read(name);
        peers[0].run(name.starts_with("table") ? all.write_delta(name, compaction) : all.write_json_lines(name, compaction));
    }
    const data::write_options options{.resume = true, .new_files_only = wants_new_files};
    CHECK_THAT(append(name, read_next(), options), Contains("no failure") && Contains("are not recorded"));
    CHECK(append(name, read_next(), options) == "no failure");
    CHECK_THAT(append(name, read_next().filter(data::col("value") >= 0), options), Contains("are not recorded"));
    CHECK(has_rows(name, rows + (step_between == 1 ? 4 : 3) * old::file_rows));
}

}  // namespace covey_test_data_upgrades
