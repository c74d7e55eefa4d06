// A sharded parameter is flattened, padded with zeros and cut into one piece of equal size for each rank.
#pragma once

#include <ATen/core/Tensor.h>

#include <cstdint>
#include <vector>

namespace covey::libtorch::detail {

/// Lives with the storage of a piece, so that every alias of the parameter has it.
struct piece {
    at::Tensor memory;
    std::vector<std::int64_t> shape;  ///< of the whole parameter
    std::size_t rank = 0, ranks = 1;

    /// Returns the position of its first element in the flattened parameter.
    std::int64_t begin() const { return static_cast<std::int64_t>(rank) * memory.numel(); }
};

/// Is at least 1.
std::int64_t piece_size(at::IntArrayRef shape, std::size_t ranks);
/// Returns null for a tensor that is whole.
const piece* piece_of(const at::Tensor& tensor);
/// Replaces the data of a whole parameter by a piece. Throws errc::bad_argument if it is the piece of another rank or team.
void keep_piece(const at::Tensor& parameter, std::size_t rank, std::size_t ranks);
/// Copies the elements that two ranges of a flattened tensor have in common. `to` must be contiguous.
void copy_overlap(const at::Tensor& to, std::int64_t to_begin, const at::Tensor& from, std::int64_t from_begin);

}  // namespace covey::libtorch::detail
