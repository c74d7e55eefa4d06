// Sorts, aggregates and joins against simple loops, on seeded random tables.
#include <covey/core/random.hpp>

#include <data/support.hpp>
#include <support/seeds.hpp>

#include <cmath>
#include <map>
#include <optional>
#include <set>

namespace covey_test_data_shuffles {

using namespace covey_test_data;
using maybe = std::optional<std::int64_t>;

struct item {
    maybe key;
    std::string word;
    std::int64_t id = 0;
    maybe amount;
    bool operator==(const item&) const = default;
};

/// Depending on the seed, keys are few or many, and one may dominate. Seed 1 gives no rows.
std::vector<item> random_items(std::uint64_t seed, std::uint64_t rows_max) {
    covey::random_source random(seed);
    const std::uint64_t keys = seed % 2 == 0 ? 40 : 3000;
    const double dominant = seed % 3 == 0 ? 0.8 : 0;
    std::vector<item> rows(seed == 1 ? 0 : rows_max / 2 + random.below(rows_max / 2));
    for (std::size_t i = 0; i < rows.size(); ++i) {
        if (!random.chance(0.05)) rows[i].key = random.chance(dominant) ? 7 : static_cast<std::int64_t>(random.below(keys)) - 5;
        rows[i].word = std::string(random.below(12), static_cast<char>('a' + random.below(2)));
        rows[i].id = static_cast<std::int64_t>(i);
        if (!random.chance(0.3)) rows[i].amount = static_cast<std::int64_t>(random.below(20)) - 10;
    }
    return rows;
}

/// The small budget spills most blocks.
data::run_options options_for(std::uint64_t seed, data::run_statistics* statistics = nullptr) {
    return {.memory_mib = seed % 4 < 2 ? 0U : 1U, .block_kib = 16, .statistics = statistics};
}

TEST_CASE("a sort is stable and puts nulls last, however its keys are skewed", "[data]") {
    group peers(2);
    covey_test::run_seeds(6, [&](std::uint64_t seed) {
        CAPTURE(seed);
        std::vector<item> rows = random_items(seed, 16'000);
        data::run_statistics statistics;
        const auto found =
            peers[0].run(data::from_rows(rows).sort(data::descending("key"), "word").collect(options_for(seed, &statistics)));
        const auto rank = [](const item& each) {
            return std::tuple(!each.key, -each.key.value_or(0), std::string_view(each.word), each.id);
        };
        std::sort(rows.begin(), rows.end(), [&rank](const item& a, const item& b) { return rank(a) < rank(b); });
        CHECK((found == rows));
        if (seed % 4 == 2) CHECK(statistics.spilled_bytes > 0);
    });
}

struct summary {
    maybe key;
    std::string word;
    std::int64_t count = 0;
    std::int64_t count_amount = 0;
    maybe total;
    maybe min_amount;
    maybe max_amount;
    std::optional<double> mean_amount;
    auto operator<=>(const summary&) const = default;
};

TEST_CASE("aggregates equal a loop over the rows", "[data]") {
    group peers(2);
    covey_test::run_seeds(5, [&](std::uint64_t seed) {
        CAPTURE(seed);
        const std::vector<item> rows = random_items(seed, 8000);
        std::map<std::pair<maybe, std::string>, summary> groups;
        for (const item& each : rows) {
            summary& to = groups[{each.key, each.word}];
            to.key = each.key;
            to.word = each.word;
            ++to.count;
            if (!each.amount) continue;
            to.total = to.total.value_or(0) + *each.amount;
            to.min_amount = std::min(to.min_amount.value_or(99), *each.amount);
            to.max_amount = std::max(to.max_amount.value_or(-99), *each.amount);
            to.mean_amount = static_cast<double>(*to.total) / static_cast<double>(++to.count_amount);
        }
        std::vector<summary> expected;
        expected.reserve(groups.size());
        for (const auto& each : groups) expected.push_back(each.second);

        const auto plan = data::from_rows(rows)
                              .group_by("key", "word")
                              .aggregate(data::count(), data::count("amount"), data::sum("amount").as("total"), data::min("amount"),
                                         data::max("amount"), data::mean("amount"));
        CHECK((sorted(peers[0].run(plan.as<summary>().collect(options_for(seed)))) == expected));
        CHECK(peers[0].run(data::from_rows(rows).group_by("key", "word").aggregate().count()) == std::ssize(expected));
    });
}

TEST_CASE("aggregates without keys give one row, also for no input", "[data]") {
    group peers(2);
    const auto table = [&](const data::dataset<>& plan) { return data::to_table(peers[0].run(plan.collect(small_blocks))); };
    CHECK(table(data::range(10'000).aggregate(data::count(), data::sum("value"))) == "count  sum_value\n10000  49995000\n");
    CHECK(table(data::range(0).aggregate(data::count(), data::mean("value"))) == "count  mean_value\n0      null\n");
    const auto spread =
        data::from_rows(numbers{1, 5, 5, 9, 5}).aggregate(data::count_distinct("value").as("n"), data::variance("value").as("v"));
    CHECK(table(spread) == "n  v\n3  8\n");
    CHECK(peers[0].run(data::range(3).aggregate(data::stddev("value")).as<double>().collect()) == std::vector<double>{1});
}

struct reading {
    double x = 0;
    bool flag = false;
};

TEST_CASE("equal floating-point keys are one key, and the mean of a bool is a fraction", "[data]") {
    group peers(2);
    const double nan = std::nan("");
    const auto rows = data::from_rows(std::vector<reading>{{0.0, true}, {-0.0, false}, {nan, true}, {-nan, false}});
    const auto table = [&](const data::dataset<>& plan) { return data::to_table(peers[0].run(plan.collect())); };
    CHECK(table(rows.group_by("x").aggregate(data::count()).sort("x")) == "x    count\n0    2\nnan  2\n");
    CHECK(table(rows.aggregate(data::count_distinct("x").as("n"), data::mean("flag").as("m"))) == "n  m\n2  0.5\n");
    CHECK(peers[0].run(rows.join(rows, "x").count()) == 8);
}

struct pass_through {
    data::batch operator()(const data::batch& rows) const { return rows; }
};

TEST_CASE("an empty input keeps its columns and its count through functions of batches", "[data]") {
    group peers(1);
    const auto none = data::range(5).filter(data::col("value") < 0).with_column("extra", 1);
    CHECK(peers[0].run(data::range(2).join(none.map_batches(pass_through()), data::join_kind::left, "value").select("extra").count()) == 2);
    CHECK(peers[0].run(none.map_batches<pass_through>().aggregate(data::count()).as<std::int64_t>().collect()) == numbers{0});
}

struct partner {
    std::optional<std::int32_t> number;
    std::int64_t id = 0;
    numbers nested;
};
struct pairing {
    maybe key;
    maybe id;
    maybe id_right;
    std::optional<numbers> nested;
    bool operator==(const pairing&) const = default;
    bool operator<(const pairing& other) const { return std::tie(id, id_right) < std::tie(other.id, other.id_right); }
};

std::vector<pairing> join_by_loops(const std::vector<item>& items, const std::vector<partner>& partners, data::join_kind kind) {
    using enum data::join_kind;
    std::multimap<std::int64_t, const partner*> by_key;
    for (const partner& each : partners) {
        if (each.number) by_key.emplace(*each.number, &each);
    }
    std::vector<pairing> all;
    std::set<std::int64_t> matched;
    for (const item& each : items) {
        const bool has_match = each.key && by_key.contains(*each.key);
        if (has_match ? kind == semi : kind == anti || kind == left || kind == full) all.push_back({each.key, each.id, {}, {}});
        if (!has_match || kind == semi || kind == anti) continue;
        for (auto [at, end] = by_key.equal_range(*each.key); at != end; ++at) {
            all.push_back({each.key, each.id, at->second->id, at->second->nested});
            matched.insert(at->second->id);
        }
    }
    for (const partner& each : partners) {
        if ((kind == right || kind == full) && !matched.contains(each.id)) all.push_back({each.number, {}, each.id, each.nested});
    }
    return sorted(all);
}

TEST_CASE("every kind of join equals a loop over the rows", "[data]") {
    group peers(2);
    covey_test::run_seeds(4, [&](std::uint64_t seed) {
        const std::vector<item> items = random_items(seed, seed % 4 == 0 ? 60 : 3000);
        std::vector<partner> partners;
        for (const item& each : random_items(seed == 2 ? 1 : 6 * seed + 1, seed % 4 == 0 ? 3000 : 800)) {
            partners.push_back({each.key ? std::optional(static_cast<std::int32_t>(*each.key % 500)) : std::nullopt, each.id,
                                numbers(each.word.size() % 3, each.id)});
        }
        using enum data::join_kind;
        for (const data::join_kind kind : {inner, left, right, full, semi, anti}) {
            CAPTURE(seed, kind);
            const auto joined = data::from_rows(items).join(data::from_rows(partners), kind, data::join_key("key", "number"));
            CHECK((sorted(peers[0].run(joined.as<pairing>().collect(options_for(seed)))) == join_by_loops(items, partners, kind)));
        }
    });
    const auto words = data::from_rows(std::vector<std::string>{"1"});
    CHECK_THAT(failure_of(peers[0], data::range(2).join(words, "value").count()), Catch::Contains("same type"));
}

TEST_CASE("a join equals a loop over the rows if a side is broadcast, or too large for one task", "[data]") {
    group peers(2);
    // 7 is frequent on both sides. Some of the other keys have a match, and some share its bucket.
    const auto key_of = [](std::int32_t n, std::int32_t step) {
        return n < 120 ? std::optional(7) : n % 9 == 0 ? std::nullopt : std::optional(n * step);
    };
    std::vector<item> items;
    std::vector<partner> partners;
    for (std::int32_t n = 0; n < 4000; ++n) {
        items.push_back({key_of(n, 2), "", n, {}});
        partners.push_back({key_of(n, 3), n, {n}});
    }
    using enum data::join_kind;
    for (const data::join_kind kind : {inner, left, right, full, semi, anti}) {
        CAPTURE(kind);
        const auto broadcasts = [&](std::ptrdiff_t left_rows, std::ptrdiff_t right_rows, std::uint32_t block_kib) {
            const std::vector<item> lefts(items.begin() + (left_rows == 200 ? 118 : 0), items.begin() + left_rows);
            const std::vector<partner> rights(partners.begin() + (right_rows == 200 ? 118 : 0), partners.begin() + right_rows);
            const auto joined = data::from_rows(lefts).join(data::from_rows(rights), kind, data::join_key("key", "number"));
            data::run_statistics statistics;
            CHECK((sorted(peers[0].run(joined.as<pairing>().collect({.block_kib = block_kib, .statistics = &statistics}))) ==
                   join_by_loops(lefts, rights, kind)));
            return statistics.broadcast_joins == 1;
        };
        CHECK(broadcasts(4000, 200, 256) == (kind != right && kind != full));
        CHECK(broadcasts(200, 4000, 256) == (kind == inner || kind == right));
        CHECK(!broadcasts(600, 600, 1));
    }
}

struct keyed {
    std::int64_t key = 0;
    std::int64_t id = 0;
};

TEST_CASE("a dominant key does not make one partition large", "[data]") {
    group peers(2);
    const temporary_directory folder;
    const auto skewed = data::range(60'000).map([](std::int64_t n) { return keyed{n % 10 == 0 ? n : -1, n}; });
    const auto keys = data::range(1000).map([](std::int64_t n) { return keyed{n - 1, n}; });
    const auto largest_partition = [&](const data::dataset<>& plan) {
        peers[0].run(plan.write_parquet(folder.file("out"), {.overwrite = true, .run = {.block_kib = 32}}));
        const auto sizes = data::read(folder.file("out"), {.path_column = "file"}).group_by("file").aggregate(data::count());
        return peers[0].run(sizes.aggregate(data::max("count")).as<std::int64_t>().collect()).at(0);
    };
    constexpr std::int64_t uniform = (64 << 10) / sizeof(keyed);
    CHECK(largest_partition(skewed.sort("key").as<data::batch>()) <= 2 * uniform);
    CHECK(largest_partition(skewed.join(keys, "key")) <= 2 * uniform);

    data::run_statistics statistics;
    CHECK(peers[0].run(skewed.group_by("key").aggregate(data::sum("id")).count({.statistics = &statistics})) == 6001);
    CHECK(operator_named(statistics, "shuffle").rows < 6100);

    const auto distinct = skewed.aggregate(data::count_distinct("id").as("a"), data::count(), data::count_distinct("key").as("b"),
                                           data::variance("id").as("v"));
    CHECK(data::to_table(peers[0].run(distinct.collect({.block_kib = 32, .statistics = &statistics}))) ==
          "a      count  b     v\n60000  60000  6001  300005000\n");
    CHECK(operator_named(statistics, "partial").partitions > 10);
}

}  // namespace covey_test_data_shuffles
