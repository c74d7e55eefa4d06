// Resumed writes of plans with several inputs, of which one has changed.
#include <data/io_support.hpp>
#include <data/support.hpp>

#include <atomic>

namespace covey_test_data_repairs {

using namespace covey_test_data;
using Catch::Contains;
using data::col;

constexpr std::int64_t last_value = 999'999;
std::atomic<bool> fails_at_end{false};
std::atomic<std::int64_t> rows_seen{0};

std::int64_t counted(std::int64_t value) {
    if (value == last_value && fails_at_end) throw std::runtime_error("interrupted");
    ++rows_seen;
    return value;
}

/// Two folders of twenty files with a hundred values each.
struct inputs {
    inputs() {
        for (int number = 10; number < 30; ++number) {
            write("a", number, 1000 * number);
            write("b", number, 1000 * number + 100);
        }
    }

    /// A repaired file has another size, so that the test does not depend on the resolution of modification times.
    void write(const std::string& name, int number, int first, int rows = 100) const {
        std::string text;
        for (int i = 0; i < rows; ++i) text += "{\"value\":" + std::to_string(first + i) + "}\n";
        folder.write(name + "/" + std::to_string(number) + ".jsonl", text);
    }

    /// Interrupts a write at its last partition, calls `repair` and resumes. Returns the number of rows that are computed again.
    template <class Repair>
    std::int64_t redone(const data::dataset<>& rows, Repair repair) {
        const auto plan = rows.as<std::int64_t>().union_with(data::from_rows(numbers{last_value})).map(covey::fn<counted>);
        const std::string out = folder.file("out" + std::to_string(++outputs));
        const data::write_options options{.resume = true, .run = {.block_kib = 4, .statistics = &statistics}};
        fails_at_end = true;
        for (int i = 0; i < 2; ++i) CHECK_THROWS_WITH(peers[0].run(plan.write_parquet(out, options)), Contains("interrupted"));
        REQUIRE(statistics.resumed_partitions > 0);
        fails_at_end = false;
        repair();
        group restarted(1);
        rows_seen = 0;
        restarted[0].run(plan.write_parquet(out, options));
        const std::int64_t count = rows_seen;
        CHECK((sorted(peers[0].run(data::read<std::int64_t>(out).collect())) == sorted(peers[0].run(plan.collect()))));
        return count;
    }

    group peers{1};
    temporary_directory folder;
    data::dataset<> a = data::read(folder.file("a"));
    data::dataset<> b = data::read(folder.file("b"));
    data::run_statistics statistics;
    int outputs = 0;
};

// Partitions that were running when the last one failed are redone too, so the bounds are half of an input.

TEST_CASE("repairing one input of a union redoes only its part", "[data]") {
    inputs in;
    CHECK(in.redone(in.a.union_with(in.b), [&] { in.write("a", 12, 500, 150); }) < 1000);
    const auto moved = in.a.with_column("value", col("value") + 1);
    CHECK(in.redone(moved.union_with(in.a).union_with(data::range(3000).as<data::batch>()), [&] { in.write("a", 13, 700, 1); }) < 1500);
}

TEST_CASE("a resumed write redoes what follows a shuffle only if its input has changed", "[data]") {
    inputs in;
    int rows = 100;
    for (const data::dataset<>& shuffled : {in.a.distinct(), in.a.sort(data::descending("value")), in.a.repartition(9)}) {
        CAPTURE(shuffled.explain());
        CHECK(in.redone(shuffled.union_with(in.b), [&] { in.write("b", 12, 500, ++rows); }) < 1000);
        const std::int64_t redone = in.redone(shuffled.union_with(in.b), [&] { in.write("a", 12, 700, ++rows); });
        CHECK(redone > 2000);
        CHECK(redone < 3000);
    }
}

TEST_CASE("a resumed join keeps its partitions unless their files or its small side have changed", "[data]") {
    inputs in;
    in.write("small", 1, 10'000, 1);
    const auto kept = in.a.join(data::read(in.folder.file("small")), data::join_kind::anti, "value");
    CHECK(in.redone(kept, [&] { in.write("a", 12, 500, 150); }) < 1000);
    CHECK(in.statistics.broadcast_joins == 1);
    CHECK(in.redone(kept, [&] { in.write("small", 1, 11'000, 2); }) > 2000);
    // The small side becomes too large to be sent to every task.
    CHECK(in.redone(kept, [&] { in.write("small", 1, 10'050, 5000); }) > 1000);
    CHECK(in.statistics.broadcast_joins == 0);
}

TEST_CASE("a resumed write does not add other columns to its finished partitions", "[data]") {
    namespace io = covey_test::io;
    const temporary_directory folder;
    const auto resume = [&](std::vector<std::string> parts, const char* column) {
        const auto output = io::begin_output({.path = folder.file("out"), .resume = true, .fingerprint = "plan"});
        output->set_parts(std::move(parts));
        output->set_columns(io::row_type({arrow::field(column, arrow::int64())}));
        io::write_partition(*output, 0, io::ids({1}));
    };
    resume({"a", "b"}, "id");
    CHECK_THROWS_WITH(resume({"a", "repaired b"}, "other"), Contains("(id: int64) and others (other: int64)"));
    CHECK_NOTHROW(resume({"repaired a", "repaired b"}, "other"));
}

}  // namespace covey_test_data_repairs
