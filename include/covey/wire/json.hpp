// Converts values to and from nlohmann::json, and makes nlohmann::json serializable. Optional: covey.hpp does not include it.
#pragma once

#include <covey/wire/detail/json_layout.hpp>
#include <covey/wire/detail/json_path.hpp>
#include <covey/wire/fields.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cmath>
#include <limits>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

namespace covey::wire {

/// Options of from_json and parse_json.
struct json_options {
    bool allow_missing = false;  ///< Any missing field keeps its default. Otherwise only optionals and smart pointers may be missing.
    bool allow_unknown = false;  ///< Keys that name no field are ignored.
};

namespace detail {

template <class T>
concept nullable =
    has_layout<T> && !polymorphic_pointer<T> && (is_a<T, std::optional> || is_a<T, std::unique_ptr> || is_a<T, std::shared_ptr>);
template <class T>
concept growable = has_layout<T> && requires(T& all, typename T::value_type one) { all.insert(all.end(), std::move(one)); };
template <class T>
concept keyed_by_string = growable<T> && std::same_as<typename T::key_type, std::string> && requires(T& map) { map.at(""); };
template <class T>
concept fixed_range = std::is_bounded_array_v<T> || std::same_as<T, std::array<typename T::value_type, std::tuple_size<T>::value>>;
template <class T>
concept pair_or_tuple = is_a<T, std::pair> || is_a<T, std::tuple>;

template <class T>
void no_json_form() {
    static_assert(never<T>, "covey: this type has no JSON form: name its fields in a serialize(), or give it to_json() and from_json()");
}

template <class T>
nlohmann::json write_json(const T& value, const json_path& path) {
    nlohmann::json json;
    if constexpr (json_value<T> || std::is_integral_v<T> || std::same_as<T, std::string>) {
        json = value;
    } else if constexpr (std::is_floating_point_v<T>) {
        if (!std::isfinite(value)) path.fail("JSON has no NaN or infinity: use std::optional");
        json = value;
    } else if constexpr (is_a<T, std::chrono::duration>) {
        json = detail::write_json(value.count(), path);
    } else if constexpr (nullable<T>) {
        if (value) json = detail::write_json(*value, path);
    } else if constexpr (keyed_by_string<T>) {
        json = nlohmann::json::object();
        for (const auto& [key, each] : value) json.emplace(key, detail::write_json(each, path.field(key)));
    } else if constexpr (growable<T> || fixed_range<T>) {
        using element = std::iter_value_t<decltype(std::begin(value))>;
        json = nlohmann::json::array();
        for (auto&& each : value) json.push_back(detail::write_json<element>(each, path.element(json.size())));
    } else if constexpr (pair_or_tuple<T>) {
        json = nlohmann::json::array();
        std::apply([&](const auto&... each) { (json.push_back(detail::write_json(each, path.element(json.size()))), ...); }, value);
    } else if constexpr (is_a<T, std::variant>) {
        json.push_back(value.index());
        std::visit([&](const auto& each) { json.push_back(detail::write_json(each, path.element(1))); }, value);
    } else if constexpr (requires { nlohmann::adl_serializer<T>::to_json(json, value); }) {
        nlohmann::adl_serializer<T>::to_json(json, value);
    } else if constexpr (has_fields<T>) {
        json = nlohmann::json::object();
        wire::for_each_field(value, [&](std::string_view name, const auto& field) {
            const json_path inner = path.field(name);
            if (!json.emplace(std::string(name), detail::write_json(field, inner)).second) inner.fail("two fields have this name");
        });
    } else if constexpr (!std::same_as<T, std::monostate>) {
        no_json_form<T>();
    }
    return json;
}

/// Reads one JSON value. A reader must not outlive its parent.
class json_reader {
public:
    json_reader(const nlohmann::json& json, json_path path, json_options options) noexcept
        : m_json(json), m_path(path), m_options(options) {}

