#include "support.hpp"

#include <covey/task/scope.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <support/bin_dir.hpp>

#include <atomic>
#include <chrono>
#include <future>
#include <memory>
#include <numeric>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_gpu {

TEST_CASE("pinned memory is read and written where it lies, and kept while it is", "[gpu]") {
    const devices d;
    fake_cuda::stand_still();
    gpu::stream s;
    gpu::buffer<int> there = s.allocate<int>(1000);
    gpu::pinned_buffer<int> back(1000);
    {
        gpu::pinned_buffer<int> from(1000);
        std::iota(from.begin(), from.end(), 0);
        s.copy(there, from);
    }
    gpu::pinned_buffer<int> other(1000);  // which would lie where `from` did, were that given back
    std::fill(other.begin(), other.end(), -1);
    s.copy(back, there);
    fake_cuda::go_on();
    sync_wait(workers(), [](gpu::stream& on) -> task<void> { co_await on.idle(); }(s));
    for (int i = 0; i < 1000; ++i) REQUIRE(back[static_cast<std::size_t>(i)] == i);
}

TEST_CASE("what is finished is awaited without suspending", "[gpu]") {
    const devices d;
    gpu::stream s;
    const std::size_t before = fake_cuda::calls("cudaEventRecord");
    for (int i = 0; i < 100; ++i) sync_wait(workers(), [](gpu::stream& on) -> task<void> { co_await on.idle(); }(s));
    CHECK(fake_cuda::calls("cudaEventRecord") == before);
}

TEST_CASE("objects are kept until the device is through", "[gpu]") {
    const devices d;
    const auto object = std::make_shared<int>(1);
    fake_cuda::stand_still();
    {
        gpu::stream s;
        const gpu::buffer<int> b = s.allocate<int>(1);
        s.fill(b, 1);
        s.keep(std::shared_ptr<int>(object));
    }
    CHECK(object.use_count() == 2);
    fake_cuda::go_on();
    const auto end = std::chrono::steady_clock::now() + 10s;
    while (object.use_count() != 1 && std::chrono::steady_clock::now() < end) std::this_thread::yield();
    CHECK(object.use_count() == 1);
}

TEST_CASE("an await that is asked to stop waits for the device", "[gpu]") {
    const devices d;
    fake_cuda::stand_still();
    std::atomic<bool> has_ended{false};
    std::promise<void> asked;
    std::thread later([&has_ended, is_asked = asked.get_future()] {
        is_asked.wait();
        std::this_thread::sleep_for(50ms);  // time for a premature end
        CHECK(!has_ended);
        fake_cuda::go_on();
    });
    const auto fill = [](std::promise<void>& was_asked, std::atomic<bool>& ended) -> task<void> {
        gpu::stream s;
        const gpu::buffer<int> b = s.allocate<int>(1);
        const gpu::enqueued filled = s.fill(b, 1);
        const stop_token stop = co_await get_stop_token();
        const stop_callback on_stop(stop, [&was_asked] { was_asked.set_value(); });
        try {
            co_await filled;
        } catch (const stopped&) {
            ended = true;
            throw;
        }
    };
    const std::error_code code = code_of(timeout(fill(asked, has_ended), 1ms));
    later.join();
    CHECK(code == errc::timed_out);
    CHECK(has_ended);
}

TEST_CASE("a stop at any moment ends in order", "[gpu]") {
    const devices d;
    fake_cuda::set_copy_rate(3e6);  // 4 ms each: what is finished before it is awaited does not ask for stops
    std::size_t step = 0, ended = 0, were_stopped = 0;
    for (bool is_stopped = true; is_stopped;) {
        is_stopped = false;
        stop_source stop;
        fake_cuda::at_call(++step, [&] {
            is_stopped = true;
            stop.request_stop();
        });
        task_context context;
        context.scheduler = &workers();
        context.stop = stop.get_token();
        try {
            const std::vector<float> result = sync_wait(context, scaled(std::vector<float>(3000, 2), 3));
            REQUIRE(result == std::vector<float>(3000, 6));
            ++ended;
        } catch (const stopped&) {
            ++were_stopped;
        }
        fake_cuda::at_call(0, nullptr);
    }
    CHECK(step > 10);
    CHECK(ended != 0);
    INFO(were_stopped << " of " << step);
    CHECK(were_stopped != 0);
}

