// What only the stand-in can show: that the oracle finds races, how often the host waits, and what survives an abort.
#include <libtorch/gpu/support.hpp>
#include <nccl/fake_nccl.hpp>

#include <covey/task/schedule.hpp>
#include <covey/task/when_any.hpp>

#include <torch/nn/modules/linear.h>

#include <chrono>
#include <thread>

namespace covey_test_libtorch_gpu_observed {

using namespace covey_test_libtorch_gpu;
using namespace std::chrono_literals;

enum class race : std::uint8_t { none, batch_norm, withheld_gradient, hook_result };

/// Tells the operations by their tensors: the moments of two channels, `first` with a flag, and `first` itself.
task<libtorch::tensor_map> run_with_race(train::session& run, race which, std::uint64_t seed, sharding sharded, int first_step) {
    gpus::set_schedule(seed);
    platform on = co_await join_gpus(&run);
    on.group = std::make_shared<unordered_group>(on.group, [which](bool is_broadcast, const at::Tensor& tensor) {
        if (is_broadcast) return which == race::hook_result && tensor.dim() == 2;
        return (which == race::batch_norm && tensor.numel() == 5) || (which == race::withheld_gradient && tensor.numel() == 41);
    });
    co_return co_await run_on_team(&run, seed, sharded, first_step, on);
}

TEST_CASE("the oracle fails if one kind of collective does not follow the stream", "[libtorch][busy][timeout=300]") {
    const race which = GENERATE(race::batch_norm, race::withheld_gradient, race::hook_result);
    CAPTURE(which);
    const gpus devices;
    group peers(3);
    const auto fault_with = [&peers](race present, std::uint64_t seed) {
        const auto start = [present](const train::run_options& options, auto... how) {
            return train::run(options, fn<run_with_race>, present, how...);
        };
        return try_loop(peers, 3, seed, start).fault;
    };
    bool has_failed = false;
    for (std::uint64_t seed = 0; seed < 100 && !has_failed; ++seed) {
        const habits how{covey::random_source(seed)};
        if (which == race::batch_norm ? !how.normalizes : how.hooked == hook::none || sharding_of(seed) == sharding::parameters) continue;
        has_failed = !fault_with(which, seed).empty();
        if (has_failed) CHECK(fault_with(race::none, seed).empty());
    }
    CHECK(has_failed);
}

struct stack_of_layers : torch::nn::Module {
    explicit stack_of_layers(at::Device device) {
        for (int i = 0; i < 12; ++i) layers.push_back(register_module(std::to_string(i), torch::nn::Linear(8, 8)));
        to(device);
    }

    at::Tensor loss(at::Tensor x) {
        for (torch::nn::Linear& layer : layers) x = libtorch::with_parameters(*layer, [&] { return layer(x).tanh(); });
        return x.square().mean();
    }

    std::vector<torch::nn::Linear> layers;
};

struct costs {
    std::size_t plain_waits = 0;   // of a step
    std::size_t scaled_waits = 0;  // of a step with loss scaling and clipping
    double saved_share = 0;        // of the model and the optimizer, that a checkpoint copies to this host
};

task<costs> measure(train::session& run, sharding sharded, std::size_t bucket_bytes) {
    const platform on = co_await join_gpus(&run);
    stack_of_layers model(on.device);
    const libtorch::data_parallel_options options{.bucket_bytes = bucket_bytes,
                                                  .shard_optimizer = sharded == sharding::optimizer,
                                                  .shard_parameters = sharded == sharding::parameters};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options, on.group);
    optim::Adam optimizer(replicas.parameters());
    libtorch::loss_scaler scaler{.factor = 4};
    const auto compute = [&] { return scaler.scale(model.loss(at::ones({2, 8}, on.device))); };
    costs found;
    for (const bool is_scaled : {false, true, false}) {
        const std::size_t before = stand_in::counts_of(on.device).waits;
        const at::Tensor loss = co_await replicas.forward(compute);
        co_await replicas.backward(loss);
        if (is_scaled && scaler.unscale(model)) co_await replicas.clip_grad_norm(1e-3);
        co_await replicas.step(optimizer);
        (is_scaled ? found.scaled_waits : found.plain_waits) = stand_in::counts_of(on.device).waits - before;
    }
    const std::size_t before = stand_in::counts_of(on.device).bytes_to_host;
    train::checkpoint to(1);
    replicas.save(to, optimizer);
    found.saved_share = static_cast<double>(stand_in::counts_of(on.device).bytes_to_host - before) / (sizeof(float) * 3 * 12 * 72);
    co_return found;
}

TEST_CASE("a step reads from the device once, however many parameters and buckets there are", "[libtorch][busy]") {
    const sharding sharded = GENERATE(sharding::none, sharding::optimizer, sharding::parameters);
    const std::size_t bucket_bytes = GENERATE(1U, 1U << 20U);
    CAPTURE(sharded, bucket_bytes);
    const gpus devices;
    group peers(3);
    const std::size_t gathers = fake_nccl::all_gathers(), scatters = fake_nccl::reduce_scatters();
    const costs found = peers[0].run(train::run(on_ranks(3), fn<measure>, sharded, bucket_bytes));
    CHECK(found.plain_waits == (sharded == sharding::optimizer ? 3 : 1));
    CHECK(found.scaled_waits <= found.plain_waits + 2);
    CHECK(found.saved_share < 0.45);
    if (sharded != sharding::parameters) return;
    const std::size_t ranks = 3, passes = 3 * ranks, predicted = 2 * ranks;  // of all ranks
    CHECK(fake_nccl::all_gathers() - gathers == (bucket_bytes == 1 ? passes * 24 - predicted : passes));
    CHECK(fake_nccl::reduce_scatters() - scatters == passes * (bucket_bytes == 1 ? 12 : 1));
}

task<void> until_accepted(std::size_t count) {
    while (fake_nccl::accepted() < count) co_await covey::schedule_after(1ms);
}

task<c10::weak_intrusive_ptr<c10::StorageImpl>> abandon_reduction() {
    const auto ranks = libtorch::make_nccl_group(co_await covey::gpu::group::join("abandoned", 1));
    const at::Tensor values = at::ones({100}, at::Device(at::kCUDA, 0));
    try {
        const std::size_t next = fake_nccl::accepted() + 1;
        co_await covey::when_any(ranks->all_reduce(values), until_accepted(next));
    } catch (const covey::error&) {
        // NCCL has not stopped in time.
    }
    co_return values.storage().getWeakStorageImpl();
}

TEST_CASE("the memory of a tensor stays allocated until the abort of its operation has ended", "[libtorch]") {
    const gpus devices;
    group peers(1);
    covey::gpu::set_patience(20ms);
    fake_nccl::set_launches(false);
    fake_nccl::set_aborts(false);
    const auto memory = peers[0].run(abandon_reduction());
    CHECK(!memory.expired());
    fake_nccl::set_launches(true);
    fake_nccl::set_aborts(true);
    covey::gpu::set_patience(10s);
    const auto end = std::chrono::steady_clock::now() + 60s;
    while (!memory.expired() && std::chrono::steady_clock::now() < end) std::this_thread::sleep_for(1ms);
    CHECK(memory.expired());
}

}  // namespace covey_test_libtorch_gpu_observed
