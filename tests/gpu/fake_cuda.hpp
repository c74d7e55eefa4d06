// A CUDA runtime without a GPU, linked instead of the real one: what covey calls of it, as it is documented, with devices whose memory the host
// cannot touch, that stand still when asked to, and that fail when asked to.
#pragma once

#include <cuda_runtime_api.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <tuple>
#include <vector>

namespace fake_cuda {

/// Memory of each device: 64 MiB, or as many as FAKE_CUDA_MIB says.
std::size_t device_bytes() noexcept;

/// How many devices there are from now on; 0: no driver either.
void set_devices(int n);
/// The devices begin nothing more until `go_on`. What is under way is finished first.
void stand_still();
void go_on();
/// From now on, a random choice decides which stream goes next.
void shuffle_streams(std::uint64_t seed);
/// The next call of this function gives this error.
void fail_next(const std::string& function, cudaError_t with);
/// So many calls of any functions from now on `f` is called, in the middle of that one. 0: never.
void at_call(std::size_t n, std::function<void()> f);
/// As after a kernel that touched what it may not: every call gives this error from now on.
void poison(cudaError_t with);
/// Copies between devices and the host take as long as at this rate. 0: as long as they take.
void set_copy_rate(double bytes_per_s);
/// When those were made since then, by the system's steady clock, which all processes share.
struct copy {
    std::int64_t begin_ns = 0, end_ns = 0;
};
std::vector<copy> copies();
/// False: no event is ever reported to have been passed.
void set_events_fire(bool they_do);
/// False: functions that streams were given to call are left out, as after an error.
void set_host_functions_run(bool they_do);
/// False: the driver gives none. The real ones stand for a range of memory; these are files that stand where it begins.
void set_dma_bufs(bool has_them);

/// What has not been given back.
struct live {
    std::size_t device_blocks = 0;
    std::size_t streams = 0;
    std::size_t events = 0;
    std::size_t graphs = 0;
    std::size_t pinned_bytes = 0;
};
live living();
/// How often it was called.
std::size_t calls(const std::string& function);
/// What no program may do, and this one did; empty: nothing.
std::string violation();

/// Where a kernel may touch what the host knows by this address.
void* on_device(const void* address);
template <class T>
T* on_device(T* address) {
    return static_cast<T*>(on_device(static_cast<const void*>(address)));
}

/// A kernel: `body` is called once for each launch, with the shape of that.
using launched = std::function<std::function<void(dim3, dim3)>(void** arguments)>;
void add_kernel(const void* stub, launched how);
template <class... Params, class Body>
void add_kernel(void (*stub)(Params...), Body body) {
    add_kernel(reinterpret_cast<const void*>(stub), [body](void** arguments) {
        // The driver copies them too before a launch returns.
        const auto values = [&]<std::size_t... I>(std::index_sequence<I...>) {
            return std::tuple<Params...>(*static_cast<Params*>(arguments[I])...);
        }(std::index_sequence_for<Params...>());
        return [body, values](dim3 blocks, dim3 threads) { std::apply([&](auto... v) { body(blocks, threads, v...); }, values); };
    });
}

}  // namespace fake_cuda
