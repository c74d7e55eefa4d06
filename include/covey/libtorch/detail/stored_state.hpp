// The functions of state.hpp, for a caller that knows its team.
#pragma once

#include <covey/libtorch/detail/optimizer_settings.hpp>
#include <covey/libtorch/state.hpp>

#include <ATen/core/Tensor.h>

#include <vector>

namespace covey::libtorch::detail {

/// The rank that adds values to a checkpoint. With `ranks` above 1, it copies only its share of the parameters that all ranks have.
struct saving_rank {
    std::size_t rank = 0, ranks = 1;
};

/// As `save_model`.
void save_model_with(train::checkpoint& to, const torch::nn::Module& model, std::string_view name, saving_rank self);
/// As `save_optimizer`.
void save_optimizer_with(train::checkpoint& to, const torch::nn::Module& model, const torch::optim::Optimizer& optimizer, bool is_sharded,
                         std::string_view name, saving_rank self);
/// Throws errc::bad_argument if the checkpoint has optimizer state for a frozen parameter that is not among `optimized`.
void require_frozen_states_used(const train::saved_checkpoint& from, const torch::nn::Module& model, std::string_view name,
                                const std::vector<at::Tensor>& optimized);
/// As `load_optimizer`, without that check.
task<void> load_optimizer_with(const train::saved_checkpoint& from, const torch::nn::Module& model, torch::optim::Optimizer& optimizer,
                               std::string_view name, restore_options how);

}  // namespace covey::libtorch::detail
