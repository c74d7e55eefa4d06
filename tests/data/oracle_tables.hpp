// Random tables for the comparison with DuckDB: every kind of column, in files whose schemas drift.
#pragma once

#include <covey/core/random.hpp>

#include <data/io_support.hpp>

#include <arrow/extension/uuid.h>
#include <arrow/io/file.h>
#include <arrow/ipc/writer.h>

#include <fstream>
#include <string>
#include <vector>

namespace covey_test_oracle {

using strings = std::vector<std::string>;

/// What a query may do with a column. `rounded` is a floating-point result whose last digits depend on the engine.
enum class kind : std::uint8_t {
    integer,
    natural,
    decimal,
    real,
    text,
    boolean,
    date,
    time,
    zoned,
    time_of_day,
    binary,
    uuid,
    record,
    list,
    rounded
};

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

enum class table_format : std::uint8_t { parquet, ipc, csv, json_lines };

struct table {
    std::vector<column> columns{};
    std::string column_types{};  ///< what text files cannot tell
};

inline std::vector<column_recipe> recipes(const std::string& zone) {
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
        {kind::decimal, {decimal128(18, 9)}, {R"("-0.000000010")", R"("0.000000000")", R"("0.350000000")", R"("2.000000000")"}},
        {kind::boolean, {boolean()}, {"false", "true"}},
        {kind::date, {date32()}, {"-1", "0", "19753", "19782", "20453"}},
        {kind::time, {timestamp(TimeUnit::MILLI), timestamp(TimeUnit::MICRO)}, times},
        // In New York, 13 months after the second and the third are times that the clocks skip and repeat. The sixth is repeated, and the last is after the transitions that zone files list.
        {kind::zoned,
         {timestamp(TimeUnit::MILLI, zone), timestamp(TimeUnit::MICRO, zone)},
         {R"("1969-12-31 23:59:59.500Z")", R"("2023-02-10 07:30:00Z")", R"("2023-10-03 05:30:00Z")", R"("2024-01-31 00:00:00Z")",
          R"("2024-02-29 12:30:00.250Z")", R"("2024-11-03 06:30:00Z")", R"("2050-07-01 04:30:00Z")"}},
        {kind::time_of_day, {time64(TimeUnit::MICRO)}, {"0", "1", "45000250000", "86399999999"}},
        {kind::binary, {binary()}, {R"("")", R"("\u0000")", R"("a")", R"("a\u0000")", R"("more than sixteen bytes")"}},
        {kind::list, {map(utf8(), int64())}, {"[]", R"([["a", 1], ["b", null]])"}},
        {kind::uuid,
         {extension::uuid()},
         {R"("00000000-0000-0000-0000-000000000000")", R"("123e4567-e89b-12d3-a456-426614174000")",
          R"("123e4567-e89b-12d3-a456-426614174001")", R"("f81d4fae-7dec-11d0-a765-00a0c91e6bf6")"}},
        {kind::record,
         {struct_({field("n", int32()), field("m", decimal128(9, 2))}), struct_({field("n", int64()), field("m", decimal128(9, 2))})},
         {R"({"n": 1, "m": "0.35"})", R"({"m": "2.00"})", R"({"n": 7, "m": null})"}},
        {kind::list,
         {list(struct_({field("k", int64()), field("v", list(utf8()))}))},
         {"[]", R"([null, {"k": 1}])", R"([{"k": 2, "v": ["a", null]}])"}},
        {kind::list, {list(int32()), list(int64())}, {"[]", "[1, null]", "[2, 3, 4]"}},
    };
}

/// Returns the name of the type that a column must be declared as in a text file, or an empty string if it is inferred. Leaves the recipe
/// only that type, or none if the format cannot hold the column.
inline std::string adapt_to_text(column_recipe& recipe, table_format format, dice& random) {
    const bool is_csv = format == table_format::csv;
    recipe.types = {recipe.types.back()};
    const bool needs_schema = recipe.what == kind::record || recipe.what == kind::time_of_day || recipe.what == kind::binary ||
                              recipe.types[0]->id() == arrow::Type::MAP;
    if (needs_schema || (recipe.what == kind::list && is_csv)) recipe.types.clear();
    if (recipe.what == kind::text) recipe.types = {arrow::utf8()};
    if (recipe.what == kind::uuid) return "uuid";
    if (recipe.what == kind::date) return is_csv ? "" : "date";
    const bool is_inferred = recipe.types.empty() || recipe.what == kind::list || (recipe.what == kind::time && is_csv);
    const bool may_be_inferred = !is_inferred && (recipe.types[0]->id() == arrow::Type::INT64 || recipe.what == kind::real ||
                                                  recipe.what == kind::text || recipe.what == kind::boolean);
    return is_inferred || (may_be_inferred && random.chance(0.8)) ? "" : recipe.types[0]->ToString();
}

/// Returns a value as a file of the format has it.
inline std::string as_text(std::string json, kind what, table_format format) {
    const bool is_csv = format == table_format::csv;
    if (json == "null") return is_csv ? "" : json;
    if (what == kind::date) {
        const auto day = arrow::Date32Scalar(std::stoi(json)).ToString();
        return is_csv ? day : '"' + day + '"';
    }
    if (json == "-Inf") return "-Infinity";
    if (!is_csv || !json.starts_with('"')) return json;
    if (what != kind::text) return json.substr(1, json.size() - 2);
    for (std::size_t at = json.find('\\'); at != std::string::npos; at = json.find('\\', at + 1)) {
        json.replace(at, 2, json[at + 1] == 'n' ? "\n" : "\\");
    }
    return json;
}

/// One column of one file.
struct column_cells {
    std::string name;
    kind what;
    std::shared_ptr<arrow::DataType> type;
    strings values{};  ///< as JSON
};

