// Converts between users' row types and columns.
#pragma once

#include <covey/data/decimal.hpp>
#include <covey/data/detail/columns.hpp>
#include <covey/data/uuid.hpp>
#include <covey/data/zoned_time.hpp>
#include <covey/wire/fields.hpp>

#include <array>
#include <bit>
#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

namespace covey::data::detail {

/// `type()` describes the column. `append` adds a value to it and returns about how many bytes that took. `load` reads a value that is
/// not null.
template <class T>
struct codec {
    static_assert(
        sizeof(T) == 0,
        "covey: this type cannot be a column. Use numbers, bool, enums, data::decimal, data::uuid, data::zoned_time, std::string, "
        "std::chrono times, std::optional, std::vector, std::array or structs of these");
};

template <class T>
inline constexpr bool is_optional = false;
template <class T>
inline constexpr bool is_optional<std::optional<T>> = true;

template <class T>
std::size_t append_value(column_buffer& to, const T& value) {
    ++to.length;
    return codec<T>::append(to, value);
}

template <class T>
void load_value(const column_view& from, std::int64_t row, T& value) {
    if constexpr (!is_optional<T>) {
        if (from.is_null(row)) throw_null(from);
    }
    codec<T>::load(from, row, value);
}

template <class Stored>
struct fixed_width {
    static std::size_t put(column_buffer& to, Stored value) {
        to.values.append(reinterpret_cast<const char*>(&value), sizeof value);
        return sizeof value;
    }
    static Stored get(const column_view& from, std::int64_t row) noexcept {
        Stored value;
        std::memcpy(&value, from.values + static_cast<std::size_t>(from.offset + row) * sizeof value, sizeof value);
        return value;
    }
};

template <class T>
    requires(std::is_arithmetic_v<T> && sizeof(T) <= 8) || std::is_enum_v<T>
struct codec<T> {
    using number = typename std::conditional_t<std::is_enum_v<T>, std::underlying_type<T>, std::type_identity<T>>::type;

    static column_type type() {
        if constexpr (std::same_as<number, bool>) {
            return {column_kind::boolean};
        } else if constexpr (std::is_floating_point_v<number>) {
            return {sizeof(number) == 4 ? column_kind::float32 : column_kind::float64};
        } else {
            constexpr column_kind first = std::is_signed_v<number> ? column_kind::int8 : column_kind::uint8;
            return {static_cast<column_kind>(static_cast<int>(first) + std::countr_zero(sizeof(number)))};
        }
    }
    static std::size_t append(column_buffer& to, T value) { return fixed_width<T>::put(to, value); }
    static void load(const column_view& from, std::int64_t row, T& value) {
        if constexpr (std::same_as<number, bool>) {
            value = static_cast<T>(column_view::bit(from.values, from.offset + row));
        } else {
            value = fixed_width<T>::get(from, row);
        }
    }
};

template <std::integral Rep, class Period>
struct codec<std::chrono::duration<Rep, Period>> {
    using value_type = std::chrono::duration<Rep, Period>;
    static constexpr std::uint8_t digits = Period::den == 1 ? 0 : Period::den <= 1000 ? 3 : Period::den <= 1'000'000 ? 6 : 9;
    using unit = std::chrono::duration<std::int64_t, std::ratio<1, digits == 0   ? 1
                                                                   : digits == 3 ? 1000
                                                                   : digits == 6 ? 1'000'000
                                                                                 : 1'000'000'000>>;

    static column_type type() { return {column_kind::duration, digits}; }
    static std::size_t append(column_buffer& to, value_type value) { return fixed_width<std::int64_t>::put(to, unit(value).count()); }
    static void load(const column_view& from, std::int64_t row, value_type& value) {
        const unit stored(fixed_width<std::int64_t>::get(from, row));
        value = std::chrono::floor<value_type>(stored);
        if (unit(value) != stored) throw_too_precise(from);
    }
};

template <class Duration>
struct codec<std::chrono::sys_time<Duration>> {
    using value_type = std::chrono::sys_time<Duration>;
    static constexpr bool is_date = std::same_as<value_type, std::chrono::sys_days>;

