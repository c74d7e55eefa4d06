// Lists, the order of random shuffles, and results without rows.
#include <covey/core/random.hpp>

#include <data/io_support.hpp>
#include <data/support.hpp>
#include <support/seeds.hpp>

#include <map>

namespace covey_test_data_lists {

using namespace covey_test_data;
namespace io = covey_test::io;
using Catch::Contains;
using data::col;

struct basket {
    std::int64_t id = 0;
    std::optional<std::vector<std::optional<std::string>>> items;
};
struct item {
    std::int64_t id = 0;
    std::optional<std::string> items;
    bool operator==(const item&) const = default;
};
struct collected {
    std::int64_t id = 0;
    std::optional<io::strings> list_items;
    auto operator<=>(const collected&) const = default;
};

TEST_CASE("explode and collect_list equal loops over the rows", "[data]") {
    group peers(2);
    covey_test::run_seeds(4, [&](std::uint64_t seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        std::vector<basket> baskets(seed == 1 ? 0 : random.below(2000));
        std::vector<item> items;
        std::map<std::int64_t, collected> groups;
        for (basket& each : baskets) {
            each.id = static_cast<std::int64_t>(random.below(seed % 2 == 0 ? 5 : 900));
            if (random.chance(0.1)) continue;
            each.items.emplace(random.chance(0.002) ? 3000 : random.below(4));
            for (std::optional<std::string>& text : *each.items) {
                if (random.chance(0.8)) text = std::to_string(random.below(1000));
                items.push_back({each.id, text});
                collected& list = groups.try_emplace(each.id, collected{each.id, {}}).first->second;
                if (text) (list.list_items ? *list.list_items : list.list_items.emplace()).push_back(*text);
            }
        }
        std::vector<collected> lists;
        lists.reserve(groups.size());
        for (const auto& each : groups) lists.push_back(each.second);
        const auto exploded = data::from_rows(baskets).explode("items");
        CHECK((peers[0].run(exploded.as<item>().collect(small_blocks)) == items));
        CHECK(peers[0].run(exploded.count()) == std::ssize(items));
        const auto grouped = exploded.group_by("id").aggregate(data::collect_list("items"));
        CHECK((sorted(peers[0].run(grouped.as<collected>().collect(small_blocks))) == lists));
    });
}

TEST_CASE("explode takes every kind of list, and a later filter means the elements", "[data]") {
    group peers(1);
    const auto values = [&](const data::dataset<>& plan) { return io::contents{.batches = {peers[0].run(plan.collect())}}.rows(); };
    for (const auto& type : {arrow::large_list(arrow::int32()), arrow::fixed_size_list(arrow::int32(), 2)}) {
        const auto rows =
            data::from_batches({io::make_batch({arrow::field("v", type)}, "[[[0, 0]], [[1, 2]], [null], [[3, 4]]]")}).offset(1);
        CHECK(values(rows.explode("V").filter(col("v") > 1)) == io::strings{"2", "3", "4"});
    }
    const auto map = io::make_batch({arrow::field("m", arrow::map(arrow::utf8(), arrow::int32()))}, R"([[[["a", 1], ["b", 2]]]])");
    CHECK(values(data::from_batches({map}).explode("m").with_column("m", col("m").field("key"))) == io::strings{"a", "b"});
    CHECK_THAT(failure_of(peers[0], data::range(1).explode("value").count()), Contains("int64") && Contains("list"));
    const auto both = data::range(5).aggregate(data::collect_list("value"), data::count_distinct("value"));
    CHECK(sorted(values(both.explode("list_value"))) == io::strings{"0|5", "1|5", "2|5", "3|5", "4|5"});
}

TEST_CASE("a seeded shuffle and its shards are the same on any peers and with any budget", "[data]") {
    group one(1);
    group three(3);
    const auto all = data::range(6000);
    const auto as_numbers = [](const data::dataset<>& plan) { return plan.select("value").as<std::int64_t>(); };
    const std::vector<data::dataset<std::int64_t>> inputs{all, as_numbers(all.with_column("value", col("value") / 3000)),
                                                          as_numbers(all.with_column("value", col("value") % 5990)),
                                                          as_numbers(all.join(all, "value")), all.union_with(all).distinct()};
    for (const auto& input : inputs) {
        CAPTURE(input.explain());
        const auto plan = input.random_shuffle(42);
        const numbers first = one[0].run(plan.collect());
        CHECK((sorted(first) == sorted(one[0].run(input.collect()))));
        CHECK((three[0].run(plan.collect({.memory_mib = 1, .block_kib = 16})) == first));
        CHECK((flattened(drain(three[0], three[0].run(plan.split(2)).at(1).batches())) == numbers(first.begin() + 3000, first.end())));
    }
    const numbers labels = one[0].run(inputs[1].random_shuffle(1).collect());
    for (auto some = labels.begin(); some != labels.end(); some += 500) CHECK(std::count(some, some + 500, 1) == Approx(250).margin(60));
    CHECK(one[0].run(data::range(8).random_shuffle(42).collect()) == numbers{6, 7, 3, 5, 0, 2, 4, 1});  // in every release
}

struct labeller {
    bool takes_empty = true;
    data::batch operator()(const data::batch& rows) const {
        if (rows->num_rows() == 0 && !takes_empty) throw std::runtime_error("no rows");
        return rows;
    }
};

TEST_CASE("an empty result is read back in every format, with its columns if a class tells them", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const auto none = data::range(10).filter(col("value") > 99).with_column("key", 1);
    const auto labelled = none.map_batches<labeller>().with_column("more", 2).map_batches<labeller>();
    int outputs = 0;
    for (const auto& plan : {labelled, labelled.sort("value")}) {
        for (const auto write : {&data::dataset<>::write_parquet, &data::dataset<>::write_csv, &data::dataset<>::write_json_lines,
                                 &data::dataset<>::write_delta}) {
            for (const char* keys : {"", "key"}) {
                const std::string out = folder.file(std::to_string(++outputs));
                CAPTURE(out);
                peers[0].run((plan.*write)(out, {.partition_by = keys}));
                CHECK(data::to_table(peers[0].run(data::read(out).select("value", "key", "more").collect())) == "value  key  more\n");
            }
        }
    }
    peers[0].run(labelled.write_parquet(folder.file("one.parquet")));
    CHECK(peers[0].run(data::read(folder.file("one.parquet")).select("more").count()) == 0);
    peers[0].run(none.write_json_lines(folder.file("one.jsonl.gz")));
    peers[0].run(none.map_batches<labeller>({}, false).write_parquet(folder.file("unknown")));
    for (const char* name : {"one.jsonl.gz", "unknown"}) CHECK(peers[0].run(data::read(folder.file(name)).count()) == 0);
    CHECK(peers[0].run(data::read<item>(folder.file("unknown")).collect()).empty());
}

TEST_CASE("a batch survives an IPC stream, and a damaged stream is refused", "[data]") {
    const group peers(1);
    const data::batch rows = io::ids({1, 2, 3})->Slice(1);
    const covey::buffer<std::uint8_t> bytes = data::to_ipc(rows);
    CHECK(data::from_ipc({bytes.data(), bytes.size()}, nullptr)->Equals(*rows));
    CHECK_THROWS_AS(data::from_ipc({bytes.data(), bytes.size() - 20}, nullptr), data::data_error);
}

}  // namespace covey_test_data_lists
