// Gradients through the fake NCCL. The tensors are on the CPU, so they are copied to the fake devices.
#include <gpu/support.hpp>
#include <libtorch/support.hpp>

#include <covey/libtorch/nccl.hpp>

namespace covey_test_libtorch_nccl {

using namespace covey_test_libtorch;

task<tensors> gradients_of(train::session& run, libtorch::precision wire) {
    network model(1 + static_cast<double>(run.rank()));
    const covey::gpu::group_options device{.on = {static_cast<int>(run.rank())}};
    auto gpus = libtorch::make_nccl_group(co_await run.team().join<covey::gpu::group>(device));
    auto replicas = co_await libtorch::data_parallel::create(run, model, {.bucket_bytes = 1, .gradients = wire}, gpus);
    const train::batch batch = train::cursor({.samples = 11, .batch = 11, .shuffle = false}).next(run.rank(), run.size());
    co_await replicas.backward(model.loss(batch.indices), batch.weight());
    co_return model.gradients();
}

TEST_CASE("gradients that NCCL reduces match one process", "[libtorch]") {
    const covey_test_gpu::devices gpus(3);
    group peers(3);
    const auto reduced = [&peers](libtorch::precision wire) { return peers[0].run(train::run(on_ranks(3), fn<gradients_of>, wire)); };
    check_close(reduced(libtorch::precision::native), expected_gradients(11), 1e-6);
    check_close(reduced(libtorch::precision::half), expected_gradients(11), 1e-3);
    check_close(reduced(libtorch::precision::bfloat16), expected_gradients(11), 1e-2);
}

}  // namespace covey_test_libtorch_nccl
