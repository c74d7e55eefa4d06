#pragma once

#include <covey/core/error.hpp>
#include <covey/libtorch/tensor.hpp>

#include <ATen/ops/empty.h>

#include <algorithm>
#include <array>

namespace covey::libtorch::detail {

/// A type's code on the wire is its index plus 1. Checkpoints store the codes, so only append.
inline constexpr std::array wire_types{at::kFloat,  at::kDouble, at::kHalf,   at::kBFloat16,      at::kLong,         at::kInt,
                                       at::kShort,  at::kChar,   at::kByte,   at::kBool,          at::kComplexFloat, at::kComplexDouble,
                                       at::kUInt16, at::kUInt32, at::kUInt64, at::kFloat8_e4m3fn, at::kFloat8_e5m2};

COVEY_INLINE at::Tensor flatten_for_wire(const at::Tensor& tensor, tensor_header& header) {
    if (!tensor.defined()) return {};
    if (tensor.layout() != at::kStrided || tensor.is_nested())
        throw error(errc::bad_argument, "only dense tensors can be serialized; call to_dense() first");
    const auto* const type = std::find(wire_types.begin(), wire_types.end(), tensor.scalar_type());
    if (type == wire_types.end())
        throw error(errc::bad_argument, std::string("tensors of type ") + c10::toString(tensor.scalar_type()) + " cannot be serialized");
    header.type = static_cast<std::uint8_t>(type - wire_types.begin() + 1);
    header.shape = tensor.sizes().vec();
    return tensor.detach().cpu().resolve_conj().resolve_neg().contiguous();
}

COVEY_INLINE at::Tensor allocate_from_wire(const tensor_header& header, std::size_t bytes_left) {
    if (header.type == 0) return {};
    if (header.type > wire_types.size()) throw error(errc::bad_message, "a tensor has an unknown element type");
    const at::ScalarType type = wire_types.at(header.type - 1U);
    const bool is_empty = std::find(header.shape.begin(), header.shape.end(), 0) != header.shape.end();
    std::uint64_t elements_left = bytes_left / c10::elementSize(type);
    for (const std::int64_t extent : header.shape) {
        if (extent < 0) throw error(errc::bad_message, "a tensor has a negative size");
        if (!is_empty) elements_left /= static_cast<std::uint64_t>(extent);
    }
    if (!is_empty && elements_left == 0) throw error(errc::bad_message, "a tensor has more elements than the message");
    return at::empty(header.shape, type);
}

}  // namespace covey::libtorch::detail