    static column_type type() { return {is_date ? column_kind::date : column_kind::timestamp, codec<Duration>::digits}; }
    static std::size_t append(column_buffer& to, value_type value) {
        if (is_date) return fixed_width<std::int32_t>::put(to, static_cast<std::int32_t>(value.time_since_epoch().count()));
        return codec<Duration>::append(to, value.time_since_epoch());
    }
    static void load(const column_view& from, std::int64_t row, value_type& value) {
        Duration since_epoch{};
        if constexpr (is_date) {
            since_epoch = Duration(fixed_width<std::int32_t>::get(from, row));
        } else {
            codec<Duration>::load(from, row, since_epoch);
        }
        value = value_type(since_epoch);
    }
};

template <int Precision, int Scale>
struct codec<decimal<Precision, Scale>> {
    using words = std::array<std::int64_t, 2>;  // the low one first

    static column_type type() { return {.kind = column_kind::decimal, .digits = Scale, .precision = Precision}; }
    static std::size_t append(column_buffer& to, decimal<Precision, Scale> value) {
        return fixed_width<words>::put(to, {value.units(), value.units() < 0 ? -1 : 0});
    }
    static void load(const column_view& from, std::int64_t row, decimal<Precision, Scale>& value) {
        value = decimal<Precision, Scale>::from_units(fixed_width<words>::get(from, row)[0]);
    }
};

template <class Duration, zone_name Zone>
struct codec<zoned_time<Duration, Zone>> {
    static column_type type() {
        return {.kind = column_kind::timestamp, .digits = codec<Duration>::digits, .zone = std::string(Zone.text())};
    }
    static std::size_t append(column_buffer& to, zoned_time<Duration, Zone> value) {
        return codec<Duration>::append(to, value.get_sys_time().time_since_epoch());
    }
    static void load(const column_view& from, std::int64_t row, zoned_time<Duration, Zone>& value) {
        Duration since_epoch{};
        codec<Duration>::load(from, row, since_epoch);
        value = std::chrono::sys_time<Duration>(since_epoch);
    }
};

template <>
struct codec<uuid> {
    static column_type type() { return {column_kind::uuid}; }
    static std::size_t append(column_buffer& to, const uuid& value) { return fixed_width<uuid::byte_array>::put(to, value.bytes()); }
    static void load(const column_view& from, std::int64_t row, uuid& value) {
        value = uuid(fixed_width<uuid::byte_array>::get(from, row));
    }
};

/// Its fields are columns.
template <class T>
inline constexpr bool is_record = wire::has_fields<T>;
template <int Precision, int Scale>
inline constexpr bool is_record<decimal<Precision, Scale>> = false;
template <class Duration, zone_name Zone>
inline constexpr bool is_record<zoned_time<Duration, Zone>> = false;
template <>
inline constexpr bool is_record<uuid> = false;

template <class T>
concept byte_vector = std::same_as<T, std::vector<std::byte>> || std::same_as<T, std::vector<std::uint8_t>>;

template <class T>
    requires std::same_as<T, std::string> || byte_vector<T>
struct codec<T> {
    static column_type type() { return {byte_vector<T> ? column_kind::binary : column_kind::string}; }
    static std::size_t append(column_buffer& to, const T& value) {
        if (!value.empty()) to.values.append(reinterpret_cast<const char*>(value.data()), value.size());
        to.offsets.push_back(to_offset(to.values.size()));
        return value.size() + sizeof(std::int32_t);
    }
    static void load(const column_view& from, std::int64_t row, T& value) {
        const auto* const bytes = reinterpret_cast<const typename T::value_type*>(from.values);
        value.assign(bytes + from.offsets[from.offset + row], bytes + from.offsets[from.offset + row + 1]);
    }
};

template <class T>
struct list_codec {
    using element = typename T::value_type;

