#pragma once

#include <covey/wire/schema.hpp>

namespace covey::wire::detail {

COVEY_INLINE std::uint64_t hash_schema(const std::type_info& type, const schema_scope* outer,
                                       std::initializer_list<schema_function> parts) {
    // A type inside itself (a tree) is told by how far out it stands.
    std::uint64_t distance = 1;
    for (const schema_scope* s = outer; s != nullptr; s = s->outer, ++distance) {
        if (*s->type == type) return mix64(distance);
    }
    const schema_scope scope{&type, outer};
    std::uint64_t hash = fnv1a(type.name());
    for (const schema_function part : parts) hash = hash_combine(hash, part(&scope));
    return hash_combine(hash, parts.size());
}

COVEY_INLINE std::uint64_t hash_signature(schema_function result, std::initializer_list<schema_function> parameters) {
    std::uint64_t hash = result(nullptr);
    for (const schema_function parameter : parameters) hash = hash_combine(hash, parameter(nullptr));
    return hash_combine(hash, parameters.size());
}

}  // namespace covey::wire::detail
