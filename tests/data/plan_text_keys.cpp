// Plans that treat a Hive key as text, although its values are dates, timestamps or numbers.
#include <data/io_support.hpp>
#include <data/support.hpp>

namespace covey_test_data_text_keys {

using namespace covey_test_data;
namespace io = covey_test::io;
using Catch::Contains;
using data::col;
using io::strings;

struct keyed {
    std::int64_t id = 0;
    std::string k;
};

keyed same_row(const keyed& row) { return row; }
data::batch same_batch(const data::batch& rows) { return rows; }

/// A table with the ids 0 and 1 below two values of the key `k`, and the same rows with `k` as a text column.
struct tables {
    explicit tables(strings values) : keys(std::move(values)) {
        const arrow::FieldVector stored{arrow::field("id", arrow::int64()), arrow::field("k", arrow::float64())};
        for (std::int64_t i = 0; i < 2; ++i) {
            const std::string& key = keys.begin()[i];
            const bool is_number = key.find('-') == std::string::npos;
            io::write_file(folder.file("hive/k=" + key + "/a.parquet"),
                           is_number ? io::make_batch(stored, "[[" + std::to_string(i) + "," + key + "]]") : io::ids({i}));
        }
        peers[0].run(data::from_rows(std::vector<keyed>{{0, keys[0]}, {1, keys[1]}}).write_parquet(folder.file("text.parquet")));
    }

    /// Returns the sorted values of a column, which must be text.
    strings texts(const data::dataset<>& plan, const std::string& column = "k") {
        const data::batch rows = peers[0].run(plan.select(column).collect());
        REQUIRE(rows->column(0)->type()->ToString() == "string");
        return sorted(data::to_rows<std::string>(rows));
    }

