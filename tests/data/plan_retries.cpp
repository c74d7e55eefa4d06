// Functions that fail now and then: retries, limits on skipped rows, and models that lose a process.
#include <data/support.hpp>

#include <filesystem>
#include <map>

namespace covey_test_data_retries {

using namespace covey_test_data;
using namespace std::chrono_literals;
using Catch::Contains;

std::mutex mutex;
std::map<std::int64_t, int> failures_left;

void fail_rows(std::int64_t begin, std::int64_t end, std::int64_t step, int times) {
    const std::lock_guard lock(mutex);
    failures_left.clear();
    for (std::int64_t n = begin; n < end; n += step) failures_left[n] = times;
}

std::int64_t flaky(std::int64_t n) {
    const std::lock_guard lock(mutex);
    if (failures_left[n]-- > 0) throw std::runtime_error("timed out");
    return n;
}

struct flaky_model {
    numbers operator()(std::span<const std::int64_t> rows) const {
        numbers all;
        for (const std::int64_t each : rows) all.push_back(flaky(each));
        return all;
    }
};

std::vector<data::dataset<std::int64_t>> all_kinds() {
    const auto rows = data::range(400);
    return {rows.map(covey::fn<flaky>), rows.flat_map([](std::int64_t n) { return numbers{flaky(n)}; }),
            rows.filter([](std::int64_t n) { return flaky(n) >= 0; }), rows.map_batches({.batch_size = 10}, flaky_model()),
            rows.map_batches<flaky_model>({.batch_size = 10})};
}

TEST_CASE("a function is retried on its own exceptions, as often as it is allowed", "[data]") {
    group peers(1);
    for (const auto& plan : all_kinds()) {
        fail_rows(7, 400, 50, 2);
        CHECK(peers[0].run(plan.retry_errors(2, 1ms).collect()) == first_numbers(400));
        fail_rows(7, 8, 1, 3);
        CHECK_THROWS_WITH(peers[0].run(plan.retry_errors(2, 1ms).count()), Contains("timed out"));
        fail_rows(7, 400, 50, 100);
        CHECK(peers[0].run(plan.skip_errors().retry_errors(2, 0ms).count()) == 392);
        CHECK_THROWS_WITH(plan.retry_errors(-1), Contains("retries"));
    }
    fail_rows(7, 8, 1, 2);
    const auto start = std::chrono::steady_clock::now();
    CHECK(peers[0].run(data::range(9).group_by("value").map_groups(flaky_model()).retry_errors(2, 30ms).count()) == 9);
    CHECK(std::chrono::steady_clock::now() - start >= 90ms);
    CHECK_THROWS_WITH(data::range(1).retry_errors(1), Contains("directly follow"));
}

TEST_CASE("skip_errors has a limit for the whole run, and for all runs of a resumed write", "[data]") {
    group peers(2);
    const temporary_directory folder;
    int outputs = 0;
    for (const auto& plan : all_kinds()) {
        fail_rows(7, 400, 50, 100);
        CHECK(peers[0].run(plan.skip_errors(8).count()) == 392);
        CHECK_THAT(failure_of(peers[0], plan.skip_errors(7).count()), Contains("timed out") && Contains("than the 7 that skip_errors"));
        CHECK_THAT(failure_of(peers[0], plan.skip_errors(0).count()), Contains("than the 0"));
        const std::string out = folder.file(std::to_string(++outputs));
        for (int run = 0; run < 3; ++run)
            CHECK_THAT(failure_of(peers[0], plan.skip_errors(5).write_parquet(out, {.resume = true})), Contains("than the 5"));
        CHECK_THROWS_WITH(plan.skip_errors(-1), Contains("limit"));
    }
}

TEST_CASE("a run in which every row fails writes nothing", "[data]") {
    group peers(1);
    const temporary_directory folder;
    for (const char* name : {"out", "out.parquet", "table"}) {
        const std::string path = folder.file(name);
        const auto write = name[0] == 't' ? &data::dataset<>::write_delta : &data::dataset<>::write_parquet;
        const data::write_options options{.overwrite = true, .resume = path.ends_with("out")};
        const auto outcome = [&](const data::dataset<>& plan) { return failure_of(peers[0], (plan.*write)(path, options)); };
        REQUIRE(outcome(data::range(3).select("value")) == "no failure");
        fail_rows(0, 400, 1, 1000);
        const auto kinds = all_kinds();
        for (const auto& plan :
             {kinds[0].skip_errors().select("value"), kinds[4].skip_errors().aggregate(data::count()),
              data::read(folder.write("bad.jsonl", "{\"a\":\n"), {.on_bad_input = data::bad_input::skip}).with_column("b", 1)}) {
            CAPTURE(name, plan.explain());
            CHECK_THAT(outcome(plan), Contains("every row was skipped"));
            CHECK_THAT(failure_of(peers[0], (plan.*write)(folder.file(std::string("new-") + name), {})), Contains("every row was skipped"));
            CHECK(!std::filesystem::exists(folder.file(std::string("new-") + name)));
            CHECK(peers[0].run(data::read<std::int64_t>(path).collect()) == first_numbers(3));
        }
        fail_rows(1, 400, 1, 1000);
        CHECK(outcome(kinds[0].skip_errors().select("value")) == "no failure");
        CHECK(peers[0].run(data::read<std::int64_t>(path).collect()) == numbers{0});
    }
}

std::atomic<int> deaths_left{0};
std::atomic<int> constructed{0};

/// Stands for a model in another process.
struct mortal_model {
    mortal_model() { ++constructed; }
    numbers operator()(std::span<const std::int64_t> rows) {
        is_dead = is_dead || (rows.front() == 50 && deaths_left-- > 0);
        if (is_dead) throw covey::error(covey::errc::peer_lost, "its process has ended");
        return {rows.begin(), rows.end()};
    }
    bool is_dead = false;
};

TEST_CASE("an instance that has lost its process is replaced, but not for ever", "[data][waits]") {
    group peers(1);
    const auto plan = data::range(100).repartition(1).map_batches<mortal_model>({.batch_size = 10, .max_instances = 1});
    deaths_left = 2;
    constructed = 0;
    CHECK(peers[0].run(plan.skip_errors().collect()) == first_numbers(100));
    CHECK(constructed == 3);
    deaths_left = 100;
    CHECK_THAT(failure_of(peers[0], plan.count()), Contains("8 times") && Contains("its process has ended"));
}

}  // namespace covey_test_data_retries
