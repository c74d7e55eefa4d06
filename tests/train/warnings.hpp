// Reads what the library prints.
#pragma once

#include <cluster/process.hpp>

#include <fcntl.h>
#include <unistd.h>

#include <fstream>
#include <iterator>
#include <string>

namespace covey_test_train {

/// Returns what all threads write to standard error while the function runs.
template <class F>
std::string warnings_of(const F& action) {
    const covey_test::temporary_directory folder;
    const std::string path = folder.path() + "/stderr";
    struct redirection {
        explicit redirection(int file) {
            ::dup2(file, STDERR_FILENO);
            ::close(file);
        }
        redirection(const redirection&) = delete;
        redirection& operator=(const redirection&) = delete;
        ~redirection() {
            ::dup2(original, STDERR_FILENO);
            ::close(original);
        }
        int original = ::dup(STDERR_FILENO);
    };
    {
        const redirection redirected(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
        action();
    }
    std::ifstream file(path);
    return {std::istreambuf_iterator<char>(file), {}};
}

}  // namespace covey_test_train
