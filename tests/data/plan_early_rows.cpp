// Rows that are dropped before their filter or join: by the Parquet reader, and by the keys of a join's other side.
#include <data/io_support.hpp>
#include <data/support.hpp>
#include <support/seeds.hpp>

#include <arrow/io/memory.h>
#include <arrow/table.h>
#include <parquet/arrow/writer.h>

#include <random>

namespace covey_test_data_early_rows {

using namespace covey_test_data;
using Catch::Contains;
using covey_test::io::strings;
using data::col;
using data::if_else;
using data::join_kind;

constexpr std::int64_t fact_rows = 6000;

data::batch unchanged(const data::batch& rows) { return rows; }
/// No condition and no key passes a function of batches.
data::dataset<> hidden(const data::dataset<>& rows) { return rows.map_batches(covey::fn<unchanged>); }

data::expression null_every(std::int64_t n, const data::expression& value) { return if_else(col("value") % n == 0, std::nullopt, value); }

/// `facts` has 600 keys from -300, and `few` has ten keys of which six match.
struct tables {
    tables() {
        peers[0].run(data::range(fact_rows)
                         .with_column("key", null_every(7, col("value") % 600 - 300))
                         .with_column("small", (col("value") % 50).cast("int32"))
                         .with_column("text", null_every(5, data::concat("row ", col("value").cast("string"))))
                         .with_column("price", null_every(3, col("value").cast("decimal(9,2)")))
                         .repartition(3)
                         .write_parquet(folder.file("facts")));
        const numbers keys{-300, -1, 0, 7, 7, 299, 300, INT64_MIN, INT64_MAX, 5};
        peers[0].run(data::from_rows(keys)
                         .with_column("key", if_else(col("value") == 5, std::nullopt, col("value")))
                         .rename("value", "own")
                         .write_parquet(folder.file("few")));
    }

    strings rows(const data::dataset<>& plan) {
        const data::batch all = peers[0].run(plan.collect({.block_kib = 64, .statistics = &statistics}));
        return sorted(covey_test::io::contents{.batches = {all}}.rows());
    }

    /// Returns the bytes that the last run has decoded from the facts.
    std::int64_t decoded_bytes() const { return operator_named(statistics, "read " + folder.file("facts")).bytes; }

