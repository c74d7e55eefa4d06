// The compile-time errors for types that cannot be serialized.
#pragma once

#include <covey/wire/aggregate.hpp>
#include <covey/wire/placeholder.hpp>

#include <cereal/cereal.hpp>

#include <memory>
#include <span>
#include <string_view>
#include <type_traits>

namespace covey::wire {

class output_archive;
class input_archive;

namespace detail {

template <class T, template <class...> class Of>
inline constexpr bool is_a = false;
template <template <class...> class Of, class... Ts>
inline constexpr bool is_a<Of<Ts...>, Of> = true;

template <class T>
inline constexpr bool is_span = false;
template <class T, std::size_t N>
inline constexpr bool is_span<std::span<T, N>> = true;

template <class T>
inline constexpr bool never = false;

// NOLINTBEGIN(misc-redundant-expression): the traits differ
/// A class that user code gave cereal functions for: at least one way to save it or to load it.
template <class T>
inline constexpr bool mentions_cereal = cereal::traits::detail::count_output_serializers<T, output_archive>::value != 0 ||
                                        cereal::traits::detail::count_input_serializers<T, input_archive>::value != 0;
template <class T>
inline constexpr bool has_cereal =
    cereal::traits::is_output_serializable<T, output_archive>::value && cereal::traits::is_input_serializable<T, input_archive>::value;
// NOLINTEND(misc-redundant-expression)

/// True for types that must not use cereal's own functions, whatever headers are included. Its pointer format lets the sender choose
/// a class, or claim that pointers of different types share one object.
template <class T>
inline constexpr bool is_refused =
    !std::is_class_v<T> || is_a<T, std::weak_ptr> || is_a<T, std::basic_string_view> || is_span<T> || is_a<T, cereal::DeferredData> ||
    ((is_a<T, std::unique_ptr> || is_a<T, std::shared_ptr>) && !has_layout<T>);

/// Fails with one message that gives the reason and the remedy; the compiler adds the name of T. Not constexpr, because a failed
/// constant expression causes a further error at every use.
template <class T>
void cannot_send() {
    if constexpr (std::is_reference_v<T> || std::is_const_v<T>) {
        static_assert(never<T>, "covey: a serialized type must not be a reference or const");
    } else if constexpr (std::is_array_v<T>) {
        static_assert(never<T>, "covey: an array cannot be passed by value: use std::array, or std::string for a literal");
    } else if constexpr (std::is_pointer_v<T> || std::is_member_pointer_v<T> || std::is_null_pointer_v<T>) {
        static_assert(never<T>, "covey: a raw pointer is invalid on another peer: send the value it points to");
    } else if constexpr (is_a<T, std::weak_ptr>) {
        static_assert(never<T>, "covey: a weak_ptr does not own its object: send lock(), or leave it out of serialize()");
    } else if constexpr (is_a<T, std::unique_ptr> || is_a<T, std::shared_ptr>) {
        static_assert(never<T>,
                      "covey: a smart pointer to an array or an incomplete type, or a unique_ptr with a custom deleter or to a base "
                      "without a virtual destructor, cannot be sent: use std::vector, std::shared_ptr or the value");
    } else if constexpr (is_a<T, std::basic_string_view>) {
        static_assert(never<T>, "covey: a string_view does not own its characters: use std::string");
    } else if constexpr (is_span<T>) {
        static_assert(never<T>, "covey: a span does not own its elements: use std::vector");
    } else if constexpr (std::same_as<T, long double>) {
        static_assert(never<T>, "covey: long double differs between machines: use double");
    } else if constexpr (std::is_union_v<T>) {
        static_assert(never<T>, "covey: a union does not say which member is alive: use std::variant");
    } else if constexpr (is_a<T, cereal::DeferredData>) {
        static_assert(never<T>, "covey: cereal::defer is not supported: pass the value itself");
    } else if constexpr (!std::move_constructible<T>) {
        static_assert(never<T>, "covey: this type cannot be sent to another peer, because it cannot be moved: send its data instead");
    } else if constexpr (has_layout<T> || has_cereal<T>) {
        static_assert(never<T>,
                      "covey: this type has no default constructor, so the receiver cannot create it. Add one, or write: "
                      "template <> struct covey::wire::placeholder<T> { static T make() { return T(any, arguments); } };");
    } else if constexpr (mentions_cereal<T>) {
        static_assert(never<T>, "covey: this type needs either one serialize(), or both a const save() and a load()");
    } else if constexpr (requires { T::RowsAtCompileTime; }) {
        static_assert(never<T>,
                      "covey: to send an Eigen Matrix, Array or SparseMatrix, #include <covey/wire/eigen.hpp>; eval() an expression first");
    } else if constexpr (requires(const T& message) { message.ByteSizeLong(); }) {
        static_assert(never<T>, "covey: to send a protobuf message, #include <covey/wire/protobuf.hpp>");
    } else if constexpr (requires { typename T::json_pointer; }) {
        static_assert(never<T>, "covey: to send nlohmann::json, #include <covey/wire/json.hpp>");
    } else if constexpr (member_count<T> == inherits_members) {
        static_assert(never<T>,
                      "covey: this struct has a base class, so C++20 cannot list its members. List them, inherited ones included: "
                      "template <class Archive> void serialize(Archive& ar) { ar(inherited, own); }");
    } else if constexpr (member_count<T> == too_many_members) {
        static_assert(never<T>,
                      "covey: this struct has more than 64 members. Nest structs, or list them: "
                      "template <class Archive> void serialize(Archive& ar) { ar(a, b, c); }");
    } else if constexpr (has_bit_fields<T>) {
        static_assert(never<T>,
                      "covey: this struct has bit-fields or packed members, which references cannot bind to. Copy them: "
                      "template <class Archive> void save(Archive& ar) const { ar(unsigned{a}, unsigned{b}); } "
                      "template <class Archive> void load(Archive& ar) { unsigned x, y; ar(x, y); a = x; b = y; }");
    } else {
        static_assert(never<T>,
                      "covey: this type cannot be sent to another peer: give it a cereal serialize(), because C++20 cannot list its "
                      "members: template <class Archive> void serialize(Archive& ar) { ar(a, b, c); }");
    }
}

}  // namespace detail

}  // namespace covey::wire
