// Writes of whole plans: atomic, resumable, and clear about a full disk.
#include <data/s3_server.hpp>
#include <data/support.hpp>
#include <support/skip.hpp>

#include <atomic>
#include <filesystem>

namespace covey_test_data_writes {

using namespace covey_test_data;
using Catch::Contains;

struct entry {
    std::int64_t id = 0;
    std::string text;
    bool operator==(const entry&) const = default;
};

entry make_entry(std::int64_t n) { return {n, "line\n\"" + std::to_string(n) + "\""}; }

void check_round_trips(const std::string& folder) {
    group peers(2);
    const auto rows = data::range(3000).map(covey::fn<make_entry>);
    const std::vector<entry> expected = peers[0].run(rows.collect());
    const data::write_options options{.run = small_blocks};
    peers[0].run(rows.write_parquet(folder + "/parquet", options));
    peers[0].run(rows.write_parquet(folder + "/one.parquet", options));
    peers[0].run(rows.write_csv(folder + "/csv", options));
    peers[0].run(rows.write_json_lines(folder + "/one.jsonl", options));
    for (const char* name : {"/parquet", "/one.parquet", "/csv", "/one.jsonl"}) {
        CAPTURE(name);
        CHECK((peers[0].run(data::read<entry>(folder + name).collect(small_blocks)) == expected));
    }
    CHECK_THAT(failure_of(peers[0], rows.write_parquet(folder + "/parquet")), Contains("overwrite"));
    peers[0].run(rows.limit(0).write_parquet(folder + "/parquet", {.overwrite = true}));
    CHECK(data::to_table(peers[0].run(data::read(folder + "/parquet").collect())) == "id  text\n");
}

TEST_CASE("a dataset survives each format, as a folder and as one file", "[data]") {
    const temporary_directory folder;
    check_round_trips(folder.path());
}

TEST_CASE("a dataset survives each format on S3", "[data][waits]") {
    if (const std::string why = covey_test::s3_server::unavailable(); !why.empty()) return covey_test::skip(why);
    const covey_test::s3_server server;
    check_round_trips(covey_test::s3_server::uri("plans"));
}

std::atomic<std::int64_t> failing_row{-1};
std::atomic<std::int64_t> rows_seen{0};

std::int64_t unreliable(std::int64_t n) {
    if (n == failing_row) throw std::runtime_error("the service is down");
    ++rows_seen;
    return n;
}

TEST_CASE("a failed write leaves the old output, and a resumed one skips finished partitions", "[data]") {
    const temporary_directory folder;
    const std::string out = folder.file("out");
    const auto plan = data::range(40'000).map(covey::fn<unreliable>);
    group peers(2);
    failing_row = 39'000;
    for (const std::string& path : {out, out + ".parquet"}) {
        CHECK_THROWS_WITH(peers[0].run(plan.write_parquet(path, {.run = small_blocks})), Contains("the service is down"));
    }
    CHECK(std::filesystem::is_empty(folder.path()));

    peers[0].run(data::range(3).write_parquet(out));
    CHECK_THROWS(peers[0].run(plan.write_parquet(out, {.overwrite = true, .resume = true, .run = small_blocks})));
    CHECK(peers[0].run(data::read<std::int64_t>(out).collect()) == first_numbers(3));
    CHECK_THAT(failure_of(peers[0], plan.limit(9).write_parquet(out, {.overwrite = true, .resume = true})), Contains("resume"));

    // A cancelled partition may still be running on the other peer. This call is read after it.
    peers[0].run(covey::remote(covey::on(peers.id(1)), [] {}));
    REQUIRE(peers[1].drain(covey_test_call::patience));
    group other_cluster(1);
    failing_row = -1;
    rows_seen = 0;
    data::run_statistics statistics;
    other_cluster[0].run(plan.write_parquet(out, {.overwrite = true, .resume = true, .run = {.statistics = &statistics}}));
    CHECK(statistics.resumed_partitions > 0);
    CHECK(rows_seen == 40'000 - 2000 * statistics.resumed_partitions);
    CHECK((peers[0].run(data::read<std::int64_t>(out).collect()) == first_numbers(40'000)));

    rows_seen = 0;
    peers[0].run(plan.write_parquet(out, {.resume = true}));
    CHECK(rows_seen == 0);
}

TEST_CASE("a write is not resumed with other values, options or aggregates", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const std::string file = folder.write("in.csv", "value\n1\n2\n");
    int outputs = 0;
    const auto check_refused = [&](const auto& first, const auto& second) {
        const std::string out = folder.file("out" + std::to_string(++outputs));
        peers[0].run(first.write_parquet(out, {.resume = true}));
        peers[0].run(first.write_parquet(out, {.resume = true}));
        CHECK_THAT(failure_of(peers[0], second.write_parquet(out, {.resume = true})), Contains("overwrite"));
    };
    const auto stored = [&](const numbers& rows) { return peers[0].run(data::from_rows(rows).materialize()); };
    check_refused(stored({1, 2}), stored({1, 3}));
    check_refused(data::read(file), data::read(file, {.column_types = "value=string"}));
    check_refused(data::range(3).aggregate(data::min("value").as("r")), data::range(3).aggregate(data::max("value").as("r")));
}

TEST_CASE("a shuffle that finds no space to spill fails with the cause and writes nothing", "[data]") {
    covey::peer_config config;
    config.set_limit("spill_max=200KiB");
    group peers(1, config);
    const temporary_directory folder;
    const auto plan = data::range(200'000).sort(data::descending("value"));
    CHECK_THAT(failure_of(peers[0], plan.write_parquet(folder.file("out"), {.run = {.memory_mib = 1}})),
               Contains("cannot spill") && Contains("COVEY_SPILL_DIR"));
    CHECK(std::filesystem::is_empty(folder.path()));
}

}  // namespace covey_test_data_writes
