// Collects the names of the fields and enumerators of a type.
#pragma once

#include <covey/wire/fields.hpp>
#include <covey/wire/serializable.hpp>

#include <array>
#include <cstdint>
#include <limits>
#include <map>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::storage::detail {

/// A value that a `serialize` function passes to its archive.
struct passed_value {
    std::string name;  ///< empty: it has none
    std::uint64_t schema = 0;
    std::size_t offset = 0;  ///< within the object, or SIZE_MAX if it is no member
};

/// The position of each field and the value of each enumerator. Its text has a line "MANGLED_TYPE NAME NUMBER" for each.
class name_table {
public:
    /// Returns false if the type was entered before.
    bool enter(const std::type_info& type) { return m_entered.insert(type.name()).second; }
    void add_fields(const std::type_info& type, std::span<const std::string_view> names);
    /// `signature` lists the values as the compiler prints template arguments.
    void add_enumerators(const std::type_info& type, std::string_view signature, std::span<const std::int64_t> values);
    /// Adds "#POSITION" with the schema of each value. A member without a name is "@N", by the order in which they are declared.
    void add_passed(const std::type_info& type, std::span<const passed_value> values);
    std::string text() const;

    /// Adds the names of a text. Returns a description of the first that has another number here, or an empty string.
    std::string merge(std::string_view text);

private:
    std::map<std::string, std::string> m_numbers;  // by "MANGLED_TYPE NAME"
    std::set<std::string> m_entered;
};

/// The values whose names are looked up: -128 to 1023, and the larger powers of two.
inline constexpr std::array<std::int64_t, 1152 + 53> enumerator_values = [] {
    std::array<std::int64_t, 1152 + 53> values{};
    for (std::size_t i = 0; i < values.size(); ++i)
        values[i] = i < 1152 ? static_cast<std::int64_t>(i) - 128 : std::int64_t{1024} << (i - 1152);
    return values;
}();

/// Returns the first index of those values that `Integer` can hold, and their count.
template <class Integer>
consteval std::pair<std::size_t, std::size_t> enumerator_range() {
    const std::size_t first = std::is_signed_v<Integer> ? 0 : 128;
    std::size_t end = 128;
    while (end < enumerator_values.size() &&
           static_cast<std::uint64_t>(enumerator_values[end]) <= static_cast<std::uint64_t>(std::numeric_limits<Integer>::max()))
        ++end;
    return {first, end - first};
}

template <auto... Enumerators>
consteval const char* signature_with_values() {
    return __PRETTY_FUNCTION__;
}

// An enumeration without a fixed type has a range that cannot be asked for. Clang 16 to 19 can be told to accept constants beyond it.
#if defined(__clang__) && __clang_major__ >= 20
template <class T>
concept has_enumerator_names = wire::fixed_enum<T>;
#else
template <class T>
concept has_enumerator_names = std::is_enum_v<T>;
#endif

#ifdef __clang__
#pragma clang diagnostic push
#pragma clang diagnostic ignored "-Wunknown-warning-option"
#pragma clang diagnostic ignored "-Wenum-constexpr-conversion"
#endif
template <class E, std::size_t First, std::size_t... Is>
consteval const char* enumerator_signature(std::index_sequence<Is...>) {
    return signature_with_values<__builtin_bit_cast(E, static_cast<std::underlying_type_t<E>>(enumerator_values[First + Is]))...>();
}
#ifdef __clang__
#pragma clang diagnostic pop
#endif

/// `Opaque::add<T>(table)` handles the classes that have cereal functions.
template <class Opaque, class T>
void add_names(name_table& to);

template <class Opaque, class... Ts>
void add_names_of_all([[maybe_unused]] name_table& to, wire::type_list<Ts...>) {
    (add_names<Opaque, std::remove_cv_t<std::remove_all_extents_t<Ts>>>(to), ...);
}

struct skip_opaque {
    template <class T>
    static void add(name_table& /*to*/) {}
};

template <class T, std::size_t... Is>
consteval std::array<std::string_view, sizeof...(Is)> field_names_of(std::index_sequence<Is...>) {
    return {wire::detail::member_name<T, Is>...};
}

/// Follows the same types as wire::type_schema.
template <class Opaque, class T>
void add_names([[maybe_unused]] name_table& to) {
    if constexpr (has_enumerator_names<T> && !std::is_same_v<T, std::byte>) {
        constexpr std::pair<std::size_t, std::size_t> range = enumerator_range<std::underlying_type_t<T>>();
        to.add_enumerators(typeid(T), enumerator_signature<T, range.first>(std::make_index_sequence<range.second>()),
                           std::span(enumerator_values).subspan(range.first, range.second));
    } else if constexpr (wire::has_layout<T>) {
        if (to.enter(typeid(T))) add_names_of_all<Opaque>(to, typename wire::layout<T>::parts{});
    } else if constexpr (std::is_class_v<T>) {
        if constexpr (!wire::detail::mentions_cereal<T> && wire::plain_aggregate<T>) {
            if constexpr (!wire::detail::has_bit_fields<T>) {
                if (!to.enter(typeid(T))) return;
                to.add_fields(typeid(T), field_names_of<T>(std::make_index_sequence<wire::member_count<T>>()));
                add_names_of_all<Opaque>(to, wire::member_types<T>{});
            }
        } else {
            Opaque::template add<T>(to);
        }
    }
}

/// Returns the text of the names in these types, which is empty if they have none. It stays valid.
template <class Opaque, class... Ts>
std::string_view names_of() {
    static const std::string text = [] {
        name_table table;
        add_names_of_all<Opaque>(table, wire::type_list<Ts...>{});
        return table.text();
    }();
    return text;
}

}  // namespace covey::storage::detail
