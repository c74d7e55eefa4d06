#include "fake_runtime.hpp"

#include <fcntl.h>

#include <atomic>
#include <cstring>
#include <string>

using fake_cuda::runtime;
using fake_cuda::t_device;

namespace fake_cuda {

std::size_t device_bytes() noexcept {
    static const std::size_t all = [] {
        const char* const mib = std::getenv("FAKE_CUDA_MIB");
        return std::size_t{mib != nullptr ? std::strtoull(mib, nullptr, 10) : 64} << 20;
    }();
    return all;
}
void set_copy_rate(double bytes_per_s) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().copy_rate = bytes_per_s;
    runtime::get().copies.clear();
}
std::vector<copy> copies() {
    const std::lock_guard lock(runtime::get().mutex);
    return runtime::get().copies;
}

/// By the thread that is all devices.
static void copy_slowly(std::byte* to, const std::byte* from, std::size_t bytes) {
    runtime& r = runtime::get();
    double rate = 0;
    {
        const std::lock_guard lock(r.mutex);
        rate = r.copy_rate;
    }
    const auto begin = std::chrono::steady_clock::now();
    std::memcpy(to, from, bytes);
    if (rate == 0) return;
    std::this_thread::sleep_until(
        begin + std::chrono::duration_cast<std::chrono::nanoseconds>(std::chrono::duration<double>(static_cast<double>(bytes) / rate)));
    const auto ns = [](auto at) { return std::chrono::duration_cast<std::chrono::nanoseconds>(at.time_since_epoch()).count(); };
    const std::lock_guard lock(r.mutex);
    r.copies.push_back({ns(begin), ns(std::chrono::steady_clock::now())});
}

void set_devices(int n) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().devices = n;
}
void stand_still() {
    runtime& r = runtime::get();
    std::unique_lock lock(r.mutex);
    r.stands_still = true;
    r.news.wait(lock, [&] { return std::none_of(r.streams.begin(), r.streams.end(), [](const CUstream_st* s) { return s->is_busy; }); });
}
void go_on() {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().stands_still = false;
    runtime::get().news.notify_all();
}
void shuffle_streams(std::uint64_t seed) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().shuffle.emplace(seed);
}
void fail_next(const std::string& function, cudaError_t with) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().failures[function] = with;
}
void at_call(std::size_t n, std::function<void()> f) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().calls_until_hook = n;
    runtime::get().hook = std::move(f);
}
void poison(cudaError_t with) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().poison = with;
}
void set_events_fire(bool they_do) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().events_fire = they_do;
}
void set_host_functions_run(bool they_do) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().host_functions_run = they_do;
}
void set_dma_bufs(bool has_them) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().has_dma_bufs = has_them;
}
live living() {
    runtime& r = runtime::get();
    const std::lock_guard lock(r.mutex);
    live all{.device_blocks = r.blocks.size(), .streams = r.streams.size() - 1, .events = r.events.size(), .graphs = r.graphs};
    for (const auto& [at, bytes] : r.pinned) all.pinned_bytes += bytes;
    return all;
}
std::size_t calls(const std::string& function) {
    const std::lock_guard lock(runtime::get().mutex);
    return runtime::get().calls[function];
}
std::string violation() {
    const std::lock_guard lock(runtime::get().mutex);
    return runtime::get().violation;
}
void* on_device(const void* address) { return runtime::get().memory.translate(address); }
void add_kernel(const void* stub, launched how) {
    const std::lock_guard lock(runtime::get().mutex);
    runtime::get().kernels[stub] = std::move(how);
}

}  // namespace fake_cuda

