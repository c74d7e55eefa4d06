#include "support.hpp"

#include <covey/gpu/event.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <atomic>
#include <thread>

namespace covey_test_gpu {

task<void> wait_for(const gpu::event& e) { co_await e; }

TEST_CASE("an event is passed before what came after it", "[gpu][event]") {
    const devices d;
    gpu::stream s;
    const gpu::buffer<int> b = s.allocate<int>(1);
    const gpu::event first = s.record();
    sync_wait(workers(), wait_for(first));
    CHECK(first.has_passed());
    fake_cuda::stand_still();
    s.fill(b, 1);
    sync_wait(workers(), wait_for(first));
    const gpu::event second = s.record();
    CHECK(!second.has_passed());
    std::atomic<bool> is_over{false};
    std::thread waits([&] {
        sync_wait(workers(), wait_for(second));
        is_over = true;
    });
    const std::size_t asked = fake_cuda::calls("cudaEventQuery");
    while (fake_cuda::calls("cudaEventQuery") < asked + 3) std::this_thread::yield();
    CHECK(!is_over);
    fake_cuda::go_on();
    waits.join();
    CHECK(second.has_passed());
}

TEST_CASE("the time between two events is measured by the device", "[gpu][event]") {
    const devices d;
    gpu::stream s;
    const auto before = std::chrono::steady_clock::now();
    const gpu::event begin = s.record({.is_timed = true});
    sync_wait(workers(), wait_for(begin));
    fake_cuda::stand_still();
    const gpu::event end = s.record({.is_timed = true}), without = s.record();
    CHECK_THROWS_AS(end - begin, error);  // not yet
    std::this_thread::sleep_for(5ms);     // which is what is measured
    fake_cuda::go_on();
    sync_wait(workers(), wait_for(without));
    CHECK(end - begin >= 5ms);
    CHECK(end - begin <= std::chrono::steady_clock::now() - before);
    CHECK_THROWS_AS(without - begin, error);
    CHECK_THROWS_AS(end - gpu::event(), error);
}

TEST_CASE("an event that was not recorded is not awaited", "[gpu][event]") { CHECK(code_of(wait_for(gpu::event())) == errc::bad_argument); }

TEST_CASE("awaits end also where the driver does not tell", "[gpu][event]") {
    const devices d;
    fake_cuda::set_host_functions_run(false);  // as after errors
    gpu::set_completion(gpu::completion::callback);
    for (int i = 0; i < 20; ++i) {
        std::vector<task<std::vector<float>>> all;
        for (int k = 1; k <= 8; ++k) all.push_back(scaled(std::vector<float>(1000, 1), static_cast<float>(k)));
        const auto results = sync_wait(workers(), when_all(std::move(all)));
        for (std::size_t k = 0; k < results.size(); ++k) REQUIRE(results[k] == std::vector<float>(1000, static_cast<float>(k + 1)));
    }
    gpu::set_completion(gpu::completion::polling);
    fake_cuda::set_host_functions_run(true);
}

TEST_CASE("an event that never fires holds up nobody who has a limit", "[gpu][event]") {
    const devices d;
    const gpu::completion how = GENERATE(gpu::completion::polling, gpu::completion::callback);
    gpu::set_completion(how);
    gpu::set_patience(20ms);
    fake_cuda::set_events_fire(false);
    gpu::stream s;
    const gpu::event e = s.record();
    CHECK(code_of(timeout(wait_for(e), 10ms)) == errc::timed_out);
    fake_cuda::set_events_fire(true);
    gpu::set_patience(10s);
    gpu::set_completion(gpu::completion::polling);
    CHECK(code_of(wait_for(e)) == std::error_code());
}

}  // namespace covey_test_gpu
