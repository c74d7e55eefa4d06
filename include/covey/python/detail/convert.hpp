// Converts between C++ types and self-describing values.
#pragma once

#include <covey/python/array.hpp>
#include <covey/python/detail/value.hpp>
#include <covey/wire/fields.hpp>

#include <cmath>
#include <cstring>
#include <limits>
#include <optional>
#include <string_view>
#include <tuple>

namespace covey::python::detail {

template <class T, template <class...> class Template>
inline constexpr bool is_a = false;
template <template <class...> class Template, class... Ts>
inline constexpr bool is_a<Template<Ts...>, Template> = true;
template <class T>
inline constexpr bool is_array = false;
template <element T>
inline constexpr bool is_array<array<T>> = true;

template <class T>
concept iterable = requires(const T& all) { std::begin(all) != std::end(all); };
template <class T>
concept mapping = iterable<T> && requires { typename T::mapped_type; };
template <class T>
concept growable = requires(T& all, typename T::value_type one) { all.insert(all.end(), std::move(one)); };
template <class T>
concept tuple_like = is_a<T, std::pair> || is_a<T, std::tuple>;
template <class T>
concept byte_string = std::same_as<T, std::vector<std::byte>>;
template <class T>
concept nothing = std::same_as<T, std::monostate> || std::same_as<T, std::nullopt_t>;

template <class T>
void no_python_form() {
    static_assert(!sizeof(T), "covey: this type has no Python form: use numbers, text, containers, python::array, or a struct of those");
}

template <class T>
value write(const T& from, std::vector<tensor>& arrays) {
    value to;
    if constexpr (std::same_as<T, bool>) {
        to.data.emplace<bool>(from);
    } else if constexpr (std::is_enum_v<T>) {
        to = detail::write(static_cast<std::underlying_type_t<T>>(from), arrays);
    } else if constexpr (std::integral<T>) {
        const bool is_large = from > 0 && static_cast<std::uint64_t>(from) > std::uint64_t{INT64_MAX};
        if (is_large) to.data.emplace<std::uint64_t>(static_cast<std::uint64_t>(from));
        if (!is_large) to.data.emplace<std::int64_t>(static_cast<std::int64_t>(from));
    } else if constexpr (std::floating_point<T>) {
        to.data.emplace<double>(static_cast<double>(from));
    } else if constexpr (std::convertible_to<const T&, std::string_view>) {
        to.data.emplace<std::string>(std::string_view(from));
    } else if constexpr (byte_string<T>) {
        to.data.emplace<binary>().bytes = as_text(from);
    } else if constexpr (is_a<T, std::optional>) {
        if (from) to = detail::write(*from, arrays);
    } else if constexpr (is_a<T, std::variant>) {
        to = std::visit([&arrays](const auto& each) { return detail::write(each, arrays); }, from);
    } else if constexpr (is_array<T>) {
        to.data.emplace<array_index>().index = arrays.size();
        tensor& added = arrays.emplace_back();
        added.type = type_of_element<typename T::value_type>();
        added.shape.push_back(0);
        if (from.tensor() != nullptr) added = *from.tensor();
    } else if constexpr (mapping<T>) {
        std::vector<value>& items = to.data.emplace<dictionary>().items;
        for (const auto& [key, each] : from) {
            items.push_back(detail::write(key, arrays));
            items.push_back(detail::write(each, arrays));
        }
        static_assert(
            requires(T& all, typename T::key_type key) { all.at(key); }, "covey: a Python dict cannot hold equal keys: use a map");
    } else if constexpr (iterable<T>) {
        std::vector<value>& items = to.data.emplace<sequence>().items;
        for (auto&& each : from) items.push_back(detail::write<std::iter_value_t<decltype(std::begin(from))>>(each, arrays));
    } else if constexpr (tuple_like<T>) {
        sequence& all = to.data.emplace<sequence>();
        all.is_tuple = true;
        std::apply([&](const auto&... each) { (all.items.push_back(detail::write(each, arrays)), ...); }, from);
    } else if constexpr (nothing<T>) {
        to.data.emplace<std::monostate>();
    } else if constexpr (wire::has_fields<T>) {
        std::vector<value>& items = to.data.emplace<dictionary>().items;
        wire::for_each_field(from, [&](std::string_view name, const auto& field) {
            items.push_back(detail::write(name, arrays));
            items.push_back(detail::write(field, arrays));
        });
    } else {
        no_python_form<T>();
    }
    return to;
}

template <class... Args>
message write_arguments(const Args&... args) {
    message all;
    [[maybe_unused]] std::vector<value>& items = all.root.data.emplace<sequence>().items;
    (items.push_back(detail::write(args, all.arrays)), ...);
    return all;
}

/// Reads one value of a message whose arrays are fetched. A mismatch throws errc::bad_argument with the path to the value. A reader must
/// not outlive its parent.
class reader {
public:
    /// `name` starts the path, as in "argument 'points' of scale".
    reader(const value& from, const std::vector<tensor>& arrays, std::string_view name) noexcept
        : m_value(from), m_arrays(arrays), m_name(name) {}

    template <class T>
    T get() const {
        T to = wire::make_placeholder<T>();
        read(to);
        return to;
    }

private:
    reader(const reader& parent, const value& from, std::string_view field, std::size_t index) noexcept
        : m_value(from), m_arrays(parent.m_arrays), m_parent(&parent), m_name(field), m_index(index) {}

