#include <peerd/hosting/job_scaling.hpp>

#include <peerd/hosting/drain.hpp>

#include <covey/impl/scaling_file.hpp>

#include <algorithm>

#include <unistd.h>

namespace peerd {

namespace {

using covey::detail::scaling_file;

struct hosted_scaling {
    std::string main_of;  ///< empty: only workers run here
    std::weak_ptr<job_scaling> file;
};
std::mutex hosted_scalings_mutex;
std::vector<hosted_scaling> hosted_scalings;

}  // namespace

job_scaling::job_scaling()
    : m_file(secret_file("", secret::of_one_child)), m_path("/proc/" + std::to_string(getpid()) + "/fd/" + std::to_string(m_file.get())) {}

std::string job_scaling::variable() const { return std::string(scaling_file::variable) + "=" + m_path; }

std::optional<covey::job_demand> job_scaling::demand() {
    const std::lock_guard lock(m_mutex);
    if (std::optional<covey::job_demand> latest = scaling_file(m_path).read_demand()) m_demand = std::move(latest);
    return m_demand;
}

void job_scaling::set_node_types(const std::vector<covey::node_type>& types) {
    const std::lock_guard lock(m_mutex);
    scaling_file(m_path).write_node_types(types);
}

void job_scaling::set_drain_limit(std::chrono::milliseconds limit) {
    const std::lock_guard lock(m_mutex);
    scaling_file(m_path).write_drain_ms(static_cast<std::uint32_t>(limit.count()));
}

std::shared_ptr<job_scaling> job_scaling::connect(program& processes, const std::string& job, bool has_main) {
    auto file = std::make_shared<job_scaling>();
    const std::lock_guard lock(hosted_scalings_mutex);
    std::erase_if(hosted_scalings, [](const hosted_scaling& each) { return each.file.expired(); });
    hosted_scalings.push_back({has_main ? job : "", file});
    processes.environment.push_back(file->variable());
    processes.named_fds.push_back(file->m_file.get());
    // For a signal that reaches the worker before the daemon.
    const std::string timeout = covey::detail::drain_timeout_variable;
    if (!value_in(processes.environment, timeout))
        processes.environment.push_back(timeout + "=" + std::to_string(worker_drain_limit().count()) + "ms");
    return file;
}

std::shared_ptr<job_scaling> job_scaling::of_main(const std::string& job) {
    const std::lock_guard lock(hosted_scalings_mutex);
    const auto at =
        std::find_if(hosted_scalings.rbegin(), hosted_scalings.rend(), [&job](const auto& each) { return each.main_of == job; });
    return at != hosted_scalings.rend() ? at->file.lock() : nullptr;
}

std::vector<std::shared_ptr<job_scaling>> job_scaling::hosted() {
    const std::lock_guard lock(hosted_scalings_mutex);
    std::vector<std::shared_ptr<job_scaling>> alive;
    for (const hosted_scaling& each : hosted_scalings) {
        if (std::shared_ptr<job_scaling> file = each.file.lock()) alive.push_back(std::move(file));
    }
    return alive;
}

}  // namespace peerd
