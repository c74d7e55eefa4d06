// loss_scaler: keeps small gradients from vanishing in 16-bit numbers.
#pragma once

#include <ATen/core/Tensor.h>

#include <cstdint>

namespace torch::nn {
class Module;  // NOLINT(readability-identifier-naming)
}

namespace covey::libtorch {

/// Dynamic loss scaling. After `data_parallel::backward` all ranks have the same gradients, so their scalers stay equal without
/// communication. Serializable: add it to each checkpoint.
struct loss_scaler {
    double factor = 65536;                 ///< what the loss is multiplied by; it halves after an overflow
    std::uint32_t growth_interval = 2000;  ///< the factor doubles after this many steps without one
    std::uint32_t good_steps = 0;          ///< since the factor last changed

    /// Returns the loss times the factor, as at least a float.
    at::Tensor scale(const at::Tensor& loss) const;
    /// Divides the model's gradients by the factor, once per step and before clipping. If one is not finite, it clears them all and
    /// returns false: skip the step then. Throws errc::bad_argument if even a factor of 2^-24 overflows.
    [[nodiscard]] bool unscale(torch::nn::Module& model);
};

}  // namespace covey::libtorch
