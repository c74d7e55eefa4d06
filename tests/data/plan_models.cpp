// Classes whose batches differ in their types, rows that fail or crash in a class, and streams of results that vary.
#include <data/io_support.hpp>
#include <data/support.hpp>

#include <atomic>

namespace covey_test_data_models {

using namespace covey_test_data;
namespace io = covey_test::io;
using Catch::Contains;
using data::col;
using io::strings;

/// Takes the types from the values, as Python does. The row `special` has the most general ones.
struct guessing_model {
    std::int64_t special = 0;

    data::batch operator()(std::span<const std::int64_t> rows) const {
        const std::int64_t id = rows.front();
        const auto field = [](const char* name, const io::type_ptr& type) { return arrow::field(name, type); };
        const std::string start = "[[" + std::to_string(id) + ",";
        if (id == special) {
            return io::make_batch({field("value", arrow::int64()), field("note", arrow::utf8()), field("score", arrow::float64()),
                                   field("tokens", arrow::fixed_size_list(arrow::int32(), 2))},
                                  start + R"("text",0.5,[1,2]]])");
        }
        if (id % 4 == 3) return io::make_batch({field("value", arrow::float64()), field("other", arrow::null())}, "[]");
        return io::make_batch({field("value", arrow::int64()), field("note", id % 2 == 0 ? arrow::null() : arrow::float64()),
                               field("score", arrow::int64()), field("tokens", arrow::fixed_size_list(arrow::int32(), 1))},
                              start + "null,1,[1]]]");
    }
};

TEST_CASE("the types of a class's results do not depend on which rows come first", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const std::string columns = "value: int64, note: string, score: double, tokens: list<";
    int outputs = 0;
    for (const std::int64_t special : {0, 9, 22}) {
        CAPTURE(special);
        const auto plan = data::range(24).map_batches<guessing_model>({.batch_size = 1}, special);
        const data::batch all = peers[0].run(plan.collect());
        CHECK_THAT(io::describe(*all->schema()), Contains(columns));
        CHECK(all->num_rows() == 18);
        CHECK(peers[0].run(plan.sort("score").limit(1).select("value").as<std::int64_t>().collect()) == numbers{special});
        for (const auto write : {&data::dataset<>::write_parquet, &data::dataset<>::write_delta}) {
            const std::string out = folder.file(std::to_string(++outputs));
            peers[0].run((plan.*write)(out, {.resume = true}));
            CHECK(io::scan(io::at(out)).whole()->Equals(*all));
            CHECK(io::inspect_files({}, io::list_files(io::at(out)), 1 << 20, nullptr).schemas.size() == 1);
        }
    }
    const auto empty = data::range(24).filter(col("value") % 4 == 3).map_batches<guessing_model>({.batch_size = 1}, std::int64_t{0});
    CHECK(io::describe(*peers[0].run(empty.collect())->schema()) == "value: double, other: null");
}

std::atomic<bool> is_interrupted{false};

TEST_CASE("a resumed write remembers the types of a class", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const auto interrupt = [](const data::batch& rows) {
        const bool is_late = rows->num_rows() != 0 && io::contents{.batches = {rows}}.rows().back().starts_with("38|");
        return is_late && is_interrupted ? throw std::runtime_error("interrupted") : rows;
    };
    const auto plan = data::range(40).map_batches<guessing_model>({.batch_size = 1}, std::int64_t{0}).map_batches(interrupt);
    data::run_statistics statistics;
    const data::write_options options{.resume = true, .run = {.statistics = &statistics}};
    is_interrupted = true;
    CHECK_THROWS_WITH(peers[0].run(plan.write_parquet(folder.file("out"), options)), Contains("interrupted"));
    is_interrupted = false;
    peers[0].run(plan.write_parquet(folder.file("out"), options));
    CHECK(statistics.resumed_partitions > 0);
    CHECK(statistics.restarted_runs == 0);
    CHECK(peers[0].run(data::read(folder.file("out")).count()) == 30);
}

TEST_CASE("an iteration whose types change fails with the remedy, unless that column is dropped", "[data]") {
    group peers(1);
    const auto plan = data::range(200).repartition(1).map_batches<guessing_model>({.batch_size = 1}, std::int64_t{198});
    CHECK_THROWS_WITH(drain(peers[0], plan.batches()), Contains("\"note\"") && Contains("output_schema"));
    CHECK(flattened(drain(peers[0], plan.select("value").as<std::int64_t>().batches())).size() == 150);
}

/// Throws for 170, and stands for a model whose process dies of 71.
struct fragile_model {
    numbers operator()(std::span<const std::int64_t> rows) const {
        if (std::ranges::count(rows, 71) != 0) throw covey::error(covey::errc::peer_lost, "its process has ended");
        if (std::ranges::count(rows, 170) != 0) throw std::runtime_error("unlucky");
        return {rows.begin(), rows.end()};
    }
};

TEST_CASE("a row that fails or crashes in a class is named by its file and line", "[data][waits]") {
    group peers(1);
    const temporary_directory folder;
    strings files;
    for (const int first : {0, 100}) {
        std::string text;
        for (int i = first; i < first + 100; ++i) text += "{\"value\":" + std::to_string(i) + "}\n";
        files.push_back(folder.write("in/" + std::to_string(first) + ".jsonl", text));
    }
    const auto plan = [&](const std::string& path) {
        return data::read(path).filter(col("value") % 10 < 5).map_batches<fragile_model>({.batch_size = 10});
    };
    data::run_statistics statistics;
    std::vector<data::batch> skipped;
    const auto odd = [](std::int64_t n) { return n == 33 ? throw std::runtime_error("odd") : n; };
    const auto lenient = plan(folder.file("in")).skip_errors().map(odd).skip_errors();
    CHECK(peers[0].run(lenient.count({.statistics = &statistics, .skipped_rows = &skipped})) == 97);
    REQUIRE(skipped.size() == 2);
    CHECK(sorted(data::to_rows<std::int64_t>(skipped[0])) == numbers{71, 170});
    CHECK(data::to_rows<std::int64_t>(skipped[1]) == numbers{33});
    std::erase_if(statistics.skipped, [](const data::bad_record& each) { return each.cause == "odd"; });
    REQUIRE(statistics.skipped.size() == 2);
    CHECK_THAT(statistics.skipped[0].text(), Contains(files[0] + ", line 72: ") && Contains("its process has ended"));
    CHECK(statistics.skipped[1] == data::bad_record{files[1], "line 71", "unlucky"});
    CHECK_THROWS_WITH(peers[0].run(plan(files[1]).count()), Contains("unlucky") && Contains("starts with " + files[1] + ", line 61"));
    CHECK_THAT(failure_of(peers[0], plan(files[0]).count()), Contains(files[0] + ", line 72: ") && Contains("skip_errors"));
}

std::atomic<std::int64_t> calls{0};

/// Gives one or two rows, depending on the number of earlier calls.
numbers noisy(std::int64_t id) {
    if (id % 1000 == 999) throw std::runtime_error("unlucky");
    return numbers(static_cast<std::size_t>(1 + ++calls % 2), id);
}
struct noisy_model {
    numbers operator()(std::span<const std::int64_t> rows) const {
        numbers all;
        for (const std::int64_t each : rows) std::ranges::copy(noisy(each), std::back_inserter(all));
        return all;
    }
};

std::atomic<std::int64_t> next_loss{0};

std::int64_t lose_task(std::int64_t id) {
    if (id != next_loss) return id;
    next_loss += 1500;
    ++calls;
    throw covey::error(covey::errc::peer_lost, "lost");
}

TEST_CASE("an iteration goes on after a loss, although its function gives other rows each time", "[data]") {
    group peers(1);
    const auto ids = data::range(4000).repartition(1);
    numbers expected = first_numbers(4000);
    std::erase_if(expected, [](std::int64_t id) { return id % 1000 == 999; });
    for (const auto& plan : {ids.flat_map(covey::fn<noisy>), ids.map_batches({.batch_size = 30}, noisy_model()),
                             ids.map([](std::int64_t id) { return id; }).map_batches<noisy_model>({.batch_size = 30})}) {
        CAPTURE(plan.explain());
        next_loss = 1200;
        data::run_statistics statistics;
        numbers found = flattened(
            drain(peers[0], plan.skip_errors().map(covey::fn<lose_task>).batches(0, {.block_kib = 4, .statistics = &statistics})));
        CHECK(statistics.restarted_partitions == 2);
        CHECK(statistics.skipped.size() == 4);
        CHECK(std::ranges::search_n(found, 3, 1199).empty());
        CHECK(std::ranges::is_sorted(found));
        found.erase(std::unique(found.begin(), found.end()), found.end());
        CHECK((found == expected));
    }
}

struct ordered_group {
    std::int64_t key = 0;
    numbers list;
    std::int64_t count = 0;
    std::int64_t pages = 0;
};

TEST_CASE("a list keeps the order of its rows beside count_distinct", "[data]") {
    group peers(2);
    const auto rows =
        data::range(3000).with_column("key", col("value") % 3).with_column("page", col("value") % 7).sort(data::descending("value"));
    const auto plan = rows.group_by("key").aggregate(data::count_distinct("value").as("count"), data::collect_list("value").as("list"),
                                                     data::count_distinct("page").as("pages"));
    const std::vector<ordered_group> groups = peers[0].run(plan.as<ordered_group>().collect(small_blocks));
    CHECK(groups.size() == 3);
    for (const ordered_group& each : groups) {
        CHECK((each.count == 1000 && each.pages == 7 && each.list.size() == 1000));
        CHECK(std::ranges::is_sorted(each.list, std::greater()));
    }
}

TEST_CASE("dictionaries of views are read, at any depth", "[data]") {
    group peers(1);
    const io::type_ptr type = arrow::dictionary(arrow::uint32(), arrow::utf8_view());
    const io::array_ptr kinds =
        io::value_of(arrow::json::DictArrayFromJSONString(type, "[1, null, 0]", R"(["a", "a text that is not inline"])"));
    const io::array_ptr offsets = io::value_of(arrow::json::ArrayFromJSONString(arrow::int64(), "[0, 1, 1, 3]"));
    const io::array_ptr lists = io::value_of(arrow::LargeListArray::FromArrays(*offsets, *kinds));
    const data::batch rows =
        arrow::RecordBatch::Make(arrow::schema({arrow::field("kind", type), arrow::field("all", lists->type())}), 3, {kinds, lists});
    const auto values = [&](const data::dataset<>& plan) { return io::contents{.batches = {peers[0].run(plan.collect())}}.rows(); };
    CHECK(values(data::from_batches({rows}).select("kind")) == strings{"a text that is not inline", "null", "a"});
    CHECK(values(data::from_batches({rows}).select("all").explode("all")) == strings{"a text that is not inline", "null", "a"});
}

}  // namespace covey_test_data_models