    template <class T>
    T get() const {
        T value = make_placeholder<T>();
        read(value);
        return value;
    }

private:
    template <class T>
    void read(T& value) const {
        if constexpr (json_value<T>) {
            check_depth();
            value = m_json;
        } else if constexpr (std::same_as<T, bool>) {
            expect(m_json.is_boolean(), "true or false");
            value = m_json.get<bool>();
        } else if constexpr (std::is_integral_v<T>) {
            check_integer(std::numeric_limits<T>::min(), std::numeric_limits<T>::max());
            value = m_json.get<T>();
        } else if constexpr (std::is_floating_point_v<T>) {
            expect(m_json.is_number(), "a number");
            value = m_json.get<T>();
            expect(std::isfinite(value), "a number within the range of its type");
        } else if constexpr (std::same_as<T, std::string>) {
            expect(m_json.is_string(), "a string");
            value = m_json.get_ref<const std::string&>();
        } else if constexpr (std::same_as<T, std::monostate>) {
            expect(m_json.is_null(), "null");
        } else if constexpr (is_a<T, std::chrono::duration>) {
            value = T(get<typename T::rep>());
        } else if constexpr (nullable<T>) {
            read_nullable(value);
        } else if constexpr (keyed_by_string<T>) {
            expect(m_json.is_object(), "an object");
            value.clear();
            for (auto at = m_json.begin(); at != m_json.end(); ++at) value.emplace(at.key(), member(at).get<typename T::mapped_type>());
        } else if constexpr (growable<T>) {
            read_elements(value);
        } else if constexpr (fixed_range<T>) {
            check_length(std::size(value));
            for (std::size_t i = 0; i != std::size(value); ++i) element(i).read(value[i]);
        } else if constexpr (pair_or_tuple<T>) {
            check_length(std::tuple_size_v<T>);
            std::size_t i = 0;
            std::apply([&](auto&... each) { (element(i++).read(each), ...); }, value);
        } else if constexpr (is_a<T, std::variant>) {
            read_variant(value, std::make_index_sequence<std::variant_size_v<T>>());
        } else if constexpr (requires { m_json.get<T>(); }) {
            read_custom(value);
        } else if constexpr (has_fields<T>) {
            read_fields(value);
        } else {
            no_json_form<T>();
        }
    }

    template <class T>
    void read_nullable(T& value) const {
        using inner = std::remove_cvref_t<decltype(*value)>;
        if (m_json.is_null()) {
            value.reset();
        } else if constexpr (is_a<T, std::optional>) {
            value.emplace(get<inner>());
        } else {
            value = std::make_unique<inner>(get<inner>());
        }
    }

    template <class T>
    void read_elements(T& all) const {
        expect(m_json.is_array(), "an array");
        all.clear();
        for (std::size_t i = 0; i != m_json.size(); ++i) {
            if constexpr (requires { typename T::mapped_type; }) {
                all.insert(all.end(), element(i).get<std::pair<typename T::key_type, typename T::mapped_type>>());
            } else {
                all.insert(all.end(), element(i).get<typename T::value_type>());
            }
            if (all.size() != i + 1) m_path.element(i).fail("duplicate key");
        }
    }

    template <class... Ts, std::size_t... Is>
    void read_variant(std::variant<Ts...>& value, std::index_sequence<Is...>) const {
        check_length(2);
        element(0).check_integer(0, sizeof...(Ts) - 1);
        const auto index = m_json[0].get<std::size_t>();
        ((index == Is ? static_cast<void>(value.template emplace<Is>(element(1).get<Ts>())) : void()), ...);
    }

    /// Uses the type's nlohmann conversion.
    template <class T>
    void read_custom(T& value) const {
        check_depth();
        if constexpr (std::is_enum_v<T>) expect(!m_json.is_number_float(), "a value of the enumeration");
        try {
            value = m_json.get<T>();
        } catch (const std::exception& e) {
            m_path.fail(e.what());
        }
        // nlohmann truncates a large number, and turns an unknown name into the first enumerator.
        if constexpr (std::is_enum_v<T>) expect(nlohmann::json(value) == m_json, "a value of the enumeration");
    }

