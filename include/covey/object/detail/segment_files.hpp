// The files behind the segments that this process has mapped, by address.
#pragma once

#include <covey/core/bytes.hpp>

#include <cstddef>
#include <map>
#include <mutex>
#include <new>
#include <optional>

#include <sys/mman.h>

namespace covey::detail {

/// Thread-safe.
class segment_files {
public:
    /// Never destroyed, because segments end during static destruction.
    static segment_files& of_process() {
        static auto* const one = new segment_files;
        return *one;
    }

    /// The descriptor must stay open until `remove`.
    void add(bytes_view mapped, int descriptor) noexcept {
        const std::lock_guard lock(m_mutex);
        try {
            m_all[mapped.data()] = {mapped.size(), descriptor};
        } catch (const std::bad_alloc&) {
            // Private copies of its objects are then made at once.
        }
    }
    /// Returns the descriptor.
    int remove(const std::byte* first) noexcept {
        const std::lock_guard lock(m_mutex);
        const auto found = m_all.extract(first);
        return found ? found.mapped().descriptor : -1;
    }

    struct location {
        int descriptor;  ///< open as long as the part is mapped
        std::size_t offset;
    };
    /// Returns nothing if the part is in no segment.
    std::optional<location> locate(bytes_view part) {
        const std::lock_guard lock(m_mutex);
        auto at = m_all.upper_bound(part.data());
        if (at == m_all.begin()) return std::nullopt;
        --at;
        const auto offset = static_cast<std::size_t>(part.data() - at->first);
        if (offset + part.size() > at->second.size) return std::nullopt;
        return location{at->second.descriptor, offset};
    }

    /// Maps a part that starts at a page boundary again, copy-on-write. Returns MAP_FAILED if it is in no segment.
    void* map_privately(bytes_view part) {
        const std::optional<location> at = locate(part);
        if (!at) return MAP_FAILED;
        return ::mmap(nullptr, part.size(), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_NORESERVE, at->descriptor,
                      static_cast<off_t>(at->offset));
    }

private:
    struct file {
        std::size_t size;
        int descriptor;
    };

    std::mutex m_mutex;
    std::map<const std::byte*, file> m_all;
};

}  // namespace covey::detail
