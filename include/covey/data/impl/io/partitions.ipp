// Columns whose values come from a file's path or from a table's log.
#pragma once

#include <covey/data/impl/io/location.ipp>

#include <arrow/array/util.h>
#include <arrow/compute/cast.h>
#include <arrow/scalar.h>
#include <arrow/util/string.h>

#include <charconv>

namespace covey::data::detail::io {

inline constexpr std::string_view hive_null = "__HIVE_DEFAULT_PARTITION__";

/// Returns the `key=value` folders of a file's path. If a key repeats, the innermost folder counts.
inline partition_list parse_hive_path(std::string_view path) {
    partition_list values;
    for (std::size_t slash = path.find('/'); slash != std::string_view::npos; slash = path.find('/')) {
        const std::string_view folder = path.substr(0, slash);
        path.remove_prefix(slash + 1);
        const std::size_t equals = folder.find('=');
        if (equals == 0 || equals == std::string_view::npos) continue;
        std::string key = arrow::util::UriUnescape(folder.substr(0, equals));
        std::optional<std::string> value = arrow::util::UriUnescape(folder.substr(equals + 1));
        if (*value == hive_null) value.reset();
        std::erase_if(values, [&key](const auto& earlier) { return earlier.first == key; });
        values.emplace_back(std::move(key), std::move(value));
    }
    return values;
}

/// The inverse of `parse_hive_path`. The result is empty or ends with a slash.
inline std::string hive_folders(const partition_list& values) {
    std::string path;
    for (const auto& [key, value] : values) {
        std::string name = arrow::util::UriEscape(key);
        if (is_hidden(name)) name.replace(0, 1, name[0] == '_' ? "%5F" : "%2E");
        std::string text = value ? arrow::util::UriEscape(*value) : std::string(hive_null);
        // DuckDB would read this word as null.
        if (arrow::internal::AsciiEqualsCaseInsensitive(text, "null")) text.replace(0, 1, text[0] == 'N' ? "%4E" : "%6E");
        path.append(name).append("=").append(text).append("/");
    }
    return path;
}

inline bool is_canonical_integer(const std::string& text) {
    std::int64_t value = 0;
    return std::from_chars(text.data(), text.data() + text.size(), value).ec == std::errc() && std::to_string(value) == text;
}

/// Returns the partition columns with their types. A key that the listing and the source leave open is int64 or text.
inline schema_ptr partition_schema(const source& from, const listing& files) {
    if (!files.partition_schema.empty()) return load_schema(files.partition_schema);
    arrow::FieldVector fields;
    for (const input_file& file : files.files) {
        for (const auto& entry : file.partition_values) {
            auto field = std::ranges::find_if(fields, [&entry](const auto& each) { return each->name() == entry.first; });
            if (field == fields.end()) field = fields.insert(field, arrow::field(entry.first, arrow::int64()));
            if (entry.second && (*field)->type()->id() == arrow::Type::INT64 && !is_canonical_integer(*entry.second)) {
                *field = (*field)->WithType(arrow::utf8());
            }
        }
    }
    for (const schema_ptr& fixed : {load_schema(files.schema), declared_types(from)}) {
        for (auto& field : fields) {
            const int index = fixed == nullptr ? -1 : find_column(*fixed, field->name());
            if (index >= 0) field = field->WithType(fixed->field(index)->type());
        }
    }
    return arrow::schema(std::move(fields));
}

/// Converts a partition value. A timestamp without an offset is taken as UTC.
inline std::shared_ptr<arrow::Scalar> partition_scalar(const input_file& file, const partition_list::value_type& entry,
                                                       const type_ptr& type) {
    if (!entry.second) return arrow::MakeNullScalar(type);
    if (const arrow::StringScalar text(*entry.second); text.ValidateFull().ok()) {
        arrow::DataTypeVector spellings{type};
        if (type->id() == arrow::Type::TIMESTAMP)
            spellings.push_back(arrow::timestamp(static_cast<const arrow::TimestampType&>(*type).unit()));
        for (const type_ptr& each : spellings) {
            try {
                return value_of(cast_column(cast_column(repeat(text, 1), each, entry.first), type, entry.first)->GetScalar(0));
            } catch (const data_error&) {
                continue;
            }
        }
    }
    fail(file.path, "the partition value " + in_quotes(*entry.second) + " of column " + in_quotes(entry.first) + " cannot be read as " +
                        type->ToString() + "; declare another type, or rename the folder");
}

}  // namespace covey::data::detail::io
