// A process from its first await to an error that the driver never recovers from: there is one thread that waits for devices, and none before
// somebody has to; after the error who waits hears of it, and so does everybody after. That lasts until the process ends, so this is one.
#include "../fake_cuda.hpp"

#include <covey/gpu/stream.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>

#include <cstdio>
#include <filesystem>
#include <fstream>
#include <string>
#include <thread>

namespace {

using namespace covey;

int g_faults = 0;

task<void> is_lost(gpu::stream& s) {
    try {
        co_await s.idle();
    } catch (const error& e) {
        const std::string what = e.what();
        if (e.code() == errc::gpu_context_lost && what.find("cudaErrorIllegalAddress") != std::string::npos) co_return;
        std::printf("another error: %s\n", e.what());
    }
    ++g_faults;
}

task<void> both_wait(gpu::stream& a, gpu::stream& b) { co_await when_all(is_lost(a), is_lost(b)); }

/// Threads that wait for devices.
int reactors() {
    int n = 0;
    for (const auto& thread : std::filesystem::directory_iterator("/proc/self/task")) {
        std::string name;
        std::getline(std::ifstream(thread.path() / "comm") >> std::ws, name);
        n += name == "covey-gpu";
    }
    return n;
}

}  // namespace

int main() {
    pool workers({.threads = 2});
    gpu::stream a, b;
    sync_wait(workers, [](gpu::stream& s) -> task<void> { co_await s.idle(); }(a));
    g_faults += reactors();  // nobody had to wait
    const gpu::buffer<int> there = a.allocate<int>(4);
    fake_cuda::stand_still();
    a.fill(there, 1);
    b.copy(there, std::vector<int>(4));
    const std::size_t asked = fake_cuda::calls("cudaEventQuery");
    std::thread device([asked] {
        while (fake_cuda::calls("cudaEventQuery") < asked + 10) std::this_thread::yield();  // both wait
        fake_cuda::poison(cudaErrorIllegalAddress);
    });
    sync_wait(workers, both_wait(a, b));
    device.join();
    g_faults += reactors() != 1;
    sync_wait(workers, is_lost(a));
    try {
        gpu::stream c;
        ++g_faults;
    } catch (const error& e) {
        if (e.code() != errc::gpu_context_lost) ++g_faults;
    }
    for (const cudaError_t hardware : {cudaErrorECCUncorrectable, cudaErrorNvlinkUncorrectable}) g_faults += !gpu::ends_context(hardware);
    return g_faults;
}
