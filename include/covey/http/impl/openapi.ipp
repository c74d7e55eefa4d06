#pragma once

#include <covey/http/impl/text.hpp>
#include <covey/http/routes.hpp>
#include <covey/wire/demangle.hpp>

namespace covey::http {

namespace detail {

/// Returns an object with one member.
inline json with_member(const char* name, const json& value) {
    json made;
    made[name] = value;
    return made;
}

COVEY_INLINE json schema_set::simple(const char* type) { return with_member("type", type); }

COVEY_INLINE json schema_set::integer(std::int64_t min, std::uint64_t max) {
    json schema = simple("integer");
    schema["minimum"] = min;
    schema["maximum"] = max;
    return schema;
}

COVEY_INLINE json schema_set::or_null(const json& value) { return with_member("anyOf", json::array({value, simple("null")})); }

COVEY_INLINE json schema_set::map_of(const json& value) {
    json schema = simple("object");
    schema["additionalProperties"] = value;
    return schema;
}

COVEY_INLINE json schema_set::array_of(const json& element, std::optional<std::size_t> size) {
    json schema = simple("array");
    schema["items"] = element;
    if (size) schema["minItems"] = schema["maxItems"] = *size;
    return schema;
}

COVEY_INLINE json schema_set::tuple_of(const json& elements) {
    json schema = array_of(json::object(), elements.size());
    if (!elements.empty()) schema["prefixItems"] = elements;
    return schema;
}

COVEY_INLINE json schema_set::variant_of(const json& alternatives) {
    json forms = json::array();
    for (const json& each : alternatives) forms.push_back(tuple_of(json::array({with_member("const", forms.size()), each})));
    return with_member("oneOf", forms);
}

COVEY_INLINE std::string& schema_set::name_of(std::type_index type) {
    return m_names[{type, leniency.allow_missing, leniency.allow_unknown}];
}

COVEY_INLINE bool schema_set::declare(std::type_index type) {
    std::string& name = name_of(type);
    if (!name.empty()) return false;
    std::string plain = covey::detail::demangle(type.name());
    plain = plain.substr(0, plain.find('<'));
    plain.erase(0, plain.rfind(':') + 1);
    std::replace_if(plain.begin(), plain.end(), [](char c) { return !is_alphanumeric(c); }, '_');
    name = plain;
    for (int number = 2; components.contains(name); ++number) name = concat({plain, "_", number});
    components[name] = map_of(leniency.allow_unknown);
    return true;
}

COVEY_INLINE void schema_set::add_field(std::type_index type, std::string_view name, const json& schema, bool is_required) {
    json& owner = components[name_of(type)];
    owner["properties"][std::string(name)] = schema;
    if (is_required && !leniency.allow_missing) owner["required"].push_back(std::string(name));
}

COVEY_INLINE json schema_set::reference(std::type_index type) { return with_member("$ref", "#/components/schemas/" + name_of(type)); }

struct error_message {
    std::string error;
};

COVEY_INLINE operation::operation(const route& described, schema_set& all) : schemas(all), m_route(described) {
    if (!described.summary.empty()) document["summary"] = described.summary;
    json& failure = document["responses"]["default"] = with_member("description", "Failure");
    failure["content"][json_type]["schema"] = schemas.of<error_message>();
    schemas.leniency = leniency_of(described);
}

COVEY_INLINE void operation::add_input(const char* content_type, const json& schema, bool is_optional) {
    const std::size_t index = m_inputs++;
    if (index >= m_route.names.size()) {
        json& body = document["requestBody"] = with_member("required", !is_optional);
        body["content"][content_type]["schema"] = schema;
        return;
    }
    const bool is_in_path = index < m_route.path_names;
    json parameter = with_member("name", m_route.names[index]);
    parameter["in"] = is_in_path ? "path" : "query";
    parameter["required"] = is_in_path || !(is_optional || schema.contains("items"));
    parameter["schema"] = schema;
    document["parameters"].push_back(parameter);
}

COVEY_INLINE void operation::end_inputs() {
    while (m_inputs < m_route.names.size()) add_input(any_type, schema_set::simple("string"), true);
    schemas.leniency = {};
}

COVEY_INLINE void operation::set_output(const char* content_type, const json& schema) {
    json& success = document["responses"][content_type != nullptr ? "200" : "204"] = with_member("description", "Success");
    if (content_type != nullptr) success["content"][content_type]["schema"] = schema;
}

inline task<response> send_openapi(exchange* current) { co_return response(200, current->table->openapi(), json_type); }

COVEY_INLINE void add_openapi_route(routes& table) {
    if (has_route(table, "GET", "/openapi.json")) return;
    route added("GET", "/openapi.json", {.allow_unknown_fields = true});
    added.handler = &send_openapi;
    table.add(std::move(added));
}

}  // namespace detail

COVEY_INLINE std::string routes::openapi() const {
    using detail::json;
    json document = json::parse(std::string_view(R"({"openapi": "3.1.0", "paths": {}, "security": [{}, {"token": []}],
        "components": {"securitySchemes": {"token": {"type": "http", "scheme": "bearer"}}}})"));
    document["info"]["title"] = title;
    document["info"]["version"] = version;
    detail::schema_set schemas;
    for (const auto& each : m_routes) {
        if (each->describe == nullptr) continue;
        detail::operation described(*each, schemas);
        each->describe(described);
        document["paths"][each->path][detail::lower_case(each->method)] = described.document;
    }
    document["components"]["schemas"] = schemas.components;
    return detail::json_text(document);
}

}  // namespace covey::http
