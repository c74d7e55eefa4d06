// The type rules that expressions, aggregates, join keys and files share, and the conversions between types.
#pragma once

#include <covey/data/detail/arrow.hpp>

#include <arrow/array/builder_binary.h>
#include <arrow/buffer.h>
#include <arrow/type_traits.h>
#include <arrow/util/bit_util.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

namespace covey::data::detail {

__extension__ using int128 = __int128;

constexpr int decimal_digits_max = 38;

inline bool is_exact_number(const arrow::DataType& type) noexcept { return arrow::is_integer(type.id()) || arrow::is_decimal(type.id()); }
inline bool is_number(const arrow::DataType& type) noexcept { return is_exact_number(type) || arrow::is_floating(type.id()); }
/// Returns true for a date or timestamp.
inline bool is_instant(const arrow::DataType& type) noexcept { return arrow::is_date(type.id()) || type.id() == arrow::Type::TIMESTAMP; }

/// Returns true if `holds` does for the type of one of the fields, at any depth.
bool any_nested(const arrow::FieldVector& fields, const auto& holds) {
    return std::ranges::any_of(fields, [&](const auto& each) { return holds(*each->type()) || any_nested(each->type()->fields(), holds); });
}

/// Returns the digits of an integer or decimal type: all of them, and those after the point. @{
int precision_of(const arrow::DataType& type) noexcept;
int scale_of(const arrow::DataType& type) noexcept;
/// @}
/// Returns the nanoseconds in one unit of a date, time, timestamp or duration, and 0 for any other type.
std::int64_t nanoseconds_per_tick(const arrow::DataType& type) noexcept;
/// Returns an empty string unless it is a timestamp with a time zone.
std::string zone_of(const arrow::DataType& type);
/// Throws data_error unless the exponent is from 0 to 38.
int128 power_of_ten(int exponent);

/// Returns the type to which values of both types are converted when they meet, or null if there is none.
type_ptr common_type(const type_ptr& left, const type_ptr& right);
/// The same for one column of two files, whose structs and lists may differ too.
type_ptr merged_type(const type_ptr& left, const type_ptr& right);
/// Unites the members of two structs by name, as nullable ones. Returns null if `merge` does for one.
type_ptr merged_struct(const arrow::DataType& left, const arrow::DataType& right, type_ptr (*merge)(const type_ptr&, const type_ptr&));
/// Returns the type of a name such as "decimal(9,2)". Throws data_error, whose message begins with `subject`.
type_ptr type_named(std::string_view name, const std::string& subject);

/// What a conversion does with digits that the new type lacks. A value outside its range is always an error, and a decimal always becomes
/// the nearest floating-point value.
enum class lost_digits : std::uint8_t { refuse, round };
/// Throws data_error.
array_ptr convert(const array_ptr& values, const type_ptr& type, lost_digits policy);

struct decimal_value {
    int128 units = 0;
    int precision = 1;
    int scale = 0;
};
/// Returns the shortest decimal that reads back as this value, unless that has more than 38 digits or the value is not finite.
std::optional<decimal_value> shortest_decimal(double value);

/// Reads a column of integers, decimals or times as counts of its smallest unit. The column must outlive it.
class exact_values {
public:
    explicit exact_values(const arrow::Array& column)
        : m_width(column.type()->byte_width()),
          m_is_unsigned(arrow::is_unsigned_integer(column.type_id())),
          m_bytes(column.data()->GetValues<std::uint8_t>(1, column.offset() * m_width)) {}

    [[gnu::always_inline]] int128 operator[](std::int64_t row) const { return m_width == 16 ? load<int128>(row) : load_other(row); }

private:
    int128 load_other(std::int64_t row) const {
        switch (m_width) {
            case 1: return m_is_unsigned ? load<std::uint8_t>(row) : load<std::int8_t>(row);
            case 2: return m_is_unsigned ? load<std::uint16_t>(row) : load<std::int16_t>(row);
            case 4: return m_is_unsigned ? load<std::uint32_t>(row) : load<std::int32_t>(row);
            case 8: return m_is_unsigned ? load<std::uint64_t>(row) : load<std::int64_t>(row);
            default: break;
        }
        const int128 low = load<int128>(2 * row);
        if (load<int128>(2 * row + 1) != (low < 0 ? -1 : 0)) throw data_error("a decimal has more than 38 digits; cast it to double");
        return low;
    }

    template <class T>
    int128 load(std::int64_t index) const noexcept {
        T value;
        std::memcpy(&value, m_bytes + static_cast<std::size_t>(index) * sizeof value, sizeof value);
        return value;
    }

    int m_width;
    bool m_is_unsigned;
    const std::uint8_t* m_bytes;
};

/// As memcpy, without a call for a few bytes.
inline void copy_text(void* target, const void* source, std::size_t size) noexcept {
    auto* const to = static_cast<char*>(target);
    const auto* const from = static_cast<const char*>(source);
    if (size > 16) {
        std::memcpy(to, from, size);
    } else if (size >= 8) {
        std::memcpy(to, from, 8);
        std::memcpy(to + size - 8, from + size - 8, 8);
    } else if (size >= 4) {
        std::memcpy(to, from, 4);
        std::memcpy(to + size - 4, from + size - 4, 4);
    } else if (size != 0) {
        to[0] = from[0];
        to[size / 2] = from[size / 2];
        to[size - 1] = from[size - 1];
    }
}

/// Returns a column of `compute(row)`, which is null where one of the inputs is. `Stored` is how the type stores a value.
template <class Stored, class Compute>
array_ptr compute_rows(const type_ptr& type, const arrow::ArrayVector& inputs, Compute compute) {
    const std::int64_t length = inputs.front()->length();
    std::shared_ptr<arrow::Buffer> validity;
    for (const array_ptr& input : inputs) {
        if (input->null_count() == 0) continue;
        if (validity == nullptr) {
            validity = value_of(arrow::AllocateEmptyBitmap(length));
            arrow::bit_util::SetBitsTo(validity->mutable_data(), 0, length, true);
        }
        for (std::int64_t row = 0; row < length; ++row) {
            if (input->IsNull(row)) arrow::bit_util::ClearBit(validity->mutable_data(), row);
        }
    }
    const std::shared_ptr<arrow::Buffer> values = value_of(arrow::AllocateBuffer(length * std::int64_t{sizeof(Stored)}));
    auto* const to = values->mutable_data_as<Stored>();
    const std::uint8_t* const valid = validity != nullptr ? validity->data() : nullptr;
    for (std::int64_t row = 0; row < length; ++row) {
        to[row] = valid == nullptr || arrow::bit_util::GetBit(valid, static_cast<std::uint64_t>(row)) ? compute(row) : Stored{};
    }
    return arrow::MakeArray(arrow::ArrayData::Make(type, length, {validity, values}));
}

/// Returns a column of the texts `compute(row)`, which is null where the input is.
template <class Builder = arrow::StringBuilder>
array_ptr compute_texts(const arrow::Array& input, auto compute) {
    Builder builder;
    check(builder.Reserve(input.length()));
    for (std::int64_t row = 0; row < input.length(); ++row) check(input.IsNull(row) ? builder.AppendNull() : builder.Append(compute(row)));
    return value_of(builder.Finish());
}

}  // namespace covey::data::detail