TEST_CASE("a device that never finishes is given up after a stop, and what it may use is kept", "[gpu]") {
    const devices d;
    gpu::set_patience(20ms);
    fake_cuda::stand_still();
    const auto object = std::make_shared<int>(1);
    const std::error_code code = code_of([](std::shared_ptr<int> used) -> task<void> {
        stop_source stop;
        stop.request_stop();
        task_context context = co_await get_context();
        context.stop = stop.get_token();
        scope one(context);
        one.spawn([](std::shared_ptr<int> by_device) -> task<void> {
            gpu::stream s;
            const gpu::buffer<int> b = s.allocate<int>(1);
            s.fill(b, 1);
            s.keep(std::move(by_device));
            co_await s.idle();
        }(std::move(used)));
        co_await one.join();
    }(object));
    CHECK(code == errc::timed_out);
    CHECK(object.use_count() == 2);
    gpu::set_patience(10s);
    fake_cuda::go_on();
    const auto end = std::chrono::steady_clock::now() + 10s;
    while (object.use_count() != 1 && std::chrono::steady_clock::now() < end) std::this_thread::yield();
    CHECK(object.use_count() == 1);  // it has finished after all
}

TEST_CASE("errors of one operation leave the rest alone", "[gpu]") {
    const devices d;
    gpu::stream s;
    const auto allocates = [](gpu::stream& on, std::size_t n) -> task<void> { static_cast<void>(co_await on.allocate<double>(n)); };
    CHECK(code_of(allocates(s, fake_cuda::device_bytes())) == errc::overloaded);
    CHECK(code_of(allocates(s, std::size_t{1} << 62)) == errc::bad_argument);
    CHECK(code_of([](gpu::stream& on) -> task<void> {
              const gpu::buffer<int> b = on.allocate<int>(3);
              co_await on.copy(b, std::vector<int>(4));
          }(s)) == errc::bad_argument);
    CHECK(code_of([](gpu::stream& on) -> task<void> {
              const gpu::buffer<float> b = on.allocate<float>(1);
              co_await on.launch(&scale, 1, 2048, 1.0f, b, 1);
          }(s)) == errc::bad_argument);
    for (const char* function : {"cudaEventRecord", "cudaMemcpyAsync", "cudaHostAlloc", "cudaStreamQuery", "cudaStreamIsCapturing"}) {
        INFO(function);
        fake_cuda::stand_still();  // so that there is something to await
        fake_cuda::fail_next(function, cudaErrorMemoryAllocation);
        const std::vector<float> many(std::size_t{1} << 21);  // more than any block that is kept
        CHECK(code_of(scaled(many, 1)) == errc::overloaded);
        fake_cuda::go_on();
    }
    CHECK(sync_wait(workers(), scaled({1, 2}, 3)) == std::vector<float>{3, 6});
}

TEST_CASE("an error reported while the device is at work gives nothing to others that it still reads", "[gpu]") {
    const devices d;
    constexpr std::size_t n = 3000;
    gpu::stream s;
    const gpu::buffer<int> there = s.allocate<int>(n), elsewhere = s.allocate<int>(n);
    fake_cuda::stand_still();
    s.copy(there, std::vector<int>(n, 1));
    fake_cuda::fail_next("cudaStreamQuery", cudaErrorMemoryAllocation);
    CHECK(code_of([](gpu::stream& on) -> task<void> { co_await on.idle(); }(s)) == errc::overloaded);
    s.copy(elsewhere, std::vector<int>(n, 2));  // through the same memory, were that free
    fake_cuda::go_on();
    std::vector<int> back(n);
    sync_wait(workers(), [](gpu::stream& on, std::vector<int>& to, const gpu::buffer<int>& of) -> task<void> {
        co_await on.copy(to, of);
    }(s, back, there));
    CHECK(back == std::vector<int>(n, 1));
}

TEST_CASE("without a device everything says so", "[gpu]") {
    const devices d(0);
    CHECK(gpu::device_count() == 0);
    CHECK(code_of(scaled({1}, 1)) == errc::no_gpu);
    fake_cuda::set_devices(1);
    CHECK(gpu::device_count() == 1);
    CHECK(code_of([]() -> task<void> {
              gpu::stream none(gpu::device{3});
              co_return;
          }()) == errc::no_gpu);
}

TEST_CASE("after an illegal address everybody hears of it, until the process ends", "[gpu]") {
    REQUIRE(std::system(covey_test::in_bin_dir("gpu_lost").c_str()) == 0);
}

}  // namespace covey_test_gpu
