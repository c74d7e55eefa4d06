// A sharded parameter is flattened, padded and cut into one piece of equal size for each rank.
#pragma once

#include <ATen/core/Tensor.h>

#include <cstdint>
#include <memory>
#include <vector>

namespace covey::libtorch::detail {

class footprint;

/// Is at least 1.
std::int64_t piece_size(at::IntArrayRef shape, std::size_t ranks);

/// Lives with the storage of a sharded tensor, so that every alias has it.
struct piece {
    at::Tensor memory;                ///< its padding may hold anything
    std::vector<std::int64_t> shape;  ///< of the whole parameter
    std::size_t rank = 0, ranks = 1;
    std::uint64_t edits = 0;                    ///< a hash of the operations that have changed it since the last step
    bool has_overflowed = false;                ///< the backward pass left a value that is not finite in some rank's piece of this gradient
    std::shared_ptr<const footprint> origin{};  ///< of a parameter: the memory that it had when it was whole

    /// Returns the position of its first element in the flattened parameter.
    std::int64_t begin() const { return static_cast<std::int64_t>(rank) * piece_size(shape, ranks); }
};

/// Returns a copy of the elements of `whole` that belong to such a piece, with padding.
at::Tensor cut_piece(const at::Tensor& whole, const piece& like);
/// Copies the elements that two ranges of a flattened tensor have in common. `to` must be contiguous.
void copy_overlap(const at::Tensor& to, std::int64_t to_begin, const at::Tensor& from, std::int64_t from_begin);

}  // namespace covey::libtorch::detail
