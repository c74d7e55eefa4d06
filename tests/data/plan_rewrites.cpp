// Writing where something exists: permissions, manifests, repaired input, and other writers of a Delta table.
#include <data/io_support.hpp>
#include <data/support.hpp>
#include <support/bin_dir.hpp>
#include <support/skip.hpp>

#include <atomic>
#include <filesystem>

#include <sys/xattr.h>

namespace covey_test_data_rewrites {

using namespace covey_test_data;
namespace io = covey_test::io;
namespace fs = std::filesystem;
using Catch::Contains;
using data::col;
using io::strings;

unsigned mode_of(const std::string& path) { return static_cast<unsigned>(fs::status(path).permissions()); }
void set_mode(const std::string& path, unsigned mode) { fs::permissions(path, static_cast<fs::perms>(mode)); }
data::dataset<> keyed(std::int64_t count) { return data::range(count).with_column("k", col("value")); }

TEST_CASE("appending and overwriting keep permissions", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const std::string out = folder.file("out");
    fs::create_directory(out);
    set_mode(out, 02750);
    peers[0].run(keyed(1).write_parquet(out, {.partition_by = "k"}));
    set_mode(out + "/k=0", 0700);
    set_mode(out + "/k=0/part-00000.parquet", 0600);
    for (const bool appends : {true, false}) {
        peers[0].run(keyed(2).write_parquet(out, {.overwrite = !appends, .append = appends, .partition_by = "k"}));
        CHECK(mode_of(out) == 02750);
        CHECK(mode_of(out + "/k=0") == 0700);
        CHECK(mode_of(out + "/k=1") == 02750);
        for (const auto& entry : fs::recursive_directory_iterator(out)) {
            if (entry.is_regular_file()) CHECK(mode_of(entry.path()) == 0600);
        }
    }
    const auto running = io::begin_output({.path = out, .overwrite = true});
    CHECK(mode_of(folder.file(".out_covey_staging")) == 02750);

    peers[0].run(keyed(1).write_csv(out + ".csv"));
    set_mode(out + ".csv", 0640);
    peers[0].run(keyed(2).write_csv(out + ".csv", {.overwrite = true}));
    CHECK(mode_of(out + ".csv") == 0640);
}

TEST_CASE("an overwrite keeps the access control list", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const std::string out = folder.file("out");
    peers[0].run(keyed(1).write_parquet(out));
    // The version, and then the tag, permissions and id of the owner, the user 4321, the group, the mask and the others.
    const std::vector<std::uint32_t> list{2, 0x70001, ~0U, 0x50002, 4321, 0x4, ~0U, 0x50010, ~0U, 0x20, ~0U};
    const char* const name = "system.posix_acl_access";
    if (::setxattr(out.c_str(), name, list.data(), 4 * list.size(), 0) != 0) return covey_test::skip("the file system takes no ACL");
    peers[0].run(keyed(2).write_parquet(out, {.overwrite = true}));
    std::vector<std::uint32_t> found(list.size());
    ::getxattr(out.c_str(), name, found.data(), 4 * found.size());
    CHECK(found == list);
}

TEST_CASE("a manifest in the names of empty files is read, and its damage is noticed", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const std::string out = folder.file("out");
    fs::copy(covey_test::in_bin_dir("../corpus/samples/committed_names"), out, fs::copy_options::recursive);
    CHECK(io::describe(*io::scan(io::at(out)).schema) == "value: int64, k: string");
    peers[0].run(keyed(1).with_column("k", "1").write_parquet(out, {.append = true}));
    CHECK(io::rows_at(out) == strings{"7|1", "0|1", "8|2"});
    const std::string piece = out + "/_covey_manifest/" + io::names_in(out + "/_covey_manifest").at(0);
    CHECK(fs::is_empty(piece));
    fs::rename(piece, piece + "A");
    CHECK_THROWS_WITH(io::rows_at(out), Contains("manifest is damaged"));
    fs::remove(piece + "A");
    CHECK_THROWS_WITH(io::rows_at(out), Contains("manifest is damaged"));
}

std::atomic<std::int64_t> rows_seen{0};

TEST_CASE("repairing one input redoes only its part of a resumed write", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const auto write_input = [&](int number, int rows, const std::string& end) {
        std::string text;
        for (int i = 0; i < rows; ++i) text += "{\"value\":" + std::to_string(1000 * number + i) + "}\n";
        folder.write("in/" + std::to_string(number) + ".jsonl", text + end);
    };
    for (int number = 10; number < 50; ++number) write_input(number, 100, "");
    write_input(50, 1, "{\"value\":\n");
    const auto plan = data::read<std::int64_t>(folder.file("in")).map([](std::int64_t n) {
        ++rows_seen;
        return n;
    });
    data::run_statistics statistics;
    const data::write_options options{.resume = true, .run = {.block_kib = 4, .statistics = &statistics}};
    CHECK_THAT(failure_of(peers[0], plan.write_parquet(folder.file("out"), options)), Contains("50.jsonl"));
    // These move the borders and the numbers of all partitions.
    write_input(12, 700, "");
    fs::remove(folder.file("in/30.jsonl"));
    CHECK_THAT(failure_of(peers[0], plan.write_parquet(folder.file("out"), options)), Contains("50.jsonl"));
    CHECK(statistics.resumed_partitions > 10);
    write_input(50, 2, "");
    rows_seen = 0;
    peers[0].run(plan.write_parquet(folder.file("out"), options));
    CHECK(rows_seen < 500);
    CHECK((peers[0].run(data::read<std::int64_t>(folder.file("out")).collect()) == peers[0].run(plan.collect())));
    rows_seen = 0;
    peers[0].run(plan.write_parquet(folder.file("out"), options));
    CHECK(rows_seen == 0);
}

TEST_CASE("version 3 of the resume records is read", "[data]") {
    const temporary_directory folder;
    fs::copy(covey_test::in_bin_dir("../corpus/samples/staging_v3"), folder.file(".out_covey_staging"));
    const auto resumed = io::begin_output(
        {.path = folder.file("out"), .how = {.format = data::file_format::json_lines}, .resume = true, .fingerprint = "plan 3"});
    CHECK(resumed->finished_parts() == strings{"1024 1 5 6"});
    resumed->set_parts({"1024 1 3 4", "1024 1 5 6"});
    CHECK(resumed->finished() == std::map<std::size_t, std::int64_t>{{1, 2}});
    io::write_partition(*resumed, 0, io::ids({1}));
    resumed->commit();
    CHECK(io::rows_at(folder.file("out")) == strings{"1", "2", "3"});
}

/// Begins a write to a Delta table, and stages the rows.
std::unique_ptr<io::output_transaction> stage_rows(io::output_request request, const data::batch& rows) {
    request.how.format = data::file_format::delta;
    io::adopt_format(request);
    auto output = io::begin_output(request);
    const auto writer = io::open_writer(request.how, output->stage(0), rows->schema(), 0);
    writer->write(rows);
    writer->finish();
    output->set_columns(io::save_schema(rows->schema()));
    output->accept_files(0, writer->files());
    return output;
}

TEST_CASE("appends to a Delta table overlap, also with its creation and with new columns", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const std::string out = folder.file("t");
    const io::output_request append{.path = out, .append = true};
    const auto first = stage_rows(append, io::ids({1}));
    const auto second = stage_rows(append, io::ids({2}));
    const auto other_type = stage_rows(append, io::make_batch({arrow::field("id", arrow::utf8())}, R"([["x"]])"));
    second->commit();
    const auto wider = data::from_batches({io::ids({3})}).with_column("note", "new");
    CHECK_THAT(failure_of(peers[0], wider.write_delta(out, {.append = true})), Contains("add_columns"));
    peers[0].run(wider.write_delta(out, {.append = true, .add_columns = true}));
    first->commit();
    CHECK_THROWS_WITH(other_type->commit(), Contains("another writer"));
    CHECK(sorted(io::rows_at(out)) == strings{"1|null", "2|null", "3|new"});
    CHECK_THAT(failure_of(peers[0], wider.write_parquet(folder.file("p"), {.append = true, .add_columns = true})), Contains("Delta"));
}

TEST_CASE("the staging folder of a killed Delta write is removed after a week", "[data]") {
    const temporary_directory folder;
    folder.write(".t_covey_staging-run-new/_write.json", "");
    fs::last_write_time(folder.write(".t_covey_staging-run-old/_write.json", ""), fs::file_time_type::clock::now() - std::chrono::days(8));
    stage_rows({.path = folder.file("t")}, io::ids({1}))->commit();
    CHECK(io::names_in(folder.path()) == strings{".t_covey_staging-run-new", "t"});
}

TEST_CASE("an overwrite keeps a Delta table's partitioning, and a condition replaces only its partitions", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const std::string out = folder.file("t");
    peers[0].run(keyed(1).write_delta(out, {.partition_by = "k"}));
    peers[0].run(keyed(3).write_delta(out, {.overwrite = true}));
    const auto one = keyed(1).with_column("value", 9).with_column("k", 1);
    CHECK_THAT(failure_of(peers[0], one.replace_delta_partitions(out, col("k") == 2)), Contains("new rows for k=1"));
    CHECK_THAT(failure_of(peers[0], one.replace_delta_partitions(out, col("value") == 9)), Contains("partition columns are k"));
    CHECK_THAT(failure_of(peers[0], one.replace_delta_partitions(folder.file("new"), col("k") == 1)), Contains("no Delta table"));
    peers[0].run(one.replace_delta_partitions(folder.file("new"), col("k") == 1, {.partition_by = "k"}));
    CHECK(io::rows_at(folder.file("new")) == strings{"9|1"});
    peers[0].run(one.replace_delta_partitions(out, col("k") >= 1));
    CHECK(sorted(io::rows_at(out)) == strings{"0|0", "9|1"});

    const data::batch rows = peers[0].run(one.collect());
    const io::output_request replace{.path = out, .append = true, .replaces = col("k") == 1};
    const auto unaffected = stage_rows(replace, rows);
    peers[0].run(keyed(1).write_delta(out, {.append = true}));
    unaffected->commit();
    const auto overtaken = stage_rows(replace, rows);
    peers[0].run(one.write_delta(out, {.append = true}));
    CHECK_THROWS_WITH(overtaken->commit(), Contains("another writer"));
    CHECK(sorted(io::rows_at(out)) == strings{"0|0", "0|0", "9|1", "9|1"});

    CHECK_THAT(failure_of(peers[0], data::range(1).write_delta(out, {.overwrite = true})), Contains("keep_partitioning"));
    peers[0].run(data::range(1).write_delta(out, {.overwrite = true, .keep_partitioning = false}));
    CHECK(io::rows_at(out) == strings{"0"});
}

}  // namespace covey_test_data_rewrites
