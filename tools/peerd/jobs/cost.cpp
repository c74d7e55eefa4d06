#include <peerd/jobs/cost.hpp>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <locale>
#include <sstream>

namespace peerd {

namespace {

constexpr std::int64_t usage_checkpoint_ms = 60'000;

struct usage_meter {
    job_usage total;
    std::int64_t at_ms = 0;
    job_usage per_second;

    /// Without checkpoints no scheduler ran, and then neither did the job.
    job_usage at(std::int64_t wall_ms) const {
        const double elapsed_ms = static_cast<double>(wall_ms) - static_cast<double>(at_ms);
        const double seconds = std::clamp(elapsed_ms, 0.0, 2.0 * usage_checkpoint_ms) / 1000;
        return {total.node_seconds + per_second.node_seconds * seconds, total.cost + per_second.cost * seconds};
    }
};

std::optional<usage_meter> meter_of(const job_record& job) {
    const auto found = job.spec.extras.find(usage_extra);
    if (found == job.spec.extras.end()) return std::nullopt;
    std::istringstream text(found->second);
    text.imbue(std::locale::classic());
    usage_meter meter;
    text >> meter.total.node_seconds >> meter.total.cost >> meter.at_ms >> meter.per_second.node_seconds >> meter.per_second.cost;
    return text && meter.at_ms >= 0 ? std::optional(meter) : std::nullopt;
}

}  // namespace

std::optional<job_usage> usage_of(const job_record& job, std::int64_t wall_ms) {
    const std::optional<usage_meter> meter = meter_of(job);
    return meter ? std::optional(meter->at(wall_ms)) : std::nullopt;
}

void set_usage_rate(job_record& job, const job_usage& per_second, std::int64_t wall_ms) {
    const usage_meter meter = meter_of(job).value_or(usage_meter());
    if (meter.per_second == per_second && (per_second == job_usage() || std::abs(wall_ms - meter.at_ms) < usage_checkpoint_ms)) return;
    const job_usage total = meter.at(wall_ms);
    std::ostringstream text;
    text.imbue(std::locale::classic());
    text.precision(17);
    text << total.node_seconds << ' ' << total.cost << ' ' << wall_ms << ' ' << per_second.node_seconds << ' ' << per_second.cost;
    job.spec.extras[usage_extra] = text.str();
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
