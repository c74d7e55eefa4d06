// The periodic tasks of an idle daemon all run at the same few moments, because each timer wakes its threads many times. Thread-safe.
#pragma once

#include <atomic>
#include <chrono>

namespace peerd {

/// The time between those moments, or 0 while the daemon has work. It divides a minute, so that schedules fire on time.
inline std::atomic<std::chrono::seconds> idle_tick{};

/// Returns the pause of a periodic task: `interval`, or in an idle daemon the time until the first tick after that.
inline std::chrono::nanoseconds periodic_pause(std::chrono::nanoseconds interval) {
    const std::chrono::seconds tick = idle_tick.load();
    if (tick == tick.zero()) return interval;
    const std::chrono::nanoseconds due = std::chrono::system_clock::now().time_since_epoch() + interval;
    return interval + tick - due % tick + std::chrono::milliseconds(1);  // not before the tick, although timers have another clock
}

}  // namespace peerd
