#include <peerd/jobs/cluster_load.hpp>

#include <algorithm>
#include <cmath>
#include <functional>
#include <ranges>
#include <tuple>

namespace peerd {

namespace {

bool has_label_entry(const label_map& labels, const std::pair<const std::string, std::string>& entry) {
    const auto found = labels.find(entry.first);
    return found != labels.end() && found->second == entry.second;
}

resource_request request_of_demand(const covey::demand& waiting) {
    resource_request request;
    request.count = std::min<std::uint64_t>(waiting.count, UINT32_MAX);
    request.shape.labels = waiting.labels;
    request.shape.not_labels = waiting.not_labels;
    request.shape.wants_own_node = waiting.hosts == covey::demand::layout::separate_hosts;
    resource_amounts& needs = request.shape.needs;
    needs = {waiting.cores, waiting.gpus, static_cast<double>(waiting.memory_mib), waiting.resources};
    if (needs.gpus > 0 && needs.gpus < 1) needs.gpus = 1 / std::floor(1 / needs.gpus + 1e-9);  // a share cannot span two GPUs
    if (waiting.hosts != covey::demand::layout::one_host) return request;
    multiply_needs(needs, request.count);
    request.count = 1;
    return request;
}

}  // namespace

void multiply_needs(resource_amounts& needs, std::uint64_t times) {
    for (double* const each : {&needs.cpus, &needs.gpus, &needs.memory_mib}) *each *= static_cast<double>(times);
    for (auto& [name, count] : needs.custom) count = static_cast<std::uint32_t>(std::min<std::uint64_t>(count * times, UINT32_MAX));
}

resource_amounts amounts_of(const covey::node_type& type) {
    return {static_cast<double>(type.cpus), static_cast<double>(type.gpus), static_cast<double>(type.memory_mib), type.resources};
}

std::uint64_t count_fitting(const request_shape& shape, const resource_amounts& free, const label_map& labels) {
    double fitting = shape.wants_own_node ? 1 : UINT32_MAX;
    const auto limit_by = [&fitting](double needed, double there) {
        if (needed > 0) fitting = std::min(fitting, there / needed + 1e-9);
    };
    limit_by(shape.needs.cpus, free.cpus);
    limit_by(shape.needs.gpus, free.gpus);
    limit_by(shape.needs.memory_mib, free.memory_mib);
    for (const auto& [name, count] : shape.needs.custom) {
        const auto found = free.custom.find(name);
        limit_by(count, found != free.custom.end() ? found->second : 0);
    }
    if (fitting < 1) return 0;
    const auto is_there = [&labels](const auto& entry) { return has_label_entry(labels, entry); };
    if (!std::all_of(shape.labels.begin(), shape.labels.end(), is_there)) return 0;
    return std::any_of(shape.not_labels.begin(), shape.not_labels.end(), is_there) ? 0 : static_cast<std::uint64_t>(fitting);
}

std::uint64_t take_fitting(const request_shape& shape, std::uint64_t count, resource_amounts& free, const label_map& labels) {
    const std::uint64_t taken = std::min(count, count_fitting(shape, free, labels));
    if (taken == 0) return 0;
    free.cpus -= shape.needs.cpus * static_cast<double>(taken);
    free.gpus -= shape.needs.gpus * static_cast<double>(taken);
    free.memory_mib -= shape.needs.memory_mib * static_cast<double>(taken);
    for (const auto& [name, each] : shape.needs.custom) free.custom[name] -= static_cast<std::uint32_t>(each * taken);
    return taken;
}

bool serve_requests(std::vector<resource_request>& requests, resource_amounts free, const label_map& labels) {
    bool has_served = false;
    for (resource_request& each : requests) {
        const std::uint64_t taken = take_fitting(each.shape, each.count, free, labels);
        each.count -= taken;
        has_served = has_served || taken != 0;
    }
    std::erase_if(requests, [](const resource_request& each) { return each.count == 0; });
    return has_served;
}

std::vector<resource_request> requests_of(const covey::job_demand& demand) {
    using weight = std::tuple<double, std::size_t, double, double>;
    std::multimap<weight, resource_request, std::greater<>> by_weight;
    for (const covey::demand& waiting : demand.waiting) {
        if (waiting.count == 0 || !std::isfinite(waiting.cores + waiting.gpus) || waiting.cores < 0 || waiting.gpus < 0) continue;
        resource_request request = request_of_demand(waiting);
        const resource_amounts& needs = request.shape.needs;
        const weight heaviness{needs.gpus, needs.custom.size() + waiting.labels.size(), needs.memory_mib, needs.cpus};
        by_weight.emplace(heaviness, std::move(request));
    }
    return std::ranges::to<std::vector>(std::views::values(by_weight));
}

}  // namespace peerd
