#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/object/detail/segment.hpp>
#include <covey/object/detail/segment_files.hpp>

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <string_view>

namespace covey::detail {

inline constexpr int segment_seals = F_SEAL_FUTURE_WRITE | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL;

[[noreturn]] inline void throw_no_memory(std::size_t bytes, std::string_view what, int why) {
    throw error(errc::out_of_memory, concat({what, " of ", bytes, " bytes for objects: ", std::string_view(std::strerror(why))}));
}

COVEY_INLINE segment::segment(std::size_t bytes) : m_size(bytes) {
    constexpr unsigned no_exec_seal = 8;  // MFD_NOEXEC_SEAL, of Linux 6.3, which some systems insist on
    m_descriptor = ::memfd_create("covey-objects", MFD_CLOEXEC | MFD_ALLOW_SEALING | no_exec_seal);
    if (m_descriptor < 0) m_descriptor = ::memfd_create("covey-objects", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (m_descriptor < 0) throw_no_memory(bytes, "cannot allocate a segment", errno);
    void* at = MAP_FAILED;
    struct stat about{};
    if (::ftruncate(m_descriptor, static_cast<off_t>(bytes)) == 0 && ::fstat(m_descriptor, &about) == 0)
        at = ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, m_descriptor, 0);
    // After our own mapping, which stays writable.
    if (at == MAP_FAILED || ::fcntl(m_descriptor, F_ADD_SEALS, segment_seals) != 0) {
        const int why = errno;
        if (at != MAP_FAILED) ::munmap(at, bytes);
        ::close(m_descriptor);
        throw_no_memory(bytes, "cannot allocate a segment", why);
    }
    m_data = static_cast<std::byte*>(at);
    m_inode = about.st_ino;
    segment_files::of_process().add({m_data, m_size}, m_descriptor);
}

COVEY_INLINE segment::~segment() {
    segment_files::of_process().remove(m_data);
    ::munmap(m_data, m_size);
    ::close(m_descriptor);
}

COVEY_INLINE void segment::back(std::size_t end) {
    if (end <= backed()) return;
    const std::lock_guard lock(m_mutex);
    const std::size_t begin = backed();
    if (end <= begin) return;
    int why = 0;
    do {
        why = ::posix_fallocate(m_descriptor, static_cast<off_t>(begin), static_cast<off_t>(end - begin));
    } while (why == EINTR);
    if (why != 0) throw_no_memory(end - begin, "pages", why);
    // Who writes them next would have a fault for each otherwise, which takes longer than the writing. Kernels before 5.14 do not know this.
    constexpr int populate_write = 23;
    const std::size_t page = begin - begin % static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
    ::madvise(m_data + page, end - page, populate_write);
    m_backed.store(end, std::memory_order_release);
}

COVEY_INLINE mapped_segment::mapped_segment(int descriptor, std::size_t bytes) : m_size(bytes) {
    constexpr int needed = F_SEAL_SHRINK | F_SEAL_FUTURE_WRITE;
    struct stat about{};
    const int sealed = ::fcntl(descriptor, F_GET_SEALS);
    void* at = MAP_FAILED;
    if (sealed >= 0 && (sealed & needed) == needed && ::fstat(descriptor, &about) == 0 && static_cast<std::size_t>(about.st_size) >= bytes)
        at = ::mmap(nullptr, bytes, PROT_READ, MAP_SHARED, descriptor, 0);
    if (at == MAP_FAILED) {
        ::close(descriptor);
        throw error(errc::protocol_error, "cannot safely map another process's object memory");
    }
    m_data = static_cast<const std::byte*>(at);
    segment_files::of_process().add({m_data, m_size}, descriptor);
}

COVEY_INLINE mapped_segment::~mapped_segment() {
    if (const int descriptor = segment_files::of_process().remove(m_data); descriptor >= 0) ::close(descriptor);
    ::munmap(const_cast<std::byte*>(m_data), m_size);
}

}  // namespace covey::detail
