// The options of an optimizer's parameter groups, which checkpoints store for each parameter.
#pragma once

#include <span>
#include <string>
#include <vector>

namespace torch::optim {
class Optimizer;         // NOLINT(readability-identifier-naming)
class OptimizerOptions;  // NOLINT(readability-identifier-naming)
}  // namespace torch::optim

namespace covey::libtorch::detail {

/// Checkpoints store the names, so they must not change.
struct setting {
    std::string name;
    double value = 0;
};

/// Returns the learning rate, followed by the other options if the optimizer is one of libtorch's.
std::vector<setting> settings_of(const torch::optim::OptimizerOptions& options);

/// What a checkpoint says about one parameter.
struct parameter_settings {
    std::string parameter;
    std::vector<setting> values;  ///< empty if the checkpoint has only the rates of the groups
};

/// What a rank knows about the optimizers of the others.
struct restore_options {
    bool reports = true;            ///< false if another rank prints the same warnings
    bool has_common_groups = true;  ///< false if a group's position means something else on another rank
};

/// Gives each group the stored learning rate of its parameters, keeps its other options, and warns of every difference. `stored` is in
/// the order of the optimizer's parameters, and `group_rates` in that of the saving rank's groups. Throws errc::bad_argument if the
/// parameters of one group had different rates.
void restore_settings(torch::optim::Optimizer& optimizer, std::span<const parameter_settings> stored, std::span<const double> group_rates,
                      restore_options how);

/// Adds zeros for the state that an option needs if it was off when the state was saved.
void complete_states(torch::optim::Optimizer& optimizer);

}  // namespace covey::libtorch::detail
