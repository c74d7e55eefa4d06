// Makes at::Tensor serializable, for calls, objects and checkpoints.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/wire/standard.hpp>

#include <ATen/core/Tensor.h>

#include <cstdint>
#include <vector>

namespace covey::libtorch::detail {

struct tensor_header {
    std::uint8_t type = 0;  ///< 0 for an undefined tensor
    std::vector<std::int64_t> shape;
};

/// Returns the elements as a contiguous CPU tensor, and describes them. Throws errc::bad_argument for a tensor that is not dense.
at::Tensor flatten_for_wire(const at::Tensor& tensor, tensor_header& header);
/// Throws errc::bad_message, before allocating, if the header is invalid or needs more than `bytes_left`.
at::Tensor allocate_from_wire(const tensor_header& header, std::size_t bytes_left);

}  // namespace covey::libtorch::detail

/// @cond
/// A tensor arrives as a contiguous copy on the CPU, without its gradient or autograd history.
template <>
struct covey::wire::layout<at::Tensor> {
    using parts = type_list<std::uint8_t, std::vector<std::int64_t>>;
    static constexpr bool shares_mutable = true;  // a call on the same peer must copy the elements too

    template <class Out>
    static void save(Out& out, const at::Tensor& tensor) {
        libtorch::detail::tensor_header header;
        const at::Tensor dense = libtorch::detail::flatten_for_wire(tensor, header);
        out(header.type, header.shape);
        if (dense.defined()) out.raw(dense.const_data_ptr(), dense.nbytes());
    }

    template <class In>
    static void load(In& in, at::Tensor& tensor) {
        libtorch::detail::tensor_header header;
        in(header.type, header.shape);
        tensor = libtorch::detail::allocate_from_wire(header, in.left());
        if (tensor.defined()) in.raw(tensor.mutable_data_ptr(), tensor.nbytes());
    }
};
/// @endcond
