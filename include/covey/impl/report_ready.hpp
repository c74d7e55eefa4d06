// Tells `peerd run` the address of the main peer, which the launcher needs to start the others.
#pragma once

#include <covey/core/endpoint.hpp>

#include <cstdlib>
#include <mutex>
#include <string>

#include <unistd.h>

namespace covey::detail {

/// Does nothing without a launcher, or after the first call.
inline void report_ready(const endpoint& address) {
    static std::mutex mutex;
    const std::lock_guard lock(mutex);
    const char* text = std::getenv("COVEY_READY_FD");
    if (text == nullptr) return;
    const int fd = std::atoi(text);
    const std::string line = to_string(address) + "\n";
    static_cast<void>(!::write(fd, line.data(), line.size()));
    ::close(fd);
    unsetenv("COVEY_READY_FD");
}

}  // namespace covey::detail
