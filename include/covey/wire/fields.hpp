// Visits the fields of a type by name, for formats such as JSON, CSV and Arrow. covey.hpp does not include it.
#pragma once

#include <covey/wire/detail/member_names.hpp>
#include <covey/wire/serializable.hpp>

#include <cstdint>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::wire {

/// A type with named fields: an aggregate, whose fields are its members, or a class whose cereal functions name each value with
/// `cereal::make_nvp`. An unnamed value is a compile error when the fields are visited.
template <class T>
concept has_fields = std::is_class_v<T> && !has_layout<T> &&
                     ((detail::has_cereal<T> && !cereal::traits::has_minimal_output_serialization<T, output_archive>::value) ||
                      (!detail::mentions_cereal<T> && plain_aggregate<T> && !detail::has_bit_fields<T>));

namespace detail {

/// Acts as a cereal archive and passes each named value to a visitor. The last parameter lets argument-dependent lookup find
/// functions in namespace cereal.
template <bool Fills, class Visitor, class = cereal::access>
class field_archive {
public:
    using is_loading = std::bool_constant<Fills>;
    using is_saving = std::bool_constant<!Fills>;

    explicit field_archive(Visitor& visitor) noexcept : m_visitor(visitor) {}

    template <class... Ts>
    field_archive& operator()(const Ts&... values) {
        (unwrap(values), ...);
        return *this;
    }
    field_archive& operator&(const auto& value) { return (*this)(value); }
    field_archive& operator<<(const auto& value) { return (*this)(value); }
    field_archive& operator>>(const auto& value) { return (*this)(value); }

    template <class T>
    void visit_all(T& value) {
        if constexpr (!has_cereal<T>) {
            with_members(value,
                         [this](auto&... members) { this->visit_members<T>(std::make_index_sequence<member_count<T>>(), members...); });
        } else if constexpr (is_versioned<T>) {
            call_cereal(value, std::uint32_t{cereal::detail::Version<T>::version});
        } else {
            call_cereal(value);
        }
    }

private:
    template <class T>
    void visit(std::string_view name, T& field) {
        m_visitor(name, static_cast<std::conditional_t<Fills, T&, const T&>>(field));
    }

    template <class T, std::size_t... Is, class... Ms>
    void visit_members(std::index_sequence<Is...>, Ms&... members) {
        (visit(member_name<T, Is>, members), ...);
    }

    template <class T>
    void unwrap(const T& value) {
        if constexpr (is_a<T, cereal::NameValuePair>) {
            visit(value.name, value.value);
        } else if constexpr (is_base_wrapper<T>) {
            visit_all(*value.base_ptr);
        } else {
            static_assert(never<T>, "covey: a serialized value has no field name: write ar(cereal::make_nvp(\"name\", value))");
        }
    }

    /// Calls the function that cereal would. A type with several, such as an inherited one, selects one with cereal::specialize.
    template <class T, class... Version>
    void call_cereal(T& value, Version... version) {
        using enum cereal::specialization;
        using access = cereal::access;
        if constexpr (allows<T, member_serialize> && requires { access::member_serialize(*this, value, version...); }) {
            access::member_serialize(*this, value, version...);
        } else if constexpr (allows<T, non_member_serialize> && requires { CEREAL_SERIALIZE_FUNCTION_NAME(*this, value, version...); }) {
            CEREAL_SERIALIZE_FUNCTION_NAME(*this, value, version...);
        } else if constexpr (Fills && allows<T, member_load_save> && requires { access::member_load(*this, value, version...); }) {
            access::member_load(*this, value, version...);
        } else if constexpr (Fills) {
            CEREAL_LOAD_FUNCTION_NAME(*this, value, version...);
        } else if constexpr (allows<T, member_load_save> && requires { access::member_save(*this, value, version...); }) {
            access::member_save(*this, value, version...);
        } else {
            CEREAL_SAVE_FUNCTION_NAME(*this, std::as_const(value), version...);
        }
    }

    template <class T, cereal::specialization Kind>
    static constexpr bool allows = !cereal::traits::is_specialized<T, output_archive>::value ||
                                   !std::is_base_of_v<std::false_type, cereal::specialize<output_archive, T, Kind>>;

    template <class T>
    static constexpr bool is_versioned =
        (allows<T, cereal::specialization::member_serialize> && cereal::traits::has_member_versioned_serialize<T, output_archive>::value) ||
        (allows<T, cereal::specialization::member_load_save> && cereal::traits::has_member_versioned_save<T, output_archive>::value) ||
        (allows<T, cereal::specialization::non_member_serialize> &&
         cereal::traits::has_non_member_versioned_serialize<T, output_archive>::value) ||
        (allows<T, cereal::specialization::non_member_load_save> &&
         cereal::traits::has_non_member_versioned_save<T, output_archive>::value);

    Visitor& m_visitor;
};

}  // namespace detail

/// Calls `visitor(std::string_view name, const auto& field)` for each field in order, including those of a `cereal::base_class`.
/// Both arguments are valid only during that call.
template <has_fields T, class Visitor>
void for_each_field(const T& value, Visitor visitor) {
    detail::field_archive<false, Visitor>(visitor).visit_all(const_cast<T&>(value));  // serialize() is not const
}

/// Calls `visitor(std::string_view name, auto& field)` for each field in order, and the visitor assigns it. This runs the class's
/// `load` function if it has one, so a field may be a local variable of that function.
template <has_fields T, class Visitor>
void fill_fields(T& value, Visitor visitor) {
    detail::field_archive<true, Visitor>(visitor).visit_all(value);
}

/// Returns the field names of T in order. To get the types too, visit `make_placeholder<T>()`.
template <has_fields T>
    requires has_placeholder<T>
std::vector<std::string> field_names() {
    std::vector<std::string> names;
    wire::for_each_field(make_placeholder<T>(), [&names](std::string_view name, const auto&) { names.emplace_back(name); });
    return names;
}

}  // namespace covey::wire
