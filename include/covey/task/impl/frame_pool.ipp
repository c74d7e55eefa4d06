#pragma once

#include <covey/task/frame_pool.hpp>

#include <array>
#include <atomic>
#include <cstdlib>
#include <mutex>
#include <utility>

#include <sys/mman.h>
#include <unistd.h>

namespace covey::detail {

/// What all threads share. Lives for ever, for threads may end after the program's statics.
struct frame_depot {
    static constexpr std::size_t most_bytes = std::size_t{1} << 20;  // of one size; what is more goes back to the heap

    std::mutex mutex;
    std::array<std::atomic<frame_cache::block*>, frame_cache::classes> batches{};
    std::array<std::size_t, frame_cache::classes> bytes{};

    /// Takes over a chain of blocks. False: it is full.
    bool put(frame_cache::block* batch, std::size_t size_class) noexcept {
        const std::lock_guard lock(mutex);
        const std::size_t size = batch->count * frame_cache::size_of(size_class);
        if (bytes[size_class] + size > most_bytes) return false;
        bytes[size_class] += size;
        batch->next_batch = batches[size_class].load(std::memory_order_relaxed);
        batches[size_class].store(batch, std::memory_order_relaxed);
        return true;
    }
    frame_cache::block* take(std::size_t size_class) noexcept {
        if (batches[size_class].load(std::memory_order_relaxed) == nullptr) return nullptr;  // a guess; the lock decides
        const std::lock_guard lock(mutex);
        frame_cache::block* const batch = batches[size_class].load(std::memory_order_relaxed);
        if (batch == nullptr) return nullptr;
        batches[size_class].store(batch->next_batch, std::memory_order_relaxed);
        bytes[size_class] -= batch->count * frame_cache::size_of(size_class);
        return batch;
    }
};

inline constinit frame_depot frame_batches;

inline void give_back(frame_cache::block* batch, std::size_t size_class) noexcept {
    if (batch == nullptr || frame_batches.put(batch, size_class)) return;
    while (batch != nullptr) {
        frame_cache::block* const next = batch->next;
        ::operator delete(batch);
        batch = next;
    }
}

/// Empties a thread's lists at its end. What is freed later still, by other thread-locals, goes to the heap.
struct frame_cache_end {
    frame_cache* cache = nullptr;
    ~frame_cache_end() {
        if (cache == nullptr) return;
        cache->closed = true;
        for (std::size_t i = 0; i < frame_cache::classes; ++i) {
            give_back(std::exchange(cache->free[i], nullptr), i);
            cache->limit[i] = 0;
        }
    }
};

/// The lists of a thread are used from its first frame on.
inline void begin_use(frame_cache& cache) noexcept {
    static thread_local frame_cache_end end;
    end.cache = &cache;
    cache.used = true;
    for (std::size_t i = 0; i < frame_cache::classes; ++i) cache.limit[i] = static_cast<std::uint32_t>(frame_cache::most(i));
}

/// Called before a frame is taken from the heap. glibc grows a thread's heap one page at a time, with a system call and a page fault for
/// each, which dominates the cost of creating very many tasks. Allocating, populating and freeing a larger block grows it in one step.
inline void grow_heap_ahead([[maybe_unused]] std::size_t frame_bytes) noexcept {
#if defined(__GLIBC__) && defined(MADV_POPULATE_WRITE) && !COVEY_SANITIZED
    constexpr std::size_t step = std::size_t{112} << 10;               // below glibc's thresholds for mmap and for trimming
    static thread_local std::size_t left = std::size_t{4} << 20;       // bytes until the next step; most threads never use this many
    const std::size_t used = frame_bytes + alignof(std::max_align_t);  // with the allocator's header
    if (left > used) {
        left -= used;
        return;
    }
    left = step;
    auto* const block = static_cast<char*>(std::malloc(step));
    if (block == nullptr) return;
    const auto page = static_cast<std::size_t>(::getpagesize());
    const std::size_t offset = -reinterpret_cast<std::uintptr_t>(block) % page;
    if (offset < step) ::madvise(block + offset, (step - offset) / page * page, MADV_POPULATE_WRITE);  // a hint: old kernels reject it
    std::free(block);
#endif
}

COVEY_INLINE void* new_frame(frame_cache& cache, std::size_t size_class) {
    if (frame_cache::block* const batch = frame_batches.take(size_class)) {
        if (!cache.used) begin_use(cache);
        if (!cache.closed) {
            cache.free[size_class] = batch->next;
            return batch;
        }
        give_back(batch->next, size_class);
        return batch;
    }
    grow_heap_ahead(frame_cache::size_of(size_class));
    return ::operator new(frame_cache::size_of(size_class));
}

COVEY_INLINE void spill_frame(frame_cache& cache, void* frame, std::size_t size_class) noexcept {
    if (cache.closed) return ::operator delete(frame);
    if (!cache.used) {
        begin_use(cache);
    } else {
        // Full: the newer half stays, for it is still in the processor's caches.
        frame_cache::block** link = &cache.free[size_class];
        for (std::size_t count = cache.limit[size_class] / 2; count != 0; --count) {
            (*link)->count = count;
            link = &(*link)->next;
        }
        give_back(std::exchange(*link, nullptr), size_class);
    }
    auto* const block = static_cast<frame_cache::block*>(frame);
    block->next = std::exchange(cache.free[size_class], block);
    block->count = block->next != nullptr ? block->next->count + 1 : 1;
}

}  // namespace covey::detail
