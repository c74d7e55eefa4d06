// JSON objects whose keys are data, such as word counts. As a struct, each key would cost a value in every row, so they become maps.
// Arrow's parser has no maps. It gets them as arrays of {"key", "value"}, which have the same layout.
// Values of different kinds become text, which it gets in quotes.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/types.hpp>
#include <covey/data/impl/io/lines.ipp>

#include <nlohmann/json.hpp>

#include <deque>
#include <span>
#include <unordered_set>

namespace covey::data::detail::io {

/// Objects with more distinct keys are a map if each has few of them, and their values have one type.
inline constexpr std::size_t sparse_keys_max = 1000;
/// The same, whatever types their values have.
inline constexpr std::size_t mixed_keys_max = 5000;
/// With more, they are a map in any case.
inline constexpr std::size_t struct_keys_max = 10'000;

/// Returns the position of the quote that ends a string, or the size of the line.
inline std::size_t json_string_end(std::string_view line, std::size_t quote) noexcept {
    std::size_t i = quote + 1;
    for (; i < line.size() && line[i] != '"'; ++i) i += line[i] == '\\' ? 1U : 0U;
    return std::min(i, line.size());
}

inline bool is_json_key(std::string_view line, std::size_t string_end) noexcept {
    const std::size_t next = line.find_first_not_of(" \t\r", string_end + 1);
    return next != std::string_view::npos && line[next] == ':';
}

/// Returns the type of the values of a map or of a list of its entries, and null for any other type.
inline type_ptr entry_value_type(const arrow::DataType& type) {
    if (type.id() != arrow::Type::MAP && type.id() != arrow::Type::LIST) return nullptr;
    const arrow::FieldVector& entry = type.field(0)->type()->fields();
    const bool has_entries =
        entry.size() == 2 && entry[0]->name() == "key" && arrow::is_string(entry[0]->type()->id()) && entry[1]->name() == "value";
    return has_entries ? entry[1]->type() : nullptr;
}

inline int count_maps(const arrow::FieldVector& fields) {
    return sum_of(
        fields, [](const auto& each) { return (entry_value_type(*each->type()) != nullptr ? 1 : 0) + count_maps(each->type()->fields()); });
}

/// Two types that only inference uses. One stands for text that holds values of several kinds, and one for an int64 that a double would
/// round. @{
inline type_ptr mixed_type() { return arrow::large_utf8(); }
inline type_ptr wide_integer_type() { return arrow::decimal128(19, 0); }
/// @}

/// Returns the type with ordinary ones in place of those.
inline type_ptr settled_type(const type_ptr& type) {
    if (type->Equals(*mixed_type())) return arrow::utf8();
    if (type->Equals(*wide_integer_type())) return arrow::int64();
    if (type->id() == arrow::Type::MAP) return arrow::map(arrow::utf8(), settled_type(entry_value_type(*type)));
    arrow::FieldVector fields = type->fields();
    for (auto& field : fields) field = field->WithType(settled_type(field->type()));
    return with_fields(type, fields);
}

inline type_ptr merged_json_type(const type_ptr& left, const type_ptr& right);

inline type_ptr json_map_of(const arrow::FieldVector& members) {
    type_ptr common = arrow::null();
    for (const auto& each : members) common = merged_json_type(common, each->type());
    return arrow::map(arrow::utf8(), common);
}

inline type_ptr merged_json_structs(const arrow::DataType& left, const arrow::DataType& right) {
    const arrow::FieldVector fields = merged_struct(left, right, merged_json_type)->fields();
    const std::size_t fewer = std::min(left.fields().size(), right.fields().size());
    const bool keeps_growing = fields.size() > std::max({left.fields().size(), right.fields().size(), sparse_keys_max, 8 * fewer});
    if (fields.size() > (keeps_growing ? mixed_keys_max : struct_keys_max)) return json_map_of(fields);
    const type_ptr map = keeps_growing ? json_map_of(fields) : nullptr;
    return map != nullptr && !entry_value_type(*map)->Equals(*mixed_type()) ? map : arrow::struct_(fields);
}

/// Returns the type that holds the values of both. Objects may become a map.
inline type_ptr merged_json_type(const type_ptr& left, const type_ptr& right) {
    if (left->Equals(*right) || right->id() == arrow::Type::NA) return left;
    if (left->id() == arrow::Type::NA) return right;
    if (is_number(*left) && is_number(*right)) {
        const auto either = [&](const type_ptr& type) { return left->Equals(*type) || right->Equals(*type); };
        if (either(arrow::float64())) return either(arrow::int64()) ? arrow::float64() : mixed_type();
        return either(arrow::int64()) && either(wide_integer_type()) ? wide_integer_type() : arrow::decimal128(decimal_digits_max, 0);
    }
    if (left->id() == arrow::Type::STRUCT && right->id() == arrow::Type::STRUCT) return merged_json_structs(*left, *right);
    if (left->id() == arrow::Type::LIST && right->id() == arrow::Type::LIST)
        return arrow::list(merged_json_type(left->field(0)->type(), right->field(0)->type()));
    if (left->id() != arrow::Type::MAP && right->id() != arrow::Type::MAP) return mixed_type();
    arrow::FieldVector members;
    for (const type_ptr& side : {left, right}) {
        const bool is_empty = side->Equals(*arrow::list(arrow::null()));
        if (const type_ptr values = entry_value_type(*side)) {
            members.insert(left->id() == arrow::Type::STRUCT ? members.begin() : members.end(), arrow::field("", values));
        } else if (side->id() == arrow::Type::STRUCT) {
            members.insert(members.end(), side->fields().begin(), side->fields().end());
        } else if (!is_empty) {
            return mixed_type();
        }
    }
    return json_map_of(members);
}

/// Returns true if the records have many more distinct keys than each of them has, at any depth.
inline bool has_sparse_keys(std::span<const text_line> records) {
    std::unordered_set<std::string_view> distinct;
    std::size_t count = 0;
    for (const text_line& record : records) {
        const std::string_view line = record.text;
        for (std::size_t i = line.find('"'); i < line.size(); i = line.find('"', i + 1)) {
            const std::size_t first = std::exchange(i, json_string_end(line, i));
            if (!is_json_key(line, i)) continue;
            ++count;
            distinct.insert(line.substr(first, i - first));
            if (distinct.size() > struct_keys_max) return records.size() > 1;
        }
    }
    return distinct.size() > sparse_keys_max && distinct.size() * records.size() > 4 * count;
}

/// Rewrites records so that Arrow's parser can read them as some columns. A malformed line stays malformed.
class json_rewriter {
public:
    /// Objects that are maps always become arrays of entries.
    struct changes {
        arrow::Type::type text = arrow::Type::NA;  ///< where the columns have this type, any value becomes a string
        bool respells = false;                     ///< a field of the record gets the letter case of its column
    };

