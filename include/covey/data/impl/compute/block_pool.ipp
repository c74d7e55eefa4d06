// Memory for whole blocks and hash tables.
#pragma once

#include <covey/data/detail/kernels.hpp>

#include <arrow/memory_pool.h>
#include <sys/mman.h>

#include <algorithm>

namespace covey::data::detail {

/// Maps each large buffer by itself, and leaves small ones to Arrow's pool.
class mapping_pool final : public arrow::ProxyMemoryPool {
public:
    mapping_pool() : ProxyMemoryPool(arrow::default_memory_pool()) {}

    arrow::Status Allocate(std::int64_t size, std::int64_t alignment, std::uint8_t** out) override {
        if (size < mapped_bytes_min) return ProxyMemoryPool::Allocate(size, alignment, out);
        void* const at = ::mmap(nullptr, static_cast<std::size_t>(size), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (at == MAP_FAILED) return arrow::Status::OutOfMemory("cannot allocate ", size, " bytes; lower memory_mib");
        ::madvise(at, static_cast<std::size_t>(size), MADV_HUGEPAGE);
        *out = static_cast<std::uint8_t*>(at);
        return arrow::Status::OK();
    }

    arrow::Status Reallocate(std::int64_t old_size, std::int64_t new_size, std::int64_t alignment, std::uint8_t** at) override {
        std::uint8_t* const old = *at;
        ARROW_RETURN_NOT_OK(Allocate(new_size, alignment, at));
        std::copy_n(old, std::min(old_size, new_size), *at);
        Free(old, old_size, alignment);
        return arrow::Status::OK();
    }

    void Free(std::uint8_t* at, std::int64_t size, std::int64_t alignment) override {
        if (size < mapped_bytes_min) return ProxyMemoryPool::Free(at, size, alignment);
        ::munmap(at, static_cast<std::size_t>(size));
    }

private:
    static constexpr std::int64_t mapped_bytes_min = 512 << 10;
};

COVEY_INLINE arrow::MemoryPool* block_pool() {
    static auto* const pool = new mapping_pool;  // never destroyed, because users may hold batches until the process ends
    return pool;
}

}  // namespace covey::data::detail
