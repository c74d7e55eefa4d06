// Inferring the columns of JSON Lines.
#pragma once

#include <covey/data/detail/types.hpp>
#include <covey/data/impl/io/doubts.ipp>
#include <covey/data/impl/io/json_votes.ipp>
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
    std::size_t bytes = 0;
    for (const text_line& record : records) bytes += record.text.size() + 1;
    text.reserve(bytes);
    for (const text_line& record : records) text.append(record.text) += '\n';
    return arrow::Buffer::FromString(std::move(text));
}

/// Returns the first type that holds all of these numbers: int64, uint64, decimal or double.
inline type_ptr json_number_type(const arrow::DictionaryArray& numbers) {
    const auto& texts = static_cast<const arrow::StringArray&>(*numbers.dictionary());
    bool fits_signed = true;
    bool fits_unsigned = true;
    for (std::int64_t i = 0; i < numbers.length(); ++i) {
        if (numbers.IsNull(i)) continue;
        const std::string_view text = texts.GetView(numbers.GetValueIndex(i));
        if (text.size() > 38 || text.find_first_not_of("-0123456789") != std::string_view::npos) return arrow::float64();
        const auto fits = [text](auto value) {
            return std::from_chars(std::to_address(text.begin()), std::to_address(text.end()), value).ec == std::errc();
        };
        fits_signed = fits_signed && fits(std::int64_t{});
        fits_unsigned = fits_unsigned && fits(std::uint64_t{});
    }
    return fits_signed ? arrow::int64() : fits_unsigned ? arrow::uint64() : arrow::decimal128(38, 0);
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
            return fields.size() > struct_keys_max && !is_row ? json_map_of_most(fields) : arrow::struct_(fields);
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

/// Adds columns to `columns`. Returns false if a type disagrees with an earlier one, which stays.
inline bool merge_json_columns(const arrow::Schema& found, schema_ptr& columns) {
    arrow::FieldVector fields = columns->fields();
    bool agrees = true;
    for (const auto& field : found.fields()) {
        const int index = columns->GetFieldIndex(field->name());
        if (index < 0) {
            fields.push_back(field);
        } else if (const type_ptr merged = merged_json_type(columns->field(index)->type(), field->type())) {
            fields[static_cast<std::size_t>(index)] = field->WithType(merged);
        } else {
            agrees = false;
        }
    }
    columns = arrow::schema(std::move(fields));
    return agrees;
}

/// The same for the columns of the records. Those that are malformed are left to the reader.
inline bool infer_json(std::span<const text_line> records, schema_ptr& columns) {
    if (const schema_ptr found = json_columns(records)) return merge_json_columns(*found, columns);
    if (records.size() <= 1) return true;
    const bool first_agrees = infer_json(records.first(records.size() / 2), columns);
    return infer_json(records.subspan(records.size() / 2), columns) && first_agrees;
}

/// As infer_json, in time that is proportional to the text however many keys it has. `declared` is null, or has the only columns in use.
inline bool infer_json_with_maps(std::span<text_line> records, const schema_ptr& declared, schema_ptr& columns) {
    constexpr int sparse_columns_max = 5000;
    json_map_rewriter rewriter;
    bool agrees = true;
    for (std::size_t pieces = 0; !records.empty();) {
        rewriter.apply(columns->fields(), records);
        if (!has_sparse_keys(records)) return infer_json(records, columns) && agrees;
        // Small pieces show which objects keep gaining keys.
        const int maps = count_maps(columns->fields());
        for (bool has_new_map = false; !records.empty() && !has_new_map; has_new_map = count_maps(columns->fields()) > maps) {
            const std::size_t count = std::min(1 + pieces++ / 64, records.size());
            schema_ptr found = arrow::schema(arrow::FieldVector{});
            agrees = infer_json(records.first(count), found) && agrees;
            records = records.subspan(count);
            arrow::FieldVector fields = found->fields();
            if (declared != nullptr) std::erase_if(fields, [&](const auto& each) { return find_column(*declared, each->name()) < 0; });
            agrees = merge_json_columns(arrow::Schema(fields), columns) && agrees;
            if (columns->num_fields() > std::max(sparse_columns_max, 16 * found->num_fields()) && declared == nullptr) {
                throw data_error("the records keep having new fields, such as " + in_quotes(columns->fields().back()->name()) +
                                 ", so their names are data and not columns; put each record in a field, as `jq -c '{record: .}'` "
                                 "does, or read with a row type");
            }
        }
    }
    return agrees;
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

/// Turns the values of the columns and maps that the user has declared as text into JSON strings, whatever they are.
class json_quoter {
public:
    explicit json_quoter(const source& from) {
        arrow::FieldVector fields = declared_types(from)->fields();
        std::erase_if(fields, [](const auto& field) {
            const arrow::DataType& type = *field->type();
            return !arrow::is_string(type.id() == arrow::Type::MAP ? entry_value_type(type)->id() : type.id());
        });
        m_columns = arrow::schema(std::move(fields));
    }

    /// The changed records are valid until the next call.
    void apply(std::vector<text_line>& records) {
        m_changed.clear();
        if (m_columns->num_fields() == 0) return;
        for (text_line& record : records) {
            std::string text = quoted(record.text, false);
            if (!text.empty()) record.text = m_changed.emplace_back(std::move(text));
        }
    }

private:
    /// Returns the index of a declared column, or -1. The name is as the line has it, perhaps with escapes.
    int column_named(std::string_view name) const {
        if (name.find('\\') == std::string_view::npos) return find_column(*m_columns, name);
        const nlohmann::json plain = nlohmann::json::parse('"' + std::string(name) + '"', nullptr, false);
        return plain.is_string() ? find_column(*m_columns, plain.get_ref<const std::string&>()) : -1;
    }

    /// Returns what replaces the value of a member, or an empty string.
    std::string replacement(std::string_view name, std::string_view value, bool is_entry) const {
        if (value.starts_with('"') || value == "null") return {};
        const int index = is_entry ? 0 : column_named(name);
        if (index < 0) return {};
        if (!is_entry && m_columns->field(index)->type()->id() == arrow::Type::MAP)
            return value.starts_with('{') ? quoted(value, true) : "";
        return is_value(value) ? nlohmann::json(value).dump() : "";
    }

    static bool is_value(std::string_view text) {
        return text == "NaN" || text == "Infinity" || text == "-Infinity" || nlohmann::json::accept(text);
    }

    /// Takes a record or the object of a map. Returns an empty string if nothing changes.
    std::string quoted(std::string_view line, bool is_map) const {
        std::string text;
        std::size_t copied = 0;
        std::size_t value = 0;  // where the value of the current member begins, once its colon is seen
        std::string_view name;
        int depth = 0;
        for (std::size_t i = 0; i < line.size(); ++i) {
            const char c = line[i];
            if (c == '"') {
                const std::size_t first = ++i;
                for (; i < line.size() && line[i] != '"'; ++i) i += line[i] == '\\' ? 1U : 0U;
                if (value == 0) name = line.substr(first, i - first);
            } else if (depth == 1 && c == ':' && value == 0) {
                value = std::min(line.find_first_not_of(" \t\r", i + 1), line.size());
            } else if (depth == 1 && (c == ',' || c == '}') && value != 0) {
                const std::string_view given = line.substr(value, line.find_last_not_of(" \t\r", i - 1) + 1 - value);
                if (const std::string changed = replacement(name, given, is_map); !changed.empty()) {
                    text.append(line, copied, value - copied) += changed;
                    copied = value + given.size();
                }
                value = 0;
            }
            depth += c == '{' || c == '[' ? 1 : c == '}' || c == ']' ? -1 : 0;
        }
        if (copied != 0) text.append(line, copied);
        return text;
    }

    schema_ptr m_columns;
    std::deque<std::string> m_changed;
};

/// Calls `take` with the well-formed records in the first `bytes` of a split, not counting those for which it returns false.
template <class Take>
void visit_json_records(const source& from, const split& part, std::int64_t bytes, Take take) {
    line_reader reader(part);
    json_quoter quoter(from);
    arrow::FieldVector maps = declared_types(from)->fields();
    std::erase_if(maps, [](const auto& field) { return field->type()->id() != arrow::Type::MAP; });
    while (bytes > 0) {
        const std::vector<text_line> lines = reader.next(std::min(bytes, json_sample_bytes));
        if (lines.empty()) break;
        std::vector<text_line> records = json_records(lines);
        std::erase_if(records, [](const text_line& line) { return !is_one_object(line.text) || !arrow::util::ValidateUTF8(line.text); });
        std::deque<std::string> shortened;
        for (text_line& record : records) {
            if (std::ssize(record.text) > json_sample_bytes) record.text = shortened.emplace_back(without_long_strings(record.text));
        }
        quoter.apply(records);
        json_map_rewriter rewriter;
        rewriter.apply(maps, records);
        if (take(records)) bytes -= lines.back().text.end() - lines.front().text.begin() + 1;
    }
}

/// Gives the columns whose types disagree with those of `others` the type that they have there.
inline schema_ptr with_types_of(const arrow::Schema& columns, const arrow::Schema& others) {
    arrow::FieldVector fields = columns.fields();
    for (auto& field : fields) {
        const auto other = others.GetFieldByName(field->name());
        if (other != nullptr && merged_json_type(field->type(), other->type()) == nullptr) field = other;
    }
    return arrow::schema(std::move(fields));
}

/// Returns the columns of the records in the first `bytes` of a split, not counting those before the first column. Where the records
/// disagree, it reads them again to find the majority.
inline schema_ptr infer_json_split(const source& from, const split& part, std::int64_t bytes) {
    const schema_ptr declared = from.row_schema.empty() ? nullptr : declared_types(from);
    schema_ptr columns = arrow::schema(arrow::FieldVector{});
    bool agrees = true;
    visit_json_records(from, part, bytes, [&](std::vector<text_line>& records) {
        agrees = infer_json_with_maps(records, declared, columns) && agrees;
        return columns->num_fields() > 0;
    });
    if (agrees) return columns;
    json_votes votes;
    visit_json_records(from, part, bytes, [&votes](const std::vector<text_line>& records) {
        for (const text_line& each : records) votes.add(each.text);
        return !records.empty();
    });
    schema_ptr of_most = arrow::schema(arrow::FieldVector{});
    visit_json_records(from, part, bytes, [&](std::vector<text_line>& records) {
        const bool has_records = !records.empty();
        std::erase_if(records, [&votes](const text_line& each) { return votes.is_outvoted(each.text); });
        infer_json_with_maps(records, declared, of_most);
        return has_records;
    });
    return with_types_of(*columns, *of_most);
}

/// Looks for numbers with too many digits at the start of a file, in the columns whose type is inferred.
inline std::vector<column_doubt> json_doubts(const source& from, const split& whole) {
    constexpr std::int64_t bytes = 64 << 10;
    const schema_ptr declared = declared_types(from);
    std::vector<column_doubt> all;
    std::set<std::string> settled;
    const auto look = [&](std::string_view field, std::string_view number) {
        const std::size_t point = number.find('.');
        if (!loses_digits_as_double(number.substr(0, point), number.substr(point + 1))) return;
        const std::string column(field);
        if (settled.insert(column).second && find_column(*declared, column) < 0) all.push_back(doubt_of_digits(whole.file, column, number));
    };
    visit_json_records(from, whole, bytes, [&look](const std::vector<text_line>& records) {
        for (const text_line& each : records) visit_json_fractions(each.text, look);
        return true;
    });
    return all;
}

/// The details of each split are the line terminator and the saved schema of the sample.
inline file_layout inspect_json(const source& from, const input_file& file, std::int64_t split_bytes) {
    file_layout layout{.splits = split_lines(file, split_bytes)};
    if (layout.splits.empty()) return layout;
    split whole = layout.splits.front();
    whole.end = layout.splits.back().end;
    const schema_ptr sampled = infer_json_split(from, whole, json_sample_bytes);
    if (from.row_schema.empty()) layout.doubts = json_doubts(from, whole);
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

COVEY_INLINE std::string merge_json_chunks(const source& from, const std::vector<split>& chunks, const std::vector<std::string>& schemas) {
    schema_ptr columns;
    bool agrees = true;
    for (const std::string& saved : schemas) {
        if (columns == nullptr) {
            columns = load_schema(saved);
        } else if (!saved.empty()) {
            agrees = io::merge_json_columns(*load_schema(saved), columns) && agrees;
        }
    }
    if (agrees) return save_schema(columns);
    split whole = chunks.front();
    whole.end = chunks.back().end;
    const schema_ptr of_most = load_schema(infer_json_chunk(from, whole));
    return save_schema(of_most == nullptr ? columns : io::with_types_of(*columns, *of_most));
}

COVEY_INLINE std::string correct_json_sample(const std::string& sample, const std::string& whole) {
    return save_schema(io::with_types_of(*load_schema(sample), *load_schema(whole)));
}

COVEY_INLINE void set_json_columns(split& part, const std::string& schema) { part.details.replace(1, std::string::npos, schema); }

}  // namespace covey::data::detail
