// Options of covey::durable.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <cstddef>
#include <cstdint>
#include <exception>
#include <string_view>
#include <type_traits>

namespace covey::durable {

/// Where and how a workflow, state, dictionary or queue is stored.
struct open_options {
    /// A directory or s3://bucket/prefix. Empty: the folder and the fencing token of the job, under `peerd submit`.
    option_text location{};
    /// A fencing token. One that is lower than the journal has seen is refused. 0: none, which is never refused.
    std::uint64_t token = 0;
    /// How often a failed write is repeated, after pauses that double from 10 ms up to 5 s.
    unsigned write_retries = 10;
    /// The log is compacted when it is larger than both this and the last snapshot. Each commit counts as at least 4 KiB.
    std::size_t compact_bytes = std::size_t{1} << 20;
    /// Skips damaged commits at the end of the log instead of throwing storage::corrupt. Their contents are lost.
    bool discard_damaged_tail = false;
    /// Accepts a directory that other peers of the job do not share. On another host, the data then starts empty.
    bool allow_unshared = false;
    /// Runs a failed step again even if a later step has begun after its failure. What that later step has done stays done.
    bool retry_failed_steps = false;
};

/// Options of a step, or of each input of a map.
struct step_options {
    /// How often a failed attempt is repeated. Within an attempt, a call whose peer is lost is repeated as by `remote`.
    unsigned retries = 0;
    /// The pause before the first retry. It doubles up to `max_backoff`.
    duration backoff = std::chrono::milliseconds(100);
    duration max_backoff = std::chrono::minutes(1);  ///< the longest pause between attempts
    /// Selects the failures to retry. Null: all. It must not block.
    bool (*retry_if)(const std::exception& failure) = nullptr;
    /// The limit of one attempt, including its wait for a worker. Zero: none.
    duration timeout{};
    /// Resources that the call holds, and labels that its peer must have; see call_options. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    /// Counts as part of the function. Raise it when a change of the body makes recorded results invalid.
    std::uint32_t version = 0;
    /// Records a final failure at once and for good. By default a restart throws it again only if a later step has begun.
    bool record_failure = false;
    /// The maximum number of concurrent calls of a map. 0: as for covey::map.
    std::size_t in_flight = 0;
};

/// Options of a volume.
struct volume_options {
    /// A directory or s3://bucket/prefix. Empty: the storage of the cluster and the fencing token of the job, under `peerd submit`.
    option_text location{};
    /// The local directory in which the mount creates its folder. Empty: the directory for temporary files.
    option_text scratch{};
    /// Accepts a directory that other peers of the job do not share. On another host, the volume then starts empty.
    bool allow_unshared = false;
};

}  // namespace covey::durable