    explicit json_rewriter(changes wanted) noexcept : m_wanted(wanted) {}

    /// The changed records are valid for as long as it exists.
    void apply(const arrow::FieldVector& columns, std::span<text_line> records) {
        const auto is_changed = [this](const arrow::DataType& type) { return is_text(&type) || entry_value_type(type) != nullptr; };
        if (!any_nested(columns, is_changed) && !m_wanted.respells) return;
        const arrow::StructType row(columns);
        const arrow::Schema names(columns);
        for (text_line& record : records) record.text = m_changed.emplace_back(rewritten(record.text, row, names));
    }

private:
    struct container {
        const arrow::DataType* type = nullptr;    // null if it is not known
        const arrow::DataType* member = nullptr;  // of the value that comes next
        bool is_map = false;
        bool has_entry = false;
        bool is_array = false;
    };

    static const arrow::DataType* member_named(const arrow::DataType* type, std::string_view quoted) {
        if (type == nullptr || type->id() != arrow::Type::STRUCT) return nullptr;
        std::string name(quoted.substr(1, quoted.size() - 2));
        if (name.find('\\') != std::string::npos) {
            const nlohmann::json plain = nlohmann::json::parse(quoted, nullptr, false);
            if (plain.is_string()) name = plain.get<std::string>();
        }
        const int index = static_cast<const arrow::StructType&>(*type).GetFieldIndex(name);
        return index < 0 ? nullptr : type->field(index)->type().get();
    }

    static container opened_by(char bracket, const arrow::DataType* type) {
        if (type == nullptr) return {};
        if (bracket == '[') return {type, arrow::is_list_like(type->id()) ? type->field(0)->type().get() : nullptr, false, false, true};
        const type_ptr values = entry_value_type(*type);
        return {type, values.get(), values != nullptr};
    }

    bool is_text(const arrow::DataType* type) const {
        return type != nullptr && type->id() == m_wanted.text && type->id() != arrow::Type::NA;
    }

