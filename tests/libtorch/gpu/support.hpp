// The GPUs of libtorch's tests: the stand-in's, or those of this machine (COVEY_TEST_REAL_DEVICES).
#pragma once

#include <libtorch/oracle.hpp>

#include <covey/libtorch/nccl.hpp>

#ifdef COVEY_TEST_REAL_DEVICES
#include <support/skip.hpp>
#else
#include <gpu/fake_cuda.hpp>
#include <libtorch/gpu/stand_in.hpp>
#endif

#include <c10/core/StreamGuard.h>
#include <c10/core/impl/VirtualGuardImpl.h>

#include <functional>

namespace covey_test_libtorch_gpu {

using namespace covey_test_libtorch_oracle;

/// What every test begins and ends with.
class gpus {
public:
#ifdef COVEY_TEST_REAL_DEVICES
    gpus() {
        if (count() == 0) covey_test::skip("libtorch finds no GPU");
    }
    static void set_schedule(std::uint64_t /*seed*/) {}
#else
    gpus() { set_schedule(0); }
    gpus(const gpus&) = delete;
    gpus& operator=(const gpus&) = delete;
    ~gpus() { CHECK(fake_cuda::violation().empty()); }
    static void set_schedule(std::uint64_t seed) { stand_in::set_schedule(seed); }
#endif

    static std::size_t count() { return static_cast<std::size_t>(std::min(libtorch::detail::usable_gpus(), 3)); }
    explicit operator bool() const { return count() != 0; }
};

/// The peers of a test share a host, so each rank takes the GPU with its number.
inline task<platform> join_gpus(train::session* run) {
    const covey::gpu::group_options options{.on = {static_cast<int>(run->rank())}};
    platform on;
    on.device = at::Device(at::kCUDA, static_cast<at::DeviceIndex>(run->rank()));
    on.group = libtorch::make_nccl_group(co_await run->team().join<covey::gpu::group>(options));
    co_return on;
}

/// Runs some operations of another group after an idle stream instead of the current one, and so in no order with libtorch's work.
class unordered_group final : public libtorch::tensor_group {
public:
    using filter = std::function<bool(bool is_broadcast, const at::Tensor&)>;

    /// Without a filter, no operation is ordered, and it says so. With one, it claims that all are.
    explicit unordered_group(std::shared_ptr<libtorch::tensor_group> ranks, filter is_unordered = nullptr)
        : m_ranks(std::move(ranks)), m_is_unordered(std::move(is_unordered)) {}

    task<void> all_reduce(at::Tensor tensor) override {
        const c10::StreamGuard guard(stream_for(false, tensor));
        return m_ranks->all_reduce(tensor);
    }
    task<void> broadcast(at::Tensor tensor, std::size_t root) override {
        const c10::StreamGuard guard(stream_for(true, tensor));
        return m_ranks->broadcast(tensor, root);
    }
    bool follows_stream() const noexcept override { return m_is_unordered != nullptr; }

private:
    c10::Stream stream_for(bool is_broadcast, const at::Tensor& tensor) const {
        const c10::impl::VirtualGuardImpl cuda(at::kCUDA);
        const c10::Stream current = cuda.getStream(tensor.device());
        const bool is_bucket = current != cuda.getDefaultStream(tensor.device());
        const bool is_ordered = m_is_unordered != nullptr && (is_bucket || !m_is_unordered(is_broadcast, tensor));
        return is_ordered ? current : cuda.getStreamFromGlobalPool(tensor.device());
    }

    std::shared_ptr<libtorch::tensor_group> m_ranks;
    filter m_is_unordered;
};

}  // namespace covey_test_libtorch_gpu
