// The functions of state.hpp, for a caller that knows its team.
#pragma once

#include <covey/libtorch/detail/optimizer_settings.hpp>
#include <covey/libtorch/state.hpp>

namespace covey::libtorch::detail {

/// As `load_optimizer`.
task<void> load_optimizer_with(const train::saved_checkpoint& from, const torch::nn::Module& model, torch::optim::Optimizer& optimizer,
                               std::string_view name, restore_options how);

}  // namespace covey::libtorch::detail
