// Resource limits that all peers of a process share. peer_config::set_limit sets them; docs/reference/configuration.md describes them.
#pragma once

#include <covey/core/detail/concat.hpp>

#include <array>
#include <atomic>
#include <cstddef>
#include <string>
#include <string_view>

namespace covey::detail::process_limits {

/// The `max` of a limit that is measured in bytes.
inline constexpr std::size_t any_size = std::size_t{1} << 60;
inline constexpr std::size_t memory_link_slots = 512;

/// A named limit and its valid range. Thread-safe.
struct limit {
    std::string_view name;
    std::atomic<std::size_t> value;
    std::size_t min = 1;
    std::size_t max = 1'000'000'000;

    std::size_t get() const noexcept { return value.load(std::memory_order_relaxed); }
    /// Returns the end of an error message: the name, the value and how to change it.
    std::string hint() const { return concat({" (", name, " is ", get(), "; change it with --covey-limit)"}); }
};

inline constinit limit once_calls_max{"once_calls_max", 4096};
inline constinit limit once_callers_max{"once_callers_max", 4096};
inline constinit limit once_total_max{"once_total_max", 1 << 18};
inline constinit limit once_reply_bytes_max{"once_reply_bytes_max", 64 << 20, 0, any_size};
inline constinit limit queued_calls_max{"queued_calls_max", 1 << 20};
inline constinit limit actor_names_max{"actor_names_max", 1'000'000};
inline constinit limit actor_callers_max{"actor_callers_max", 10'000, 10'000};  // a lower one would forget calls that may be retried
inline constinit limit mesh_actors_max{"mesh_actors_max", 1'000'000};
inline constinit limit leases_max{"leases_max", 100'000};
inline constinit limit gang_size_max{"gang_size_max", 1024, 1, 1 << 20};
inline constinit limit group_size_max{"group_size_max", 65536};
inline constinit limit sent_handles_max{"sent_handles_max", 4'000'000};
inline constinit limit lineage_call_bytes_max{"lineage_call_bytes_max", 1 << 20, 0, any_size};
inline constinit limit lineage_bytes_max{"lineage_bytes_max", 256 << 20, 0, any_size};
inline constinit limit lineage_steps_max{"lineage_steps_max", 64, 0, 1024};  // a chain is freed recursively
inline constinit limit metric_series_max{"metric_series_max", 10'000};
inline constinit limit memory_links_max{"memory_links_max", 64, 0, memory_link_slots};
inline constinit limit option_bytes_max{"option_bytes_max", 256 << 20, 0, any_size};
inline constinit limit stack_bytes{"stack_bytes", 0, 256 << 10, any_size};  // 0: follow the stack limit of the process

inline constexpr std::array all{&once_calls_max,    &once_callers_max,  &once_total_max,         &once_reply_bytes_max, &queued_calls_max,
                                &actor_names_max,   &actor_callers_max, &mesh_actors_max,        &leases_max,           &gang_size_max,
                                &group_size_max,    &sent_handles_max,  &lineage_call_bytes_max, &lineage_bytes_max,    &lineage_steps_max,
                                &metric_series_max, &memory_links_max,  &option_bytes_max,       &stack_bytes};

}  // namespace covey::detail::process_limits
