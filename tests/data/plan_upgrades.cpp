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
    bool has_rows(const std::string& path, std::int64_t count) {
        return sorted(peers[0].run(data::read<std::int64_t>(path).collect())) == first_numbers(static_cast<std::size_t>(count));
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

}  // namespace covey_test_data_upgrades
