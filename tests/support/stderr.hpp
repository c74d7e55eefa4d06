// Reads what the library prints.
#pragma once

#include <unistd.h>

#include <cstdio>
#include <stdexcept>
#include <string>

namespace covey_test {

/// Returns what all threads write to standard error while the function runs.
template <class F>
std::string stderr_of(const F& action) {
    struct redirection {
        redirection() {
            if (file == nullptr) throw std::runtime_error("cannot create a temporary file");
            ::dup2(::fileno(file), STDERR_FILENO);
        }
        redirection(const redirection&) = delete;
        redirection& operator=(const redirection&) = delete;
        ~redirection() {
            ::dup2(original, STDERR_FILENO);
            ::close(original);
            std::fclose(file);
        }
        std::FILE* file = std::tmpfile();
        int original = ::dup(STDERR_FILENO);
    };
    const redirection redirected;
    action();
    std::string text(std::size_t{1} << 16U, '\0');
    const ssize_t bytes = ::pread(::fileno(redirected.file), text.data(), text.size(), 0);
    text.resize(bytes > 0 ? static_cast<std::size_t>(bytes) : 0);
    return text;
}

}  // namespace covey_test