    group peers{2};
    temporary_directory folder;
    data::dataset<> facts = data::read(folder.file("facts"));
    data::dataset<> few = data::read(folder.file("few"));
    data::run_statistics statistics;
};

TEST_CASE("the Parquet reader decodes other columns only for the rows that pass a filter", "[data]") {
    tables t;
    t.rows(t.facts);
    const std::int64_t all_bytes = t.decoded_bytes();
    for (const data::expression& condition :
         {col("small") == 3, col("key") > 250 && col("text").like("row%7%"), col("small") > 1 && col("small") < 9,
          col("price").is_null() && col("key") < col("small") - 200, col("text").is_null(), col("small") == 7 && col("key") == 8}) {
        CAPTURE(condition.text());
        const strings expected = t.rows(hidden(t.facts).filter(condition));
        CHECK((t.rows(t.facts.filter(condition)) == expected));
        CHECK(t.decoded_bytes() < all_bytes / 2);
        CHECK(operator_named(t.statistics, "read").rows == fact_rows);
    }
    // A condition that comes later does not hide an error.
    CHECK_THAT(failure_of(t.peers[0], t.facts.filter(1 / (col("value") - 1000) == 0 && col("small") == 3).count()), Contains("zero"));
}

/// Returns numbers of every stored type, with runs of equal values and a stretch of nulls.
data::batch random_numbers(std::mt19937_64& random) {
    const std::uint64_t distinct = std::uint64_t{1} << random() % 13;
    std::string text;
    std::uint64_t value = 0;
    for (int row = 0; row < 5000; ++row) {
        if (row / 100 % 3 != 0) value = random() % distinct;
        const std::string number = std::to_string(value);
        const std::string nullable = row / 400 == 5 && row % 2 == 0 ? "null" : "-" + number;
        text.append(row == 0 ? "[[" : ",[").append(std::to_string(random() % 20)).append(",").append(nullable);
        text.append(",").append(nullable).append(",").append(number).append(".5]");
    }
    return covey_test::io::make_batch({arrow::field("pick", arrow::int32(), false), arrow::field("a", arrow::int32()),
                                       arrow::field("b", arrow::int64()), arrow::field("c", arrow::float64(), false)},
                                      text + "]");
}

TEST_CASE("pages of numbers give their values in any encoding, also to a filter, and damaged ones never crash", "[data]") {
    namespace io = covey_test::io;
    group peers(1);
    const temporary_directory folder;
    covey_test::run_seeds(16, [&](std::uint64_t seed) {
        CAPTURE(seed);
        std::mt19937_64 random(seed);
        const data::batch rows = random_numbers(random);
        parquet::WriterProperties::Builder how;
        how.max_rows_per_page(50 + static_cast<std::int64_t>(random() % 2500))->write_batch_size(50);
        how.data_page_version(seed % 2 == 0 ? parquet::ParquetDataPageVersion::V1 : parquet::ParquetDataPageVersion::V2);
        if (seed % 8 < 2) how.disable_dictionary()->encoding("b", parquet::Encoding::DELTA_BINARY_PACKED);
        if (seed % 8 > 5) how.dictionary_pagesize_limit(200);  // later pages are plain
        const auto output = io::value_of(arrow::io::BufferOutputStream::Create());
        io::check(parquet::arrow::WriteTable(*io::value_of(arrow::Table::FromRecordBatches({rows})), arrow::default_memory_pool(), output,
                                             3000, how.build()));
        const std::string bytes = io::value_of(output->Finish())->ToString();
        const std::string path = folder.write("a.parquet", bytes);
        CHECK((io::scan(io::at(path), {.batch_bytes = 9000}).rows() == io::contents{.batches = {rows}}.rows()));
        const auto picked = [&peers](const data::dataset<>& all) {
            return io::contents{.batches = {peers[0].run(all.filter(col("pick") == 3).collect())}}.rows();
        };
        CHECK((picked(data::read(path)) == picked(data::from_batches({rows}))));
        for (int round = 0; round < 20; ++round) {
            std::string damaged = bytes;
            damaged[4 + random() % (bytes.size() / 2)] = static_cast<char>(random());
            const io::contents found = io::scan(io::skipping(io::at(folder.write("b.parquet", damaged))));
            CHECK((found.count() == rows->num_rows() || !found.skipped.empty()));
        }
    });
}

struct numbered {
    std::int64_t value = 0;
};

TEST_CASE("a row that fails keeps its position when the reader has dropped others", "[data]") {
    tables t;
    const auto plan = t.facts.filter(col("small") == 3).as<numbered>().map([](const numbered& row) {
        if (row.value == 1503) throw std::runtime_error("unlucky");
        return row;
    });
    CHECK_THROWS_WITH(t.peers[0].run(plan.count()), Contains("part-00000.parquet, row 1504"));
}

TEST_CASE("the keys of a small side filter the other side of a join without changing its result", "[data]") {
    tables t;
    const data::dataset<> groups = data::range(40).rename("value", "small").with_column("other", col("small") - 3);
    const auto with_key = [](const data::dataset<>& rows, const char* column) { return rows.drop("key").rename(column, "key"); };
    std::vector<data::dataset<>> larger{t.facts,
                                        with_key(t.facts, "small"),
                                        t.facts.with_column("key", col("key") + 1),
                                        t.facts.union_with(t.facts.filter(col("small") > 3)),
                                        t.facts.limit(3000),
                                        t.facts.sort("text", "value").limit(4000),
                                        t.facts.select("key", "small").distinct(),
                                        t.facts.group_by("key").aggregate(data::count(), data::count_distinct("small"), data::sum("price")),
                                        t.facts.group_by("small").aggregate(data::max("key").as("key"))};
    for (const join_kind kind : {join_kind::inner, join_kind::left, join_kind::right, join_kind::full, join_kind::semi, join_kind::anti}) {
        const data::dataset<> joined = t.facts.join(groups, kind, "small");
        larger.insert(larger.end(), {joined, with_key(joined, "small")});
        if (kind != join_kind::semi && kind != join_kind::anti) larger.push_back(with_key(joined, "other"));
        CAPTURE(kind);
        CHECK((t.rows(t.facts.join(t.few, kind, "key")) == t.rows(hidden(t.facts).join(t.few, kind, "key"))));
        CHECK((t.rows(t.few.join(t.facts, kind, "key")) == t.rows(t.few.join(hidden(t.facts), kind, "key"))));
    }
    for (const data::dataset<>& rows : larger) {
        CAPTURE(rows.explain());
        const strings expected = t.rows(hidden(rows).join(t.few, "key"));
        CHECK((t.rows(rows.join(t.few, "key")) == expected));
    }

    t.rows(t.facts);
    const std::int64_t all_bytes = t.decoded_bytes();
    for (const data::dataset<>& rows : {t.facts, t.facts.join(groups, "small"), t.facts.distinct()}) {
        CHECK_FALSE(t.rows(rows.join(t.few, "key")).empty());
        CHECK(t.decoded_bytes() < all_bytes / 4);
    }
}

TEST_CASE("a filter by keys leaves no part of a group", "[data]") {
    group peers(1);
    // Almost all rows of the first batches match, and few of the last. Each key has two rows, and a count of 1 would divide by zero.
    const auto first = data::range(40'000).with_column("key", col("value"));
    const auto unmatched = col("value") % 100 == 0;
    const auto counts =
        first.filter(unmatched).union_with(first.filter(!unmatched)).union_with(first).group_by("key").aggregate(data::count());
    const auto keys = data::range(10'000).filter(!unmatched);
    const auto plan = counts.with_column("one", 1 / (col("count") - 1)).join(keys, data::join_key("key", "value"));
    CHECK(peers[0].run(plan.count({.block_kib = 512})) == 9900);
}

TEST_CASE("each side of a join applies its share of an alternative", "[data]") {
    tables t;
    const auto both = t.facts.join(t.few, "key");
    const data::expression condition = (col("small") == 7 && col("own") == 7) || (col("own") < 0 && col("small") == 49 && col("value") > 9);
    const strings expected = t.rows(hidden(both).filter(condition));
    REQUIRE_FALSE(expected.empty());
    CHECK((t.rows(both.filter(condition)) == expected));
    CHECK_THAT(both.filter(condition).explain(),
               Contains(": ((small == 7) || (small == 49))") && Contains(": ((own == 7) || (own < 0))") && !Contains(": (value > 9)"));
}

TEST_CASE("like finds the parts between percent signs in order", "[data]") {
    group peers(1);
    const auto texts = data::from_rows(strings{"", "a", "aa", "aba", "abab", "bé"});
    const auto matching = [&](const char* pattern) { return peers[0].run(texts.filter(col("value").like(pattern)).collect()); };
    CHECK(matching("%").size() == 6);
    CHECK(matching("a%a") == strings{"aa", "aba"});
    CHECK(matching("%ab%ab") == strings{"abab"});
    CHECK(matching("%b%%a%") == strings{"aba", "abab"});
    CHECK(matching("%b_") == strings{"aba", "bé"});
    CHECK(matching("a") == strings{"a"});
}

}  // namespace covey_test_data_early_rows
