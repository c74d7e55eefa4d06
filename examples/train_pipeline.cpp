// Pipeline parallelism: the two layers of a network are actors, and micro-batches overlap in a compiled graph.
//   peerd run -n 2 train_pipeline
#include <covey/flow.hpp>
#include <covey/libtorch.hpp>
#include <covey/run.hpp>
#include <covey/task/when_all.hpp>

#include <ATen/CPUGeneratorImpl.h>
#include <ATen/ops/arange.h>
#include <ATen/ops/mse_loss.h>
#include <ATen/ops/randn.h>

#include <cmath>
#include <cstdio>
#include <map>
#include <numeric>
#include <utility>
#include <vector>

namespace pipeline_example {

constexpr int steps = 200;
constexpr std::int64_t micro_batches = 4, rows = 32, hidden = 64;

struct micro_batch {
    std::int64_t id = 0;
    at::Tensor inputs, targets;
};

struct feedback {
    std::int64_t id = 0;
    at::Tensor gradient;
    double loss = 0;
};

// A linear layer, trained by gradient descent.
class layer {
public:
    layer(std::int64_t inputs, std::int64_t outputs) {
        const at::Generator random = at::make_generator<at::CPUGeneratorImpl>(static_cast<std::uint64_t>(inputs));
        m_weights = at::randn({inputs, outputs}, random).div(std::sqrt(static_cast<double>(inputs))).set_requires_grad(true);
        m_bias = at::randn({outputs}, random).set_requires_grad(true);
    }
    at::Tensor operator()(const at::Tensor& inputs) const { return inputs.mm(m_weights).add(m_bias); }
    void update() {
        for (const at::Tensor& each : {m_weights, m_bias}) each.detach().sub_(std::exchange(each.mutable_grad(), {}), 0.03);
    }

private:
    at::Tensor m_weights, m_bias;
};

at::Tensor loss_of(const at::Tensor& outputs, const micro_batch& batch) { return at::mse_loss(outputs, batch.targets).div(micro_batches); }

class first_stage {
public:
    micro_batch forward(const micro_batch& batch) {
        const at::Tensor& outputs = m_pending[batch.id] = m_layer(batch.inputs).tanh();
        return {batch.id, outputs.detach(), batch.targets};
    }
    double backward(const feedback& from_next) {
        m_pending.extract(from_next.id).mapped().backward(from_next.gradient);
        return from_next.loss;
    }
    void update() { m_layer.update(); }

private:
    layer m_layer{1, hidden};
    std::map<std::int64_t, at::Tensor> m_pending;  // the autograd graphs of the micro-batches in flight
};

class last_stage {
public:
    feedback forward_and_backward(const micro_batch& batch) {
        const at::Tensor inputs = batch.inputs.detach().set_requires_grad(true);
        const at::Tensor loss = loss_of(m_layer(inputs), batch);
        loss.backward();
        return {batch.id, inputs.grad(), loss.item<double>()};
    }
    void update() { m_layer.update(); }

private:
    layer m_layer{hidden, 1};
};

// Points of a sine curve.
micro_batch data(std::int64_t id) {
    const at::Tensor x = at::arange(rows, at::kFloat).mul(micro_batches).add(id).div(rows).sub(2).view({rows, 1});
    return {id, x, x.sin()};
}

double train_in_one_process() {
    layer first(1, hidden), last(hidden, 1);
    double total = 0;
    for (int step = 0; step < steps; ++step) {
        total = 0;
        for (std::int64_t id = 0; id < micro_batches; ++id) {
            const micro_batch batch = data(id);
            const at::Tensor loss = loss_of(last(first(batch.inputs).tanh()), batch);
            loss.backward();
            total += loss.item<double>();
        }
        first.update();
        last.update();
    }
    return total;
}

covey::task<int> start(covey::peer& self) {
    if (self.args().size() > 1) {
        std::puts("usage: train_pipeline");
        co_return self.args()[1] == "--help" ? 0 : 2;
    }
    const std::vector<covey::member> peers = self.members();
    const auto first = co_await covey::spawn_actor<first_stage>(covey::on(peers.front().id()));
    const auto last = co_await covey::spawn_actor<last_stage>(covey::on(peers.back().id()));
    // [graph]
    const auto activations = covey::flow::call<&first_stage::forward>(first, covey::flow::input<micro_batch>());
    const auto gradients = covey::flow::call<&last_stage::forward_and_backward>(last, activations);
    const auto pipeline = co_await covey::flow::connect(covey::flow::call<&first_stage::backward>(first, gradients));

    double loss = 0;
    for (int step = 0; step < steps; ++step) {
        std::vector<covey::task<double>> runs;
        runs.reserve(micro_batches);
        for (std::int64_t id = 0; id < micro_batches; ++id) {
            const micro_batch batch = data(id);
            runs.push_back(pipeline.call(batch));
        }
        const std::vector<double> losses = co_await covey::when_all(std::move(runs));
        co_await covey::when_all(first.call<&first_stage::update>(), last.call<&last_stage::update>());
        loss = std::accumulate(losses.begin(), losses.end(), 0.0);
    }
    // [/graph]

    const double expected = train_in_one_process();
    const bool matches = std::abs(loss - expected) <= 1e-3 * expected;
    std::printf("loss %.6f %s that of one process, %.6f\n", loss, matches ? "matches" : "DIFFERS from", expected);
    co_return matches ? 0 : 1;
}

}  // namespace pipeline_example

int main(int argc, char** argv) { return covey::run(argc, argv, pipeline_example::start); }
