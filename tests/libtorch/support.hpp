// A small training problem whose result on any team can be compared with plain libtorch.
#pragma once

#include <train/support.hpp>

#include <covey/libtorch.hpp>

// libtorch and Catch2 both define CHECK.
#pragma push_macro("CHECK")
#include <torch/nn/module.h>
#pragma pop_macro("CHECK")

#include <algorithm>
#include <cstdlib>
#include <vector>

namespace covey_test_libtorch {

using namespace covey_test_train;
namespace libtorch = covey::libtorch;
using tensors = std::vector<at::Tensor>;

/// Options for runs that continue each other with other functions or arguments.
inline train::run_options continuing(std::size_t ranks, std::string_view checkpoints) {
    train::run_options options = on_ranks(ranks, checkpoints);
    options.allow_changes = true;
    return options;
}

inline std::uint64_t seed_count() {
    const char* const given = std::getenv("COVEY_TEST_LEARNING_SEEDS");
    return given != nullptr ? std::stoull(given) : 30;
}

/// Values without a random generator, which the peers of one process would share.
inline at::Tensor pattern(std::int64_t rows, std::int64_t columns, double salt) {
    return at::arange(rows * columns, at::kFloat).mul(salt).sin().view({rows, columns});
}

/// Uses `rare` for sample 0 only, `tied` twice, and `unused` never.
struct network : torch::nn::Module {
    explicit network(double salt = 1, at::ScalarType type = at::kFloat) {
        const auto add = [&](const char* name, std::int64_t rows, std::int64_t columns) {
            return register_parameter(name, pattern(rows, columns, salt + static_cast<double>(rows)).div(3).to(type));
        };
        unused = add("unused", 2, 2);
        first = add("first", 5, 8);
        rare = add("rare", 1, 8);
        tied = add("tied", 8, 8);
        register_parameter("frozen", pattern(1, 3, salt), false);
        seen = register_buffer("seen", pattern(1, 1, salt));
    }

    at::Tensor loss(const std::vector<std::int64_t>& samples) const {
        const at::Tensor rows = at::tensor(samples).to(first.device());
        at::Tensor hidden = libtorch::with_parameters({first, rare}, [&] {
            const at::Tensor product = pattern(20, 5, 0.37).to(first.device(), first.scalar_type()).index_select(0, rows).mm(first);
            return std::find(samples.begin(), samples.end(), 0) != samples.end() ? product + rows.eq(0).view({-1, 1}) * rare : product;
        });
        for (int i = 0; i < 2; ++i) hidden = libtorch::with_parameters({tied}, [this, input = hidden.tanh()] { return input.mm(tied); });
        return (hidden - 1).square().mean();
    }

    tensors gradients() const { return {unused.grad(), first.grad(), rare.grad(), tied.grad()}; }

    at::Tensor unused, first, rare, tied, seen;
};

inline void check_close(const tensors& found, const tensors& expected, double tolerance) {
    REQUIRE(found.size() == expected.size());
    for (std::size_t i = 0; i < found.size(); ++i) {
        CAPTURE(i);
        REQUIRE(found[i].defined() == expected[i].defined());
        if (found[i].defined()) CHECK((found[i].to(at::kFloat) - expected[i].detach()).abs().max().item<double>() <= tolerance);
    }
}

/// The gradients of one process for the first samples.
inline tensors expected_gradients(std::uint64_t samples) {
    const network model;
    model.loss(train::cursor({.samples = samples, .batch = samples, .shuffle = false}).next(0, 1).indices).backward();
    return model.gradients();
}

}  // namespace covey_test_libtorch
