// Finds what a file has that its columns will not show.
#pragma once

#include <covey/data/detail/long_numbers.hpp>
#include <covey/data/impl/io/delta_types.ipp>
#include <covey/data/impl/io/json_maps.ipp>

#include <arrow/util/key_value_metadata.h>

namespace covey::data::detail::io {

/// pandas keeps the meaning of some columns in a Parquet or Arrow file's metadata, and an index of consecutive numbers only there.
inline std::vector<column_doubt> pandas_doubts(const input_file& file, const arrow::Schema& columns) {
    const int entry = columns.HasMetadata() ? columns.metadata()->FindKey("pandas") : -1;
    if (entry < 0) return {};
    const nlohmann::json frame = nlohmann::json::parse(columns.metadata()->value(entry), nullptr, false);
    std::vector<column_doubt> all;
    for (const nlohmann::json& index : json_member(frame, "index_columns")) {
        const nlohmann::json& name = json_member(index, "name");
        if (json_member(index, "kind") != "range" || !name.is_string() || columns.GetFieldIndex(name.get<std::string>()) >= 0) continue;
        all.push_back({name.get<std::string>(),
                       {file.path, "",
                        "the index " + in_quotes(name.get<std::string>()) +
                            " is not read, because pandas has stored it as a range and not as a column; call reset_index() before "
                            "writing the file"}});
    }
    for (const nlohmann::json& column : json_member(frame, "columns")) {
        const nlohmann::json& name = json_member(column, "field_name");
        const nlohmann::json& type = json_member(column, "numpy_type");
        if (!name.is_string() || !type.is_string() || !type.get<std::string>().starts_with("period[")) continue;
        all.push_back({name.get<std::string>(),
                       {file.path, "",
                        "column " + in_quotes(name.get<std::string>()) +
                            " has periods of pandas, which are read as their numbers since 1970; call to_timestamp() before writing "
                            "the file"}});
    }
    return all;
}

/// Calls `visit` with each number of a JSON record that has a point and no exponent, and with the field of the record that has it.
template <class Visit>
void visit_json_fractions(std::string_view line, Visit visit) {
    std::string_view field;
    int depth = 0;
    for (std::size_t i = 0; i < line.size(); ++i) {
        const char c = line[i];
        if (c == '"') {
            const std::size_t first = std::exchange(i, json_string_end(line, i)) + 1;
            if (depth == 1 && is_json_key(line, i)) field = line.substr(first, i - first);
        } else if (c >= '0' && c <= '9') {
            const std::string_view number = line.substr(i, line.find_first_not_of("0123456789.eE+-", i) - i);
            if (number.find('.') != std::string_view::npos && number.find_first_of("eE") == std::string_view::npos) visit(field, number);
            i += number.size() - 1;
        } else if (c == '{' || c == '[') {
            ++depth;
        } else if (c == '}' || c == ']') {
            --depth;
        }
    }
}

}  // namespace covey::data::detail::io
