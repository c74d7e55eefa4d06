// JSON objects whose keys are data, such as word counts. As a struct, each key would cost a value in every row, so they become maps.
// Arrow's parser has no maps. It gets them as arrays of {"key", "value"}, which have the same layout.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/types.hpp>
#include <covey/data/impl/io/lines.ipp>

#include <nlohmann/json.hpp>

#include <deque>
#include <map>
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
    int count = 0;
    for (const auto& each : fields) count += (entry_value_type(*each->type()) != nullptr ? 1 : 0) + count_maps(each->type()->fields());
    return count;
}

inline type_ptr merged_json_type(const type_ptr& left, const type_ptr& right);

/// Returns the map that holds members of these types. If they disagree, it returns null or, with `always`, leaves that to the reader.
inline type_ptr json_map_of(const arrow::FieldVector& members, bool always) {
    type_ptr common = arrow::null();
    for (const auto& each : members) {
        const type_ptr merged = merged_json_type(common, each->type());
        if (merged == nullptr && !always) return nullptr;
        if (merged != nullptr) common = merged;
    }
    return arrow::map(arrow::utf8(), common);
}

/// Returns the map for members that may disagree. Those of the most common kind decide, and the others are left to the reader.
inline type_ptr json_map_of_most(arrow::FieldVector members) {
    const auto kind_of = [](const auto& each) { return is_number(*each->type()) ? arrow::Type::DOUBLE : each->type()->id(); };
    std::map<arrow::Type::type, std::size_t> counts;
    arrow::Type::type most = arrow::Type::NA;
    for (const auto& each : members) {
        if (kind_of(each) != arrow::Type::NA && ++counts[kind_of(each)] > counts[most]) most = kind_of(each);
    }
    const auto first = std::ranges::find(members, most, kind_of);
    if (first != members.end()) members.insert(members.begin(), std::shared_ptr(*first));
    return json_map_of(members, true);
}

inline type_ptr merged_json_structs(const arrow::StructType& left, const arrow::StructType& right) {
    arrow::FieldVector fields = left.fields();
    for (const auto& field : right.fields()) {
        const int index = left.GetFieldIndex(field->name());
        const type_ptr type = index < 0 ? field->type() : merged_json_type(left.field(index)->type(), field->type());
        if (type == nullptr) return nullptr;
        (index < 0 ? fields.emplace_back() : fields[static_cast<std::size_t>(index)]) = arrow::field(field->name(), type);
    }
    const std::size_t fewer = std::min(left.fields().size(), right.fields().size());
    const bool keeps_growing = fields.size() > std::max({left.fields().size(), right.fields().size(), sparse_keys_max, 8 * fewer});
    if (fields.size() > (keeps_growing ? mixed_keys_max : struct_keys_max)) return json_map_of_most(std::move(fields));
    const type_ptr map = keeps_growing ? json_map_of(fields, false) : nullptr;
    return map != nullptr ? map : arrow::struct_(fields);
}

/// As merged_type, but objects may become a map.
inline type_ptr merged_json_type(const type_ptr& left, const type_ptr& right) {
    if (left->Equals(*right)) return left;
    if (left->id() == arrow::Type::STRUCT && right->id() == arrow::Type::STRUCT)
        return merged_json_structs(static_cast<const arrow::StructType&>(*left), static_cast<const arrow::StructType&>(*right));
    if (left->id() == arrow::Type::LIST && right->id() == arrow::Type::LIST) {
        const type_ptr element = merged_json_type(left->field(0)->type(), right->field(0)->type());
        return element == nullptr ? nullptr : arrow::list(element);
    }
    if (left->id() != arrow::Type::MAP && right->id() != arrow::Type::MAP) return merged_type(left, right);
    arrow::FieldVector members;
    for (const type_ptr& side : {left, right}) {
        const bool is_empty = side->id() == arrow::Type::NA || side->Equals(*arrow::list(arrow::null()));
        if (const type_ptr values = entry_value_type(*side)) {
            members.insert(left->id() == arrow::Type::STRUCT ? members.begin() : members.end(), arrow::field("", values));
        } else if (side->id() == arrow::Type::STRUCT) {
            members.insert(members.end(), side->fields().begin(), side->fields().end());
        } else if (!is_empty) {
            return nullptr;
        }
    }
    return json_map_of(members, true);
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

/// Rewrites the objects that are maps as arrays of entries. A malformed line stays malformed.
class json_map_rewriter {
public:
    /// The changed records are valid for as long as it exists.
    void apply(const arrow::FieldVector& columns, std::span<text_line> records) {
        if (count_maps(columns) == 0) return;
        const arrow::StructType row(columns);
        for (text_line& record : records) record.text = m_changed.emplace_back(rewritten(record.text, row));
    }

private:
    struct container {
        const arrow::DataType* type = nullptr;    // null if it is not known
        const arrow::DataType* member = nullptr;  // of the value that comes next
        bool is_map = false;
        bool has_entry = false;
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
        if (bracket == '[') return {type, arrow::is_list_like(type->id()) ? type->field(0)->type().get() : nullptr};
        const type_ptr values = entry_value_type(*type);
        return {type, values.get(), values != nullptr};
    }

    static std::string rewritten(std::string_view line, const arrow::DataType& row) {
        std::string text;
        std::vector<container> open{{nullptr, &row}};
        for (std::size_t i = 0; i < line.size(); ++i) {
            const char c = line[i];
            container& inner = open.back();
            if (c == '"') {
                const std::size_t first = std::exchange(i, json_string_end(line, i));
                const std::string_view quoted = line.substr(first, i + 1 - first);
                const bool is_key = is_json_key(line, i);
                if (is_key && !inner.is_map) inner.member = member_named(inner.type, quoted);
                inner.has_entry = inner.has_entry || is_key;
                text.append(is_key && inner.is_map ? R"({"key":)" : "").append(quoted).append(is_key && inner.is_map ? R"(,"value")" : "");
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
