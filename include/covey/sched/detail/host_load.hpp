// Whether this host has so many runnable threads that its processes wait long for a CPU.
#pragma once

#include <covey/core/detail/descriptor.hpp>

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <string_view>

namespace covey::detail {

/// How often something that waits out an overload checks it again.
inline constexpr std::chrono::milliseconds overload_check_interval{500};

/// Set once a peer of this process has seen a large mesh. Its peers wake each other in bursts, and one that serves all others falls behind
/// sooner than unrelated load would make it.
inline constinit std::atomic<bool> is_in_large_mesh{false};

/// `loadavg` is the text of /proc/loadavg, whose fourth field begins with the number of runnable threads. Other text is no overload.
inline bool shows_overload(std::string_view loadavg, long cpus, bool is_mesh_large) noexcept {
    const long threads_per_cpu = is_mesh_large ? 8 : 48;
    const std::size_t slash = loadavg.find('/');
    if (slash == std::string_view::npos || cpus <= 0) return false;
    const std::string_view field = loadavg.substr(0, slash).substr(loadavg.rfind(' ', slash) + 1);
    long runnable = 0;
    std::from_chars(field.data(), field.data() + field.size(), runnable);
    return runnable > threads_per_cpu * cpus;
}

/// Takes one sample, which costs three system calls. Both numbers are the host's, also in a container.
inline bool is_host_overloaded() noexcept {
    static const long cpus = ::sysconf(_SC_NPROCESSORS_ONLN);
    const descriptor file(::open("/proc/loadavg", O_RDONLY | O_CLOEXEC));
    std::array<char, 128> text{};
    const ssize_t size = file ? ::read(file.get(), text.data(), text.size()) : 0;
    return size > 0 &&
           shows_overload({text.data(), static_cast<std::size_t>(size)}, cpus, is_in_large_mesh.load(std::memory_order_relaxed));
}

}  // namespace covey::detail
