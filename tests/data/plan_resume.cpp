// What a write with `resume` keeps, repeats and refuses.
#include <data/io_support.hpp>
#include <data/s3_server.hpp>
#include <data/support.hpp>
#include <support/bin_dir.hpp>
#include <support/skip.hpp>
#include <support/stderr.hpp>

#include <arrow/io/file.h>
#include <arrow/table.h>
#include <parquet/arrow/writer.h>

#include <atomic>
#include <cstring>

namespace covey_test_data_resume {

using namespace covey_test_data;
namespace io = covey_test::io;
namespace fs = std::filesystem;
using Catch::Contains;
using covey_test::stderr_of;
using data::col;
using io::strings;

std::atomic<std::int64_t> failing_row{-1};
std::atomic<std::int64_t> rows_seen{0};

std::int64_t scaled(std::int64_t n, std::int64_t factor) {
    if (n == failing_row) throw std::runtime_error("interrupted");
    ++rows_seen;
    return n * factor;
}
std::int64_t negated(std::int64_t n, std::int64_t factor) { return -scaled(n, factor); }

struct scaling_model {
    std::int64_t factor = 1;
    numbers operator()(std::span<const std::int64_t> rows) const {
        numbers all;
        for (const std::int64_t each : rows) all.push_back(scaled(each, factor));
        return all;
    }
};

struct fixture {
    fixture() { failing_row = -1; }

    numbers stored(const std::string& path) { return peers[0].run(data::read(path).select("value").as<std::int64_t>().collect()); }
    /// Returns the number of rows that a write has computed.
    std::int64_t cost(covey::task<void> write) {
        rows_seen = 0;
        peers[0].run(std::move(write));
        return rows_seen;
    }
    /// Adds a file with ten numbers from `10 * number` on. Its time is later than those of all earlier ones.
    void add_file(int number, int rows = 10) {
        std::string text = "value\n";
        for (int i = 0; i < rows; ++i) text += std::to_string(10 * number + i) + "\n";
        fs::last_write_time(folder.write("in/" + std::to_string(1000 + number) + ".csv", text), time += std::chrono::seconds(1));
    }

