// Schemas: hashes of types that two different builds compare before they exchange values of them.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/wire/serializable.hpp>

#include <cstdint>
#include <initializer_list>
#include <type_traits>
#include <typeinfo>

namespace covey::wire {

namespace detail {

/// The types around the one being hashed, innermost first.
struct schema_scope {
    const std::type_info* type;
    const schema_scope* outer;
};

using schema_function = std::uint64_t (*)(const schema_scope* outer);

/// Hashes a type's name and the schemas of its parts.
std::uint64_t hash_schema(const std::type_info& type, const schema_scope* outer, std::initializer_list<schema_function> parts);

std::uint64_t hash_signature(schema_function result, std::initializer_list<schema_function> parameters);

template <class T>
auto schema_parts() {
    if constexpr (std::is_enum_v<T>) {
        return type_list<std::underlying_type_t<T>>{};
    } else if constexpr (std::is_array_v<T>) {
        return type_list<std::remove_extent_t<T>>{};
    } else if constexpr (has_layout<T>) {
        return typename layout<T>::parts{};
    } else if constexpr (std::is_class_v<T> && !mentions_cereal<T> && plain_aggregate<T>) {
        return member_types<T>{};
    } else {
        return type_list<>{};
    }
}

template <class T, class Parts = decltype(schema_parts<T>())>
struct schema_of;
template <class T, class... Parts>
struct schema_of<T, type_list<Parts...>> {
    static std::uint64_t hash(const schema_scope* outer) { return hash_schema(typeid(T), outer, {&schema_of<Parts>::hash...}); }
};

}  // namespace detail

/// 64 bits that tell T: its name and, for standard types and aggregates, the schemas of what it consists of, so that a
/// struct that gained a member differs. The same with GCC and Clang (both name types by the Itanium ABI). A class with
/// cereal functions is told by its name alone: use cereal's class versions there. Computed once.
template <class T>
std::uint64_t type_schema() {
    static const std::uint64_t schema = detail::schema_of<std::decay_t<T>>::hash(nullptr);
    return schema;
}

/// 64 bits that tell a function's result and parameter types, without references and const. Computed once.
template <class R, class... Args>
std::uint64_t signature_schema() {
    static const std::uint64_t schema =
        detail::hash_signature(&detail::schema_of<std::decay_t<R>>::hash, {&detail::schema_of<std::decay_t<Args>>::hash...});
    return schema;
}

}  // namespace covey::wire

#ifndef COVEY_COMPILED
#include <covey/wire/impl/schema.ipp>
#endif
