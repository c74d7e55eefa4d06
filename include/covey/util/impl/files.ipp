#pragma once

#include <covey/util/files.hpp>
#include <covey/util/hex.hpp>

#include <cerrno>
#include <cstdio>

#include <fcntl.h>

namespace covey::util {

COVEY_INLINE std::int64_t read_all(int fd, std::span<std::byte> to, std::int64_t offset) noexcept {
    std::int64_t done = 0;
    for (ssize_t count = -1; count != 0 && !to.empty();) {
        count = offset < 0 ? ::read(fd, to.data(), to.size()) : ::pread(fd, to.data(), to.size(), offset + done);
        if (count < 0 && errno != EINTR) return -1;
        if (count < 0) continue;
        to = to.subspan(static_cast<std::size_t>(count));
        done += count;
    }
    return done;
}

COVEY_INLINE bool write_all(int fd, bytes_view bytes, std::int64_t offset) noexcept {
    while (!bytes.empty()) {
        const ssize_t count = offset < 0 ? ::write(fd, bytes.data(), bytes.size()) : ::pwrite(fd, bytes.data(), bytes.size(), offset);
        if (count < 0 && errno != EINTR) return false;
        if (count > 0) bytes = bytes.subspan(static_cast<std::size_t>(count));
        if (count > 0 && offset >= 0) offset += count;
    }
    return true;
}

COVEY_INLINE bool sync_file(int fd) noexcept { return ::fsync(fd) == 0 || errno == EINVAL; }

COVEY_INLINE bool sync_path(const std::string& path) noexcept {
    const descriptor file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    return file && sync_file(file.get());
}

COVEY_INLINE replacement::replacement(std::string target, replace_options options) : m_target(std::move(target)) {
    std::uint32_t random = 0;
    require(options.single_writer || ::getentropy(&random, sizeof random) == 0, "create");
    m_temporary = m_target + "." + (options.single_writer ? "tmp" : to_hex(random, 8) + ".part");
    if (options.single_writer) ::unlink(m_temporary.c_str());
    m_file = descriptor(::open(m_temporary.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, options.mode));
    require(m_file.get() >= 0, "create");
}

COVEY_INLINE replacement::~replacement() {
    if (!m_temporary.empty()) ::unlink(m_temporary.c_str());
}

COVEY_INLINE void replacement::require(bool has_worked, const char* verb) {
    if (has_worked) return;
    const int code = errno;
    m_file.reset();  // a partial file must never be committed
    throw basic_error<std::system_error>(code, std::generic_category(), std::string("cannot ") + verb + " " + m_target);
}

COVEY_INLINE replacement& replacement::write(std::string_view bytes) {
    require(write_all(get(), as_bytes_view(bytes)), "write");
    return *this;
}

COVEY_INLINE void replacement::commit() {
    require(sync_file(get()), "write");
    m_file.reset();  // a program cannot be executed while it is open for writing
    require(std::rename(m_temporary.c_str(), m_target.c_str()) == 0, "replace");
    m_temporary.clear();
    require(sync_path(m_target.substr(0, m_target.rfind('/') + 1) + ".") || errno == EACCES, "synchronize the folder of");
}

}  // namespace covey::util
