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

/// `loadavg` is the text of /proc/loadavg, whose fourth field begins with the number of runnable threads. Returns 0 for other text.
inline long runnable_threads(std::string_view loadavg) noexcept {
    const std::size_t slash = loadavg.find('/');
    if (slash == std::string_view::npos) return 0;
    const std::string_view field = loadavg.substr(0, slash).substr(loadavg.rfind(' ', slash) + 1);
    long runnable = 0;
    std::from_chars(field.data(), field.data() + field.size(), runnable);
    return runnable;
}

inline bool shows_overload(std::string_view loadavg, long cpus, bool is_mesh_large) noexcept {
    const long threads_per_cpu = is_mesh_large ? 8 : 48;
    return cpus > 0 && runnable_threads(loadavg) > threads_per_cpu * cpus;
}

/// One sample, which costs three system calls. Both numbers are the host's, also in a container.
class host_load {
public:
    host_load() noexcept {
        const descriptor file(::open("/proc/loadavg", O_RDONLY | O_CLOEXEC));
        const ssize_t size = file ? ::read(file.get(), m_text.data(), m_text.size()) : 0;
        m_size = size > 0 ? static_cast<std::size_t>(size) : 0;
    }
    std::string_view text() const noexcept { return {m_text.data(), m_size}; }
    static long cpus() noexcept {
        static const long online = ::sysconf(_SC_NPROCESSORS_ONLN);
        return online;
    }

private:
    std::array<char, 128> m_text{};
    std::size_t m_size = 0;
};

inline bool is_host_overloaded() noexcept {
    return shows_overload(host_load().text(), host_load::cpus(), is_in_large_mesh.load(std::memory_order_relaxed));
}

/// For a thread that shares its CPU with another: returns true if there are enough CPUs for all runnable threads.
inline bool has_host_idle_cpu() noexcept {
    const long runnable = runnable_threads(host_load().text());
    return runnable != 0 && runnable <= host_load::cpus();
}

}  // namespace covey::detail
