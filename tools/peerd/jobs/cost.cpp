#include <peerd/jobs/cost.hpp>

#include <algorithm>
#include <cmath>
#include <cstdlib>

namespace peerd {

namespace {

constexpr std::int64_t usage_checkpoint_ms = 60'000;

/// Without checkpoints no scheduler ran, and then neither did the job.
job_usage usage_at(const usage_meter& meter, std::int64_t wall_ms) {
    const double elapsed_ms = static_cast<double>(wall_ms) - static_cast<double>(meter.at_ms);
    const double seconds = std::clamp(elapsed_ms, 0.0, 2.0 * usage_checkpoint_ms) / 1000;
    return {meter.total.node_seconds + meter.per_second.node_seconds * seconds, meter.total.cost + meter.per_second.cost * seconds};
}

}  // namespace

std::optional<job_usage> usage_of(const job_record& job, std::int64_t wall_ms) {
    const std::optional<usage_meter>& meter = job.spec.settings.history.usage;
    return meter ? std::optional(usage_at(*meter, wall_ms)) : std::nullopt;
}

void set_usage_rate(job_record& job, const job_usage& per_second, std::int64_t wall_ms) {
    const usage_meter meter = job.spec.settings.history.usage.value_or(usage_meter());
    if (meter.per_second == per_second && (per_second == job_usage() || std::abs(wall_ms - meter.at_ms) < usage_checkpoint_ms)) return;
    job.spec.settings.history.usage = {usage_at(meter, wall_ms), wall_ms, per_second};
}

double part_of_node(const job_resources& needs, std::uint32_t processes, const job_resources& capacity, std::size_t gpus) {
    const auto part = [processes](double needed, double there) { return processes * needed / std::max(there, 1.0); };
    const double reserved = std::max(
        {part(needs.cpus, capacity.cpus), part(needs.gpus, static_cast<double>(gpus)), part(needs.memory_mib, capacity.memory_mib)});
    return std::min(reserved > 0 ? reserved : part(1, capacity.cpus), 1.0);
}

double parse_price(const std::string& text) {
    const double price = std::strtod(text.c_str(), nullptr);
    return std::isfinite(price) && price > 0 ? price : 0;
}

}  // namespace peerd