    template <class T>
    void read_fields(T& value) const {
        expect(m_json.is_object(), "an object");
        std::size_t found = 0;
        wire::fill_fields(value, [&]<class Field>(std::string_view name, Field& field) {
            if (const auto at = m_json.find(std::string(name)); at != m_json.end()) {
                member(at).read(field);
                ++found;
            } else if (!nullable<Field> && !m_options.allow_missing) {
                m_path.field(name).fail("missing field");
            }
        });
        if (found == m_json.size() || m_options.allow_unknown) return;
        std::vector<std::string> names;
        wire::for_each_field(value, [&names](std::string_view name, const auto&) { names.emplace_back(name); });
        check_keys(names);
    }

    void check_keys(const std::vector<std::string>& names) const {
        for (auto at = m_json.begin(); at != m_json.end(); ++at) {
            if (std::find(names.begin(), names.end(), at.key()) == names.end())
                m_path.field(at.key()).fail("unknown field; the fields are " + nlohmann::json(names).dump());
        }
    }

    void check_integer(std::int64_t min, std::uint64_t max) const {
        const auto fits = [&](auto n) { return std::cmp_greater_equal(n, min) && std::cmp_less_equal(n, max); };
        expect(m_json.is_number_integer(), "an integer");
        if (m_json.is_number_unsigned() ? fits(m_json.get<std::uint64_t>()) : fits(m_json.get<std::int64_t>())) return;
        expect(false, covey::detail::concat({"an integer from ", min, " to ", max}));
    }

    void check_length(std::size_t length) const {
        expect(m_json.is_array(), "an array");
        if (m_json.size() != length) m_path.fail(covey::detail::concat({"expected ", length, " elements, got ", m_json.size()}));
    }

    /// Called before code that recurses without a limit, such as json's copy constructor.
    void check_depth() const {
        if (!m_json.is_structured()) return;
        std::size_t i = 0;
        for (auto at = m_json.begin(); at != m_json.end(); ++at) (m_json.is_object() ? member(at) : element(i++)).check_depth();
    }

    void expect(bool holds, std::string_view what) const {
        if (!holds)
            m_path.fail(covey::detail::concat({"expected ", what, ", got ", m_json.is_number() ? m_json.dump() : m_json.type_name()}));
    }

    json_reader element(std::size_t index) const { return {m_json[index], m_path.element(index), m_options}; }
    json_reader member(const nlohmann::json::const_iterator& at) const { return {*at, m_path.field(at.key()), m_options}; }

    const nlohmann::json& m_json;
    json_path m_path;
    json_options m_options;
};

}  // namespace detail

/// Converts a value to JSON. A type with named fields becomes an object, unless it has an nlohmann `to_json` function.
/// Throws errc::bad_argument, naming the field, for NaN, infinity and nesting deeper than 256.
template <std::destructible T>
nlohmann::json to_json(const T& value) {
    return detail::write_json(value, detail::json_path("to_json"));
}

/// Converts JSON to a T. Throws errc::bad_argument, naming the field, for a wrong type, a number out of range, a missing or
/// unknown field and nesting deeper than 256.
template <std::move_constructible T>
T from_json(const nlohmann::json& json, json_options options = {}) {
    return detail::json_reader(json, detail::json_path("from_json"), options).get<T>();
}

/// Parses text and converts it as from_json does. A syntax error throws errc::bad_argument with the line and column.
template <std::move_constructible T>
T parse_json(std::string_view text, json_options options = {}) {
    const detail::json_path root("parse_json");
    nlohmann::json json;
    try {
        json = nlohmann::json::parse(text);
    } catch (const nlohmann::json::exception& e) {
        root.fail(e.what());
    }
    return detail::json_reader(json, root, options).get<T>();
}

}  // namespace covey::wire
