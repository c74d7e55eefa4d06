// Inferring the columns of JSON Lines.
#pragma once

#include <covey/data/detail/long_numbers.hpp>
#include <covey/data/detail/types.hpp>
#include <covey/data/impl/io/json_maps.ipp>
#include <covey/data/impl/io/text_reader.ipp>

#include <arrow/json/parser.h>
#include <nlohmann/json.hpp>

#include <charconv>
#include <deque>
#include <span>

namespace covey::data::detail::io {

inline constexpr std::int64_t json_sample_bytes = 1 << 20;

/// Returns the lines that are not blank, without surrounding space and the byte order marks of concatenated files.
inline std::vector<text_line> json_records(const std::vector<text_line>& lines) {
    std::vector<text_line> records;
    records.reserve(lines.size());
    for (text_line line : lines) {
        if (line.text.starts_with(utf8_mark)) line.text.remove_prefix(utf8_mark.size());
        const std::size_t first = line.text.find_first_not_of(" \t\r");
        if (first == std::string_view::npos) continue;
        line.text = line.text.substr(first, line.text.find_last_not_of(" \t\r") + 1 - first);
        records.push_back(line);
    }
    return records;
}

/// Returns true if a line opens an object and closes it at its end, and not before. Arrow's parser checks the rest; it would accept
/// several values in a line, and it does not survive a top-level null or unlimited nesting.
inline bool is_one_object(std::string_view line) {
    constexpr int depth_max = 100;
    if (!line.starts_with('{')) return false;
    int depth = 0;
    for (std::size_t i = 0; i < line.size(); ++i) {
        const char c = line[i];
        if (c == '"') {
            i = json_string_end(line, i);
        } else if (c == '{' || c == '[') {
            if (++depth > depth_max) return false;
        } else if ((c == '}' || c == ']') && --depth == 0) {
            return i + 1 == line.size();
        }
    }
    return false;
}

/// Returns the records as one text for Arrow's parser. It may refer to them.
inline std::shared_ptr<arrow::Buffer> json_text(std::span<const text_line> records) {
    if (records.size() == 1) return std::make_shared<arrow::Buffer>(records[0].text);
    std::string text;
    text.reserve(sum_of(records, [](const text_line& record) { return record.text.size() + 1; }));
    for (const text_line& record : records) text.append(record.text) += '\n';
    return arrow::Buffer::FromString(std::move(text));
}

/// Returns true for an integer that no double holds. JavaScript writes large doubles like integers, with 17 digits and then zeros.
inline bool is_rounded_as_double(std::string_view number) {
    if (number.starts_with('-')) number.remove_prefix(1);
    if (number.size() < 16 || number.find_first_not_of("0123456789") != std::string_view::npos) return false;
    if (number.size() > 20 && number.find_last_not_of('0') < 17) return false;
    double nearest = 0;
    covey::util::read_number(number, nearest);
    std::array<char, 320> digits{};
    return number !=
           std::string_view(digits.data(),
                            std::to_chars(digits.data(), digits.data() + digits.size(), nearest, std::chars_format::fixed, 0).ptr);
}

/// Returns the first type that holds all of these numbers: int64, uint64, decimal, double or text.
inline type_ptr json_number_type(const arrow::DictionaryArray& numbers) {
    const auto& texts = static_cast<const arrow::StringArray&>(*numbers.dictionary());
    bool fits_signed = true;
    bool fits_unsigned = true;
    bool fits_double = true;
    bool are_integers = true;
    for (std::int64_t i = 0; i < numbers.length(); ++i) {
        if (numbers.IsNull(i)) continue;
        const std::string_view text = texts.GetView(numbers.GetValueIndex(i));
        const std::string_view digits = text.substr(text.starts_with('-') ? 1 : 0);
        const std::size_t point = digits.find_first_not_of("0123456789");
        if (point != std::string_view::npos || text.size() > 38) are_integers = false;
        if (point != std::string_view::npos) {
            const bool is_plain = digits[point] == '.' && digits.size() > 16 && digits.find_first_of("eE") == std::string_view::npos;
            if (is_plain && loses_digits_as_double(digits.substr(0, point), digits.substr(point + 1))) return mixed_type();
            continue;
        }
        const auto fits = [text](auto value) {
            return std::from_chars(std::to_address(text.begin()), std::to_address(text.end()), value).ec == std::errc();
        };
        fits_signed = fits_signed && fits(std::int64_t{});
        fits_unsigned = fits_unsigned && fits(std::uint64_t{});
        fits_double = fits_double && !is_rounded_as_double(text);
    }
    if (!are_integers) return fits_double ? arrow::float64() : mixed_type();
    if (fits_signed) return fits_double ? arrow::int64() : wide_integer_type();
    return fits_unsigned ? arrow::uint64() : arrow::decimal128(decimal_digits_max, 0);
}

/// Returns the type of values that Arrow has parsed but not converted. Arrow's own inference would turn strings into timestamps and
/// round large integers.
inline type_ptr json_type(const arrow::Field& field, const arrow::Array& parsed, bool is_row = false) {
    switch (parsed.type_id()) {
        case arrow::Type::DICTIONARY:
            if (arrow::json::Kind::FromTag(field.metadata()) == arrow::json::Kind::kString) return arrow::utf8();
            return json_number_type(static_cast<const arrow::DictionaryArray&>(parsed));
        case arrow::Type::LIST:
            return arrow::list(json_type(*parsed.type()->field(0), *static_cast<const arrow::ListArray&>(parsed).values()));
        case arrow::Type::STRUCT: {
            arrow::FieldVector fields;
            for (int i = 0; i < parsed.num_fields(); ++i) {
                const arrow::Field& member = *parsed.type()->field(i);
                fields.push_back(arrow::field(
                    member.name(), json_type(member, *arrow::MakeArray(parsed.data()->child_data[static_cast<std::size_t>(i)]))));
            }
            return fields.size() > struct_keys_max && !is_row ? json_map_of(fields) : arrow::struct_(fields);
        }
        default: return parsed.type();
    }
}

/// Returns the columns of the records, or null if one is malformed or two disagree.
inline schema_ptr json_columns(std::span<const text_line> records) {
    if (records.empty()) return arrow::schema(arrow::FieldVector{});
    std::unique_ptr<arrow::json::BlockParser> parser;
    check(arrow::json::BlockParser::Make(arrow::json::ParseOptions::Defaults(), &parser));
    array_ptr parsed;
    if (!parser->Parse(json_text(records)).ok() || !parser->Finish(&parsed).ok()) return nullptr;
    return arrow::schema(json_type(arrow::Field("", parsed->type()), *parsed, true)->fields());
}

/// For a record that Arrow's parser refuses, because the elements of an array differ in kind.
inline type_ptr json_type(const nlohmann::ordered_json& value) {
    if (value.is_null() || value.is_boolean()) return value.is_null() ? arrow::null() : arrow::boolean();
    if (value.is_string() || value.is_number_float()) return value.is_string() ? arrow::utf8() : arrow::float64();
    if (value.is_number()) return value.is_number_unsigned() && value > INT64_MAX ? arrow::uint64() : arrow::int64();
    arrow::FieldVector members;
    for (const auto& each : value.items()) members.push_back(arrow::field(each.key(), json_type(each.value())));
    return value.is_object() ? arrow::struct_(members) : arrow::list(entry_value_type(*json_map_of(members)));
}

/// Adds columns to `columns`.
inline void merge_json_columns(const arrow::FieldVector& found, schema_ptr& columns) {
    columns = arrow::schema(merged_struct(arrow::StructType(columns->fields()), arrow::StructType(found), merged_json_type)->fields());
}

/// The same for the columns of the records. Those that are malformed are left to the reader.
inline void infer_json(std::span<const text_line> records, schema_ptr& columns) {
    if (const schema_ptr found = json_columns(records)) return merge_json_columns(found->fields(), columns);
    if (records.size() == 1) {
        const auto record = nlohmann::ordered_json::parse(records[0].text, nullptr, false);
        if (record.is_object()) merge_json_columns(json_type(record)->fields(), columns);
        return;
    }
    infer_json(records.first(records.size() / 2), columns);
    std::vector<text_line> rest(records.begin() + std::ssize(records) / 2, records.end());
    json_rewriter rewriter({mixed_type()->id()});  // so that what is known to be mixed does not divide them again
    rewriter.apply(columns->fields(), rest);
    infer_json(rest, columns);
}

/// As infer_json, in time that is proportional to the text however many keys it has. `declared` is null, or has the only columns in use.
inline void infer_json_with_maps(std::span<text_line> records, const schema_ptr& declared, schema_ptr& columns) {
    constexpr int sparse_columns_max = 5000;
    json_rewriter rewriter({mixed_type()->id()});
    for (std::size_t pieces = 0; !records.empty();) {
        rewriter.apply(columns->fields(), records);
        if (!has_sparse_keys(records)) return infer_json(records, columns);
        // Small pieces show which objects keep gaining keys.
        const int maps = count_maps(columns->fields());
        for (bool has_new_map = false; !records.empty() && !has_new_map; has_new_map = count_maps(columns->fields()) > maps) {
            const std::size_t count = std::min(1 + pieces++ / 64, records.size());
            schema_ptr found = arrow::schema(arrow::FieldVector{});
            infer_json(records.first(count), found);
            records = records.subspan(count);
            arrow::FieldVector fields = found->fields();
            if (declared != nullptr) std::erase_if(fields, [&](const auto& each) { return find_column(*declared, each->name()) < 0; });
            merge_json_columns(fields, columns);
            if (columns->num_fields() > std::max(sparse_columns_max, 16 * found->num_fields()) && declared == nullptr) {
                throw data_error("the records keep having new fields, such as " + in_quotes(columns->fields().back()->name()) +
                                 ", so their names are data and not columns; put each record in a field, as `jq -c '{record: .}'` "
                                 "does, or read with a row type");
            }
        }
    }
}

/// Returns a record with its long strings emptied, which has the same types.
inline std::string without_long_strings(std::string_view line) {
    constexpr std::size_t length_max = 256;
    std::string text;
    std::size_t copied = 0;
    for (std::size_t i = line.find('"'); i < line.size(); i = line.find('"', i + 1)) {
        const std::size_t first = std::exchange(i, json_string_end(line, i)) + 1;
        if (i - first <= length_max || is_json_key(line, i)) continue;
        text.append(line, copied, first - copied);
        copied = i;
    }
    return text.append(line, copied);
}

/// Returns the columns of the records in the first `bytes` of a split, not counting those before the first column.
inline schema_ptr infer_json_split(const source& from, const split& part, std::int64_t bytes) {
    const schema_ptr declared = declared_types(from);
    schema_ptr columns = arrow::schema(arrow::FieldVector{});
    line_reader reader(part);
    while (bytes > 0) {
        const std::vector<text_line> lines = reader.next(std::min(bytes, json_sample_bytes));
        if (lines.empty()) break;
        std::vector<text_line> records = json_records(lines);
        std::erase_if(records, [](const text_line& line) { return !is_one_object(line.text) || !arrow::util::ValidateUTF8(line.text); });
        std::deque<std::string> shortened;
        for (text_line& record : records) {
            if (std::ssize(record.text) > json_sample_bytes) record.text = shortened.emplace_back(without_long_strings(record.text));
        }
        json_rewriter rewriter({arrow::Type::STRING});
        rewriter.apply(declared->fields(), records);
        infer_json_with_maps(records, from.row_schema.empty() ? nullptr : declared, columns);
        if (columns->num_fields() > 0) bytes -= lines.back().text.end() - lines.front().text.begin() + 1;
    }
    return columns;
}

/// The details of each split are the line terminator and the saved schema of the sample.
inline file_layout inspect_json(const source& from, const input_file& file, std::int64_t split_bytes) {
    file_layout layout{.splits = split_lines(file, split_bytes)};
    if (layout.splits.empty()) return layout;
    split whole = layout.splits.front();
    whole.end = layout.splits.back().end;
    const schema_ptr sampled = infer_json_split(from, whole, json_sample_bytes);
    const std::string saved = save_schema(sampled);
    for (split& part : layout.splits) part.details += saved;
    // A declared column may first appear after the sample.
    arrow::FieldVector fields = sampled->fields();
    const schema_ptr declared = declared_types(from);
    for (const auto& field : declared->fields()) {
        const bool is_path = arrow::internal::AsciiEqualsCaseInsensitive(field->name(), from.path_column);
        if (find_column(*sampled, field->name()) < 0 && !is_path) fields.push_back(field);
    }
    layout.schema = arrow::schema(std::move(fields));
    return layout;
}

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE std::vector<split> json_chunks(const input_file& file) {
    constexpr std::int64_t chunk_bytes = 8 << 20;  // fixed, so that the types cannot depend on the number of workers
    if (file.size <= io::json_sample_bytes / 2 && !is_compressed(file)) return {};  // UTF-16 may grow by half
    try {
        return io::split_lines(file, chunk_bytes);
    } catch (const std::exception& error) {
        io::blame_contents(file, error);  // inspection reports bad contents
        return {};
    }
}

COVEY_INLINE std::string infer_json_chunk(const source& from, const split& chunk) {
    initialize_arrow();
    try {
        return save_schema(io::infer_json_split(from, chunk, std::numeric_limits<std::int64_t>::max()));
    } catch (const std::exception& error) {
        io::blame_contents(chunk.file, error);  // the reader reports bad contents, with their position
        return {};
    }
}

COVEY_INLINE std::string merge_json_chunks(const std::vector<std::string>& schemas) {
    schema_ptr columns;
    for (const std::string& saved : schemas) {
        if (columns == nullptr) {
            columns = load_schema(saved);
        } else if (!saved.empty()) {
            io::merge_json_columns(load_schema(saved)->fields(), columns);
        }
    }
    return save_schema(columns);
}

COVEY_INLINE void set_json_columns(split& part, const std::string& schema) { part.details.replace(1, std::string::npos, schema); }

}  // namespace covey::data::detail
