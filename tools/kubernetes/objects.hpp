// Reads API objects, in which any field may be absent.
#pragma once

#include <nlohmann/json.hpp>

#include <concepts>
#include <cstdint>
#include <ctime>
#include <string>

namespace kubernetes {

using json = nlohmann::json;

/// Returns the value at a path of keys, or null.
template <std::convertible_to<const char*>... Keys>
const json& field(const json& object, Keys... keys) {
    static const json missing;
    const json* at = &object;
    for (const char* const key : {static_cast<const char*>(keys)...}) {
        const auto found = at->find(key);
        if (found == at->end()) return missing;
        at = &*found;
    }
    return *at;
}

inline std::string text(const json& value, const std::string& otherwise = {}) {
    return value.is_string() ? value.get<std::string>() : otherwise;
}
inline std::int64_t number(const json& value, std::int64_t otherwise = 0) {
    return value.is_number_integer() ? value.get<std::int64_t>() : otherwise;
}

inline std::string name_of(const json& object) { return text(field(object, "metadata", "name")); }
inline std::string namespace_of(const json& object) { return text(field(object, "metadata", "namespace")); }
inline std::string uid_of(const json& object) { return text(field(object, "metadata", "uid")); }
inline std::string version_of(const json& object) { return text(field(object, "metadata", "resourceVersion")); }
inline std::string kind_of(const json& object) { return text(field(object, "kind")); }
inline std::string label_of(const json& object, const char* label) { return text(field(object, "metadata", "labels", label)); }
inline bool is_being_deleted(const json& object) { return !field(object, "metadata", "deletionTimestamp").is_null(); }

/// Returns the first item of a list whose `key` has this value, or null.
inline const json& item_with(const json& list, const char* key, const json& value) {
    static const json missing;
    for (const json& item : list) {
        if (field(item, key) == value) return item;
    }
    return missing;
}

/// Returns the reference to the owner that controls the object, or null.
inline const json& controller_of(const json& object) { return item_with(field(object, "metadata", "ownerReferences"), "controller", true); }

inline const json& condition_of(const json& object, const char* type) {
    return item_with(field(object, "status", "conditions"), "type", type);
}
inline bool has_condition(const json& object, const char* type) { return field(condition_of(object, type), "status") == "True"; }

/// Returns the current time in the API's format.
inline std::string timestamp(bool with_microseconds = false) {
    std::timespec now{};
    std::timespec_get(&now, TIME_UTC);
    std::tm parts{};
    char digits[32];
    std::strftime(digits, sizeof digits, "%Y-%m-%dT%H:%M:%S", gmtime_r(&now.tv_sec, &parts));
    const std::string fraction = std::to_string(1'000'000 + now.tv_nsec / 1000).replace(0, 1, ".");
    return digits + (with_microseconds ? fraction : "") + "Z";
}

}  // namespace kubernetes
