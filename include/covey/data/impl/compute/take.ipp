// Gathering rows. Plain columns without nulls have loops of their own, which take a fraction of the time of Arrow's general kernel.
#pragma once

#include <covey/data/detail/kernels.hpp>
#include <covey/data/detail/types.hpp>

#include <limits>
#include <numeric>
#include <span>

namespace covey::data::detail {

template <std::size_t Width, class Index>
array_ptr take_fixed(const arrow::Array& values, std::span<const Index> rows, arrow::MemoryPool* pool) {
    const std::shared_ptr<arrow::Buffer> taken = value_of(arrow::AllocateBuffer(std::ssize(rows) * std::int64_t{Width}, pool));
    const auto* const from = values.data()->GetValues<std::uint8_t>(1, values.offset() * std::int64_t{Width});
    std::uint8_t* const to = taken->mutable_data();
    for (std::size_t i = 0; i < rows.size(); ++i) std::memcpy(to + i * Width, from + rows[i] * Width, Width);
    return arrow::MakeArray(arrow::ArrayData::Make(values.type(), std::ssize(rows), {nullptr, taken}, 0));
}

/// Returns null unless each text is one byte, as flags are.
template <class Index>
array_ptr take_letters(const arrow::BinaryArray& values, std::span<const Index> rows, arrow::MemoryPool* pool) {
    const std::int32_t* const starts = values.raw_value_offsets();
    if (values.total_values_length() != values.length() || std::ssize(rows) > values.length() || std::ssize(rows) < values.length() / 4)
        return nullptr;
    std::int32_t excess = 0;
    for (std::int64_t i = 0, length = values.length(); i < length; ++i) excess |= starts[i + 1] - starts[i] - 1;
    if (excess != 0) return nullptr;
    const std::shared_ptr<arrow::Buffer> offsets = value_of(arrow::AllocateBuffer((std::ssize(rows) + 1) * 4, pool));
    std::iota(offsets->mutable_data_as<std::int32_t>(), offsets->mutable_data_as<std::int32_t>() + rows.size() + 1, 0);
    const std::shared_ptr<arrow::Buffer> taken = value_of(arrow::AllocateBuffer(std::ssize(rows), pool));
    std::ranges::transform(rows, taken->mutable_data(), [from = values.raw_data() + starts[0]](Index row) { return from[row]; });
    return arrow::MakeArray(arrow::ArrayData::Make(values.type(), std::ssize(rows), {nullptr, offsets, taken}, 0));
}

/// Returns null if the result is too large for 32-bit offsets.
template <class Index>
array_ptr take_texts(const arrow::BinaryArray& values, std::span<const Index> rows, arrow::MemoryPool* pool) {
    constexpr std::int32_t short_bytes = 32;  // copied whatever the length, if both buffers have that many left
    if (array_ptr letters = take_letters(values, rows, pool)) return letters;
    const std::shared_ptr<arrow::Buffer> offsets = value_of(arrow::AllocateBuffer((std::ssize(rows) + 1) * 4, pool));
    const std::int32_t* const starts = values.raw_value_offsets();
    auto* const new_starts = offsets->mutable_data_as<std::int32_t>();
    std::int64_t total = 0;
    new_starts[0] = 0;
    for (std::size_t i = 0; i < rows.size(); ++i) {
        total += starts[rows[i] + 1] - starts[rows[i]];
        new_starts[i + 1] = static_cast<std::int32_t>(total);
    }
    if (total >= std::numeric_limits<std::int32_t>::max()) return nullptr;
    const std::shared_ptr<arrow::Buffer> taken = value_of(arrow::AllocateBuffer(total, pool));
    const std::uint8_t* const from = values.raw_data();
    std::uint8_t* const to = taken->mutable_data();
    const std::int32_t end = starts[values.length()];
    for (std::size_t i = 0; i < rows.size(); ++i) {
        const std::int32_t start = starts[rows[i]];
        const std::int32_t length = new_starts[i + 1] - new_starts[i];
        if (length <= short_bytes && end - start >= short_bytes && total - new_starts[i] >= short_bytes) {
            std::memcpy(to + new_starts[i], from + start, short_bytes);
        } else {
            std::copy_n(from + start, length, to + new_starts[i]);
        }
    }
    return arrow::MakeArray(arrow::ArrayData::Make(values.type(), std::ssize(rows), {nullptr, offsets, taken}, 0));
}

/// Returns null for a column that is left to Arrow.
template <class Index>
array_ptr take_plain(const arrow::Array& values, const arrow::Array& indices, arrow::MemoryPool* pool) {
    const std::span rows(indices.data()->GetValues<Index>(1), static_cast<std::size_t>(indices.length()));
    if (arrow::is_binary_like(values.type_id())) return take_texts(static_cast<const arrow::BinaryArray&>(values), rows, pool);
    if (!arrow::is_primitive(values.type_id()) && !arrow::is_fixed_size_binary(values.type_id())) return nullptr;
    switch (values.type()->byte_width()) {
        case 4: return take_fixed<4>(values, rows, pool);
        case 8: return take_fixed<8>(values, rows, pool);
        case 16: return take_fixed<16>(values, rows, pool);
        default: return nullptr;
    }
}

COVEY_INLINE array_ptr take_values(const array_ptr& values, const arrow::Array& indices, arrow::MemoryPool* pool) {
    array_ptr taken;
    if (values->length() != 0 && values->null_count() == 0 && indices.null_count() == 0) {
        if (indices.type_id() == arrow::Type::UINT32) taken = take_plain<std::uint32_t>(*values, indices, pool);
        if (indices.type_id() == arrow::Type::UINT64) taken = take_plain<std::uint64_t>(*values, indices, pool);
    }
    if (taken != nullptr) return taken;
    arrow::compute::ExecContext with_pool(pool);
    return value_of(arrow::compute::Take(*values, indices, arrow::compute::TakeOptions::NoBoundsCheck(), &with_pool));
}

COVEY_INLINE batch take_rows(const batch& rows, const array_ptr& indices, arrow::MemoryPool* pool) {
    arrow::ArrayVector columns = rows->columns();
    for (array_ptr& each : columns) each = take_values(each, *indices, pool);
    return arrow::RecordBatch::Make(rows->schema(), indices->length(), std::move(columns));
}

}  // namespace covey::data::detail