    group peers{1};
    temporary_directory folder;
    std::string out = folder.file("out");
    fs::file_time_type time = fs::file_time_type::clock::now();
};

TEST_CASE_METHOD(fixture, "a resumed write notices other arguments, captures and functions", "[data]") {
    const auto ten = data::range(10);
    const auto plan_of = [&ten](int kind, std::int64_t factor) {
        if (kind == 0) return ten.map(covey::fn<scaled>, factor);
        if (kind == 1) return ten.map([factor](std::int64_t n) { return scaled(n, factor); });
        if (kind == 2) return ten.map_batches<scaling_model>({.batch_size = 1}, factor);
        return factor == 2 ? ten.map(covey::fn<scaled>, std::int64_t{2}) : ten.map(covey::fn<negated>, std::int64_t{2});
    };
    for (int kind = 0; kind < 4; ++kind) {
        CAPTURE(kind);
        const std::string path = out + std::to_string(kind);
        const numbers second = peers[0].run(plan_of(kind, 3).collect());
        failing_row = 9;
        CHECK_THROWS_WITH(cost(plan_of(kind, 2).write_parquet(path, {.resume = true})), Contains("interrupted"));
        failing_row = -1;
        CHECK_THAT(failure_of(peers[0], plan_of(kind, 3).write_parquet(path, {.resume = true})),
                   Contains("cannot resume") && Contains("`if_changed`"));
        CHECK(cost(plan_of(kind, 3).write_parquet(path, {.resume = true, .if_changed = data::changed_write::restart})) == 10);
        CHECK(stored(path) == second);
        CHECK(cost(plan_of(kind, 3).write_parquet(path, {.resume = true})) == 0);
        CHECK_THAT(failure_of(peers[0], plan_of(kind, 2).write_parquet(path, {.resume = true})), Contains("`overwrite`"));
        for (int repeat = 0; repeat < 2; ++repeat)
            CHECK(cost(plan_of(kind, 2).write_parquet(path, {.overwrite = true, .resume = true})) == 10);
        CHECK(stored(path).back() == 18);
    }
    const auto after_storing = [&](std::int64_t factor) { return peers[0].run(plan_of(0, factor).materialize()); };
    for (const std::int64_t factor : {2, 3}) cost(after_storing(factor).write_parquet(out, {.overwrite = true, .resume = true}));
    CHECK(stored(out).back() == 27);
}

TEST_CASE_METHOD(fixture, "padding in a capture is no change", "[data]") {
    struct padded {
        char small;
        std::int64_t factor;
    };
    for (const int filler : {0, 255}) {
        padded settings{};
        std::memset(&settings, filler, sizeof settings);
        settings.small = 1;
        settings.factor = 2;
        const auto plan = data::range(10).map([settings](std::int64_t n) { return scaled(n, settings.factor); });
        CHECK(cost(plan.write_delta(out, {.resume = true, .append = true})) == (filler == 0 ? 10 : 0));
    }
}

TEST_CASE("version 4 of the resume records is read, and another program continues them only if it is told to", "[data]") {
    const temporary_directory folder;
    const std::string samples = covey_test::in_bin_dir("../corpus/samples");
    const std::string first = "1024 1 5 6 0";
    const std::string second = "1024 2 7 8 0 to 9 100 5";
    io::output_request request{.path = folder.file("out"),
                               .how = {.format = data::file_format::json_lines},
                               .resume = true,
                               .fingerprint = "plan 4",
                               .code = {"2", "12", "21"}};
    fs::copy(samples + "/staging_v4", folder.file(".out_covey_staging"));
    CHECK_THROWS_WITH(io::begin_output(request), Contains("another program"));
    request.if_changed = data::changed_write::keep;
    const auto resumed = io::begin_output(request);
    resumed->set_parts({first, second}, " 0");
    CHECK(resumed->finished() == std::map<std::size_t, std::int64_t>{{1, 2}});
    CHECK(resumed->skipped_earlier() == io::skipped_counts{{1, 3}});
    io::write_partition(*resumed, 0, io::ids({1}));
    resumed->commit();
    CHECK(io::rows_at(request.path) == strings{"1", "2", "3"});

    request.path = folder.file("done");
    fs::copy(samples + "/committed_receipts", request.path, fs::copy_options::recursive);
    CHECK(io::begin_output(request)->is_committed());
    CHECK(io::rows_at(request.path) == strings{"1", "2", "3"});
}

TEST_CASE_METHOD(fixture, "a finished write is left alone or refused, and only `overwrite` computes it again", "[data]") {
    const auto plan = data::read<std::int64_t>(folder.file("in")).map(covey::fn<scaled>, std::int64_t{1}).skip_errors();
    for (const auto write : {&data::dataset<std::int64_t>::write_delta, &data::dataset<std::int64_t>::write_parquet}) {
        fs::remove_all(out);
        fs::remove_all(folder.file("in"));
        add_file(0);
        failing_row = 5;
        CHECK(cost((plan.*write)(out, {.resume = true})) == 9);
        failing_row = -1;
        CHECK_THAT(failure_of(peers[0], (plan.*write)(out, {.resume = true})), Contains("lacks rows that have failed"));
        CHECK(cost((plan.*write)(out, {.resume = true, .if_changed = data::changed_write::keep})) == 0);
        for (int repeat = 0; repeat < 2; ++repeat) CHECK(cost((plan.*write)(out, {.overwrite = true, .resume = true})) == 10);
        CHECK_THAT(stderr_of([&] { CHECK(cost((plan.*write)(out, {.resume = true})) == 0); }), Contains("is finished"));
        add_file(1);
        CHECK_THAT(failure_of(peers[0], (plan.*write)(out, {.resume = true})),
                   Contains("input files have changed") && Contains("`new_files_only`"));
        CHECK(cost((plan.*write)(out, {.resume = true, .append = true, .new_files_only = true})) == 10);
        CHECK(sorted(stored(out)) == first_numbers(20));
    }
    cost(plan.write_parquet(out + "2", {.resume = true}));
    fs::remove(out + "2/part-00000.parquet");
    CHECK_THAT(failure_of(peers[0], plan.write_parquet(out + "2", {.resume = true})), Contains("missing") && Contains("`overwrite`"));
}

void check_gained_files(fixture& with, const std::string& root) {
    using plan_type = data::dataset<>;
    const auto plan =
        data::read<std::int64_t>(with.folder.file("in")).map(covey::fn<scaled>, std::int64_t{1}).with_column("key", col("value") % 2);
    const std::vector<std::pair<decltype(&plan_type::write_parquet), data::write_options>> writes{
        {&plan_type::write_csv, {.resume = true, .append = true, .partition_by = "key"}},
        {&plan_type::write_parquet, {.resume = true, .append = true}},
        {&plan_type::write_delta, {.resume = true, .append = true, .partition_by = "key"}}};
    const auto write_all = [&](std::int64_t expected_cost) {
        const numbers expected = with.peers[0].run(data::read<std::int64_t>(with.folder.file("in")).collect());
        for (std::size_t i = 0; i < writes.size(); ++i) {
            CAPTURE(i, expected_cost);
            CHECK(with.cost((plan.*writes[i].first)(root + std::to_string(i), writes[i].second)) == expected_cost);
            CHECK((sorted(with.stored(root + std::to_string(i))) == expected));
        }
    };
    for (int number = 2; number < 40; number += 2) with.add_file(number);
    write_all(190);
    for (const int number : {0, 5, 99}) with.add_file(number);  // before, within and after the partitions
    write_all(30);
    write_all(0);

    with.add_file(4, 9);
    for (std::size_t i = 0; i < writes.size(); ++i) {
        CAPTURE(i);
        CHECK_THAT(failure_of(with.peers[0], (plan.*writes[i].first)(root + std::to_string(i), writes[i].second)),
                   Contains("1004.csv") && Contains("has changed"));
        CHECK(with.stored(root + std::to_string(i)).size() == 220);
    }
}

TEST_CASE_METHOD(fixture, "an append whose folder has gained files computes only those", "[data]") { check_gained_files(*this, out); }

TEST_CASE_METHOD(fixture, "an append to S3 whose folder has gained files computes only those", "[data][long][waits][timeout=400]") {
    if (const std::string why = covey_test::s3_server::unavailable(); !why.empty()) return covey_test::skip(why);
    const covey_test::s3_server server;
    check_gained_files(*this, covey_test::s3_server::uri("gained"));
}

TEST_CASE_METHOD(fixture, "a later append can be interrupted, and can follow another writer", "[data]") {
    const auto plan = data::read<std::int64_t>(folder.file("in")).map(covey::fn<scaled>, std::int64_t{1});
    for (const auto write : {&data::dataset<std::int64_t>::write_delta, &data::dataset<std::int64_t>::write_parquet}) {
        fs::remove_all(out);
        fs::remove_all(folder.file("in"));
        for (int number = 0; number < 4; ++number) add_file(number);
        cost((plan.*write)(out, {.resume = true, .append = true}));
        cost((data::from_rows(numbers{200}).*write)(out, {.append = true}));
        for (int number = 4; number < 20; ++number) add_file(number);
        failing_row = 199;
        CHECK_THROWS_WITH(cost((plan.*write)(out, {.resume = true, .append = true})), Contains("interrupted"));
        CHECK(stored(out).size() == 41);
        failing_row = -1;
        CHECK(cost((plan.*write)(out, {.resume = true, .append = true})) < 160);
        CHECK(sorted(stored(out)) == first_numbers(201));
    }
}

TEST_CASE_METHOD(fixture, "a resumed write with partition_by keeps the calls of its model", "[data]") {
    const auto plan =
        data::range(2000).map_batches<scaling_model>({.batch_size = 20}, std::int64_t{1}).with_column("key", col("value") % 3);
    const data::write_options options{.resume = true, .run = {.block_kib = 1}, .partition_by = "key"};
    failing_row = 1900;
    CHECK_THROWS_WITH(cost(plan.write_parquet(out, options)), Contains("interrupted"));
    failing_row = -1;
    CHECK(cost(plan.write_parquet(out, options)) < 200);
    numbers expected;
    for (std::int64_t n = 1; n < 2000; n += 3) expected.push_back(n);
    CHECK(stored(out + "/key=1") == expected);
    CHECK(sorted(stored(out)) == first_numbers(2000));
}

TEST_CASE_METHOD(fixture, "a small file is cut before a model, so that a resumed write keeps most of its calls", "[data]") {
    constexpr std::int64_t count = 20'000;
    const data::batch all = io::ids(first_numbers(count));
    const auto groups = data::detail::value_of(arrow::io::FileOutputStream::Open(folder.file("in.parquet")));
    const auto table = data::detail::value_of(arrow::Table::FromRecordBatches({all}));
    REQUIRE(parquet::arrow::WriteTable(*table, arrow::default_memory_pool(), groups, 500).ok());
    REQUIRE(groups->Close().ok());
    const strings files{folder.file("in.parquet"), io::write_file(folder.file("in.csv"), all),
                        io::write_file(folder.file("in.jsonl"), all)};
    for (const std::string& file : files) {
        CAPTURE(file);
        const auto plan = data::read(file).as<std::int64_t>().map_batches<scaling_model>({.batch_size = 20}, std::int64_t{1});
        failing_row = count - 1;
        CHECK_THROWS_WITH(cost(plan.write_parquet(file + "-out", {.resume = true})), Contains("interrupted"));
        failing_row = -1;
        CHECK(cost(plan.write_parquet(file + "-out", {.resume = true})) < count / 2);
        CHECK((stored(file + "-out") == first_numbers(count)));
    }
}

std::atomic<std::int64_t> draws{0};

TEST_CASE_METHOD(fixture, "a resumed write keeps what follows a shuffle only if the functions before it gave the same", "[data]") {
    for (const bool varies : {false, true}) {
        const auto score = [varies](std::int64_t n) {
            return numbers{static_cast<std::int64_t>(covey::mix64(static_cast<std::uint64_t>(varies ? ++draws : n)) >> 1), n};
        };
        const auto interrupt = [](std::int64_t n) { return ++rows_seen == failing_row ? throw std::runtime_error("interrupted") : n; };
        const auto plan = data::range(4000)
                              .map(score)
                              .with_column("score", col("value").element(1))
                              .sort("score")
                              .with_column("value", col("value").element(2))
                              .select("value")
                              .as<std::int64_t>()
                              .map(interrupt);
        const data::write_options options{.overwrite = true, .resume = true, .run = small_blocks};
        failing_row = 3500;
        CHECK_THROWS_WITH(cost(plan.write_parquet(out, options)), Contains("interrupted"));
        failing_row = -1;
        CHECK((cost(plan.write_parquet(out, options)) == 4000) == varies);
        CHECK((sorted(stored(out)) == first_numbers(4000)));
    }
}

TEST_CASE_METHOD(fixture, "the states of aggregates are the same in each run", "[data]") {
    const auto interrupt = [](std::int64_t n) { return ++rows_seen == failing_row ? throw std::runtime_error("interrupted") : n; };
    const auto groups = data::range(6000).with_column("x", col("value") * 0.1).with_column("value", col("value") % 2000).group_by("value");
    const auto plan = groups.aggregate(data::stddev("x"), data::mean("x"), data::median("x"), data::collect_list("x"))
                          .select("value")
                          .as<std::int64_t>()
                          .map(interrupt);
    failing_row = 1900;
    CHECK_THROWS_WITH(cost(plan.write_parquet(out, {.resume = true, .run = small_blocks})), Contains("interrupted"));
    failing_row = -1;
    CHECK(cost(plan.write_parquet(out, {.resume = true, .run = small_blocks})) < 2000);
}

}  // namespace covey_test_data_resume
