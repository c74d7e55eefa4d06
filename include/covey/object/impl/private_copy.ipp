#pragma once

#include <covey/object/detail/segment_files.hpp>
#include <covey/object/private_copy.hpp>

#include <cstdint>
#include <cstring>
#include <new>

#include <unistd.h>

namespace covey {

COVEY_INLINE private_copy::private_copy(bytes_view original) {
    if (original.empty()) return;
    const std::size_t skipped = reinterpret_cast<std::uintptr_t>(original.data()) % static_cast<std::size_t>(::getpagesize());
    const std::size_t size = skipped + original.size();
    void* at = detail::segment_files::of_process().map_privately({original.data() - skipped, size});
    const bool is_shared = at != MAP_FAILED;
    if (!is_shared) at = ::mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (at == MAP_FAILED) throw std::bad_alloc();
    m_mapping = std::shared_ptr<void>(at, [size](void* mapped) { ::munmap(mapped, size); });
    m_bytes = {static_cast<std::byte*>(at) + skipped, original.size()};
    if (!is_shared) std::memcpy(m_bytes.data(), original.data(), original.size());
}

}  // namespace covey
