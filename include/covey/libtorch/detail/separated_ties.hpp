// Watches tensors that shared memory until sharding gave each parameter a piece of its own.
#pragma once

#include <ATen/core/Tensor.h>

#include <cstdint>
#include <span>
#include <vector>

namespace covey::libtorch::detail {

/// Such tensors behave as if tied while none of them changes, or all are loaded together.
class separated_ties {
public:
    struct tie {
        at::Tensor parameter, other;  ///< the other one may be a buffer
        std::int64_t parameter_version = 0, other_version = 0;
    };

    separated_ties() = default;
    /// Call it before the parameters are sharded, and `accept_changes` afterwards.
    separated_ties(std::span<const at::Tensor> parameters, std::span<const at::Tensor> buffers);

    /// Returns a tie of which only one tensor has changed since `accept_changes`, or null.
    const tie* find_changed() const;
    /// Returns a tie that an optimizer of these parameters would change, or null.
    const tie* find_updated(std::span<const at::Tensor> optimized) const;
    void accept_changes();

private:
    std::vector<tie> m_ties;
};

}  // namespace covey::libtorch::detail