    static column_type type() { return {.kind = column_kind::list, .children = {codec<element>::type()}}; }
    static std::size_t append(column_buffer& to, const T& values) {
        std::size_t bytes = sizeof(std::int32_t);
        for (const element& each : values) bytes += append_value(to.children[0], each);
        to.offsets.push_back(to_offset(static_cast<std::size_t>(to.children[0].length)));
        return bytes;
    }
    static void load(const column_view& from, std::int64_t row, T& values) {
        std::int64_t at = from.offsets[from.offset + row];
        const std::int64_t length = from.offsets[from.offset + row + 1] - at;
        if constexpr (requires { values.clear(); }) {
            values.clear();
            values.reserve(static_cast<std::size_t>(length));
            for (const std::int64_t end = at + length; at < end; ++at) {
                element each = wire::make_placeholder<element>();
                load_value(from.children[0], at, each);
                values.push_back(std::move(each));
            }
        } else {
            if (length != std::ssize(values)) throw_wrong_length(from, length, values.size());
            for (element& each : values) load_value(from.children[0], at++, each);
        }
    }
};
template <class E>
    requires(!byte_vector<std::vector<E>>)
struct codec<std::vector<E>> : list_codec<std::vector<E>> {};
template <class E, std::size_t N>
struct codec<std::array<E, N>> : list_codec<std::array<E, N>> {};

template <class T>
    requires(!is_optional<T>)
struct codec<std::optional<T>> {
    static column_type type() {
        column_type inner = codec<T>::type();
        inner.is_nullable = true;
        return inner;
    }
    static std::size_t append(column_buffer& to, const std::optional<T>& value) {
        to.validity.push_back(value ? '\1' : '\0');
        return value ? codec<T>::append(to, *value) : codec<T>::append(to, wire::make_placeholder<T>());
    }
    static void load(const column_view& from, std::int64_t row, std::optional<T>& value) {
        if (from.is_null(row)) return value.reset();
        if (!value) value = wire::make_placeholder<T>();
        codec<T>::load(from, row, *value);
    }
};

template <class T>
    requires is_record<T>
struct codec<T> {
    static column_type type() {
        column_type all;
        wire::for_each_field(wire::make_placeholder<T>(), [&all]<class Field>(std::string_view name, const Field&) {
            all.children.push_back(codec<Field>::type());
            all.children.back().name = name;
        });
        return all;
    }
    static std::size_t append(column_buffer& to, const T& value) {
        std::size_t bytes = 0;
        auto column = to.children.begin();
        wire::for_each_field(value, [&](std::string_view, const auto& field) { bytes += append_value(*column++, field); });
        return bytes;
    }
    static void load(const column_view& from, std::int64_t row, T& value) {
        auto column = from.children.begin();
        wire::fill_fields(value, [&](std::string_view, auto& field) { load_value(*column++, from.offset + row, field); });
    }
};

/// Returns the columns of a row type. A type without fields is the single column `value`.
template <class T>
const column_type& row_type() {
    static const column_type type = [] {
        column_type all = codec<T>::type();
        if (is_record<T>) return all;
        all.name = "value";
        return column_type{.is_scalar_row = true, .children = {std::move(all)}};
    }();
    return type;
}

template <class T>
class row_reader {
public:
    explicit row_reader(const batch& rows) : m_view(rows, row_type<T>()) {}

    /// Reuses the memory of `value`.
    void load(std::int64_t row, T& value) const { load_value(is_record<T> ? m_view.root() : m_view.root().children[0], row, value); }

private:
    batch_view m_view;
};

template <class T>
class row_writer {
public:
    void append(const T& value) { m_bytes += append_value(is_record<T> ? m_rows : m_rows.children[0], value); }
    std::int64_t bytes() const noexcept { return static_cast<std::int64_t>(m_bytes); }
    batch finish() && {
        if (!is_record<T>) m_rows.length = m_rows.children[0].length;
        return make_batch(std::move(m_rows), row_type<T>());
    }

private:
    column_buffer m_rows{row_type<T>()};
    std::size_t m_bytes = 0;
};

}  // namespace covey::data::detail
