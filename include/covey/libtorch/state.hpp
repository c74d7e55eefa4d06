// Models and optimizers in checkpoints.
#pragma once

#include <covey/task/task.hpp>
#include <covey/train/checkpoint.hpp>

#include <string>
#include <string_view>

namespace torch::nn {
class Module;  // NOLINT(readability-identifier-naming)
}
namespace torch::optim {
class Optimizer;  // NOLINT(readability-identifier-naming)
}

namespace covey::libtorch {

/// Adds each parameter and buffer as the value "NAME/its name".
void save_model(train::checkpoint& to, const torch::nn::Module& model, std::string_view name = "model");
/// Overwrites the parameters and buffers in place, on their devices. Throws errc::bad_argument, naming it, for one that is missing or has
/// another shape.
task<void> load_model(const train::saved_checkpoint& from, torch::nn::Module& model, std::string_view name = "model");

/// Adds the learning rates, and the state of each parameter under that parameter's name in `model`. With `is_sharded`, each rank's optimizer
/// has different parameters. Supports SGD, Adam, AdamW, RMSprop and Adagrad, and throws errc::bad_argument for others.
void save_optimizer(train::checkpoint& to, const torch::nn::Module& model, const torch::optim::Optimizer& optimizer,
                    bool is_sharded = false, std::string_view name = "optimizer");
/// Restores the learning rates and the state of this optimizer's parameters, however they were sharded.
task<void> load_optimizer(const train::saved_checkpoint& from, const torch::nn::Module& model, torch::optim::Optimizer& optimizer,
                          std::string_view name = "optimizer");

}  // namespace covey::libtorch
