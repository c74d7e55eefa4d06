// Hashes of whole rows. They tell whether two attempts agree, and give a random shuffle its order, so they must not change.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/block.hpp>
#include <covey/data/detail/kernels.hpp>

#include <arrow/scalar.h>

#include <span>

namespace covey::data::detail {

inline void mix_values(const array_ptr& column, std::span<std::uint64_t> hashes);

/// Folds `value_at(row)` into the hash of each row that is not null.
template <class ValueAt>
void mix_each(const arrow::Array& column, std::span<std::uint64_t> hashes, ValueAt value_at) {
    constexpr std::uint64_t null_value = 0x6e75'6c6c'9e37'79b9;
    const bool has_nulls = column.null_count() != 0;
    std::int64_t row = 0;
    for (std::uint64_t& hash : hashes) {
        hash = mix64(hash ^ (has_nulls && column.IsNull(row) ? null_value : static_cast<std::uint64_t>(value_at(row))));
        ++row;
    }
}

template <class Lists>
void mix_lists(const Lists& lists, std::span<std::uint64_t> hashes) {
    const array_ptr& elements = lists.values();
    const std::int64_t width = arrow::is_fixed_width(elements->type_id()) ? elements->type()->byte_width() : 0;
    const auto hash_elements = [&](std::int64_t row) {
        const std::int64_t first = lists.value_offset(row);
        const std::int64_t length = lists.value_length(row);
        if (width > 0 && (elements->null_count() == 0 || elements->Slice(first, length)->null_count() == 0)) {
            const char* const bytes = elements->data()->GetValues<char>(1, (elements->offset() + first) * width);
            return hash_bytes({bytes, static_cast<std::size_t>(length * width)});
        }
        std::vector<std::uint64_t> each(static_cast<std::size_t>(length));
        mix_values(elements->Slice(first, length), each);
        return hash_bytes({reinterpret_cast<const char*>(each.data()), each.size() * sizeof(std::uint64_t)});
    };
    mix_each(lists, hashes, hash_elements);
}

inline void mix_values(const array_ptr& column, std::span<std::uint64_t> hashes) {
    if (hashes.empty()) return;
    const array_ptr stored = storage_of(column);
    const arrow::Array& values = *stored;
    const arrow::Type::type id = values.type_id();
    const auto mix_words = [&]<class Word>(Word) {
        mix_each(values, hashes, [words = values.data()->GetValues<Word>(1)](std::int64_t row) { return words[row]; });
    };
    const auto mix_views = [&](const auto& typed) {
        mix_each(values, hashes, [&typed](std::int64_t row) { return hash_bytes(typed.GetView(row)); });
    };
    if (id == arrow::Type::NA) return mix_each(values, hashes, [](std::int64_t) { return 0; });
    if (id == arrow::Type::BOOL)
        return mix_each(values, hashes, [&](std::int64_t row) { return static_cast<const arrow::BooleanArray&>(values).Value(row); });
    if (arrow::is_binary_like(id)) return mix_views(static_cast<const arrow::BinaryArray&>(values));
    if (arrow::is_large_binary_like(id)) return mix_views(static_cast<const arrow::LargeBinaryArray&>(values));
    if (arrow::is_fixed_size_binary(id)) return mix_views(static_cast<const arrow::FixedSizeBinaryArray&>(values));
    if (visit_lists(values, [hashes](const auto& lists) { mix_lists(lists, hashes); })) return;
    if (id == arrow::Type::STRUCT) {
        std::vector<std::uint64_t> members(hashes.size());
        for (const array_ptr& each : static_cast<const arrow::StructArray&>(values).fields()) mix_values(each, members);
        return mix_each(values, hashes, [&members](std::int64_t row) { return members.begin()[row]; });
    }
    switch (arrow::is_primitive(id) ? values.type()->byte_width() : 0) {
        case 1: return mix_words(std::uint8_t{});
        case 2: return mix_words(std::uint16_t{});
        case 4: return mix_words(std::uint32_t{});
        case 8: return mix_words(std::uint64_t{});
        default: return mix_each(values, hashes, [&](std::int64_t row) { return hash_bytes(value_of(values.GetScalar(row))->ToString()); });
    }
}

COVEY_INLINE std::vector<std::uint64_t> hash_rows(const arrow::RecordBatch& rows, std::uint64_t seed) {
    std::vector<std::uint64_t> hashes(static_cast<std::size_t>(rows.num_rows()), mix64(seed));
    for (const array_ptr& column : rows.columns()) mix_values(column, hashes);
    return hashes;
}

COVEY_INLINE std::uint64_t digest_rows(const arrow::RecordBatch& rows, std::int64_t position) {
    std::uint64_t sum = 0;
    for (const std::uint64_t hash : hash_rows(rows, 0)) sum += mix64(hash + static_cast<std::uint64_t>(position++));
    return sum;
}

}  // namespace covey::data::detail
