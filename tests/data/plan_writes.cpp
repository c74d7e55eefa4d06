// Writes of whole plans: atomic, resumable, and clear about a full disk.
#include <data/earlier_writes.hpp>
#include <data/s3_server.hpp>
#include <data/support.hpp>
#include <support/bin_dir.hpp>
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

struct unreliable_model {
    numbers operator()(std::span<const std::int64_t> rows) const {
        numbers all;
        for (const std::int64_t each : rows) all.push_back(unreliable(each));
        return all;
    }
};

TEST_CASE("a write through a pool keeps nearly all its work when it fails early", "[data]") {
    constexpr std::int64_t count = 640;
    group peers(1);
    const temporary_directory folder;
    for (std::int64_t n = 0; n < count; ++n) {
        const std::string name = std::to_string(1000 + n) + ".parquet";
        peers[0].run(data::from_rows(numbers{n}).write_parquet(folder.file("in/" + name)));
    }
    int outputs = 0;
    for (const auto& source : {data::read<std::int64_t>(folder.file("in")), data::range(count), data::from_rows(first_numbers(count))}) {
        const std::string out = folder.file("out" + std::to_string(++outputs));
        CAPTURE(out);
        const auto plan = source.map_batches<unreliable_model>({.batch_size = 4});
        failing_row = count / 5;
        CHECK_THROWS_WITH(peers[0].run(plan.write_parquet(out, {.resume = true})), Contains("the service is down"));
        failing_row = -1;
        data::run_statistics statistics;
        peers[0].run(plan.write_parquet(out, {.resume = true, .run = {.statistics = &statistics}}));
        CHECK(statistics.resumed_partitions >= 4);
        CHECK((peers[0].run(data::read<std::int64_t>(out).collect()) == first_numbers(count)));
    }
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

TEST_CASE("the writes of the first release stay, and those that it has begun start over once the user says so", "[data]") {
    group peers(2);
    const temporary_directory folder;
    std::filesystem::copy(covey_test::in_bin_dir("../corpus/samples/writes_engine1"), folder.path(),
                          std::filesystem::copy_options::recursive);
    const data::write_options options{.resume = true};
    for (const auto& each : covey_test_earlier::plans()) {
        const std::string out = folder.file(each.first);
        CAPTURE(out);
        REQUIRE(std::filesystem::exists(folder.file("." + each.first + "_covey_staging/_accepted-0.json")));
        for (const std::string& path : {out, out + "_done"})
            CHECK_THAT(failure_of(peers[0], each.second.write_json_lines(path, options)), Contains("different plan"));
        peers[0].run(each.second.write_json_lines(out, {.resume = true, .if_changed = data::changed_write::restart}));
        for (const std::string& path : {out, out + "_done"})
            CHECK(peers[0].run(data::read<std::int64_t>(path).collect()) == first_numbers(8));
    }
}

struct event {
    data::uuid id;
    std::optional<data::zoned_time<std::chrono::microseconds, "America/New_York">> at;
    bool operator==(const event&) const = default;
};
struct nested_event {
    std::vector<event> all;
    bool operator==(const nested_event&) const = default;
};

TEST_CASE("UUIDs and time zones keep their types through row structs and files", "[data]") {
    using namespace std::chrono_literals;
    group peers(1);
    const temporary_directory folder;
    const std::string text = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6";
    const std::chrono::sys_time<std::chrono::microseconds> repeated_hour = std::chrono::sys_days(2024y / 11 / 3) + 5h + 30min;
    const std::vector<event> events{{data::uuid::parse(text).value(), repeated_hour}, {}};
    const auto rows = data::from_rows(events);
    peers[0].run(rows.write_parquet(folder.file("a.parquet")));
    peers[0].run(rows.write_csv(folder.file("a.csv")));
    peers[0].run(rows.write_json_lines(folder.file("a.jsonl")));
    for (const char* name : {"a.parquet", "a.csv", "a.jsonl"})
        CHECK((peers[0].run(data::read<event>(folder.file(name)).collect()) == events));
    const auto untyped = data::read(folder.file("a.parquet"));
    CHECK(data::detail::describe(*peers[0].run(untyped.collect())->schema()) ==
          "id: extension<arrow.uuid>, at: timestamp[us, tz=America/New_York]");
    const auto first = untyped.filter(data::col("id") == events[0].id);
    CHECK(peers[0].run(first.select("id").as<std::string>().collect()) == std::vector{text});
    CHECK(peers[0].run(first.with_column("at", data::col("at").truncate_to("hour")).as<event>().collect()).at(0).at->get_sys_time() ==
          repeated_hour - 30min);
    CHECK_THAT(failure_of(peers[0], untyped.filter(data::col("id") == "f81d").count()), Contains("not a UUID"));
    CHECK_THAT(failure_of(peers[0], data::read<event>(folder.write("bad.csv", "id\n" + text + "\nx" + text.substr(1))).collect()),
               Contains("line 3"));
    CHECK_THAT(failure_of(peers[0], untyped.with_column("at", data::col("at").cast("timestamp[us,tz=Mars]")).count()),
               Contains("unknown type"));

    const std::vector<nested_event> nested{{events}, {}};
    peers[0].run(data::from_rows(nested).repartition(3).write_parquet(folder.file("nested")));
    CHECK((peers[0].run(data::read<nested_event>(folder.file("nested")).collect()) == nested));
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
