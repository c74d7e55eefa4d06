// The column types that the user declares.
#pragma once

#include <covey/data/detail/format.hpp>
#include <covey/data/detail/types.hpp>

#include <arrow/compute/exec.h>
#include <arrow/scalar.h>
#include <arrow/util/string.h>

#include <charconv>
#include <map>

namespace covey::data::detail::io {

/// Parses "decimal(precision,scale)". Returns null for any other text.
inline type_ptr parse_decimal_type(std::string_view text) {
    const std::size_t open = text.find('(');
    const std::size_t comma = text.find(',');
    if (!text.starts_with("decimal") || !text.ends_with(')') || comma == std::string_view::npos || open > comma) return nullptr;
    const auto number = [text](std::size_t begin, std::size_t end) {
        int value = -1;
        return std::from_chars(text.data() + begin, text.data() + end, value).ptr == text.data() + end ? value : -1;
    };
    const int precision = number(open + 1, comma);
    const int scale = number(comma + 1, text.size() - 1);
    return precision < 1 || precision > 38 || scale < 0 || scale > precision ? nullptr : arrow::decimal128(precision, scale);
}

/// Returns null unless the type is a timestamp and the zone is known.
inline type_ptr with_zone(const type_ptr& plain, const std::string& zone) {
    if (plain == nullptr || plain->id() != arrow::Type::TIMESTAMP || zone.empty()) return nullptr;
    const arrow::TimeUnit::type unit = static_cast<const arrow::TimestampType&>(*plain).unit();
    if (arrow::internal::AsciiEqualsCaseInsensitive(zone, "UTC")) return arrow::timestamp(unit, "UTC");
    initialize_arrow();
    const type_ptr type = arrow::timestamp(unit, zone);
    return arrow::compute::CallFunction("year", {repeat(arrow::TimestampScalar(0, type), 1)}).ok() ? type : nullptr;
}

/// Returns the type of a name in `column_types`, or null.
inline type_ptr parse_type(std::string_view text) {
    static const std::map<std::string, type_ptr> types = [] {
        std::map<std::string, type_ptr> names{{"boolean", arrow::boolean()},
                                              {"int", arrow::int64()},
                                              {"float32", arrow::float32()},
                                              {"float64", arrow::float64()},
                                              {"utf8", arrow::utf8()},
                                              {"date", arrow::date32()},
                                              {"date32", arrow::date32()},
                                              {"uuid", uuid_type()},
                                              {"time", arrow::time64(arrow::TimeUnit::MICRO)},
                                              {"timestamp", arrow::timestamp(arrow::TimeUnit::MICRO)}};
        arrow::DataTypeVector spelled_as_in_arrow = arrow::NumericTypes();
        spelled_as_in_arrow.insert(spelled_as_in_arrow.end(), {arrow::boolean(), arrow::utf8(), arrow::large_utf8(), arrow::binary()});
        for (const arrow::TimeUnit::type unit : arrow::TimeUnit::values()) spelled_as_in_arrow.push_back(arrow::timestamp(unit));
        for (const type_ptr& type : spelled_as_in_arrow) names.emplace(type->ToString(), type);
        return names;
    }();
    std::string written(text);
    std::erase(written, ' ');
    const std::string name = arrow::internal::AsciiToLower(written);
    if (constexpr std::string_view start = "map<string,"; name.starts_with(start) && name.ends_with('>')) {
        const type_ptr values = parse_type(written.substr(start.size(), name.size() - start.size() - 1));
        return values == nullptr ? nullptr : arrow::map(arrow::utf8(), values);
    }
    if (const std::size_t zone = name.find(",tz="); zone != std::string::npos && name.ends_with(']')) {
        return with_zone(parse_type(name.substr(0, zone) + "]"), written.substr(zone + 4, name.size() - zone - 5));
    }
    const auto found = types.find(name);
    return found != types.end() ? found->second : parse_decimal_type(name);
}

inline arrow::FieldVector parse_column_types(std::string_view text) {
    arrow::FieldVector fields;
    while (text.find_first_not_of(" ,") != std::string_view::npos) {
        const std::size_t equals = text.find('=');
        if (equals == std::string_view::npos) {
            throw data_error("column_types: \"" + std::string(text) + "\" has no type; write it as in \"zip=string,price=double\"");
        }
        std::size_t end = equals;
        for (int depth = 0; end < text.size() && (text[end] != ',' || depth > 0); ++end) {
            if (text[end] == '(' || text[end] == '[' || text[end] == '<') ++depth;
            if (text[end] == ')' || text[end] == ']' || text[end] == '>') --depth;
        }
        const std::string name = arrow::internal::TrimString(std::string(text.substr(0, equals)));
        const std::string_view type_name = text.substr(equals + 1, end - equals - 1);
        type_ptr type = type_named(type_name, "column_types: column \"" + name + "\"");
        for (const auto& field : fields) {
            if (field->name() == name) throw data_error("column_types: column \"" + name + "\" is named twice; remove one");
        }
        fields.push_back(arrow::field(name, std::move(type)));
        text.remove_prefix(std::min(end + 1, text.size()));
    }
    return fields;
}

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE type_ptr type_named(std::string_view name, const std::string& subject) {
    if (type_ptr type = io::parse_type(name)) return type;
    throw data_error(subject + " has the unknown type \"" + std::string(name) +
                     "\"; use bool, int8 to int64, uint8 to uint64, float, double, decimal(P,S), string, binary, uuid, date, time, "
                     "timestamp, timestamp[ms], timestamp[ms,tz=Europe/Paris] or map<string,TYPE>");
}

COVEY_INLINE type_ptr merged_struct(const arrow::DataType& left, const arrow::DataType& right,
                                    type_ptr (*merge)(const type_ptr&, const type_ptr&)) {
    arrow::FieldVector fields = left.fields();
    for (const auto& field : right.fields()) {
        const int index = static_cast<const arrow::StructType&>(left).GetFieldIndex(field->name());
        const type_ptr type = index < 0 ? field->type() : merge(left.field(index)->type(), field->type());
        if (type == nullptr) return nullptr;
        (index < 0 ? fields.emplace_back() : fields.begin()[index]) = arrow::field(field->name(), type);
    }
    for (auto& field : fields) field = field->nullable() ? field : field->WithNullable(true);
    return arrow::struct_(fields);
}

COVEY_INLINE type_ptr merged_type(const type_ptr& left, const type_ptr& right) {
    if (left->Equals(*right)) return left;
    const bool are_times = is_instant(*left) && is_instant(*right) && zone_of(*left).empty() == zone_of(*right).empty();
    if ((is_number(*left) && is_number(*right)) || are_times || is_uuid(*left) || is_uuid(*right)) {
        return common_type(left, right);
    }
    if (left->id() == arrow::Type::STRUCT && right->id() == arrow::Type::STRUCT) return merged_struct(*left, *right, merged_type);
    if (left->id() == arrow::Type::LIST && right->id() == arrow::Type::LIST) {
        const type_ptr element = merged_type(left->field(0)->type(), right->field(0)->type());
        return element == nullptr ? nullptr : arrow::list(element);
    }
    const auto merged = arrow::field("", left)->MergeWith(arrow::field("", right), arrow::Field::MergeOptions::Permissive());
    return merged.ok() ? (*merged)->type() : nullptr;
}

COVEY_INLINE schema_ptr declared_types(const source& from) {
    const schema_ptr row = from.row_schema.empty() ? arrow::schema(arrow::FieldVector{}) : plain_schema(*load_schema(from.row_schema));
    arrow::FieldVector fields = row->fields();
    for (auto& field : io::parse_column_types(from.column_types)) {
        if (find_column(*row, field->name()) < 0) fields.push_back(std::move(field));
    }
    return arrow::schema(std::move(fields));
}

}  // namespace covey::data::detail
