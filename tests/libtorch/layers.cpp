// Synchronized batch normalization and loss scaling against one process.
#include <libtorch/support.hpp>

#include <torch/nn/modules/batchnorm.h>
#include <torch/optim/sgd.h>

namespace covey_test_libtorch_layers {

using namespace covey_test_libtorch;
using Catch::Contains;

struct normalized : torch::nn::Module {
    normalized() { to(at::kDouble); }

    at::Tensor loss(const train::batch& batch, bool is_synchronized) {
        const at::Tensor images = pattern(20, 12, 0.7).to(at::kDouble).view({20, 3, 2, 2}).index_select(0, at::tensor(batch.indices));
        at::Tensor hidden = libtorch::with_parameters({mix}, [&] { return images.matmul(mix) + 50; });
        const auto normalize = [&] { return is_synchronized ? libtorch::sync_batch_norm(first, hidden) : first(hidden); };
        hidden = libtorch::with_parameters(*first, normalize).tanh().flatten(1);
        hidden = is_synchronized ? libtorch::sync_batch_norm(second, hidden) : second(hidden);
        return (hidden - images.flatten(1)).square().mean();
    }

    at::Tensor mix = register_parameter("mix", pattern(2, 2, 1));
    torch::nn::BatchNorm2d first = register_module("first", torch::nn::BatchNorm2d(3));
    torch::nn::BatchNorm1d second =
        register_module("second", torch::nn::BatchNorm1d(torch::nn::BatchNormOptions(12).affine(false).momentum(std::nullopt)));
};

constexpr train::cursor_options data{.samples = 16, .batch = 7};  // the third batch leaves one of three ranks without samples

task<libtorch::tensor_map> train_normalized(train::session& run, std::string variant) {
    normalized model;
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.bucket_bytes = 1, .shard_parameters = variant == "sharded"});
    torch::optim::SGD optimizer(model.parameters(), 0.1);
    train::cursor cursor(data);
    for (int step = 0; step < 4; ++step) {
        const train::batch batch = cursor.next(run.rank(), run.size());
        const auto compute = [&] { return model.loss(batch, true); };
        if (variant == "forward") compute();
        const at::Tensor loss = co_await replicas.forward(compute);
        if (variant == "backward") loss.backward();
        co_await replicas.backward(loss, batch.weight());
        co_await replicas.step(optimizer);
    }
    co_return co_await replicas.state_dict();
}

TEST_CASE("synchronized batch normalization matches one process, also with an empty share", "[libtorch]") {
    normalized model;
    torch::optim::SGD optimizer(model.parameters(), 0.1);
    train::cursor cursor(data);
    for (int step = 0; step < 4; ++step) {
        optimizer.zero_grad();
        model.loss(cursor.next(0, 1), false).backward();
        optimizer.step();
    }
    group peers(3);
    for (const auto& [ranks, variant] : {std::pair{1U, ""}, {2U, ""}, {3U, ""}, {3U, "sharded"}}) {
        const libtorch::tensor_map found = peers[0].run(train::run(on_ranks(ranks), fn<train_normalized>, variant));
        for (const auto& each : libtorch::state_dict(model)) {
            CAPTURE(each.first);
            CHECK(found.at(each.first).allclose(each.second, 1e-6, 1e-7));
        }
    }
    const auto outcome = [&peers](const char* how) { return failure_of(peers[0], train::run(on_ranks(2), fn<train_normalized>, how)); };
    CHECK_THAT(outcome("forward"), Contains("within data_parallel::forward"));
    CHECK_THAT(outcome("backward"), Contains("for every micro-batch"));
}

constexpr double tiny = 1e-9;  // gradients of this size are zero as 16-bit numbers

/// Returns the gradients of the first step that does not overflow, and then the number of steps before it.
task<tensors> scaled_gradients(train::session& run, double factor) {
    network model;
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.gradients = libtorch::precision::half});
    libtorch::loss_scaler scaler{.factor = factor};
    const train::batch batch = train::cursor({.samples = 11, .batch = 11, .shuffle = false}).next(run.rank(), run.size());
    for (int skipped = 0;; ++skipped) {
        co_await replicas.backward(scaler.scale(model.loss(batch.indices) * tiny), batch.weight());
        if (!scaler.unscale(model)) continue;
        tensors found = model.gradients();
        for (at::Tensor& each : found) each = each.defined() ? each / tiny : each;
        found.push_back(at::scalar_tensor(skipped));
        co_return found;
    }
}

TEST_CASE("loss scaling saves gradients that 16 bits would lose, and adapts its factor", "[libtorch]") {
    group peers(2);
    CHECK(!peers[0].run(train::run(on_ranks(2), fn<scaled_gradients>, 1.0)).at(1).any().item<bool>());
    tensors found = peers[0].run(train::run(on_ranks(2), fn<scaled_gradients>, 0x1p55));
    CHECK(found.back().item<int>() > 0);
    found.pop_back();
    check_close(found, expected_gradients(11), 1e-3);

    network model;
    model.register_parameter("alias", model.rare);
    libtorch::loss_scaler scaler{.factor = 4, .growth_interval = 2};
    for (const double expected : {4, 8, 8, 16}) {
        model.zero_grad();
        scaler.scale(model.rare.sum()).backward();
        CHECK((scaler.unscale(model) && scaler.factor == expected && model.rare.grad().eq(1).all().item<bool>()));
    }
    scaler.factor = 0x1p-24;
    model.rare.grad().fill_(NAN);
    CHECK_THROWS_WITH(scaler.unscale(model), Contains("at any scale"));
}

}  // namespace covey_test_libtorch_layers
