// What a submitted job has used, over all its starts. It is kept in the job's record as totals and rates, so it rarely needs a write.
#pragma once

#include <peerd/jobs/job_record.hpp>

#include <optional>

namespace peerd {

/// Returns nothing for a job that has never run.
std::optional<job_usage> usage_of(const job_record& job, std::int64_t wall_ms);
/// Sets what the job uses in each second from now on. The record changes only if that differs, or once a minute.
void set_usage_rate(job_record& job, const job_usage& per_second, std::int64_t wall_ms);

/// Returns the largest part that so many processes take of a daemon's CPUs, GPUs or memory. One that reserves nothing takes a CPU.
double part_of_node(const job_resources& needs, std::uint32_t processes, const job_resources& capacity, std::size_t gpus);
/// Returns 0 unless the text is a price.
double parse_price(const std::string& text);

}  // namespace peerd
