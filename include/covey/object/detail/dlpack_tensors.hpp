// Reads and makes DLPack's descriptions of tensors.
#pragma once

#include <covey/core/detail/throw_error.hpp>
#include <covey/core/error.hpp>

#include <dlpack/dlpack.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::detail {

template <class T>
concept dlpack_element = std::is_arithmetic_v<T> && !std::is_const_v<T> && !std::is_same_v<T, bool> && sizeof(T) <= 8;

template <class T>
inline constexpr DLDataType dlpack_type{
    static_cast<std::uint8_t>(std::is_floating_point_v<T> ? kDLFloat : (std::is_signed_v<T> ? kDLInt : kDLUInt)), 8 * sizeof(T), 1};

inline std::shared_ptr<DLManagedTensor> own_tensor(DLManagedTensor* tensor) {
    if (tensor == nullptr) throw_error(errc::bad_argument, "the DLPack tensor is null");
    return {tensor, [](DLManagedTensor* all) {
                if (all->deleter != nullptr) all->deleter(all);
            }};
}

inline std::span<const std::int64_t> shape_of_tensor(const DLTensor& tensor) noexcept {
    return {tensor.shape, static_cast<std::size_t>(tensor.ndim)};
}

/// Returns the strides of a dense row-major tensor, after its number of elements.
inline std::vector<std::int64_t> dense_strides(std::span<const std::int64_t> shape) {
    std::vector<std::int64_t> strides(shape.size() + 1, 1);
    for (std::size_t i = shape.size(); i-- != 0;) {
        if (shape[i] < 0 || __builtin_mul_overflow(strides[i + 1], shape[i], &strides[i]))
            throw_error(errc::bad_argument, "the shape of the DLPack tensor is negative or too large");
    }
    return strides;
}

template <class T>
std::span<T> elements_of_tensor(const DLTensor& tensor) {
    constexpr DLDataType wanted = dlpack_type<T>;
    if (tensor.dtype.code != wanted.code || tensor.dtype.bits != wanted.bits || tensor.dtype.lanes != 1) {
        throw_error(errc::bad_argument, "the DLPack tensor has the type code ", int{tensor.dtype.code}, " with ", int{tensor.dtype.bits},
                    " bits and ", int{tensor.dtype.lanes}, " lanes, and not ", int{wanted.code}, " with ", int{wanted.bits}, " bits");
    }
    const std::span<const std::int64_t> shape = shape_of_tensor(tensor);
    const std::vector<std::int64_t> dense = dense_strides(shape);
    if (dense[0] == 0) return {};
    for (std::size_t i = 0; tensor.strides != nullptr && i < shape.size(); ++i) {
        if (shape[i] > 1 && tensor.strides[i] != dense[i + 1])
            throw_error(errc::bad_argument, "the DLPack tensor has gaps or is not row-major: make it contiguous first");
    }
    return {reinterpret_cast<T*>(static_cast<std::byte*>(tensor.data) + tensor.byte_offset), static_cast<std::size_t>(dense[0])};
}

template <class T, class Buffer>
DLManagedTensor* make_tensor(Buffer&& elements, std::vector<std::int64_t> shape, DLDevice where) {
    if (shape.empty()) shape.push_back(static_cast<std::int64_t>(elements.size()));
    std::vector<std::int64_t> strides = dense_strides(shape);
    if (std::cmp_not_equal(strides[0], elements.size()))
        throw_error(errc::bad_argument, "the shape has ", strides[0], " elements, and the buffer ", elements.size());
    struct owner {
        Buffer elements;
        std::vector<std::int64_t> shape, strides;
        DLManagedTensor tensor;
    };
    auto* const all = new owner{std::forward<Buffer>(elements), std::move(shape), std::move(strides), {}};
    all->tensor.dl_tensor = {all->elements.data(),    where, static_cast<int>(all->shape.size()), dlpack_type<T>, all->shape.data(),
                             all->strides.data() + 1, 0};
    all->tensor.manager_ctx = all;
    all->tensor.deleter = [](DLManagedTensor* self) { delete static_cast<owner*>(self->manager_ctx); };
    return &all->tensor;
}

}  // namespace covey::detail
