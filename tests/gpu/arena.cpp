// Freeing an arena, which waits for its device.
#include "fake_runtime.hpp"
#include "support.hpp"

#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <future>

namespace covey_test_gpu_arena {

using namespace covey_test_gpu;

/// Keeps device 0 busy until it is destroyed.
class long_kernel {
public:
    long_kernel() {
        const std::lock_guard lock(m_runtime->mutex);
        m_runtime->put(m_stream.handle(), {.run = [] {}, .is_ready = [done = m_is_done] { return *done; }});
    }
    ~long_kernel() {
        const std::lock_guard lock(m_runtime->mutex);
        *m_is_done = true;
        m_runtime->news.notify_all();
    }

private:
    fake_cuda::runtime* m_runtime = &fake_cuda::runtime::get();
    gpu::stream m_stream;
    std::shared_ptr<bool> m_is_done = std::make_shared<bool>(false);
};

task<void> resume_devices_soon() {
    co_await schedule_after(20ms);
    fake_cuda::go_on();
}

TEST_CASE("freeing an arena on a busy device delays no await", "[gpu]") {
    const devices d;
    std::future<void> awaited;
    const long_kernel busy;
    const std::size_t frees = fake_cuda::calls("cudaFree");
    fake_cuda::stand_still();
    {
        const gpu::stream s;
        const gpu::arena all(1024);
        const gpu::buffer<int> last_owner = s.allocate<int>(10, all);  // the reactor releases it
    }
    fake_cuda::go_on();
    for (int i = 0; i < 10'000 && fake_cuda::calls("cudaFree") == frees; ++i) std::this_thread::sleep_for(1ms);
    REQUIRE(fake_cuda::calls("cudaFree") == frees + 1);
    fake_cuda::stand_still();
    awaited = std::async(std::launch::async, [] { sync_wait(workers(), when_all(scaled({1}, 2), resume_devices_soon())); });
    CHECK(awaited.wait_for(10s) == std::future_status::ready);
}

TEST_CASE("the memory of a destroyed arena is available to the next allocation", "[gpu]") {
    const devices d;
    const std::size_t bytes = fake_cuda::device_bytes() / 4 * 3;
    for (int i = 0; i < 5; ++i) CHECK(gpu::arena(bytes).size() == bytes);
    const gpu::stream s;
    const gpu::buffer<std::byte> pooled = s.allocate<std::byte>(bytes);
    CHECK(pooled.size() == bytes);
}

}  // namespace covey_test_gpu_arena
