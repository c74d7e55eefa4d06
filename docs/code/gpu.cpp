// The GPU code of gpu-rdma.md. It runs on the test suite's CUDA runtime, which needs no device.
#if __has_include(<cuda_runtime_api.h>)  // linters also read this file where CUDA is missing
#include "expect.hpp"

#include <covey/gpu/stream.hpp>
#include <covey/sched/default_pool.hpp>

#include <gpu/fake_cuda.hpp>
#include <gpu/kernels.hpp>

#include <vector>

using covey_test_gpu::scale;

// [stream]
// In a .cu file: __global__ void scale(float factor, float* values, int n);
covey::task<std::vector<float>> doubled() {
    std::vector<float> host(1024, 1.0F);
    const covey::gpu::stream s;
    const covey::gpu::buffer<float> device = co_await s.allocate<float>(host.size());
    s.copy(device, host);
    s.launch(scale, 4, 256, 2.0F, device, 1024);  // 4 blocks of 256 threads
    co_await s.copy(host, device);                // the worker runs other tasks meanwhile
    co_return host;
}
// [/stream]

int main() {
    fake_cuda::set_devices(1);
    fake_cuda::add_kernel(&scale, [](dim3, dim3, float factor, float* values, int n) {
        for (int i = 0; i < n; ++i) fake_cuda::on_device(values)[i] *= factor;
    });
    expect(covey::sync_wait(doubled()) == std::vector<float>(1024, 2.0F), "GPU streams");
}
#endif
