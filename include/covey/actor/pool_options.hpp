// Options and statistics of an actor pool.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <type_traits>

namespace covey {

/// Options of `spawn_pool`.
struct actor_pool_options {
    std::uint32_t min_instances = 1;                   ///< kept even when idle; 0 scales to zero
    std::uint32_t max_instances = 0;                   ///< at most 4,096; 0: `min_instances`, or 1 if that is 0
    std::uint32_t max_concurrency = 1;                 ///< requests assigned to one instance at a time
    std::uint32_t max_queued = 10'000;                 ///< requests beyond the capacity of `max_instances`; more throw errc::overloaded
    duration idle_timeout = std::chrono::seconds(60);  ///< how long an instance must be unneeded before it is stopped
    /// Resources and labels of each instance; see call_options. `spawn_pool` copies the strings. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
};

/// The state of an actor pool at one moment.
struct actor_pool_statistics {
    std::size_t starting = 0;   ///< instances that wait for resources or are being constructed
    std::size_t ready = 0;      ///< instances that accept requests
    std::size_t stopping = 0;   ///< instances that are finishing their requests or stopping
    std::size_t in_flight = 0;  ///< requests assigned to an instance
    std::size_t queued = 0;     ///< requests that wait for one
};

}  // namespace covey
