// The file operations of metrics. All throw std::system_error.
#pragma once

#include <covey/util/files.hpp>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

namespace covey::train::detail {

[[noreturn]] inline void throw_file_error(const char* verb, const std::string& path, int code = errno) {
    throw basic_error<std::system_error>(code, std::generic_category(), std::string("metrics: cannot ") + verb + " " + path);
}

/// A file that is created if necessary and grows by whole records.
class append_file {
public:
    explicit append_file(std::string path, int flags = 0)
        : m_path(std::move(path)), m_fd(::open(m_path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | flags, 0666)) {
        if (!m_fd) throw_file_error("open", m_path);
    }

    /// After a failure, the file is as it was before.
    void write(std::string_view data) {
        const off_t before = ::lseek(m_fd.get(), 0, SEEK_END);
        if (util::write_all(m_fd.get(), as_bytes_view(data))) return;
        const int code = errno;
        if (::lseek(m_fd.get(), 0, SEEK_END) != before) truncate(static_cast<std::size_t>(before));
        throw_file_error("write", m_path, code);
    }
    /// Returns whether the file has been removed or replaced.
    bool is_unlinked() const noexcept {
        struct stat status{};
        return ::fstat(m_fd.get(), &status) != 0 || status.st_nlink == 0;
    }
    void truncate(std::size_t size) {
        if (::ftruncate(m_fd.get(), static_cast<off_t>(size)) != 0) throw_file_error("truncate", m_path);
    }

private:
    std::string m_path;
    util::descriptor m_fd;
};

class line_reader {
public:
    explicit line_reader(std::string path) : m_path(std::move(path)), m_file(std::fopen(m_path.c_str(), "re")) {
        if (m_file == nullptr) throw_file_error("open", m_path);
    }
    line_reader(const line_reader&) = delete;
    line_reader& operator=(const line_reader&) = delete;
    ~line_reader() {
        std::free(m_line);
        std::fclose(m_file);
    }

    /// Returns the next line with its newline, if it has one. The result is empty at the end, and valid until the next call.
    std::string_view next() {
        const ssize_t length = ::getline(&m_line, &m_capacity, m_file);
        if (std::ferror(m_file) != 0 || (length < 0 && std::feof(m_file) == 0)) throw_file_error("read", m_path);
        return length < 0 ? std::string_view() : std::string_view(m_line, static_cast<std::size_t>(length));
    }

private:
    std::string m_path;
    std::FILE* m_file;
    char* m_line = nullptr;
    std::size_t m_capacity = 0;
};

}  // namespace covey::train::detail
