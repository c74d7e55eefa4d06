// Training on GPUs. These tests run on the stand-in, and through tools/gpu-check on real devices.
#include <libtorch/gpu/support.hpp>
#include <train/warnings.hpp>

#include <covey/place/gang.hpp>

#include <set>

namespace covey_test_libtorch_gpu_training {

using namespace covey_test_libtorch_gpu;

/// Most seeds use NCCL, and the others a program's own group or the host.
task<libtorch::tensor_map> run_on_gpus(train::session& run, std::uint64_t seed, sharding sharded, int first_step) {
    gpus::set_schedule(seed);
    platform on = co_await join_gpus(&run);
    if (seed % 7 == 5) on.group = std::make_shared<unordered_group>(on.group);
    if (seed % 7 == 6) on.group = libtorch::make_cpu_group(run.group());
    co_return co_await run_on_team(&run, seed, sharded, first_step, on);
}

TEST_CASE("random training loops on GPUs match one process on the CPU, or are refused with the cause", "[libtorch][busy][timeout=900]") {
    const gpus devices;
    if (!devices) return;
    group peers(gpus::count());
    check_random_loops(peers, gpus::count(),
                       [](const train::run_options& options, auto... how) { return train::run(options, fn<run_on_gpus>, how...); });
}

task<bool> sum_at_once(train::session& run, bool uses_nccl) {
    const platform on = co_await join_gpus(&run);
    const auto ranks = uses_nccl ? on.group : libtorch::make_cpu_group(run.group());
    const at::Tensor values = at::ones({1000}, on.device).mul(3);
    co_await ranks->all_reduce(values);
    co_return values.eq(3 * static_cast<double>(run.size())).all().item<bool>();
}

TEST_CASE("an operation of a group follows the work that writes its tensor", "[libtorch]") {
    const gpus devices;
    if (!devices) return;
    group peers(gpus::count());
    for (const bool uses_nccl : {true, false}) CHECK(peers[0].run(train::run(on_ranks(gpus::count()), fn<sum_at_once>, uses_nccl)));
}

/// Returns on how many occasions a tensor for `at::kCUDA` was not on the rank's GPU.
task<double> count_wrong_devices(train::session& run, bool shards_parameters) {
    const platform on = co_await join_gpus(&run);
    network model;
    model.to(on.device);
    double wrong = 0;
    const auto look = [&] {
        wrong += at::empty({1}, at::kCUDA).device() != on.device ? 1 : 0;
        c10::impl::VirtualGuardImpl(at::kCUDA).setDevice({at::kCUDA, 0});
    };
    model.first.register_hook([&look](const at::Tensor& /*gradient*/) { look(); });
    const libtorch::data_parallel_options options{.shard_parameters = shards_parameters};
    auto replicas = co_await libtorch::data_parallel::create(run, model, options, on.group);
    look();
    optim::SGD optimizer(replicas.parameters(), 0.1);
    const auto compute = [&] {
        look();
        return model.loss({1, 2});
    };
    const at::Tensor loss = co_await replicas.forward(compute);
    look();
    co_await replicas.backward(loss);
    look();
    co_await replicas.step(optimizer);
    look();
    co_return co_await run.total(wrong);
}

TEST_CASE("the model's GPU is the current one in passes, in hooks and after each task", "[libtorch]") {
    const gpus devices;
    if (!devices) return;
    group peers(gpus::count(), {}, 2);
    for (const bool shards_parameters : {false, true})
        CHECK(peers[0].run(train::run(on_ranks(gpus::count()), fn<count_wrong_devices>, shards_parameters)) == 0);
}

task<std::vector<std::string>> devices_of_results(train::session& run) {
    const platform on = co_await join_gpus(&run);
    network model;
    model.to(on.device);
    auto replicas = co_await libtorch::data_parallel::create(run, model, {}, on.group);
    libtorch::tensor_map shared = co_await replicas.state_dict(), copied = co_await replicas.snapshot();
    co_return std::vector{shared.at("first").device().str(), copied.at("first").device().str()};
}

TEST_CASE("state_dict stays on the model's GPU, and a snapshot is on the CPU", "[libtorch]") {
    const gpus devices;
    if (!devices) return;
    group peers(1);
    CHECK(peers[0].run(train::run(on_ranks(1), fn<devices_of_results>)) == std::vector<std::string>{"cuda:0", "cpu"});
}

/// Returns the index of the rank's GPU, and the random number on it that follows the checkpoint.
task<std::vector<double>> draw_after_checkpoint(train::session& run, std::uint64_t seed) {
    const at::Device device = libtorch::device_of(run);
    at::manual_seed(seed);
    at::rand({3}, device);
    const train::saved_checkpoint saved = co_await run.restore();
    if (saved) co_await libtorch::load_random(saved, run);
    train::checkpoint to(1);
    libtorch::save_random(to, run);
    co_await run.save(std::move(to));
    co_return std::vector<double>{static_cast<double>(device.index()), at::rand({1}, device).item<double>()};
}

task<tensors> gradients_on_own_gpu(train::session& run) {
    network model;
    // [gpu]
    const at::Device device = libtorch::device_of(run);
    model.to(device);
    const covey::gpu::group_options options{.on = {device.index()}};
    auto nccl = libtorch::make_nccl_group(co_await run.team().join<covey::gpu::group>(options));
    auto replicas = co_await libtorch::data_parallel::create(run, model, {}, nccl);
    // [/gpu]
    const train::batch batch = train::cursor({.samples = 11, .batch = 11, .shuffle = false}).next(run.rank(), run.size());
    co_await replicas.backward(model.loss(batch.indices), batch.weight());
    co_return model.gradients();
}

task<void> create_on_first_gpu(train::session& run) {
    network model;
    model.to({at::kCUDA, 0});
    co_await libtorch::data_parallel::create(run, model);
}

TEST_CASE("a rank finds the GPU that it holds, and its random numbers continue after a resume", "[libtorch]") {
    const gpus devices;
    if (!devices) return;
    covey::peer_config config;
    config.gpus = static_cast<std::uint16_t>(gpus::count());
    group peers(1, config);
    std::optional<covey::gang> all_but_last;
    if (gpus::count() > 1) all_but_last.emplace(peers[0].run(covey::make_gang(gpus::count() - 1, {.gpus = 1})));
    const temporary_directory folder;
    train::run_options options = continuing(1, folder.path());
    options.team.gpus = 1;
    const std::vector<double> first = peers[0].run(train::run(options, fn<draw_after_checkpoint>, 1U));
    CHECK(first.at(0) == static_cast<double>(gpus::count() - 1));
    CHECK(peers[0].run(train::run(options, fn<draw_after_checkpoint>, 2U)) == first);
    tensors gradients = peers[0].run(train::run(options, fn<gradients_on_own_gpu>));
    for (at::Tensor& each : gradients) each = each.defined() ? each.cpu() : each;
    check_close(gradients, expected_gradients(11), 1e-5);
    const std::string warnings = warnings_of([&] { peers[0].run(train::run(options, fn<create_on_first_gpu>)); });
    CHECK(Contains("move it to libtorch::device_of(run)").match(warnings) == (gpus::count() > 1));
}

/// Returns the first random number on each rank's GPU.
task<std::vector<double>> draw_after_create(train::session& run, bool separates) {
    const platform on = co_await join_gpus(&run);
    network model;
    model.to(on.device);
    const auto replicas = co_await libtorch::data_parallel::create(run, model, {.separate_seeds = separates}, on.group);
    std::vector<double> drawn(run.size());
    drawn[run.rank()] = at::rand({1}, on.device).item<double>();
    co_await run.all_reduce(drawn, covey::sum);
    co_return drawn;
}

TEST_CASE("create separates the seeds of the ranks' GPUs", "[libtorch]") {
    const gpus devices;
    if (!devices) return;
    group peers(gpus::count());
    for (const bool separates : {false, true}) {
        at::manual_seed(1);
        const std::vector<double> drawn = peers[0].run(train::run(on_ranks(gpus::count()), fn<draw_after_create>, separates));
        CHECK(std::set(drawn.begin(), drawn.end()).size() == (separates ? drawn.size() : 1));
    }
}

}  // namespace covey_test_libtorch_gpu_training
