// Rows for which a user's function throws.
#include <data/support.hpp>

namespace covey_test_data_row_errors {

struct bad_number : std::runtime_error {
    using std::runtime_error::runtime_error;
};

}  // namespace covey_test_data_row_errors

template struct covey::expose_exception<covey_test_data_row_errors::bad_number>;

namespace covey_test_data_row_errors {

using namespace covey_test_data;
using Catch::Contains;
using data::col;

std::int64_t checked(std::int64_t n) { return n % 1000 == 702 ? throw bad_number("unlucky") : n; }

numbers all_checked(std::span<const std::int64_t> rows) {
    numbers all;
    for (const std::int64_t each : rows) all.push_back(checked(each));
    return all;
}

TEST_CASE("a function's error names its file and row, or the row is skipped and listed", "[data]") {
    group peers(2);
    const temporary_directory folder;
    std::string text = "value\n";
    for (int i = 0; i < 3000; ++i) text += std::to_string(i) + "\n";
    const std::string file = folder.write("in.csv", text);
    const auto rows = data::read(file)
                          .filter(col("value") % 2 == 0)
                          .with_column("value", col("value") + 0)
                          .as<std::int64_t>()
                          .filter([](std::int64_t n) { return n % 5 != 0; })
                          .flat_map([](std::int64_t n) { return numbers(n % 4 == 0 ? 2 : 1, n); });
    const auto first = rows.filter(col("value") < 1000).map(covey::fn<checked>);
    CHECK_THROWS_AS(peers[0].run(first.count()), bad_number);
    CHECK_THROWS_WITH(peers[0].run(first.count()), "unlucky (in " + file + ", line 704)");
    CHECK_THROWS_WITH(peers[0].run(rows.map_batches(covey::fn<all_checked>).count()), Contains("starts with " + file + ", line"));

    numbers expected = peers[0].run(rows.collect());
    std::erase_if(expected, [](std::int64_t n) { return n % 1000 == 702; });
    for (const auto& plan : {rows.map(covey::fn<checked>), rows.flat_map([](std::int64_t n) { return numbers{checked(n)}; }),
                             rows.filter([](std::int64_t n) { return checked(n) >= 0; }), rows.map_batches(covey::fn<all_checked>)}) {
        data::run_statistics statistics;
        CHECK((peers[0].run(plan.skip_errors().collect({.block_kib = 16, .statistics = &statistics})) == expected));
        CHECK(statistics.skipped ==
              std::vector<data::bad_record>{{file, "line 704", "unlucky"}, {file, "line 1704", "unlucky"}, {file, "line 2704", "unlucky"}});
    }
    CHECK_THROWS_WITH(rows.sort("value").skip_errors(), Contains("directly follow"));
    CHECK_THROWS_WITH(rows.group_by("value").map_groups(covey::fn<all_checked>).skip_errors(), Contains("directly follow"));
}

struct file_model {
    numbers operator()(std::span<const data::binary_file> files) const {
        for (const data::binary_file& file : files) {
            if (file.bytes.empty()) throw std::invalid_argument("empty");
        }
        return numbers(files.size());
    }
};

TEST_CASE("after a shuffle and on a pool, the column `path` names the row", "[data]") {
    group peers(2);
    const temporary_directory folder;
    for (int i = 0; i < 9; ++i) folder.write(std::to_string(i), i == 4 ? "" : "x");
    const auto files = data::read_binary(folder.path()).repartition(1);
    CHECK_THROWS_WITH(peers[0].run(files.map_batches<file_model>({.batch_size = 1}).count()),
                      Contains("std::invalid_argument: empty (in " + folder.file("4") + ")"));
    const auto function = [](std::span<const data::binary_file> some) { return file_model()(some); };
    for (const auto& plan : {files.map_batches<file_model>({.batch_size = 3}), files.map_batches(function)}) {
        data::run_statistics statistics;
        CHECK(peers[0].run(plan.skip_errors().count({.statistics = &statistics})) == 8);
        CHECK(statistics.skipped == std::vector<data::bad_record>{{folder.file("4"), "", "empty"}});
    }
}

}  // namespace covey_test_data_row_errors
