// Options and status of a deployment.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <type_traits>

/// Scaled, batched services.
namespace covey::serve {

/// Options of `deploy`.
struct options {
    option_text name{};                    ///< for `find` and metrics: up to 128 letters, digits and `._-`; empty: generated
    std::uint32_t min_instances = 1;       ///< kept even when idle; 0 scales to zero
    std::uint32_t max_instances = 0;       ///< at most 4,096; 0: `min_instances`, or 1 if that is 0
    std::uint32_t max_concurrency = 0;     ///< requests that an instance accepts at a time; 0: two batches, or 8 without batching
    std::uint32_t target_concurrency = 0;  ///< requests per instance above which another starts; 0: `max_concurrency`
    std::uint32_t max_queued = 10'000;     ///< per calling peer, beyond the capacity of `max_instances`
    duration idle_timeout = std::chrono::seconds(60);  ///< how long an instance must be unneeded before it is stopped
    /// Resources and labels of each instance; see call_options. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    std::uint32_t max_batch_size = 32;                       ///< requests in one call of a batched method
    duration max_batch_wait = std::chrono::milliseconds(2);  ///< how long a request waits for its batch to fill
    bool idempotent = false;                                 ///< any request may run again if its instance is lost
    duration health_period = std::chrono::seconds(5);        ///< between health checks
    duration health_timeout = std::chrono::seconds(60);      ///< how long one call or check may occupy an instance
    duration start_timeout = std::chrono::minutes(10);       ///< for the constructor and `on_start`
    duration drain_timeout = std::chrono::minutes(10);       ///< how long a stopping instance waits for its requests
    duration rollback_window = std::chrono::seconds(1);      ///< how long an update watches its instances after the last has started
};

/// The state of a deployment. The request counts cover all peers and are sampled ten times a second.
struct deployment_status {
    std::uint64_t version = 0;  ///< 1 after `deploy`, and higher after each successful update
    std::size_t starting = 0;   ///< instances that wait for resources or are being constructed
    std::size_t ready = 0;      ///< instances that accept requests
    std::size_t stopping = 0;   ///< instances that are finishing their requests
    std::size_t in_flight = 0;  ///< requests assigned to an instance
    std::size_t queued = 0;     ///< requests that wait for one
};

}  // namespace covey::serve
