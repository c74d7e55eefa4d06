// Delta Lake's types and their serialization.
#pragma once

#include <covey/data/detail/untyped_column.hpp>
#include <covey/data/impl/io/column_mapping.ipp>
#include <covey/data/impl/io/column_types.ipp>

#include <nlohmann/json.hpp>

#include <set>

namespace covey::data::detail::io {

[[noreturn]] inline void refuse_delta(const location& table, const std::string& what) {
    fail(table.path,
         "the Delta table uses " + what + ", which covey does not support; remove it from the table, or export the table to Parquet");
}

/// Returns a member of an object, or null.
inline const nlohmann::json& json_member(const nlohmann::json& object, std::string_view name) {
    static const nlohmann::json null;
    const auto found = object.find(std::string(name));
    return found == object.end() ? null : *found;
}

inline const std::map<std::string, type_ptr>& delta_primitives() {
    static const std::map<std::string, type_ptr> types{{"string", arrow::utf8()},
                                                       {"long", arrow::int64()},
                                                       {"integer", arrow::int32()},
                                                       {"short", arrow::int16()},
                                                       {"byte", arrow::int8()},
                                                       {"float", arrow::float32()},
                                                       {"double", arrow::float64()},
                                                       {"boolean", arrow::boolean()},
                                                       {"binary", arrow::binary()},
                                                       {"date", arrow::date32()},
                                                       {"void", arrow::null()},
                                                       {"timestamp", arrow::timestamp(arrow::TimeUnit::MICRO, "UTC")},
                                                       {"timestamp_ntz", arrow::timestamp(arrow::TimeUnit::MICRO)}};
    return types;
}

/// The keys by which a field's metadata declares an Arrow extension type, such as JSON.
constexpr const char* extension_name_key = "ARROW:extension:name";
constexpr const char* extension_details_key = "ARROW:extension:metadata";

/// Hold those values in a writer's view of a table. Under its own keys, Arrow would change the field's type when it loads the schema.
constexpr const char* declared_name_key = "covey:extension:name";
constexpr const char* declared_details_key = "covey:extension:metadata";

/// How to convert a schema.
struct delta_schema_options {
    std::string mapping = "none";  ///< or "name" or "id"
    bool for_writing = false;      ///< keeps which fields are required, and their extension types
};

/// Converts a type of Delta's schema serialization.
inline type_ptr delta_type(const nlohmann::json& type, const location& table, const delta_schema_options& how) {
    if (type.is_string()) {
        std::string name = type.get<std::string>();
        std::erase(name, ' ');
        if (const auto found = delta_primitives().find(name); found != delta_primitives().end()) return found->second;
        if (type_ptr decimal = parse_decimal_type(name)) return decimal;
        refuse_delta(table, "the type " + name);
    }
    const auto member = [&](const std::string& name, const nlohmann::json& in, const char* type_key, const char* null_key) {
        return arrow::field(name, delta_type(in.at(type_key), table, how), !how.for_writing || json_member(in, null_key) != false);
    };
    const std::string kind = type.at("type").get<std::string>();
    if (kind == "array") return arrow::list(member("item", type, "elementType", "containsNull"));
    if (kind == "map")
        return arrow::map(delta_type(type.at("keyType"), table, how), member("value", type, "valueType", "valueContainsNull"));
    if (kind != "struct") refuse_delta(table, "the type " + kind);
    arrow::FieldVector fields;
    for (const nlohmann::json& field : type.at("fields")) {
        fields.push_back(member(field.at("name").get<std::string>(), field, "type", "nullable"));
        if (const nlohmann::json& name = json_member(json_member(field, "metadata"), extension_name_key);
            how.for_writing && name.is_string()) {
            const nlohmann::json& details = json_member(field.at("metadata"), extension_details_key);
            fields.back() = fields.back()->WithMetadata(
                arrow::key_value_metadata({declared_name_key, declared_details_key},
                                          {name.get<std::string>(), details.is_string() ? details.get<std::string>() : ""}));
        }
        if (how.mapping == "none") continue;
        const nlohmann::json& given = field.at("metadata");
        const auto metadata = arrow::key_value_metadata({physical_name_key}, {given.at(physical_name_key).get<std::string>()});
        if (how.mapping == "id") metadata->Append(field_id_key, given.at("delta.columnMapping.id").dump());
        fields.back() = fields.back()->WithMetadata(metadata);
    }
    return arrow::struct_(fields);
}

/// Returns the type of Delta's that holds the values of a column, with nullable members. Throws data_error if there is none.
inline type_ptr nearest_delta_type(const type_ptr& type, const std::string& column) {
    const arrow::Type::type id = type->id();
    const auto member = [&](const arrow::DataType& of, int i) { return nearest_delta_type(of.field(i)->type(), column); };
    if (id == arrow::Type::STRUCT && type->num_fields() != 0) {
        arrow::FieldVector fields;
        std::set<std::string> seen;
        for (const auto& field : type->fields()) {
            const std::string name = column.empty() ? field->name() : column + "." + field->name();
            if (!seen.insert(arrow::internal::AsciiToLower(field->name())).second) {
                throw data_error("cannot write column " + in_quotes(name) +
                                 " to Delta Lake, where another has that name in any letter case; rename it");
            }
            fields.push_back(arrow::field(field->name(), nearest_delta_type(field->type(), name)));
        }
        return arrow::struct_(fields);
    }
    if (id == arrow::Type::MAP) return arrow::map(member(*type->field(0)->type(), 0), member(*type->field(0)->type(), 1));
    if (arrow::is_list(id)) return arrow::list(member(*type, 0));
    if (arrow::is_string(id) || is_uuid(*type)) return arrow::utf8();
    if (arrow::is_base_binary_like(id) || id == arrow::Type::FIXED_SIZE_BINARY) return arrow::binary();
    if (arrow::is_unsigned_integer(id)) return common_type(type, arrow::int8());
    if (arrow::is_floating(id)) return common_type(type, arrow::float32());
    if (arrow::is_signed_integer(id) || id == arrow::Type::BOOL) return type;
    if (arrow::is_date(id)) return arrow::date32();
    if (id == arrow::Type::TIMESTAMP) return arrow::timestamp(arrow::TimeUnit::MICRO, zone_of(*type).empty() ? "" : "UTC");
    if (arrow::is_decimal(id) && precision_of(*type) <= decimal_digits_max && scale_of(*type) >= 0 &&
        scale_of(*type) <= precision_of(*type)) {
        return arrow::decimal128(precision_of(*type), scale_of(*type));
    }
    const std::string cause =
        "cannot write column " + in_quotes(column) + " to Delta Lake, which lacks the type " + type->ToString() + "; cast it or drop it";
    if (id == arrow::Type::NA) throw untyped_column(cause);
    throw data_error(cause);
}

/// The inverse of `delta_type`, for a result of `nearest_delta_type`.
inline nlohmann::json delta_type_json(const arrow::DataType& type) {
    const auto member = [](const arrow::DataType& of, int i) { return delta_type_json(*of.field(i)->type()); };
    for (const auto& [name, primitive] : delta_primitives()) {
        if (primitive->Equals(type)) return name;
    }
    if (arrow::is_decimal(type.id())) return "decimal(" + std::to_string(precision_of(type)) + "," + std::to_string(scale_of(type)) + ")";
    if (type.id() == arrow::Type::LIST) return {{"type", "array"}, {"elementType", member(type, 0)}, {"containsNull", true}};
    if (type.id() == arrow::Type::MAP) {
        const arrow::DataType& entry = *type.field(0)->type();
        return {{"type", "map"}, {"keyType", member(entry, 0)}, {"valueType", member(entry, 1)}, {"valueContainsNull", true}};
    }
    nlohmann::json fields = nlohmann::json::array();
    for (const auto& field : type.fields()) {
        fields.push_back({{"name", field->name()},
                          {"type", delta_type_json(*field->type())},
                          {"nullable", true},
                          {"metadata", nlohmann::json::object()}});
    }
    return {{"type", "struct"}, {"fields", std::move(fields)}};
}

}  // namespace covey::data::detail::io