    group peers{2};
    temporary_directory folder;
    strings keys;
    data::dataset<> hive = data::read(folder.file("hive"));
    data::dataset<> text = data::read(folder.file("text.parquet"));
};

std::vector<strings> spellings() {
    return {{"2024-01-03", "2024-02-01"}, {"2024-01-03T10:00:00", "2024-01-03T11:00:00"}, {"10.0", "2.50"}};
}

TEST_CASE("a Hive key that is joined or united with text is the folder's text", "[data]") {
    for (const strings& keys : spellings()) {
        CAPTURE(keys);
        tables t(keys);
        REQUIRE(t.peers[0].run(t.hive.collect())->GetColumnByName("k")->type()->ToString() != "string");
        const auto in_memory = data::from_rows(std::vector<keyed>{{0, keys[0]}, {1, keys[1]}});
        const std::vector<data::dataset<>> others{t.text, in_memory.as<data::batch>(), in_memory.map(covey::fn<same_row>).as<data::batch>(),
                                                  t.text.map_batches(covey::fn<same_batch>), t.peers[0].run(t.text.materialize())};
        const strings twice{keys[0], keys[0], keys[1], keys[1]};
        for (const data::dataset<>& other : others) {
            CAPTURE(other.explain());
            CHECK(t.texts(t.hive.join(other, "k")) == keys);
            CHECK(t.texts(other.join(t.hive, data::join_kind::semi, "k")) == keys);
            CHECK(t.texts(t.hive.union_with(other)) == twice);
        }
        CHECK(t.texts(t.hive.join(t.text, data::join_kind::full, "k")) == keys);
        CHECK(t.texts(t.hive.map_batches(covey::fn<same_batch>).join(t.text, "k")) == keys);
        CHECK(t.texts(t.hive.union_with(t.hive).distinct().union_with(t.text)) == twice);
        const auto latest = t.hive.with_column("copy", col("k")).group_by("id").aggregate(data::max("copy").as("last")).sort("id").limit(2);
        CHECK(t.texts(latest.join(t.text, data::join_key("last", "k")), "last") == keys);
    }
}

TEST_CASE("a Hive key that meets text in an expression or a row type is the folder's text", "[data]") {
    for (const strings& keys : spellings()) {
        CAPTURE(keys);
        tables t(keys);
        const auto both = t.hive.join(t.text.rename("k", "s"), "id");
        for (const data::expression& holds :
             {col("k") == col("s"), col("s") <= col("k"), col("k").is_in(col("s")), col("s").is_in(col("k"), "x"), col("k").is_in(keys),
              col("k").between(col("s"), col("s").upper()), data::coalesce(col("k"), col("s")) == col("s"), col("k") <= "2024-02-31",
              data::if_else(col("id") == 0, col("k"), col("k")).length() > 3, col("k").cast("string") == col("s")}) {
            CAPTURE(holds.text());
            CHECK(t.texts(both.filter(holds), "s") == keys);
        }
        CHECK(t.texts(both.map_batches(covey::fn<same_batch>).filter(col("k") == col("s"))) == keys);
        CHECK(t.texts(t.hive.with_column("a", col("k")).with_column("b", col("a").trim()), "b") == keys);
        CHECK(t.texts(t.text.join(t.hive, "id").filter(col("k_right").like("%")), "k_right") == keys);
        CHECK(sorted(t.peers[0].run(t.hive.select("k").as<std::string>().collect())) == keys);
        CHECK(t.texts(t.hive.with_column("a", col("k")).drop("k").rename("a", "k").as<keyed>().as<data::batch>()) == keys);
    }
}

TEST_CASE("a Hive key is appended to a text column as the folder's text", "[data]") {
    for (const strings& keys : spellings()) {
        CAPTURE(keys);
        tables t(keys);
        for (const data::dataset<>& rows : {t.text, t.hive}) {
            t.peers[0].run(rows.write_parquet(t.folder.file("folder"), {.append = true}));
            t.peers[0].run(rows.write_delta(t.folder.file("table"), {.append = true}));
        }
        for (const char* name : {"folder", "table"}) CHECK(t.texts(data::read(t.folder.file(name)).distinct()) == keys);
    }
}

TEST_CASE("only the Hive keys that a plan treats as text lose their types", "[data]") {
    tables t(spellings()[0]);
    io::write_file(t.folder.file("two/k=2024-01-03/until=2025-01-01/a.parquet"), io::ids({7}));
    const auto two = data::read(t.folder.file("two")).join(t.text.select("k"), "k").filter(col("until").year() == 2025);
    CHECK(io::describe(*t.peers[0].run(two.collect())->schema()) == "id: int64, k: string, until: date32[day]");

    const auto dates = t.text.with_column("k", col("k").cast("date"));
    for (const auto& plan : {t.hive.join(dates, "k"), t.hive.join(t.hive, "k"), t.hive.map_batches(covey::fn<same_batch>).join(dates, "k")})
        CHECK(t.peers[0].run(plan.filter(col("k").month() == 2).count()) == 1);
    CHECK_THAT(failure_of(t.peers[0], t.hive.join(data::range(1), data::join_key("k", "value")).count()),
               Contains("cannot join k: date32"));

    const data::dataset<> stored = t.peers[0].run(t.hive.materialize());
    CHECK(t.texts(stored.join(t.text, "k")) == t.keys);
    CHECK(t.texts(stored.filter(col("k").starts_with("2024"))) == t.keys);
    CHECK(t.peers[0].run(stored.filter(col("k").month() == 2).count()) == 1);
}

TEST_CASE("a Hive key is text for a column that only one of many files has", "[data]") {
    tables t(spellings()[0]);
    for (int i = 10; i < 60; ++i) t.folder.write("many/" + std::to_string(i) + ".jsonl", i == 11 ? R"({"s":"2024-01-03"})" : R"({"a":1})");
    CHECK(t.texts(t.hive.join(data::read(t.folder.file("many")), data::join_key("k", "s"))) == strings{"2024-01-03"});
}

}  // namespace covey_test_data_text_keys
