// What the operators share.
#pragma once

#include <covey/data/detail/arrow.hpp>
#include <covey/data/detail/operators.hpp>

#include <arrow/array/array_primitive.h>
#include <arrow/buffer.h>
#include <arrow/compute/api_vector.h>
#include <arrow/compute/exec.h>
#include <arrow/stl_allocator.h>

#include <algorithm>
#include <cstdint>
#include <vector>

namespace covey::data::detail {

constexpr std::int64_t batch_rows_max = 64 << 10;

/// Returns how many of these rows make a batch of about `bytes`.
inline std::int64_t rows_in(std::int64_t bytes, const arrow::RecordBatch& rows) {
    const std::int64_t row_bytes = bytes_of(rows) / std::max<std::int64_t>(rows.num_rows(), 1) + 1;
    return std::clamp<std::int64_t>(bytes / row_bytes, 1, batch_rows_max);
}

inline array_ptr make_indices(std::vector<std::uint32_t> positions) {
    const std::int64_t length = std::ssize(positions);
    return std::make_shared<arrow::UInt32Array>(length, arrow::Buffer::FromVector(std::move(positions)));
}

/// For whole blocks and hash tables. It returns freed memory to the system at once, where Arrow's pool would keep as much as the budget.
arrow::MemoryPool* block_pool();

template <class T>
struct block_allocator : arrow::stl::allocator<T> {
    template <class Other>
    struct rebind {
        using other = block_allocator<Other>;
    };

    block_allocator() : arrow::stl::allocator<T>(block_pool()) {}
    template <class Other>
    explicit block_allocator(const block_allocator<Other>&) : block_allocator() {}
};
template <class T>
using pooled_vector = std::vector<T, block_allocator<T>>;

/// The indices are within the input, or null for a row of nulls. @{
array_ptr take_values(const array_ptr& values, const arrow::Array& indices, arrow::MemoryPool* pool = arrow::default_memory_pool());
batch take_rows(const batch& rows, const array_ptr& indices, arrow::MemoryPool* pool = arrow::default_memory_pool());
/// @}

/// Gives equal floating-point values the same bits, by which keys are compared: -0 becomes 0, and every NaN the same one. A UUID
/// becomes its storage.
array_ptr canonical_key(const array_ptr& column);

[[noreturn]] inline void throw_not_a_key(const arrow::DataType& type) {
    throw data_error("a column of type " + type.ToString() + " cannot be the key of a group or join");
}

/// Returns a hash of each row's values, whatever their types, which does not depend on how they are laid out in buffers.
std::vector<std::uint64_t> hash_rows(const arrow::RecordBatch& rows, std::uint64_t seed);
std::uint64_t hash_bytes(std::string_view bytes) noexcept;

/// Calls `visit` with the lists as their own class. Returns false for an array of any other type.
template <class Visit>
bool visit_lists(const arrow::Array& lists, Visit visit) {
    switch (lists.type_id()) {
        case arrow::Type::LIST:
        case arrow::Type::MAP: visit(static_cast<const arrow::ListArray&>(lists)); return true;
        case arrow::Type::LARGE_LIST: visit(static_cast<const arrow::LargeListArray&>(lists)); return true;
        case arrow::Type::FIXED_SIZE_LIST: visit(static_cast<const arrow::FixedSizeListArray&>(lists)); return true;
        default: return false;
    }
}

/// Returns the stable order of the rows, as 64-bit indices.
array_ptr sort_indices(const batch& rows, const std::vector<sort_key>& keys);

}  // namespace covey::data::detail
