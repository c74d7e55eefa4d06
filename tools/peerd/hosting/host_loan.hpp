// What a job of `peerd run --address`, which does not wait in the queue, takes of a daemon that also runs submitted jobs.
#pragma once

#include <peerd/launch/process_plan.hpp>

namespace peerd {

/// The scheduler gives none of it to other jobs while this lives.
struct host_loan {
    std::uint32_t cpus = 0;
    std::vector<std::string> gpus{};
    std::optional<std::vector<std::string>> visible_gpus{};  ///< all that the job may see, if submitted jobs have some
};

class capacity_lender {
public:
    virtual ~capacity_lender() = default;
    /// Throws std::runtime_error if the job needs GPUs that submitted jobs have. Thread-safe.
    virtual std::shared_ptr<const host_loan> lend(const job_order& order, bool runs_ranks) = 0;
};

}  // namespace peerd
