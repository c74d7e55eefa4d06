// The real Thrust and DLPack on the fake CUDA runtime. The host cannot touch its memory, so Thrust runs no algorithm there.
#if __has_include(<cuda_runtime_api.h>)  // linters also read this file where CUDA is missing
#ifndef THRUST_DEVICE_SYSTEM
#define THRUST_DEVICE_SYSTEM THRUST_DEVICE_SYSTEM_CPP
#endif

#include <interop/support.hpp>

#include <covey/gpu/dlpack.hpp>
#include <covey/gpu/thrust.hpp>
#include <covey/task/senders.hpp>

#include <gpu/support.hpp>

#include <thrust/device_malloc_allocator.h>

namespace covey_test_interop {

using covey_test_gpu::devices;
using covey_test_gpu::workers;

counter allocations;

struct device_allocator : thrust::device_malloc_allocator<int> {
    static pointer allocate(size_type count) {
        void* memory = nullptr;
        gpu::check(cudaMalloc(&memory, count * sizeof(int)), "allocating");
        allocations.add();
        return pointer(static_cast<int*>(memory));
    }
    static void deallocate(pointer memory, size_type) noexcept {
        static_cast<void>(cudaFree(memory.get()));
        allocations.add(-1);
    }
    static void construct(int*) noexcept {}
};

TEST_CASE("a Thrust vector becomes a buffer, which keeps it until the device is done", "[interop][gpu]") {
    const devices fake;
    const gpu::stream s;
    thrust::device_vector<int, device_allocator> theirs(100);
    int* const first = theirs.data().get();
    {
        gpu::buffer<int> ours = gpu::from_thrust(s, std::move(theirs));
        CHECK((ours.data() == first && ours.size() == 100));
        s.fill(ours, 7);
        const gpu::thrust_range<int> range = sync_wait(workers(), gpu::to_thrust(std::move(ours)));
        CHECK((range.begin().get() == first && range.end() - range.begin() == 100 && fake_cuda::on_device(first)[99] == 7));
        fake_cuda::stand_still();
        s.fill(range.elements, 8);
    }
    CHECK(allocations.value() == 1);
    fake_cuda::go_on();
    sync_wait(workers(), s.idle());
    CHECK(allocations.sinks_to(0));
}

// [tensors]
template <class Allocator>
covey::task<DLManagedTensor*> as_row_of_ones(thrust::device_vector<int, Allocator> vector) {
    const covey::gpu::stream s;
    covey::gpu::buffer<int> elements = covey::gpu::from_thrust(s, std::move(vector));
    s.fill(elements, 1);
    std::vector<std::int64_t> shape{1, std::ssize(elements)};
    co_return co_await covey::gpu::to_dlpack(std::move(elements), std::move(shape));
}
// [/tensors]

TEST_CASE("a GPU buffer becomes a DLPack tensor and a buffer again, without a copy", "[interop][gpu]") {
    const devices fake(2);
    const gpu::stream s, other;
    gpu::buffer<int> ours = s.allocate<int>(6);
    int* const first = ours.data();
    s.fill(ours, 5);
    DLManagedTensor* const tensor = sync_wait(workers(), gpu::to_dlpack(std::move(ours), {3, 2}));
    CHECK((tensor->dl_tensor.data == first && tensor->dl_tensor.device.device_type == kDLCUDA && fake_cuda::on_device(first)[5] == 5));

    const gpu::buffer<int> back = gpu::from_dlpack<int>(other, tensor);
    std::vector<int> seen(6);
    sync_wait(workers(), other.copy(seen, back));
    CHECK((back.data() == first && seen == std::vector<int>(6, 5)));

    DLManagedTensor* const elsewhere = sync_wait(workers(), as_row_of_ones(thrust::device_vector<int, device_allocator>(2)));
    CHECK(fake_cuda::on_device(static_cast<int*>(elsewhere->dl_tensor.data))[1] == 1);
    CHECK_THROWS_WITH(gpu::from_dlpack<int>(gpu::stream(gpu::device{1}), elsewhere), Catch::Contains("another GPU"));
    CHECK(allocations.sinks_to(0));
}

TEST_CASE("the work of a GPU stream is a sender", "[interop][gpu]") {
    const devices fake;
    const gpu::stream s;
    const gpu::buffer<int> there = s.allocate<int>(4);
    std::vector<int> seen(4);
    sync_wait(workers(), from_sender(stdexec::let_value(s.fill(there, 3), [&] { return s.copy(seen, there); })));
    CHECK(seen == std::vector<int>(4, 3));

    fake_cuda::fail_next("cudaStreamQuery", cudaErrorInvalidValue);
    CHECK_THROWS_AS(sync_wait(workers(), from_sender(s.fill(there, 4))), error);
}

}  // namespace covey_test_interop
#endif
