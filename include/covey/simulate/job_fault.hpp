// The faults of a simulated job as plain data: drawn from a seed, printed and parsed.
#pragma once

#include <covey/simulate/options.hpp>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace covey::sim {

/// The kinds of fault_limits, in their order.
enum class job_fault_kind : std::uint8_t { kill, lost_host, pause, partition, delay, join, leave, restart };

/// One fault. It is timed by the job's progress, so that it hits the short moments between two messages as often as the long waits.
struct job_fault {
    /// As a target: the serving peer that has run last, or its host.
    static constexpr std::uint64_t active = ~std::uint64_t{0};
    /// Returns the target that stands for a serving peer with this role, or its host.
    static constexpr std::uint64_t with_role(peer_role role) noexcept { return active - static_cast<std::uint64_t>(role); }
    /// Returns whether the target is still to be chosen, when the fault happens.
    constexpr bool is_aimed() const noexcept { return target >= with_role(peer_role::voter); }

    job_fault_kind kind{};        ///< what happens
    std::uint64_t step = 0;       ///< when: after so many resumptions, reads and blocking calls since the main coroutine started
    std::uint64_t target = 0;     ///< the peer or host; for a partition, a bit for each host of one side; for a delay, its ms
    std::uint64_t length_ms = 0;  ///< of a pause, partition or delay, or until a job restarts

    /// Compares all members.
    friend bool operator==(const job_fault&, const job_fault&) = default;
};

/// Returns text that needs no quotes in a shell: "kill:2@57+pause:1@80:1500ms", or "none".
std::string to_string(const std::vector<job_fault>& faults);
/// Reads that text. Throws errc::bad_argument.
std::vector<job_fault> parse_job_faults(std::string_view text);
/// Returns faults within the limits of the options, in order of their steps, for a job that takes `steps` without any.
std::vector<job_fault> draw_job_faults(std::uint64_t seed, const check_options& options, std::uint64_t steps);

}  // namespace covey::sim
