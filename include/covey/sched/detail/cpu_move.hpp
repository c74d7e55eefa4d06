// Moves a thread away from the CPU of a process that it waits for.
#pragma once

#include <covey/sched/detail/cpu_mark.hpp>
#include <covey/sched/detail/host_load.hpp>

#include <sched.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <span>

namespace covey::detail {

/// Moves the calling thread to a CPU of its affinity mask that has none of these marks, and leaves the mask as it was. Returns false
/// if there is no such CPU.
inline bool move_to_other_cpu(std::span<const std::uint32_t> taken) noexcept {
    cpu_set_t allowed;
    if (::sched_getaffinity(0, sizeof allowed, &allowed) != 0) return false;
    cpu_set_t mask = allowed;
    for (const std::uint32_t mark : taken) {
        if (mark != 0 && mark <= CPU_SETSIZE) CPU_CLR(mark - 1, &mask);
    }
    if (CPU_COUNT(&mask) == 0 || ::sched_setaffinity(0, sizeof mask, &mask) != 0) return false;
    // A thread that was limited only by its cpuset must follow that when it grows, which an explicit mask would prevent.
    std::memset(&mask, 0xff, sizeof mask);
    const bool is_restored =
        ::sched_setaffinity(0, sizeof mask, &mask) == 0 && ::sched_getaffinity(0, sizeof mask, &mask) == 0 && CPU_EQUAL(&mask, &allowed);
    if (!is_restored) ::sched_setaffinity(0, sizeof allowed, &allowed);
    return true;
}

/// Linux wakes a thread on its waker's CPU if the others seem unavailable, as idle ones do in a virtual machine. Two threads that take
/// turns then stay there for many milliseconds. This limits how often a thread corrects that. One for each thread.
class cpu_mover {
public:
    using clock = std::chrono::steady_clock;

    /// Returns true if it is time for an attempt. The pause doubles while attempts follow each other closely.
    bool is_due(clock::time_point now) noexcept {
        if (now - m_attempted_at < m_pause) return false;
        m_pause = now - m_attempted_at > 4 * m_pause ? min_pause : std::min(2 * m_pause, max_pause);
        m_attempted_at = now;
        return true;
    }
    /// Where all CPUs are busy, taking turns on one is faster than waiting behind a thread that computes.
    static bool move_if_host_has_room(std::span<const std::uint32_t> taken) noexcept {
        return has_host_idle_cpu() && move_to_other_cpu(taken);
    }

private:
    static constexpr clock::duration min_pause = std::chrono::microseconds(100), max_pause = std::chrono::milliseconds(100);

    clock::time_point m_attempted_at;
    clock::duration m_pause = min_pause;
};

}  // namespace covey::detail
