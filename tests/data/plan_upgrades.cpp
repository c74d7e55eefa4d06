// What this release makes of the writes that 0.5 and 0.6 have begun or finished. The example `dataset` of 0.6 has made appends_0.6
// from the same input as 0.5: "folder" and "table" by two appends with `resume`, and the others by one plain write.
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
        fs::copy(covey_test::in_bin_dir("../corpus/samples/appends_0.6"), folder.file("0.6"), fs::copy_options::recursive);
        fs::copy(covey_test::in_bin_dir("../corpus/samples/ledgers_v5"), folder.file("v5"), fs::copy_options::recursive);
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

TEST_CASE_METHOD(fixture, "the writes that 0.5 has finished stay, and those that it has begun never mix their rows", "[data]") {
    for (const auto& each : old::writes()) {
        const std::string& name = each.first;
        CAPTURE(name);
        CHECK_THAT(run(name, "_done"), Contains(name.ends_with("append") ? "not recorded" : "`overwrite`"));
        CHECK(has_rows(name + "_done", rows));
        if (!name.starts_with("table")) {
            const std::string staging = "." + name + "_begun_covey_staging";
            CHECK_THAT(run(name, "_begun"), Contains("cannot resume") && Contains("remove " + fs::canonical(staging).string()));
            fs::remove_all(staging);
        }
        CHECK(run(name, "_begun") == "no failure");
        CHECK(has_rows(name + "_begun", rows));
    }
}

TEST_CASE_METHOD(fixture, "an append of 0.5 is refused with the way to go on", "[data]") {
    const std::string name = GENERATE("folder_keyed", "table_keyed", "folder_sorted", "table_sorted", "folder_load", "table_load");
    CAPTURE(name);
    old::write_input(old::files);
    for (const bool wants_new_files : {false, true})
        CHECK_THAT(append(name, data::read(old::here + "in"), {.resume = true, .new_files_only = wants_new_files}),
                   Contains("not recorded") && Contains("`feed`"));
    for (int number = 0; number < old::files; ++number) fs::remove("in/" + std::to_string(number) + ".csv");
    for (int repeat = 0; repeat < 2; ++repeat)
        CHECK(append(name, data::read(old::here + "in"), {.resume = true, .feed = "daily"}) == "no failure");
    CHECK(has_rows(name, rows + old::file_rows));
}

TEST_CASE_METHOD(fixture, "the receipts of 0.6 and stored ledgers leave out the files that they name", "[data]") {
    const std::string name = GENERATE("0.6/folder", "0.6/table", "0.6/folder_load", "0.6/table_load", "v5/folder", "v5/table");
    CAPTURE(name);
    const auto write = [&](const std::string& in, bool wants_new_files) {
        const data::write_options options{.resume = true, .append = true, .new_files_only = wants_new_files};
        const data::dataset<> all = data::read(old::here + in);
        return failure_of(peers[0],
                          name.find("table") == std::string::npos ? all.write_parquet(name, options) : all.write_delta(name, options));
    };
    old::write_input(old::files);
    fs::copy("in", "copy");
    if (name.starts_with("0.6")) CHECK_THAT(write("copy", true), Contains("former paths"));
    if (name.ends_with("load")) CHECK_THAT(write("in", false), Contains("`new_files_only`"));
    CHECK(write(name.starts_with("v5") ? "copy" : "in", name.ends_with("load")) == "no failure");
    CHECK(write("copy", false) == "no failure");
    CHECK(has_rows(name, rows + old::file_rows));
}

// The example `dataset` has appended the first two files of the input. Its next run has finished some others, and failed in the last.
TEST_CASE_METHOD(fixture, "an unfinished append of version 5 goes on, and its ledger recognizes stored rows", "[data]") {
    fs::copy(covey_test::in_bin_dir("../corpus/samples/staging_v5"), folder.path(), fs::copy_options::recursive);
    const auto write = [&] {
        const data::write_options options{.resume = true, .run = {.statistics = &statistics}, .append = true};
        return failure_of(peers[0], data::read(old::here + "in").write_parquet("out", options));
    };
    CHECK(write() == "no failure");
    CHECK(statistics.resumed_partitions > 0);
    CHECK(has_rows("out", rows));
    peers[0].run(data::read("in/0.csv").sort(data::descending("value")).write_csv("in/sorted.csv"));
    fs::remove("in/0.csv");
    CHECK_THAT(write(), Contains("sorted.csv") && Contains("compaction"));
}

}  // namespace covey_test_data_upgrades
