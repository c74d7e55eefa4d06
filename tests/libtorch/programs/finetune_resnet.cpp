// Fine-tunes a pretrained ResNet-18 on Fashion-MNIST with two ranks, and writes it and its predictions. See ../resnet.py.
//   finetune_resnet PRETRAINED.safetensors FOLDER
#include "../../../examples/fashion_mnist.hpp"

#include <covey/libtorch.hpp>
#include <covey/run.hpp>
#include <covey/train.hpp>

#include <torch/nn/modules/batchnorm.h>
#include <torch/nn/modules/conv.h>
#include <torch/nn/modules/linear.h>
#include <torch/optim/adam.h>

#include <cstdio>

namespace {

namespace libtorch = covey::libtorch;
namespace nn = torch::nn;
namespace train = covey::train;

/// A convolution and its normalization, which are registered in their parent under timm's names.
class convolution {
public:
    convolution(nn::Module& parent, const char* name, const char* norm_name, const nn::Conv2dOptions& options)
        : m_filter(parent.register_module(name, nn::Conv2d(options))),
          m_norm(parent.register_module(norm_name, nn::BatchNorm2d(options.out_channels()))) {}

    at::Tensor operator()(const at::Tensor& input) { return libtorch::sync_batch_norm(m_norm, m_filter(input)); }

private:
    nn::Conv2d m_filter;
    nn::BatchNorm2d m_norm;
};

nn::Conv2dOptions filter(std::int64_t inputs, std::int64_t outputs, std::int64_t size, std::int64_t stride) {
    return nn::Conv2dOptions(inputs, outputs, size).stride(stride).padding(size / 2).bias(false);
}

nn::Module& add_module(nn::Module& parent, const std::string& name) {
    return *parent.register_module(name, std::make_shared<nn::Module>());
}

struct block : nn::Module {
    block(std::int64_t inputs, std::int64_t outputs)
        : first(*this, "conv1", "bn1", filter(inputs, outputs, 3, outputs / inputs)),
          second(*this, "conv2", "bn2", filter(outputs, outputs, 3, 1)) {
        if (inputs != outputs) shortcut.emplace(add_module(*this, "downsample"), "0", "1", filter(inputs, outputs, 1, 2));
    }

    at::Tensor forward(const at::Tensor& input) {
        const at::Tensor change = second(first(input).relu());
        return (change + (shortcut ? (*shortcut)(input) : input)).relu();
    }

    convolution first, second;
    std::optional<convolution> shortcut;
};

struct resnet : nn::Module {
    resnet() {
        std::int64_t width = 64;
        for (int stage = 0; stage < 4; ++stage) {
            nn::Module& layer = add_module(*this, "layer" + std::to_string(stage + 1));
            for (const char* name : {"0", "1"}) {
                const std::int64_t inputs = std::exchange(width, 64 << stage);
                blocks.push_back(layer.register_module(name, std::make_shared<block>(inputs, width)));
            }
        }
    }

    at::Tensor forward(const at::Tensor& images) {
        at::Tensor hidden = at::max_pool2d(stem(images).relu(), 3, 2, 1);
        for (const std::shared_ptr<block>& each : blocks) hidden = each->forward(hidden);
        return head(hidden.mean({2, 3}));
    }

    convolution stem{*this, "conv1", "bn1", filter(3, 64, 7, 2)};
    std::vector<std::shared_ptr<block>> blocks;
    nn::Linear head = register_module("fc", nn::Linear(512, 10));
};

libtorch::tensor_map to_tensors(const fashion_mnist::images& read) {
    const at::Tensor images = at::tensor(read.pixels).view({-1, 1, 28, 28}).to(at::kFloat).div(64).sub(1).repeat({1, 3, 1, 1});
    return {{"images", images}, {"labels", at::tensor(read.labels).to(at::kLong)}};
}

covey::task<void> fit(train::session& run, std::string pretrained, std::string folder) {
    constexpr std::uint64_t steps = 60, batch_size = 32;
    resnet model;
    libtorch::tensor_map weights = libtorch::read_safetensors(pretrained).tensors;
    std::erase_if(weights, [](const auto& each) { return each.first.starts_with("fc."); });
    libtorch::load_state_dict(model, weights, {.allow_missing = true});
    auto replicas = co_await libtorch::data_parallel::create(run, model);
    torch::optim::Adam optimizer(replicas.parameters(), 1e-3);
    train::cursor cursor({.samples = steps * batch_size, .batch = batch_size});
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) {
        co_await replicas.load(saved, optimizer);
        cursor.seek(co_await saved.get<train::position>("position"));
    }
    const train::position& now = cursor.where();
    std::printf("%zu ranks start at step %ju\n", run.size(), std::uintmax_t{now.step});

    const libtorch::tensor_map training = to_tensors(fashion_mnist::training_set(steps * batch_size));
    while (now.step < steps) {
        const train::batch batch = cursor.next(run.rank(), run.size());
        const at::Tensor rows = at::tensor(batch.indices), images = training.at("images").index_select(0, rows);
        const auto compute = [&] { return at::cross_entropy_loss(model.forward(images), training.at("labels").index_select(0, rows)); };
        const at::Tensor loss = co_await replicas.forward(compute);
        co_await replicas.backward(loss, batch.weight());
        co_await replicas.step(optimizer);
        std::printf("finished step %ju\n", std::uintmax_t{now.step});
        if (now.step % 25 != 0) continue;
        train::checkpoint checkpoint(now.step);
        replicas.save(checkpoint, optimizer);
        checkpoint.put("position", now);
        co_await run.save(std::move(checkpoint));
        co_await run.flush();
    }
    if (run.rank() != 0) co_return;
    model.eval();
    const at::NoGradGuard no_graph;
    libtorch::tensor_map test = to_tensors(fashion_mnist::test_set(500));
    test["scores"] = model.forward(test.at("images"));
    libtorch::write_safetensors(folder + "/test.safetensors", {test});
    libtorch::write_safetensors(folder + "/model.safetensors", {libtorch::state_dict(model)});
}

covey::task<int> start(covey::peer& self) {
    if (self.args().size() != 3) throw std::invalid_argument("usage: finetune_resnet PRETRAINED.safetensors FOLDER");
    const train::run_options options{.team = {.least = 2, .most = 2}, .checkpoints = self.args()[2] + "/checkpoints"};
    co_await train::run(options, covey::fn<fit>, self.args()[1], self.args()[2]);
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) {
    static_cast<void>(std::setvbuf(stdout, nullptr, _IOLBF, 0));
    return covey::run(argc, argv, start);
}
