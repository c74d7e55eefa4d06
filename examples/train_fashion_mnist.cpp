// Trains a libtorch network on Fashion-MNIST with all peers. Kill peers, add peers, or run the same command again: it continues.
//   peerd run -n 4 train_fashion_mnist [--epochs 10] [--output fashion-run]
#include "fashion_mnist.hpp"

#include <covey/libtorch.hpp>
#include <covey/run.hpp>
#include <covey/train.hpp>

#include <torch/nn/modules/linear.h>
#include <torch/optim/adam.h>

#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <string>

namespace {

namespace train = covey::train;

struct network : torch::nn::Module {
    torch::nn::Linear first = register_module("first", torch::nn::Linear(784, 256));
    torch::nn::Linear second = register_module("second", torch::nn::Linear(256, 128));
    torch::nn::Linear last = register_module("last", torch::nn::Linear(128, 10));

    at::Tensor forward(const at::Tensor& pixels) { return last(second(first(pixels.to(at::kFloat) / 128 - 0.5).relu()).relu()); }
};

struct dataset {
    explicit dataset(const fashion_mnist::images& read)
        : labels(at::tensor(read.labels).to(at::kLong)), pixels(at::tensor(read.pixels).view({labels.size(0), -1})) {}

    double accuracy(network& model) const {
        const at::NoGradGuard no_grad;
        return model.forward(pixels).argmax(1).eq(labels).to(at::kDouble).mean().item<double>();
    }

    at::Tensor labels, pixels;
};

// [fit]
covey::task<double> fit(train::session& run, std::uint64_t epochs) {
    static const dataset training(fashion_mnist::training_set()), test(fashion_mnist::test_set());
    network model;
    auto replicas = co_await covey::libtorch::data_parallel::create(run, model);
    torch::optim::Adam optimizer(replicas.parameters());
    train::cursor cursor({.samples = 60'000, .batch = 256});

    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) {
        co_await replicas.load(saved, optimizer);
        cursor.seek(co_await saved.get<train::position>("position"));
    }
    const train::position& now = cursor.where();
    if (run.rank() == 0) std::printf("%zu ranks start at step %ju\n", run.size(), std::uintmax_t{now.step});

    while (now.pass < epochs) {
        optimizer.param_groups()[0].options().set_lr(0.003 * std::pow(0.7, now.pass));
        const train::batch batch = cursor.next(run.rank(), run.size());
        const at::Tensor rows = at::tensor(batch.indices);
        const at::Tensor scores = model.forward(training.pixels.index_select(0, rows));
        const at::Tensor loss = at::cross_entropy_loss(scores, training.labels.index_select(0, rows));
        co_await replicas.backward(loss, batch.weight());
        co_await replicas.step(optimizer);

        if (now.step % 10 == 0) run.log(now.step, {{"loss", loss.item<double>()}});
        if (now.offset == 0 && run.rank() == 0) run.log(now.step, {{"test accuracy", test.accuracy(model)}});
        const bool is_preempted = co_await run.is_preempted();
        if (now.step % 47 == 0 || is_preempted) {
            train::checkpoint checkpoint(now.step);
            replicas.save(checkpoint, optimizer);
            checkpoint.put("position", now);
            co_await run.save(std::move(checkpoint));
        }
    }
    co_return run.rank() == 0 ? test.accuracy(model) : 0;
}
// [/fit]

covey::task<int> start(covey::peer& self) {
    std::uint64_t epochs = 10;
    std::string output = "fashion-run";
    const auto args = self.args();
    for (std::size_t i = 1; i < args.size(); i += 2) {
        const std::string value = i + 1 < args.size() ? args[i + 1] : "";
        if (args[i] == "--epochs") epochs = std::strtoull(value.c_str(), nullptr, 10);
        if (args[i] == "--output") output = value;
        if ((args[i] == "--epochs" || args[i] == "--output") && epochs != 0 && !output.empty()) continue;
        std::puts("usage: train_fashion_mnist [--epochs N] [--output DIRECTORY]");
        co_return args[i] == "--help" ? 0 : 2;
    }
    // [run]
    const std::string checkpoints = output + "/checkpoints";
    const train::run_options options{.checkpoints = checkpoints, .metrics = {.directory = output}};
    const double accuracy = co_await train::run(options, covey::fn<fit>, train::may_change(epochs));
    // [/run]
    std::printf("accuracy %.4f\nThe learning curve is in %s/metrics.svg\n", accuracy, output.c_str());
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) {
    static_cast<void>(std::setvbuf(stdout, nullptr, _IOLBF, 0));
    return covey::run(argc, argv, start);
}
