// Models, optimizers, schedulers and random state in checkpoints.
#pragma once

#include <covey/task/task.hpp>
#include <covey/train/checkpoint.hpp>

#include <c10/core/Device.h>

#include <string>
#include <string_view>

namespace torch::nn {
class Module;  // NOLINT(readability-identifier-naming)
}
namespace torch::optim {
class Optimizer;                   // NOLINT(readability-identifier-naming)
class LRScheduler;                 // NOLINT(readability-identifier-naming)
class ReduceLROnPlateauScheduler;  // NOLINT(readability-identifier-naming)
}  // namespace torch::optim
namespace covey::train {
class session;
}

namespace covey::libtorch {

/// The options of `load_model` and `load_optimizer`.
struct resume_options {
    /// Drops saved tensors that the model lacks, and the saved state of frozen parameters that the optimizer lacks.
    bool allow_unused = false;
};

/// Adds each parameter and buffer as the value "NAME/its name". Throws errc::bad_argument, naming it, for one that has NaN and for a
/// trainable one that has an infinity, so that a model that has diverged does not replace a good checkpoint.
void save_model(train::checkpoint& to, const torch::nn::Module& model, std::string_view name = "model");
/// Overwrites the parameters and buffers in place, on their devices. Throws errc::bad_argument, naming it, for one that is missing or has
/// another shape, for a saved tensor that the model lacks, and for tied ones that have different values in the checkpoint. @{
task<void> load_model(const train::saved_checkpoint& from, torch::nn::Module& model, std::string_view name = "model",
                      resume_options options = {});
task<void> load_model(const train::saved_checkpoint& from, torch::nn::Module& model, resume_options options);
/// @}

/// Adds the state and the settings of each parameter under that parameter's name in `model`. With `is_sharded`, each rank's optimizer
/// has different parameters. Supports SGD, Adam, AdamW, RMSprop and Adagrad, and throws errc::bad_argument for others and
/// for a state that is not finite.
void save_optimizer(train::checkpoint& to, const torch::nn::Module& model, const torch::optim::Optimizer& optimizer,
                    bool is_sharded = false, std::string_view name = "optimizer");
/// Restores the learning rate and the state of each of this optimizer's parameters, however they were grouped or sharded. Other settings
/// stay as the program has set them. Prints a warning for each setting that differs, which says whose is used. Throws errc::bad_argument
/// if the parameters of one group had different learning rates, and for the saved state of a frozen parameter that it does not have.
task<void> load_optimizer(const train::saved_checkpoint& from, const torch::nn::Module& model, torch::optim::Optimizer& optimizer,
                          std::string_view name = "optimizer", resume_options options = {});

/// Adds the progress of a scheduler. The learning rates are saved with the optimizer. Members of a derived class are not saved. @{
void save_scheduler(train::checkpoint& to, const torch::optim::LRScheduler& scheduler, std::string_view name = "scheduler");
void save_scheduler(train::checkpoint& to, const torch::optim::ReduceLROnPlateauScheduler& scheduler, std::string_view name = "scheduler");
/// @}
/// Restores it, into a scheduler that was constructed with the same options. @{
task<void> load_scheduler(const train::saved_checkpoint& from, torch::optim::LRScheduler& scheduler, std::string_view name = "scheduler");
task<void> load_scheduler(const train::saved_checkpoint& from, torch::optim::ReduceLROnPlateauScheduler& scheduler,
                          std::string_view name = "scheduler");
/// @}

/// Gives the default generators new seeds that follow from their present ones and from the rank, so that the ranks draw different dropout
/// masks. It covers the CPU and the rank's GPUs, or all GPUs if it holds none. `data_parallel` separates the seeds by itself; without it, call
/// this after `manual_seed`.
void separate_random(const train::session& run);
/// Adds the state of this process's default generator for a device. With the CPU, it also adds that of the GPU of `device_of`, or of the
/// current GPU if the rank holds none. Every rank must call it.
void save_random(train::checkpoint& to, const train::session& run, c10::Device device = c10::kCPU);
/// Restores the state that this rank had. A rank that did not exist then gets a seed that follows from the checkpoint and its number.
task<void> load_random(const train::saved_checkpoint& from, const train::session& run, c10::Device device = c10::kCPU);

}  // namespace covey::libtorch
