// Random tables for the comparison with DuckDB: every kind of column, in files whose schemas drift.
#pragma once

#include <covey/core/random.hpp>

#include <data/io_support.hpp>

#include <arrow/extension/uuid.h>

#include <string>
#include <vector>

namespace covey_test_oracle {

using strings = std::vector<std::string>;

/// What a query may do with a column. `rounded` is a floating-point result whose last digits depend on the engine.
enum class kind : std::uint8_t { integer, natural, decimal, real, text, boolean, date, time, zoned, uuid, record, list, rounded };

struct column {
    std::string name;
    kind what;
};

struct dice : covey::random_source {
    using random_source::random_source;

    template <class T>
    T one_of(const std::vector<T>& choices) {
        return choices[below(choices.size())];
    }
};

struct column_recipe {
    kind what;
    arrow::DataTypeVector types;  ///< a file has one of these
    strings values;               ///< as JSON, in ascending order
};

inline std::vector<column_recipe> recipes() {
    using namespace arrow;
    const strings times{R"("1969-12-31 23:59:59.500")", R"("2024-01-31")", R"("2024-02-29")", R"("2024-02-29 12:30:00.250")",
                        R"("2025-12-31 23:00:00")"};
    const strings prices{R"("-7.00")", R"("-0.05")", R"("0.00")",  R"("0.10")",  R"("0.35")",
                         R"("1.50")",  R"("2.00")",  R"("19.99")", R"("100.00")"};
    const strings reals{"-Inf", "-7", "-0.0", "0", "0.1", "0.35", "1.5", "2", "19.99", "100", "NaN"};
    const strings small{"-7", "-1", "0", "1", "2", "3", "7", "100"};
    return {
        {kind::integer, {int8(), int16()}, small},
        {kind::integer, {int32(), int64()}, {"-7", "0", "1", "2", "100", "9999999", "16777217"}},
        {kind::integer, {int64()}, {"-9007199254740993", "0", "2", "7", "9007199254740992", "9007199254740993"}},
        {kind::natural, {uint8(), uint32()}, {"0", "1", "2", "7", "100", "255"}},
        {kind::natural, {uint64()}, {"0", "2", "7", "9007199254740993", "18446744073709551615"}},
        {kind::decimal, {decimal128(9, 2), decimal128(20, 2)}, prices},
        {kind::decimal, {decimal128(22, 4)}, {R"("-0.0500")", R"("0.0001")", R"("0.3500")", R"("2.0000")", R"("2.5000")", R"("19.9900")"}},
        {kind::real, {float32(), float64()}, reals},
        {kind::real, {float64()}, reals},
        {kind::text,
         {utf8(), large_utf8()},
         {R"("")", R"(" a ")", R"("%")", R"("A")", R"("a")", R"("a\\b")", R"("a_b")", R"("ab\nab")", R"("éa")"}},
        {kind::boolean, {boolean()}, {"false", "true"}},
        {kind::date, {date32()}, {"-1", "0", "19753", "19782", "20453"}},
        {kind::time, {timestamp(TimeUnit::MILLI), timestamp(TimeUnit::MICRO)}, times},
        {kind::zoned, {timestamp(TimeUnit::MICRO, "UTC")}, {"-500000", "1706659200000000", "1709164800000000", "1709209800250000"}},
        {kind::uuid, {fixed_size_binary(16)}, {R"("0123456789abcdef")", R"("0123456789abcdeg")", R"("é23456789abcdef")"}},
        {kind::record,
         {struct_({field("n", int32()), field("m", decimal128(9, 2))})},
         {R"([1, "0.35"])", R"([null, "2.00"])", "[7, null]"}},
        {kind::list, {list(int32()), list(int64())}, {"[]", "[1, null]", "[2, 3, 4]"}},
    };
}

/// Writes Parquet files with small row groups into Hive folders, and returns the columns. Their names begin with `prefix`.
inline std::vector<column> write_table(const std::string& folder, const std::string& prefix, std::uint64_t seed, std::uint64_t rows_max) {
    namespace io = covey_test::io;
    dice random(seed);
    std::vector<column_recipe> chosen = recipes();
    random.shuffle(std::span(chosen));
    chosen.resize(4 + random.below(5));
    std::vector<column> columns{{prefix + "id", kind::integer}};
    for (const column_recipe& each : chosen) columns.push_back({prefix + std::to_string(columns.size()), each.what});

    const std::uint64_t files = 1 + random.below(4);
    std::int64_t next_id = 0;
    for (std::uint64_t file = 0; file < files; ++file) {
        const std::uint64_t rows = random.chance(0.1) ? 0 : 1 + random.next() % rows_max;
        std::vector<std::int64_t> ids(rows);
        for (std::int64_t& id : ids) id = next_id++;
        arrow::ArrayVector arrays{io::ids(ids)->column(0)};
        arrow::FieldVector fields{arrow::field(columns[0].name, arrow::int64())};
        for (std::size_t i = 0; i < chosen.size(); ++i) {
            dice cells(random.next());
            if (file != 0 && cells.chance(0.1)) continue;
            const strings& values = chosen[i].values;
            const bool is_sorted = cells.chance(0.4);  // so that statistics prune
            const double nulls = cells.one_of<double>({0, 0, 0.2, 0.9});
            const double dominant = cells.one_of<double>({0, 0, 0.8});
            const auto type = cells.one_of(chosen[i].types);
            std::string name = columns[i + 1].name;
            if (file != 0 && cells.chance(0.1)) name[0] = static_cast<char>(name[0] - 'a' + 'A');
            std::string json;
            for (std::uint64_t row = 0; row < rows; ++row) {
                const std::uint64_t index = is_sorted                ? row * values.size() / rows
                                            : cells.chance(dominant) ? 1
                                                                     : cells.below(values.size());
                json.append(row == 0 ? "" : ",").append(cells.chance(nulls) ? "null" : values[index]);
            }
            arrays.push_back(io::value_of(arrow::json::ArrayFromJSONString(type, "[" + json + "]")));
            if (chosen[i].what == kind::uuid) arrays.back() = arrow::ExtensionType::WrapArray(arrow::extension::uuid(), arrays.back());
            fields.push_back(arrow::field(name, arrays.back()->type()));
        }
        const std::string path = std::filesystem::path(folder) / (prefix + "part=" + std::to_string(file)) / "a.parquet";
        io::write_file(path, arrow::RecordBatch::Make(arrow::schema(fields), std::ssize(ids), arrays), {}, 1);
    }
    columns.push_back({prefix + "part", kind::integer});
    return columns;
}

}  // namespace covey_test_oracle
