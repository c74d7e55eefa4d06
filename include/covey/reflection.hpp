// What C++26 reflection spares: `expose` for each function, and `serialize`. Optional: covey.hpp does not include it.
#pragma once

// A header that builds of both kinds share can include it. GCC 16 needs -std=c++26 -freflection.
#ifdef __cpp_impl_reflection

#include <covey/call/expose.hpp>

#include <cereal/cereal.hpp>

#include <meta>
#include <vector>

// clang-format off
namespace covey {

namespace detail {

template <std::meta::info... Fs>
struct exposed_functions {
    static inline const bool is_done = (static_cast<void>(&expose<&[:Fs:]>::registration), ..., true);
};

consteval std::meta::info functions_of(std::meta::info space) {
    std::vector<std::meta::info> functions;
    for (const std::meta::info each : members_of(space, std::meta::access_context::current())) {
        if (is_function(each) && has_identifier(each) && !is_deleted(each)) functions.push_back(std::meta::reflect_constant(each));
    }
    return substitute(^^exposed_functions, functions);
}

struct all_members_t {};

}  // namespace detail

/// `template struct covey::expose_namespace<^^shop>;` is `expose` for each function that the namespace has declared so far, with all
/// overloads. It leaves out templates, operators and inner namespaces. Builds without reflection call them as usual.
template <std::meta::info Namespace, class Functions = typename [:detail::functions_of(Namespace):]>
    requires(is_namespace(Namespace))
struct expose_namespace {
    /// Registers the functions during static initialization.
    static inline const bool* const registration = &Functions::is_done;
};

/// `class [[=covey::all_members]] order { ... };` makes a class serializable: its bases, and then its data members in order, also the
/// private ones. The bytes equal those of a `serialize` that lists them.
inline constexpr detail::all_members_t all_members{};

}  // namespace covey

/// @cond
namespace cereal {

template <class Archive, class T>
    requires std::is_class_v<T> && (!std::meta::annotations_of_with_type(^^T, ^^const covey::detail::all_members_t).empty())
void CEREAL_SERIALIZE_FUNCTION_NAME(Archive& archive, T& value) {
    constexpr auto all = std::meta::access_context::unchecked();
    template for (constexpr std::meta::info base : std::define_static_array(bases_of(^^T, all))) {
        if constexpr (!is_empty_type(type_of(base))) archive(make_nvp(std::define_static_string(display_string_of(type_of(base))), value.[:base:]));
    }
    template for (constexpr std::meta::info member : std::define_static_array(nonstatic_data_members_of(^^T, all))) {
        archive(make_nvp(std::define_static_string(identifier_of(member)), value.[:member:]));
    }
}

}  // namespace cereal
/// @endcond
// clang-format on

#endif
