// The kinds of value that a CSV column has, and the type that holds them all. Merging them in any order gives the same.
#pragma once

#include <covey/data/detail/source.hpp>
#include <covey/data/detail/types.hpp>

#include <arrow/util/key_value_metadata.h>

#include <algorithm>
#include <sstream>

namespace covey::data::detail {

struct value_kinds {
    enum kind : std::uint16_t {
        missing = 1 << 0,  ///< such as NA, or a quoted empty field. It is text only in a column of text
        integer = 1 << 1,
        large_integer = 1 << 2,  ///< a double may round it
        fraction = 1 << 3,
        long_fraction = 1 << 4,  ///< a double would round it
        scientific = 1 << 5,     ///< has an exponent or thousands separators
        not_finite = 1 << 6,
        code = 1 << 7,  ///< digits that a number would change, such as 007
        boolean = 1 << 8,
        date = 1 << 9,
        local_time = 1 << 10,
        zoned_time = 1 << 11,
        nanoseconds = 1 << 12,
        word = 1 << 13,
        quoted_text = 1 << 14,   ///< its writer has marked it as text
        huge_integer = 1 << 15,  ///< beyond int64
    };

    unsigned seen = 0;
    int whole_digits = 0;  ///< the most before the point
    int scale = 0;         ///< and after it

    /// Takes those that `field` has stored. For any other field, it takes values that need no other type than text.
    static value_kinds of(const arrow::Field& field) {
        value_kinds found{quoted_text};
        const arrow::Result<std::string> text = field.HasMetadata() ? field.metadata()->Get(key) : arrow::Status::KeyError("");
        if (text.ok()) std::istringstream(*text) >> found.seen >> found.whole_digits >> found.scale;
        return found;
    }

    void add(const value_kinds& other) noexcept {
        *this = {seen | other.seen, std::max(whole_digits, other.whole_digits), std::max(scale, other.scale)};
    }

    bool has_values() const noexcept { return (seen & ~unsigned{missing}) != 0; }

    /// Returns a field of the type that holds them, which stores them, and has `mixed_key` if that applies.
    std::shared_ptr<arrow::Field> field(const std::string& name) const {
        const type_ptr type = common_type();
        const auto facts = std::make_shared<arrow::KeyValueMetadata>();
        facts->Append(key, std::to_string(seen) + " " + std::to_string(whole_digits) + " " + std::to_string(scale));
        const bool has_numbers = (seen & (numbers & ~unsigned{not_finite})) != 0;
        const bool are_codes = has_only(numbers | code | quoted_text) && !has_only(numbers);
        if (type->id() == arrow::Type::STRING && has_numbers && !are_codes) facts->Append(mixed_key, "");
        return arrow::field(name, type, facts);
    }

private:
    static constexpr const char* key = "covey.values";
    static constexpr unsigned numbers = integer | large_integer | huge_integer | fraction | long_fraction | scientific | not_finite;

    bool has_only(unsigned kinds) const noexcept { return (seen & ~(kinds | missing)) == 0; }

    type_ptr common_type() const {
        const arrow::TimeUnit::type unit = (seen & nanoseconds) != 0 ? arrow::TimeUnit::NANO : arrow::TimeUnit::MICRO;
        if (!has_values()) return seen == 0 ? arrow::null() : arrow::utf8();
        if (has_only(integer | large_integer)) return arrow::int64();
        if (has_only(integer | fraction | scientific | not_finite)) return arrow::float64();
        if (has_only(integer | large_integer | fraction | long_fraction) && whole_digits + scale <= decimal_digits_max)
            return arrow::decimal128(decimal_digits_max, scale);
        if (has_only(boolean)) return arrow::boolean();
        if (has_only(date)) return arrow::date32();
        if (has_only(date | local_time | nanoseconds)) return arrow::timestamp(unit);
        return has_only(zoned_time | nanoseconds) ? arrow::timestamp(unit, "UTC") : arrow::utf8();
    }
};

}  // namespace covey::data::detail