extern "C" {

// ---- errors, which are given in any state

const char* CUDARTAPI cudaGetErrorName(cudaError_t e) {
    switch (e) {
        case cudaSuccess: return "cudaSuccess";
        case cudaErrorInvalidValue: return "cudaErrorInvalidValue";
        case cudaErrorMemoryAllocation: return "cudaErrorMemoryAllocation";
        case cudaErrorInsufficientDriver: return "cudaErrorInsufficientDriver";
        case cudaErrorIllegalAddress: return "cudaErrorIllegalAddress";
        default: return "another error";
    }
}
const char* CUDARTAPI cudaGetErrorString(cudaError_t e) {
    switch (e) {
        case cudaErrorInvalidValue: return "invalid argument";
        case cudaErrorMemoryAllocation: return "out of memory";
        case cudaErrorInsufficientDriver: return "CUDA driver version is insufficient for CUDA runtime version";
        case cudaErrorIllegalAddress: return "an illegal memory access was encountered";
        default: return "something else";
    }
}
cudaError_t CUDARTAPI cudaGetLastError() {
    const std::lock_guard lock(runtime::get().mutex);
    if (runtime::get().poison != cudaSuccess) return runtime::get().poison;
    return std::exchange(runtime::last_error(), cudaSuccess);
}

// ---- devices

cudaError_t CUDARTAPI cudaGetDeviceCount(int* count) {
    ENTER("cudaGetDeviceCount");
    *count = r.devices;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaGetDevice(int* device) {
    ENTER("cudaGetDevice");
    *device = t_device;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaSetDevice(int device) {
    ENTER("cudaSetDevice");
    if (device < 0 || device >= r.devices) return r.note(cudaErrorInvalidDevice);
    t_device = device;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaDeviceGetStreamPriorityRange(int* least, int* greatest) {
    ENTER("cudaDeviceGetStreamPriorityRange");
    *least = 0;
    *greatest = -5;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaMemGetInfo(std::size_t* free, std::size_t* total) {
    ENTER("cudaMemGetInfo");
    *total = *free = fake_cuda::device_bytes();
    std::byte* const first = r.memory.outside + *total * static_cast<std::size_t>(t_device);
    for (auto block = r.blocks.lower_bound(first); block != r.blocks.end() && block->first < first + *total; ++block)
        *free -= block->second;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaDeviceGetDefaultMemPool(cudaMemPool_t* pool, int) {
    ENTER("cudaDeviceGetDefaultMemPool");
    *pool = nullptr;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaMemPoolSetAttribute(cudaMemPool_t, cudaMemPoolAttr, void*) {
    ENTER("cudaMemPoolSetAttribute");
    return cudaSuccess;
}

// ---- streams and events

cudaError_t CUDARTAPI cudaStreamCreateWithPriority(cudaStream_t* stream, unsigned, int) {
    ENTER("cudaStreamCreateWithPriority");
    *stream = new CUstream_st;
    (*stream)->device = t_device;
    r.streams.insert(*stream);
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaStreamCreateWithFlags(cudaStream_t* stream, unsigned flags) {
    return cudaStreamCreateWithPriority(stream, flags, 0);
}
cudaError_t CUDARTAPI cudaStreamDestroy(cudaStream_t stream) {
    ENTER("cudaStreamDestroy");
    // The real one returns at once and lets the stream end by itself.
    const CUstream_st::work last{.run = [stream] {
        std::thread([stream] {
            runtime& all = runtime::get();
            std::unique_lock wait(all.mutex);
            all.news.wait(wait, [stream] { return !stream->is_busy; });
            all.streams.erase(stream);
            delete stream;
            all.news.notify_all();
        }).detach();
    }};
    return r.put(stream, last);
}
cudaError_t CUDARTAPI cudaStreamQuery(cudaStream_t stream) {
    ENTER("cudaStreamQuery");
    stream = r.real(stream);
    if (stream->captured != nullptr) {
        r.violate("cudaStreamQuery ended a capture");
        return r.note(cudaErrorStreamCaptureUnsupported);
    }
    return stream->queue.empty() && !stream->is_busy ? cudaSuccess : cudaErrorNotReady;
}
cudaError_t CUDARTAPI cudaStreamSynchronize(cudaStream_t stream) {
    runtime& r = runtime::get();
    std::unique_lock lock(r.mutex);
    if (const cudaError_t e = r.enter("cudaStreamSynchronize"); e != cudaSuccess) return e;
    r.news.wait(lock, [&] { return (stream->queue.empty() && !stream->is_busy) || r.poison != cudaSuccess; });
    return r.poison;
}
cudaError_t CUDARTAPI cudaStreamIsCapturing(cudaStream_t stream, cudaStreamCaptureStatus* status) {
    ENTER("cudaStreamIsCapturing");
    *status = stream != nullptr && stream->captured != nullptr ? cudaStreamCaptureStatusActive : cudaStreamCaptureStatusNone;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaThreadExchangeStreamCaptureMode(cudaStreamCaptureMode* mode) {
    ENTER("cudaThreadExchangeStreamCaptureMode");
    *mode = cudaStreamCaptureModeGlobal;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaEventCreateWithFlags(cudaEvent_t* event, unsigned flags) {
    ENTER("cudaEventCreateWithFlags");
    *event = new CUevent_st;
    (*event)->device = t_device;
    (*event)->is_timed = (flags & cudaEventDisableTiming) == 0;
    r.events.insert(*event);
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaEventDestroy(cudaEvent_t event) {
    ENTER("cudaEventDestroy");
    if (!event->last->has_passed) r.violate("an event was destroyed that the device has still to pass");
    r.events.erase(event);
    delete event;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaEventRecord(cudaEvent_t event, cudaStream_t stream) {
    ENTER("cudaEventRecord");
    if (stream != nullptr && event->device != stream->device) return r.note(cudaErrorInvalidResourceHandle);
    event->last = std::make_shared<CUevent_st::recording>();
    return r.put(stream, {.run = [recording = event->last] {
                     const std::lock_guard inner(runtime::get().mutex);
                     recording->at = std::chrono::steady_clock::now();
                     recording->has_passed = true;
                 }});
}
cudaError_t CUDARTAPI cudaEventQuery(cudaEvent_t event) {
    ENTER("cudaEventQuery");
    return event->last->has_passed && r.events_fire ? cudaSuccess : cudaErrorNotReady;
}
cudaError_t CUDARTAPI cudaEventElapsedTime(float* ms, cudaEvent_t start, cudaEvent_t end) {
    ENTER("cudaEventElapsedTime");
    if (start == nullptr || end == nullptr || !start->is_timed || !end->is_timed) return r.note(cudaErrorInvalidResourceHandle);
    if (!start->last->has_passed || !end->last->has_passed) return cudaErrorNotReady;
    *ms = std::chrono::duration<float, std::milli>(end->last->at - start->last->at).count();
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaStreamWaitEvent(cudaStream_t stream, cudaEvent_t event, unsigned) {
    ENTER("cudaStreamWaitEvent");
    event->last->is_awaited = true;
    return r.put(stream, {.run = nullptr, .is_ready = [waits_for = event->last] { return waits_for->has_passed; }});
}

// ---- functions of the host, and words that the device writes

cudaError_t CUDARTAPI cudaLaunchHostFunc(cudaStream_t stream, cudaHostFn_t f, void* with) {
    ENTER("cudaLaunchHostFunc");
    return r.put(stream, {.run = [f, with] {
                     bool runs = false;
                     {
                         const std::lock_guard inner(runtime::get().mutex);
                         runs = runtime::get().host_functions_run;
                     }
                     if (runs) f(with);
                 }});
}
static int write_value(cudaStream_t stream, unsigned long long address, std::uint64_t value, unsigned) {
    ENTER("cuStreamWriteValue64");
    auto* const word = reinterpret_cast<std::atomic<std::uint64_t>*>(r.reach(reinterpret_cast<void*>(address), sizeof value));
    if (word == nullptr) return cudaErrorInvalidValue;
    return r.put(stream, {.run = [word, value] { word->store(value); }});
}
/// A descriptor of the file that all memory is in, which stands where these pages begin.
static int show_range(void* descriptor, unsigned long long first, std::size_t bytes, int type, unsigned long long flags) {
    ENTER("cuMemGetHandleForAddressRange");
    constexpr int not_supported = 801;
    if (!r.has_dma_bufs) return not_supported;
    auto* const at = reinterpret_cast<std::byte*>(first);
    const auto block = r.blocks.upper_bound(at);
    const bool is_allocated = block != r.blocks.begin() && at + bytes <= std::prev(block)->first + std::prev(block)->second;
    if (!is_allocated || first % 4096 != 0 || bytes % 4096 != 0 || type != 1 || flags != 0) return cudaErrorInvalidValue;
    const int fd = open(("/proc/self/fd/" + std::to_string(r.memory.file)).c_str(), O_RDWR | O_CLOEXEC);
    lseek(fd, at - r.memory.outside, SEEK_SET);
    *static_cast<int*>(descriptor) = fd;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaGetDriverEntryPointByVersion(const char* name, void** f, unsigned, unsigned long long,
                                                       cudaDriverEntryPointQueryResult* result) {
    ENTER("cudaGetDriverEntryPointByVersion");
    *f = nullptr;
    if (std::string(name) == "cuStreamWriteValue64") *f = reinterpret_cast<void*>(&write_value);
    if (std::string(name) == "cuMemGetHandleForAddressRange") *f = reinterpret_cast<void*>(&show_range);
    *result = *f != nullptr ? cudaDriverEntryPointSuccess : cudaDriverEntryPointSymbolNotFound;
    return cudaSuccess;
}

// ---- memory

static cudaError_t allocate(runtime& r, void** memory, std::size_t bytes, int device, std::size_t alignment) {
    const std::size_t needed = (bytes + 255) / 256 * 256;
    std::byte* at = r.memory.outside + fake_cuda::device_bytes() * static_cast<std::size_t>(device);
    std::byte* const end = at + fake_cuda::device_bytes();
    for (auto block = r.blocks.lower_bound(at); block != r.blocks.end() && block->first < end; ++block) {
        if (block->first - at >= static_cast<std::ptrdiff_t>(needed)) break;
        const auto behind = static_cast<std::size_t>(block->first + block->second - r.memory.outside);
        at = r.memory.outside + (behind + alignment - 1) / alignment * alignment;
    }
    if (end - at < static_cast<std::ptrdiff_t>(needed)) return r.note(cudaErrorMemoryAllocation);
    r.blocks[at] = needed;
    *memory = at;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaMallocAsync(void** memory, std::size_t bytes, cudaStream_t stream) {
    ENTER("cudaMallocAsync");
    return allocate(r, memory, bytes, r.real(stream)->device, 256);
}
cudaError_t CUDARTAPI cudaMalloc(void** memory, std::size_t bytes) {
    ENTER("cudaMalloc");
    return allocate(r, memory, bytes, t_device, 4096);  // large ones have pages of their own
}
cudaError_t CUDARTAPI cudaFree(void* memory) {
    runtime& r = runtime::get();
    std::unique_lock lock(r.mutex);
    if (const cudaError_t entered = r.enter("cudaFree"); entered != cudaSuccess) return entered;
    // It may synchronize the device, so here it always does.
    const auto is_busy = [&](const CUstream_st* s) { return s->device == r.memory.device_of(memory) && (s->is_busy || !s->queue.empty()); };
    while (r.poison == cudaSuccess && std::any_of(r.streams.begin(), r.streams.end(), is_busy))
        r.news.wait_for(lock, std::chrono::milliseconds(1));
    if (r.blocks.erase(static_cast<std::byte*>(memory)) == 0) r.violate("device memory was given back twice");
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaFreeAsync(void* memory, cudaStream_t stream) {
    ENTER("cudaFreeAsync");
    return r.put(stream, {.run = [memory] {
                     runtime& all = runtime::get();
                     const std::lock_guard inner(all.mutex);
                     const auto block = all.blocks.find(static_cast<std::byte*>(memory));
                     if (block == all.blocks.end()) return all.violate("device memory was given back twice");
                     std::memset(all.memory.translate(memory), 0xDD, block->second);  // who still uses it sees that
                     all.blocks.erase(block);
                 }});
}
cudaError_t CUDARTAPI cudaHostAlloc(void** memory, std::size_t bytes, unsigned) {
    ENTER("cudaHostAlloc");
    *memory = std::aligned_alloc(4096, (bytes + 4095) / 4096 * 4096);
    if (*memory == nullptr) return r.note(cudaErrorMemoryAllocation);
    r.pinned[static_cast<std::byte*>(*memory)] = bytes;
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaFreeHost(void* memory) {
    ENTER("cudaFreeHost");
    r.pinned.erase(static_cast<std::byte*>(memory));
    std::free(memory);
    return cudaSuccess;
}
cudaError_t CUDARTAPI cudaMemcpyAsync(void* to, const void* from, std::size_t bytes, cudaMemcpyKind, cudaStream_t stream) {
    ENTER("cudaMemcpyAsync");
    std::byte* const target = r.reach(to, bytes);
    const std::byte* const source = r.reach(from, bytes);
    if (target == nullptr || source == nullptr) {
        r.violate("a copy of memory that is not pinned, for which the real runtime would block the thread");
        return r.note(cudaErrorInvalidValue);
    }
    for (const void* each : {const_cast<const void*>(to), from}) {
        if (r.memory.holds(each) && r.memory.device_of(each) != t_device) {
            r.violate("a copy of a pool's memory while another device is chosen");
            return r.note(cudaErrorInvalidValue);
        }
    }
    return r.put(stream, {.run = [=] { fake_cuda::copy_slowly(target, source, bytes); }});
}
cudaError_t CUDARTAPI cudaMemcpyPeerAsync(void* to, int to_device, const void* from, int from_device, std::size_t bytes,
                                          cudaStream_t stream) {
    ENTER("cudaMemcpyPeerAsync");
    if (!r.memory.holds(to) || !r.memory.holds(from) || r.memory.device_of(to) != to_device || r.memory.device_of(from) != from_device)
        return r.note(cudaErrorInvalidValue);
    return r.put(stream, {.run = [target = r.memory.translate(to), source = r.memory.translate(from), bytes] {
                     std::memcpy(target, source, bytes);
                 }});
}
cudaError_t CUDARTAPI cudaMemsetAsync(void* to, int value, std::size_t bytes, cudaStream_t stream) {
    ENTER("cudaMemsetAsync");
    if (!r.memory.holds(to)) return r.note(cudaErrorInvalidValue);
    return r.put(stream, {.run = [target = r.memory.translate(to), value, bytes] { std::memset(target, value, bytes); }});
}

// ---- kernels

cudaError_t CUDARTAPI cudaLaunchKernel(const void* kernel, dim3 blocks, dim3 threads, void** arguments, std::size_t, cudaStream_t stream) {
    ENTER("cudaLaunchKernel");
    const auto known = r.kernels.find(kernel);
    if (known == r.kernels.end()) return r.note(cudaErrorInvalidDeviceFunction);
    if (threads.x * threads.y * threads.z > 1024 || threads.x == 0 || blocks.x == 0) return r.note(cudaErrorInvalidConfiguration);
    return r.put(stream, {.run = [body = known->second(arguments), blocks, threads] { body(blocks, threads); }});
}

}  // extern "C"