    template <class T>
    void read(T& to) const {
        if constexpr (std::same_as<T, bool>) {
            to = expect<bool>("a bool");
        } else if constexpr (std::is_enum_v<T>) {
            to = static_cast<T>(get<std::underlying_type_t<T>>());
        } else if constexpr (std::integral<T>) {
            to = static_cast<T>(integer(std::numeric_limits<T>::min(), std::numeric_limits<T>::max()));
        } else if constexpr (std::floating_point<T>) {
            to = static_cast<T>(real(std::same_as<T, float> ? std::numeric_limits<float>::max() : std::numeric_limits<double>::max()));
        } else if constexpr (std::same_as<T, std::string>) {
            to = expect<std::string>("a str");
        } else if constexpr (byte_string<T>) {
            const bytes_view bytes = as_bytes_view(expect<binary>("bytes").bytes);
            to.assign(bytes.begin(), bytes.end());
        } else if constexpr (is_a<T, std::optional>) {
            to.reset();
            if (!std::holds_alternative<std::monostate>(m_value.data)) to.emplace(get<typename T::value_type>());
        } else if constexpr (is_a<T, std::variant>) {
            read_variant(to);
        } else if constexpr (is_array<T>) {
            to = T(std::make_shared<const tensor>(array_of(type_of_element<typename T::value_type>())));
        } else if constexpr (mapping<T>) {
            read_mapping(to);
        } else if constexpr (growable<T>) {
            read_elements(to);
        } else if constexpr (iterable<T>) {
            const std::vector<value>& items = items_of(std::size(to));
            for (std::size_t i = 0; i < items.size(); ++i) child(items[i], i).read(to[i]);
        } else if constexpr (tuple_like<T>) {
            [[maybe_unused]] const std::vector<value>& items = items_of(std::tuple_size_v<T>);
            [[maybe_unused]] std::size_t i = 0;
            std::apply([&](auto&... each) { ((child(items[i], i).read(each), ++i), ...); }, to);
        } else if constexpr (std::same_as<T, std::monostate>) {
            expect<std::monostate>("None");
        } else if constexpr (wire::has_fields<T>) {
            read_fields(to);
        } else {
            no_python_form<T>();
        }
    }

    template <class T>
    void read_elements(T& to) const {
        using item = typename T::value_type;
        to.clear();
        if constexpr (element<item> && is_a<T, std::vector>) {
            if (std::holds_alternative<array_index>(m_value.data)) {
                const tensor& from = array_of(type_of_element<item>());
                if (from.shape.size() != 1) mismatch("an array of one dimension");
                const std::span<const std::uint8_t> bytes = from.bytes(sizeof(item));
                to.resize(bytes.size() / sizeof(item));
                if (!to.empty()) std::memcpy(to.data(), bytes.data(), bytes.size());
                return;
            }
        }
        const std::vector<value>& items = expect<sequence>("a list").items;
        for (std::size_t i = 0; i < items.size(); ++i) {
            to.insert(to.end(), child(items[i], i).template get<item>());
            if (to.size() != i + 1) child(items[i], i).fail("it equals an earlier element of the set");
        }
    }

    template <class T>
    void read_mapping(T& to) const {
        const std::vector<value>& items = pairs();
        to.clear();
        for (std::size_t i = 0; i < items.size() / 2; ++i) {
            const std::string* const name = std::get_if<std::string>(&items[2 * i].data);
            const reader mapped(*this, items[2 * i + 1], name != nullptr ? std::string_view(*name) : std::string_view(), i);
            to.emplace(child(items[2 * i], i).template get<typename T::key_type>(), mapped.get<typename T::mapped_type>());
            if (to.size() != i + 1) mapped.fail("its key equals an earlier one");
        }
    }

    template <class... Ts>
    void read_variant(std::variant<Ts...>& to) const {
        const auto fits = [&]<class T>(std::type_identity<T>) {
            try {
                to.template emplace<T>(get<T>());
                return true;
            } catch (const error&) {
                return false;
            }
        };
        if (!(fits(std::type_identity<Ts>()) || ...)) mismatch("one of the variant's types");
    }

    template <class T>
    void read_fields(T& to) const {
        std::vector<std::string> names;
        wire::fill_fields(to, [&]<class Field>(std::string_view name, Field& field) {
            names.emplace_back(name);
            if (const value* const found = find_field(name)) {
                reader(*this, *found, name, 0).read(field);
            } else if (!is_a<Field, std::optional>) {
                reader(*this, m_value, name, 0).fail("this field is missing");
            }
        });
        refuse_other_fields(names);
    }

    template <class T>
    const T& expect(std::string_view wanted) const {
        const T* const found = std::get_if<T>(&m_value.data);
        if (found == nullptr) mismatch(wanted);
        return *found;
    }
    reader child(const value& from, std::size_t index) const noexcept { return {*this, from, {}, index}; }

    /// Returns the bits of an integer within the bounds.
    std::uint64_t integer(std::int64_t min, std::uint64_t max) const;
    double real(double max) const;
    const std::vector<value>& items_of(std::size_t count) const;
    const std::vector<value>& pairs() const;
    const value* find_field(std::string_view name) const;
    void refuse_other_fields(const std::vector<std::string>& names) const;
    const tensor& array_of(const std::string& type) const;
    std::string path() const;
    [[noreturn]] void mismatch(std::string_view wanted) const;
    [[noreturn]] void fail(const std::string& why) const;

    const value& m_value;
    const std::vector<tensor>& m_arrays;
    const reader* m_parent = nullptr;
    std::string_view m_name;  // below the root, of a field; empty for an element
    std::size_t m_index = 0;
};

}  // namespace covey::python::detail
