// Checks of the options, and their form as text.
#pragma once

#include <covey/simulate/job_fault.hpp>

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace covey::sim::detail {

inline constexpr unsigned max_peers = 64;

struct fault_kind_form {
    std::string_view name;
    std::string_view setting;
    unsigned fault_limits::* limit;
};

/// In the order of job_fault_kind.
inline constexpr std::array<fault_kind_form, 8> fault_kind_forms{{{"kill", "kills", &fault_limits::kills},
                                                                  {"lost_host", "lost_hosts", &fault_limits::lost_hosts},
                                                                  {"pause", "pauses", &fault_limits::pauses},
                                                                  {"partition", "partitions", &fault_limits::partitions},
                                                                  {"delay", "delays", &fault_limits::delays},
                                                                  {"join", "joins", &fault_limits::joins},
                                                                  {"leave", "leaves", &fault_limits::leaves},
                                                                  {"restart", "restarts", &fault_limits::restarts}}};

inline unsigned hosts_of(const check_options& options) { return (options.peers + options.peers_per_host - 1) / options.peers_per_host; }

/// Returns whether a job with these options has anything that this kind of fault can happen to.
bool can_happen(job_fault_kind kind, const check_options& options);

/// Aims drawn faults at roles: all at that of the options, or some at each.
void aim_faults(std::vector<job_fault>& faults, std::uint64_t seed, const check_options& options);

/// Throws errc::bad_argument.
void validate(const check_options& options);

struct replayed_run {
    std::uint64_t seed = 0;
    std::optional<std::vector<job_fault>> faults;  ///< nothing: those that the seed draws
};

/// Reads check_options::replay. Throws errc::bad_argument.
replayed_run parse_replay(std::string_view text);

/// Returns the settings that a replay must repeat, each followed by a comma.
std::string settings_to_repeat(std::string_view settings);

}  // namespace covey::sim::detail