inline covey::data::batch batch_of(const std::vector<column_cells>& columns) {
    namespace io = covey_test::io;
    arrow::ArrayVector arrays;
    arrow::FieldVector fields;
    for (const column_cells& each : columns) {
        std::string json;
        for (const std::string& value : each.values) json.append(json.empty() ? "" : ",").append(value);
        const auto parsed = arrow::json::ArrayFromJSONString(each.what == kind::uuid ? arrow::utf8() : each.type, "[" + json + "]");
        arrays.push_back(io::cast_column(io::value_of(parsed), each.type, each.name));
        fields.push_back(arrow::field(each.name, each.type));
    }
    return arrow::RecordBatch::Make(arrow::schema(fields), arrays[0]->length(), arrays);
}

inline void write_ipc(const std::filesystem::path& path, const covey::data::batch& rows, std::int64_t batch_rows) {
    namespace io = covey_test::io;
    std::filesystem::create_directories(path.parent_path());
    const auto writer = io::value_of(arrow::ipc::MakeFileWriter(io::value_of(arrow::io::FileOutputStream::Open(path)), rows->schema()));
    for (std::int64_t at = 0; at < rows->num_rows(); at += batch_rows) io::check(writer->WriteRecordBatch(*rows->Slice(at, batch_rows)));
    io::check(writer->Close());
}

inline void write_text(const std::filesystem::path& path, const std::vector<column_cells>& columns, table_format format) {
    const bool is_csv = format == table_format::csv;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream file(path);
    for (const column_cells& each : columns) file << (is_csv ? each.name + (&each == &columns.back() ? "\n" : ",") : "");
    for (std::size_t row = 0; row < columns[0].values.size(); ++row) {
        file << (is_csv ? "" : "{");
        for (const column_cells& each : columns) {
            if (!is_csv && each.values[row] == "null" && row % 2 == 1) continue;  // a missing field is null too
            file << (&each == columns.data() ? "" : ",") << (is_csv ? "" : '"' + each.name + "\":")
                 << as_text(each.values[row], each.what, format);
        }
        file << (is_csv ? "\n" : "}\n");
    }
}

/// Returns the cells of a column. With `shows_type`, the first is the value from which the type can be inferred.
inline strings random_cells(dice& cells, const column_recipe& recipe, std::uint64_t rows, bool shows_type) {
    const strings& values = recipe.values;
    const bool is_sorted = cells.chance(0.4);  // so that statistics prune
    const double nulls = cells.one_of<double>({0, 0, 0.2, 0.9});
    const double dominant = cells.one_of<double>({0, 0, 0.8});
    strings all;
    for (std::uint64_t row = 0; row < rows; ++row) {
        const std::uint64_t index = is_sorted ? row * values.size() / rows : cells.chance(dominant) ? 1 : cells.below(values.size());
        all.push_back(cells.chance(nulls) ? "null" : values[index]);
    }
    if (shows_type) all.at(0) = recipe.what == kind::real ? "1.5" : values.back();
    return all;
}

/// Writes files into Hive folders: Parquet with small row groups below `folder`/parquet, and for another format the same rows below
/// `folder`/other. The names of the columns begin with `prefix`.
inline table write_table(const std::filesystem::path& folder, const std::string& prefix, std::uint64_t seed, std::uint64_t rows_max,
                         table_format format, const std::string& zone) {
    dice random(seed);
    const bool is_text = format >= table_format::csv;
    std::vector<column_recipe> all = recipes(zone);
    random.shuffle(std::span(all));
    all.resize(4 + random.below(5));
    std::vector<column_recipe> chosen;
    table made{{{prefix + "id", kind::integer}}};
    for (column_recipe& each : all) {
        const std::string declared = is_text ? adapt_to_text(each, format, random) : "";
        if (each.types.empty()) continue;
        made.columns.push_back({prefix + std::to_string(made.columns.size()), each.what});
        if (!declared.empty()) made.column_types += made.columns.back().name + "=" + declared + ",";
        chosen.push_back(each);
    }

    const std::uint64_t files = 1 + random.below(4);
    std::int64_t next_id = 0;
    for (std::uint64_t file = 0; file < files; ++file) {
        const bool shows_types = is_text && file == 0;
        const std::uint64_t rows = random.chance(0.1) && !shows_types ? 0 : 1 + random.next() % rows_max;
        std::vector<column_cells> columns{{made.columns[0].name, kind::integer, arrow::int64()}};
        for (std::uint64_t row = 0; row < rows; ++row) columns[0].values.push_back(std::to_string(next_id++));
        for (std::size_t i = 0; i < chosen.size(); ++i) {
            dice cells(random.next());
            if (file != 0 && cells.chance(0.1)) continue;
            std::string name = made.columns[i + 1].name;
            if (file != 0 && cells.chance(0.1)) name[0] = static_cast<char>(name[0] - 'a' + 'A');
            const auto type = cells.one_of(chosen[i].types);
            columns.push_back({name, chosen[i].what, type, random_cells(cells, chosen[i], rows, shows_types)});
        }
        const std::string partition = prefix + "part=" + std::to_string(file);
        covey_test::io::write_file(folder / "parquet" / partition / "a.parquet", batch_of(columns), {}, 1);
        if (file != 0) random.shuffle(std::span(columns).subspan(1));
        if (format == table_format::ipc) write_ipc(folder / "other" / partition / "a.arrow", batch_of(columns), 37);
        if (is_text) write_text(folder / "other" / partition / (format == table_format::csv ? "a.csv" : "a.jsonl"), columns, format);
    }
    made.columns.push_back({prefix + "part", kind::integer});
    return made;
}

}  // namespace covey_test_oracle
