// Tunes a small libtorch network on Fashion-MNIST twice, on the same configurations: with successive halving, and in full.
//   peerd run -n 4 tune_fashion_mnist [--trials 27] [--epochs 12] [--images 50000] [--output tune-run]
// The output folder gets both studies, their reports and the learning curves. Add `--resume 1` to continue an interrupted run.
#include "fashion_mnist.hpp"
#include "tune_flags.hpp"

#include <covey/libtorch.hpp>
#include <covey/run.hpp>
#include <covey/train/plot.hpp>
#include <covey/tune.hpp>

#include <ATen/CPUGeneratorImpl.h>
#include <ATen/Parallel.h>
#include <ATen/ops/cross_entropy_loss.h>
#include <ATen/ops/linear.h>
#include <ATen/ops/randn.h>
#include <ATen/ops/tensor.h>
#include <ATen/ops/zeros.h>
#include <c10/core/GradMode.h>

#include <cmath>
#include <cstdio>
#include <filesystem>
#include <fstream>

namespace {

namespace tune = covey::tune;

struct dataset {
    static dataset of(const fashion_mnist::images& read) {
        const at::Tensor labels = at::tensor(read.labels).to(at::kLong);
        return {at::tensor(read.pixels).view({labels.size(0), -1}), labels};
    }
    dataset part(std::int64_t first, std::int64_t end) const { return {pixels.slice(0, first, end), labels.slice(0, first, end)}; }

    at::Tensor pixels, labels;
};

// The first 50,000 images are for training, and the others for validation.
const dataset& known_images() {
    static const dataset all = dataset::of(fashion_mnist::training_set());
    return all;
}

// One hidden layer, trained by gradient descent with momentum. It is evaluated with its weights averaged over the last epoch, which
// removes the noise that would make high rates look bad early. An aggregate of tensors is serializable.
struct network {
    static network create(std::int64_t width, std::uint64_t seed) {
        const at::Generator random = at::make_generator<at::CPUGeneratorImpl>(seed);
        network made;
        made.weights = {at::randn({width, 784}, random).div(28), at::zeros({width}), at::randn({10, width}, random).div(std::sqrt(width)),
                        at::zeros({10})};
        for (const at::Tensor& each : made.weights) {
            made.velocities.push_back(at::zeros(each.sizes()));
            made.averages.push_back(each.clone());
        }
        return made;
    }

    static at::Tensor scores(const std::vector<at::Tensor>& weights, const at::Tensor& pixels) {
        return at::linear(at::linear(pixels.to(at::kFloat).div_(128).sub_(0.5), weights[0], weights[1]).relu(), weights[2], weights[3]);
    }

    void train_epoch(const dataset& on, double rate, double decay) {
        constexpr std::int64_t batch_size = 200;
        at::set_num_threads(1);  // a trial holds one core
        for (const at::Tensor& each : weights) each.requires_grad_();
        for (std::int64_t first = 0; first < on.labels.size(0); first += batch_size) {
            const dataset batch = on.part(first, first + batch_size);
            at::cross_entropy_loss(scores(weights, batch.pixels), batch.labels).backward();
            const c10::NoGradGuard no_grad;
            for (std::size_t i = 0; i < weights.size(); ++i) {
                weights[i].sub_(velocities[i].mul_(0.9).add_(weights[i].grad()).add_(weights[i], decay), rate);
                weights[i].mutable_grad().reset();
                averages[i].lerp_(weights[i], 2.0 * batch_size / static_cast<double>(first + 2 * batch_size));
            }
        }
        ++epochs;
    }

    double accuracy(const dataset& on) const {
        const c10::NoGradGuard no_grad;
        return 100 * scores(averages, on.pixels).argmax(1).eq(on.labels).to(at::kDouble).mean().item<double>();
    }

    std::vector<at::Tensor> weights, velocities, averages;
    std::int64_t epochs = 0;
};

// [fit]
covey::task<double> fit(tune::trial& t, std::int64_t epochs, std::int64_t images) {
    const double rate = co_await t.log_uniform("rate", 1e-3, 1);
    const double decay = co_await t.log_uniform("decay", 1e-6, 1e-2);
    const int width = co_await t.choice("width", 16, 32, 64);

    const dataset training = known_images().part(0, images), validation = known_images().part(50'000, 60'000);
    network model = network::create(width, t.seed());
    co_await t.restore(model);  // after a restart
    while (model.epochs < epochs) {
        model.train_epoch(training, rate, decay);
        co_await t.commit(model.epochs, model.accuracy(validation), model);  // throws `stopped` when pruned
    }
    co_return model.accuracy(validation);
}
// [/fit]

void draw_curves(const tune::results& found, const std::string& path) {
    covey::train::plot chart({.title = "Fashion-MNIST with successive halving", .x_label = "epoch", .y_label = "validation accuracy (%)"});
    std::vector<covey::train::plot::point> pruned;
    for (const tune::trial_record& trial : found.trials()) {
        std::vector<covey::train::plot::point> curve;
        curve.reserve(trial.reports.size());
        for (const tune::measurement& each : trial.reports) curve.push_back({static_cast<double>(each.step), each.value});
        if (trial.state == tune::trial_state::pruned && trial.value() >= 75) pruned.push_back(curve.back());
        if (curve.size() > 1) chart.line(&trial == &found.best() ? "best trial" : "", std::move(curve));
    }
    std::ofstream(path) << chart.scatter("pruned (those above 75%)", std::move(pruned)).svg();
}

covey::task<void> search(const flags& given, std::string folder, std::string name, tune::scheduler pruner) {
    const auto epochs = static_cast<std::int64_t>(given.number("--epochs", 12));
    const auto images = static_cast<std::int64_t>(std::min<std::uint64_t>(given.number("--images", 50'000), 50'000));
    const std::string study = folder + "/" + name + ".db", report = folder + "/" + name + ".html";
    const bool prunes = pruner.kind != tune::scheduler::method::none;
    // [run]
    const tune::options options{.trials = given.number("--trials", 27),
                                .concurrency = given.number("--concurrency", prunes ? 1 : 0),
                                .seed = given.number("--seed", 0),
                                .objectives = tune::maximize,
                                .sample = tune::random(),
                                .prune = pruner,  // tune::asha(3)
                                .study = study,
                                .report = report,
                                .resume = given.number("--resume", 0) != 0};
    const tune::results found = co_await tune::run(options, covey::fn<fit>, epochs, images);
    network best;
    co_await found.restore(found.best(), best);
    // [/run]

    std::size_t trained = 0;
    for (const tune::trial_record& trial : found.trials()) trained += trial.reports.size();
    std::printf("%s epochs %zu validation %.2f test %.2f\n", name.c_str(), trained, found.best().value(),
                best.accuracy(dataset::of(fashion_mnist::test_set())));
    if (prunes) draw_curves(found, folder + "/curves.svg");
}

covey::task<int> compare(covey::peer& self) {
    const flags given(self.args(),
                      {"--trials N", "--epochs N", "--images N", "--seed N", "--concurrency N", "--output FOLDER", "--resume N"});
    if (!given.are_valid()) co_return 2;
    const std::string folder(given.text("--output").empty() ? "tune-run" : given.text("--output"));
    std::filesystem::create_directories(folder);
    co_await search(given, folder, "asha", tune::asha(3));
    co_await search(given, folder, "full", tune::scheduler());
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, compare); }
