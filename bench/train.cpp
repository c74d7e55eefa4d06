// A data-parallel training step on two processes of one thread, against PyTorch's DistributedDataParallel over Gloo.
// Gloo uses loopback TCP, so covey runs over TCP too, and then over shared memory, which is its default on one host.
//   bench_train [--steps 300] [--repeat 3] [--python build/tools/baselines/bin/python] [--csv FILE]
#include <support/processes.hpp>
#include <support/report.hpp>

#include <covey/libtorch.hpp>
#include <covey/train.hpp>

#include <torch/nn/modules/linear.h>
#include <torch/optim/sgd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <string>

namespace bench {

constexpr std::int64_t rows = 128;  // per rank

struct network : torch::nn::Module {
    explicit network(std::int64_t width)
        : first(register_module("first", torch::nn::Linear(784, width))),
          second(register_module("second", torch::nn::Linear(width, width))),
          last(register_module("last", torch::nn::Linear(width, 10))) {}
    at::Tensor forward(const at::Tensor& inputs) { return last(second(first(inputs).relu()).relu()); }

    torch::nn::Linear first, second, last;
};

covey::task<double> milliseconds_per_step(covey::train::session& run, std::int64_t width, int steps) {
    network model(width);
    auto replicas = co_await covey::libtorch::data_parallel::create(run, model);
    torch::optim::SGD optimizer(replicas.parameters(), 0.01);
    const at::Tensor inputs = at::randn({rows, 784}), labels = at::randint(10, {rows}, at::kLong);
    std::chrono::steady_clock::time_point start;
    for (int step = -5; step < steps; ++step) {
        if (step == 0) start = std::chrono::steady_clock::now();
        co_await replicas.backward(at::cross_entropy_loss(model.forward(inputs), labels));
        co_await replicas.step(optimizer);
    }
    co_return std::chrono::duration<double, std::milli>(std::chrono::steady_clock::now() - start).count() / steps;
}

double milliseconds_in_covey(const char* links, std::int64_t width, int steps) {
    setenv("COVEY_LINKS", links, 1);
    processes mesh(1);
    return mesh.self().run(covey::train::run({.team = {.least = 2}}, covey::fn<milliseconds_per_step>, width, steps));
}

double milliseconds_in_pytorch(const std::string& python, std::int64_t width, int steps) {
    const std::string width_text = std::to_string(width), rows_text = std::to_string(rows), steps_text = std::to_string(steps);
    std::array<int, 2> output{};
    require(pipe(output.data()) == 0, "a pipe opens");
    const pid_t child = fork();
    if (child == 0) {
        dup2(output[1], STDOUT_FILENO);
        execl(python.c_str(), python.c_str(), "bench/train_ddp.py", width_text.c_str(), rows_text.c_str(), steps_text.c_str(), nullptr);
        _exit(127);
    }
    close(output[1]);
    int status = 0;
    require(waitpid(child, &status, 0) == child && status == 0, "PyTorch runs");
    std::array<char, 64> text{};
    require(read(output[0], text.data(), text.size() - 1) > 0, "PyTorch prints its time");
    close(output[0]);
    const double milliseconds = std::strtod(text.data(), nullptr);
    require(milliseconds > 0, "PyTorch prints a time");
    return milliseconds;
}

}  // namespace bench

int main(int argc, char** argv) {
    if (bench::has_served(argc, argv)) return 0;
    const bench::arguments given(argc, argv, {"--steps", "--repeat", "--python", "--csv"});
    const std::string python = given.text("--python", "build/tools/baselines/bin/python");
    if (!std::filesystem::exists(python)) {
        static_cast<void>(std::fputs("this benchmark needs PyTorch; run tools/deps baselines, and start it in the top folder\n", stderr));
        return 2;
    }
    bench::report out("train", given);
    for (const std::int64_t width : {256, 2048}) {
        const int steps = std::max(1, static_cast<int>(given.number("--steps", 300)) / (width == 256 ? 1 : 6));
        bench::samples tcp, memory, theirs;
        for (unsigned i = 0; i < given.number("--repeat", 3); ++i) {
            theirs.add(bench::milliseconds_in_pytorch(python, width, steps));
            tcp.add(bench::milliseconds_in_covey("network", width, steps));
            memory.add(bench::milliseconds_in_covey("memory", width, steps));
        }
        const std::string name = "step with two hidden layers of " + std::to_string(width);
        out.add(bench::compare(name, 2, "ms", tcp, theirs, "PyTorch DDP", {bench::goal::kind::ratio_at_most, 1}));
        out.add(bench::compare("by memory, " + name, 2, "ms", memory, theirs, "PyTorch DDP", {}));
        std::printf("%s: %.2f ms over TCP, %.2f ms over shared memory, PyTorch %.2f ms\n", name.c_str(), tcp.median(), memory.median(),
                    theirs.median());
    }
    return out.write();
}
