// Bounds spinning under a control group's CPU limit, where it uses up the time of the thread that it waits for.
#pragma once

#include <covey/sched/detail/cgroup.hpp>
#include <covey/sched/detail/host_load.hpp>

#include <algorithm>
#include <chrono>
#include <cstddef>

namespace covey::detail {

/// Returns the CPUs that this process's control group grants, as of the first call; 0 if it may use the whole host.
inline unsigned cpu_limit() noexcept {
    static const unsigned granted = own_cgroup_limit(cgroup_cpus);
    return granted < host_load::cpus() ? granted : 0;
}

inline bool exceeds_cpu_limit(std::size_t threads) noexcept { return cpu_limit() != 0 && threads > cpu_limit(); }

/// A spin that costs less than sleeping is free. The rest of longer ones may take a twentieth of a thread's time, so that partners which
/// have fallen asleep get back in step when their waits become short again. No I/O.
class spin_budget {
public:
    using clock = std::chrono::steady_clock;
    static constexpr clock::duration free_time = std::chrono::microseconds(10);

    static spin_budget& of_thread() noexcept {
        thread_local constinit spin_budget own;
        return own;
    }

    /// Ask before a spin.
    bool is_spent(clock::time_point now) const noexcept { return m_repaid_at - now > share * burst; }
    /// `spun`: without the free time. More than the longest spin means that the thread was not running.
    void charge(clock::duration spun, clock::time_point now) noexcept {
        m_repaid_at = std::max(m_repaid_at, now) + share * std::clamp(spun, clock::duration::zero(), max_charge);
    }

private:
    static constexpr int share = 20;
    static constexpr clock::duration burst = std::chrono::microseconds(500), max_charge = std::chrono::microseconds(100);

    clock::time_point m_repaid_at;
};

}  // namespace covey::detail