    /// Returns the value that starts here, unless it is null or malformed.
    static std::string_view value_at(std::string_view line, std::size_t first) {
        std::size_t end = first;
        for (int depth = 0; end < line.size() && (depth > 0 || std::string_view(",]} \t\r").find(line[end]) == line.npos); ++end) {
            depth += line[end] == '{' || line[end] == '[' ? 1 : line[end] == '}' || line[end] == ']' ? -1 : 0;
            if (line[end] == '"') end = json_string_end(line, end);
        }
        const std::string_view value = line.substr(first, end - first);
        const bool is_word = value == "NaN" || value == "Infinity" || value == "-Infinity";
        return !value.empty() && value != "null" && (is_word || nlohmann::json::accept(value)) ? value : std::string_view();
    }

    /// Returns a key as its column spells it, unless the line has that spelling too.
    static std::string respelled(std::string_view quoted, std::string_view line, const arrow::Schema& names) {
        const int index = find_column(names, quoted.substr(1, quoted.size() - 2));
        const std::string other = index < 0 ? "" : in_quotes(names.field(index)->name());
        for (std::size_t at = other.empty() || other == quoted ? line.npos : line.find(other); at != line.npos;
             at = line.find(other, at + 1)) {
            if (is_json_key(line, at + other.size() - 1)) return std::string(quoted);
        }
        return other.empty() ? std::string(quoted) : other;
    }

    std::string rewritten(std::string_view line, const arrow::DataType& row, const arrow::Schema& names) const {
        std::string text;
        std::vector<container> open{{nullptr, &row}};
        char last = 0;  // apart from spaces
        for (std::size_t i = 0; i < line.size(); ++i) {
            const char c = line[i];
            container& inner = open.back();
            const bool starts_value = last == ':' || (inner.is_array && (last == '[' || last == ','));
            if (c != ' ' && c != '\t' && c != '\r') last = c;
            if (c == '"') {
                const std::size_t first = std::exchange(i, json_string_end(line, i));
                std::string_view quoted = line.substr(first, i + 1 - first);
                const bool is_key = is_json_key(line, i);
                const std::string name = is_key && open.size() == 2 && m_wanted.respells ? respelled(quoted, line, names) : "";
                if (!name.empty()) quoted = name;
                if (is_key && !inner.is_map) inner.member = member_named(inner.type, quoted);
                inner.has_entry = inner.has_entry || is_key;
                text.append(is_key && inner.is_map ? R"({"key":)" : "").append(quoted).append(is_key && inner.is_map ? R"(,"value")" : "");
            } else if (const std::string_view value = starts_value && is_text(inner.member) ? value_at(line, i) : ""; !value.empty()) {
                text += nlohmann::json(value).dump();
                i += value.size() - 1;
                last = '"';
            } else if (c == '{' || c == '[') {
                open.push_back(opened_by(c, inner.member));
                text += open.back().is_map ? '[' : c;
            } else if ((c == '}' || c == ']') && open.size() > 1) {
                text.append(!inner.is_map ? std::string_view(&c, 1) : c == ']' ? "?" : inner.has_entry ? "}]" : "]");
                open.pop_back();
            } else {
                text.append(c == ',' && inner.is_map ? "}" : "") += c;
            }
        }
        return text;
    }

    changes m_wanted;
    std::deque<std::string> m_changed;
};

/// Turns parsed entries into the maps that `wanted` has, at any depth. Returns null if an entry has no key.
inline std::shared_ptr<arrow::ArrayData> with_maps(const std::shared_ptr<arrow::ArrayData>& parsed, const arrow::DataType& wanted) {
    if (wanted.num_fields() == 0 || wanted.num_fields() != parsed->type->num_fields()) return parsed;
    std::shared_ptr<arrow::ArrayData> copy = parsed->Copy();
    arrow::FieldVector fields = parsed->type->fields();
    for (std::size_t i = 0; i < fields.size(); ++i) {
        copy->child_data[i] = with_maps(copy->child_data[i], *wanted.fields()[i]->type());
        if (copy->child_data[i] == nullptr) return nullptr;
        fields[i] = fields[i]->WithType(copy->child_data[i]->type);
    }
    copy->type = wanted.id() == arrow::Type::STRUCT ? arrow::struct_(fields) : arrow::list(fields[0]);
    if (wanted.id() != arrow::Type::MAP) return copy;
    arrow::ArrayData& entries = *copy->child_data[0];
    if (entries.GetNullCount() != 0 || entries.child_data[0]->GetNullCount() != 0) return nullptr;
    copy->type = arrow::map(entries.child_data[0]->type, entries.child_data[1]->type);
    entries.type = copy->type->field(0)->type();
    return copy;
}

}  // namespace covey::data::detail::io
