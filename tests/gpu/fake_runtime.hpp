// What the fake CUDA runtime is made of, for the files that have its functions.
#pragma once

#include "fake_cuda.hpp"

#include <covey/core/random.hpp>

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <thread>
#include <utility>
#include <vector>

struct CUevent_st {
    /// Streams wait for this one, also when the event has been recorded once more.
    struct recording {
        bool has_passed = false;
        bool is_awaited = false;  // by another stream
        std::chrono::steady_clock::time_point at{};
    };
    std::shared_ptr<recording> last = std::make_shared<recording>(recording{.has_passed = true});
    int device = 0;
    bool is_timed = false;
};

struct CUstream_st {
    struct work {
        std::function<void()> run;                 // null: it only waits
        std::function<bool()> is_ready = nullptr;  // with the runtime's mutex; null: it is
    };
    std::deque<work> queue;
    std::vector<work>* captured = nullptr;  // where work goes instead
    bool is_busy = false;
    int device = 0;
};

namespace fake_cuda {

/// The memory of all devices, mapped twice: as the host knows it, where nobody can touch it, and as the devices do.
struct device_memory {
    static constexpr int devices_max = 8;
    const std::size_t bytes = fake_cuda::device_bytes() * devices_max;

    device_memory() {
        file = memfd_create("fake_cuda", MFD_CLOEXEC);
        if (file < 0 || ftruncate(file, static_cast<off_t>(bytes)) != 0) std::abort();
        outside = static_cast<std::byte*>(mmap(nullptr, bytes, PROT_NONE, MAP_SHARED, file, 0));
        inside = static_cast<std::byte*>(mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0));
        if (outside == MAP_FAILED || inside == MAP_FAILED) std::abort();
    }
    bool holds(const void* p) const { return p >= outside && p < outside + bytes; }
    int device_of(const void* p) const {
        return static_cast<int>(static_cast<std::size_t>(static_cast<const std::byte*>(p) - outside) / fake_cuda::device_bytes());
    }
    std::byte* translate(const void* p) const { return inside + (static_cast<const std::byte*>(p) - outside); }

    std::byte* outside = nullptr;
    std::byte* inside = nullptr;
    int file = -1;
};

class runtime {
public:
    static runtime& get() {
        static runtime* const all = new runtime;  // never destroyed: programs call it until their last moment
        return *all;
    }

    /// What each function begins with.
    cudaError_t enter(const char* function) {
        ++calls[function];
        if (calls_until_hook != 0 && --calls_until_hook == 0) hook();
        if (poison != cudaSuccess) return poison;
        const auto planned = failures.find(function);
        if (planned == failures.end()) return devices == 0 ? note(cudaErrorInsufficientDriver) : cudaSuccess;
        const cudaError_t with = planned->second;
        failures.erase(planned);
        return note(with);
    }
    cudaError_t note(cudaError_t e) {
        if (e != cudaSuccess && e != cudaErrorNotReady) last_error() = e;
        return e;
    }
    cudaError_t put(cudaStream_t s, CUstream_st::work w) {
        CUstream_st* const stream = real(s);
        if (streams.count(stream) == 0) return note(cudaErrorInvalidResourceHandle);
        if (stream->captured != nullptr) {
            if (w.run == nullptr) violate("a graph waits for an event that is not part of it");
            stream->captured->push_back(std::move(w));
            return cudaSuccess;
        }
        stream->queue.push_back(std::move(w));
        news.notify_all();
        return cudaSuccess;
    }
    CUstream_st* real(cudaStream_t s) { return s != nullptr ? s : &null_stream; }
    void violate(const std::string& what) {
        if (violation.empty()) violation = what;
        std::fprintf(stderr, "fake_cuda: %s\n", what.c_str());
    }
    /// Where `p` is for whoever copies; null: the host may not let a device there.
    std::byte* reach(const void* p, std::size_t n) {
        if (memory.holds(p)) return memory.translate(p);
        const auto* const at = static_cast<const std::byte*>(p);
        auto block = pinned.upper_bound(const_cast<std::byte*>(at));
        if (block != pinned.begin() && at + n <= std::prev(block)->first + std::prev(block)->second) return const_cast<std::byte*>(at);
        return nullptr;
    }

    std::mutex mutex;
    std::condition_variable news;
    device_memory memory;
    int devices = 1;
    bool stands_still = false;
    bool events_fire = true;
    bool host_functions_run = true;
    bool has_dma_bufs = true;
    std::optional<covey::random_source> shuffle;
    double copy_rate = 0;
    std::vector<fake_cuda::copy> copies;
    cudaError_t poison = cudaSuccess;
    static cudaError_t& last_error() {
        static thread_local cudaError_t last = cudaSuccess;
        return last;
    }
    std::map<std::string, cudaError_t> failures;
    std::map<std::string, std::size_t> calls;
    std::map<const void*, fake_cuda::launched> kernels;
    std::size_t calls_until_hook = 0;
    std::function<void()> hook;
    std::string violation;
    std::size_t graphs = 0;  // not destroyed
    CUstream_st null_stream;
    std::set<CUstream_st*> streams{&null_stream};
    std::set<CUevent_st*> events;
    std::map<std::byte*, std::size_t> pinned;
    std::map<std::byte*, std::size_t> blocks;  // of devices, by the address that the host knows

private:
    runtime() {
        std::thread([this] { work(); }).detach();
    }

    /// All devices, one thing after the other, from any stream that has something to do.
    [[noreturn]] void work() {
        std::unique_lock lock(mutex);
        for (;;) {
            CUstream_st* const stream = ready();
            if (stream == nullptr) {
                news.wait(lock);
                continue;
            }
            CUstream_st::work next = std::move(stream->queue.front());
            stream->queue.pop_front();
            if (!next.run) continue;  // it waited for an event
            stream->is_busy = true;
            lock.unlock();
            next.run();
            next.run = nullptr;
            lock.lock();
            stream->is_busy = false;
            news.notify_all();
        }
    }
    CUstream_st* ready() {
        if (stands_still || poison != cudaSuccess) return nullptr;
        CUstream_st* chosen = nullptr;
        std::uint64_t candidates = 0;
        for (CUstream_st* s : streams) {
            if (s->queue.empty()) continue;
            const CUstream_st::work& first = s->queue.front();
            if (first.is_ready != nullptr && !first.is_ready()) continue;
            if (!shuffle) return s;
            if (shuffle->below(++candidates) == 0) chosen = s;
        }
        return chosen;
    }
};

inline thread_local int t_device = 0;

}  // namespace fake_cuda

/// What each of CUDA's functions begins with.
#define ENTER(name)                                    \
    fake_cuda::runtime& r = fake_cuda::runtime::get(); \
    const std::lock_guard lock(r.mutex);               \
    if (const cudaError_t entered = r.enter(name); entered != cudaSuccess) return entered
