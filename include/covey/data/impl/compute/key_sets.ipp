// A bitmap of integer join keys. It has a bit for each key of a small range, and is otherwise a Bloom filter with one hash.
#pragma once

#include <covey/data/detail/formula.hpp>

#include <arrow/util/endian.h>

#include <algorithm>
#include <bit>
#include <limits>

namespace covey::data::detail {

/// Calls `visit` with a pointer to the values of a column that suits a key set.
template <class Visit>
void visit_keys(const arrow::Array& keys, Visit visit) {
    if (keys.type_id() == arrow::Type::INT32) return visit(keys.data()->GetValues<std::int32_t>(1));
    visit(keys.data()->GetValues<std::int64_t>(1));
}

/// `mask` is the last bit of the set, whose size is a power of two.
inline std::uint64_t bit_of_key(std::int64_t key, std::uint64_t mask) noexcept {
    const auto word = static_cast<std::uint64_t>(key);
    return (word + ((word & ~mask) * 0x9E37'79B9'7F4A'7C15 >> 40)) & mask;
}

COVEY_INLINE expression key_set_of(const arrow::ArrayVector& keys, std::int64_t bytes_max) {
    constexpr std::uint64_t bits_per_key = 16;
    std::int64_t min = std::numeric_limits<std::int64_t>::max();
    std::int64_t max = std::numeric_limits<std::int64_t>::min();
    std::uint64_t count = 0;
    const auto for_each_value = [&keys](auto visit) {
        for (const array_ptr& some : keys) {
            visit_keys(*some, [&, has_nulls = some->null_count() != 0](const auto* values) {
                for (std::int64_t row = 0; row < some->length(); ++row) {
                    if (!has_nulls || some->IsValid(row)) visit(values[row]);
                }
            });
        }
    };
    for_each_value([&](std::int64_t key) {
        min = std::min(min, key);
        max = std::max(max, key);
        ++count;
    });
    const std::uint64_t bits_max = std::bit_floor(8 * static_cast<std::uint64_t>(std::max<std::int64_t>(bytes_max, 128)));
    const std::uint64_t range = static_cast<std::uint64_t>(max) - static_cast<std::uint64_t>(min);
    const std::uint64_t wanted = std::max(bits_per_key * count, range < bits_max ? range + 1 : 0);
    const std::uint64_t size = std::bit_ceil(std::clamp<std::uint64_t>(wanted, 1024, bits_max));
    std::string bytes(size / 8, '\0');
    auto* const bits = reinterpret_cast<std::uint8_t*>(bytes.data());
    for_each_value([bits, size](std::int64_t key) { arrow::bit_util::SetBit(bits, static_cast<std::int64_t>(bit_of_key(key, size - 1))); });
    return bytes;
}

COVEY_INLINE array_ptr in_key_set(const array_ptr& keys, std::string_view set) {
    if (!std::has_single_bit(set.size())) throw data_error("the bytes of a key set must be a power of two");
    const std::shared_ptr<arrow::Buffer> found = value_of(arrow::AllocateEmptyBitmap((keys->length() + 63) / 64 * 64));
    const auto* const bits = reinterpret_cast<const std::uint8_t*>(set.data());
    auto* const words = found->mutable_data_as<std::uint64_t>();
    const auto test_all = [words, bits, mask = 8 * set.size() - 1, length = keys->length()](const auto* values) {
        const auto test = [bits](const auto* first, std::int64_t count, auto bit_of) {
            std::uint64_t word = 0;
#pragma GCC unroll 8
            for (std::int64_t row = count - 1; row >= 0; --row) {
                const std::uint64_t bit = bit_of(first[row]);
                word = 2 * word + (std::uint64_t{bits[bit / 8]} >> bit % 8 & 1);
            }
            return arrow::bit_util::ToLittleEndian(word);
        };
        const auto hashed = [mask](std::int64_t key) { return bit_of_key(key, mask); };
        const auto plain = [](std::int64_t key) { return static_cast<std::uint64_t>(key); };
        std::int64_t first = 0;
        for (; first + 64 <= length; first += 64) {
            std::int64_t any = 0;
            for (std::int64_t row = 0; row < 64; ++row) any |= values[first + row];
            words[first / 64] = plain(any) <= mask ? test(values + first, 64, plain) : test(values + first, 64, hashed);
        }
        if (first < length) words[first / 64] = test(values + first, length - first, hashed);
    };
    visit_keys(*keys, test_all);
    for (std::int64_t row = 0, end = keys->null_count() == 0 ? 0 : keys->length(); row < end; ++row) {
        if (keys->IsNull(row)) arrow::bit_util::ClearBit(found->mutable_data(), row);
    }
    return std::make_shared<arrow::BooleanArray>(keys->length(), found);
}

}  // namespace covey::data::detail
