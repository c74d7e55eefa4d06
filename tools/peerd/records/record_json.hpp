// Converts the structs of stored records to and from JSON. nlohmann's own macro wraps or truncates a number that does not fit its field.
#pragma once

#include <covey/wire/json.hpp>

#include <nlohmann/json.hpp>

#define PEERD_WRITE_JSON_FIELD(name) json[#name] = value.name;
#define PEERD_READ_JSON_FIELD(name) value.name = covey::wire::from_json<decltype(value.name)>(json.at(#name));

/// Defines `to_json` and `from_json`. Reading throws nlohmann::json::exception or covey::error.
#define PEERD_JSON_FIELDS(Type, ...)                                                                                          \
    inline void to_json(nlohmann::json& json, const Type& value) { NLOHMANN_JSON_PASTE(PEERD_WRITE_JSON_FIELD, __VA_ARGS__) } \
    inline void from_json(const nlohmann::json& json, Type& value) { NLOHMANN_JSON_PASTE(PEERD_READ_JSON_FIELD, __VA_ARGS__) }
