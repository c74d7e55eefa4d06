// JSON Schemas for the forms that wire/json.hpp reads and writes, and the OpenAPI description of a route.
#pragma once

#include <covey/http/detail/route.hpp>
#include <covey/wire/json.hpp>

#include <map>
#include <typeindex>

namespace covey::http::detail {

using json = nlohmann::json;

/// Collects the schemas of classes under their names, which lets them be recursive.
class schema_set {
public:
    template <class T>
    json of() {
        namespace form = wire::detail;
        if constexpr (std::same_as<T, bool>) {
            return simple("boolean");
        } else if constexpr (std::is_integral_v<T>) {
            return integer(std::numeric_limits<T>::min(), std::numeric_limits<T>::max());
        } else if constexpr (std::is_floating_point_v<T>) {
            return simple("number");
        } else if constexpr (std::same_as<T, std::string>) {
            return simple("string");
        } else if constexpr (std::same_as<T, std::monostate>) {
            return simple("null");
        } else if constexpr (form::is_a<T, std::chrono::duration>) {
            return of<typename T::rep>();
        } else if constexpr (form::nullable<T>) {
            return or_null(of<std::remove_cvref_t<decltype(*std::declval<T>())>>());
        } else if constexpr (form::keyed_by_string<T>) {
            return map_of(of<typename T::mapped_type>());
        } else if constexpr (form::growable<T> && !form::json_value<T>) {
            return array_of(of<typename T::value_type>(), std::nullopt);
        } else if constexpr (std::is_bounded_array_v<T>) {
            return array_of(of<std::remove_extent_t<T>>(), std::extent_v<T>);
        } else if constexpr (form::fixed_range<T>) {
            return array_of(of<typename T::value_type>(), std::tuple_size_v<T>);
        } else if constexpr (form::pair_or_tuple<T>) {
            return tuple_of(of_each(std::type_identity<T>()));
        } else if constexpr (form::is_a<T, std::variant>) {
            return variant_of(of_each(std::type_identity<T>()));
        } else if constexpr (std::is_enum_v<T>) {
            return simple(json(T{}).is_number() ? "integer" : "string");
        } else if constexpr (requires { requires !has_own_form<T> && wire::has_fields<T> && wire::has_placeholder<T>; }) {
            if (declare(typeid(T))) {
                wire::for_each_field(wire::make_placeholder<T>(), [this]<class Field>(std::string_view name, const Field&) {
                    this->add_field(typeid(T), name, this->of<Field>(), !wire::detail::nullable<Field>);
                });
            }
            return reference(typeid(T));
        } else {
            return json::object();
        }
    }

    static json simple(const char* type);

    json components = json::object();
    wire::json_options leniency;  // each setting has its own schemas

private:
    template <class T>
    static constexpr bool has_own_form = std::is_constructible_v<json, const T&> || requires(const json& from) { from.get<T>(); };

    template <template <class...> class List, class... Ts>
    json of_each(std::type_identity<List<Ts...>>) {
        json all = json::array();
        (all.push_back(of<std::remove_const_t<Ts>>()), ...);
        return all;
    }

    static json integer(std::int64_t min, std::uint64_t max);
    static json or_null(const json& value);
    static json map_of(const json& value);
    static json array_of(const json& element, std::optional<std::size_t> size);
    static json tuple_of(const json& elements);
    static json variant_of(const json& alternatives);

    std::string& name_of(std::type_index type);
    /// Returns false if the class has a schema already.
    bool declare(std::type_index type);
    void add_field(std::type_index type, std::string_view name, const json& schema, bool is_required);
    json reference(std::type_index type);

    std::map<std::tuple<std::type_index, bool, bool>, std::string> m_names;
};

inline constexpr const char* json_type = "application/json";
inline constexpr const char* events_type = "text/event-stream";
inline constexpr const char* any_type = "*/*";

/// Builds an OpenAPI operation: the inputs in the order of the function's parameters, then the output.
class operation {
public:
    operation(const route& described, schema_set& all);

    void add_input(const char* content_type, const json& schema, bool is_optional);
    /// Describes the names that no parameter took, and prepares `schemas` for the output.
    void end_inputs();
    /// A null content type means no content.
    void set_output(const char* content_type, const json& schema);

    schema_set& schemas;
    json document;

private:
    const route& m_route;
    std::size_t m_inputs = 0;
};

}  // namespace covey::http::detail
