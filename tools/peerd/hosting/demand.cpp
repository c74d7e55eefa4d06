#include <peerd/hosting/demand.hpp>

#include <peerd/common/services.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/job_scaling.hpp>

#include <covey/call/detail/node_types.hpp>
#include <covey/call/expose.hpp>
#include <covey/net/certificate.hpp>

#include <algorithm>
#include <chrono>
#include <map>
#include <mutex>
#include <ranges>

namespace peerd {

namespace {

/// What a daemon passes between launchers and the autoscaler.
struct demand_exchange {
    using clock = std::chrono::steady_clock;
    static constexpr std::size_t max_jobs = 4096;
    static constexpr auto report_lifetime = std::chrono::seconds(5);
    static constexpr auto types_lifetime = std::chrono::minutes(5);  // long enough to restart an autoscaler

    std::mutex mutex;
    std::vector<covey::node_type> configured;  // for an external autoscaler
    std::vector<covey::node_type> types;
    clock::time_point types_expire{};
    std::map<std::string, std::pair<launcher_demand, clock::time_point>> reports;

    void forget_old(clock::time_point now) {
        if (types_expire <= now) types = configured;
        std::erase_if(reports, [now](const auto& each) { return each.second.second <= now; });
    }
};

}  // namespace

std::string node_types_variable(const std::vector<covey::node_type>& types) {
    return std::string(covey::detail::node_types_variable) + "=" + covey::detail::format_node_types(types);
}

std::optional<covey::job_demand> demand_of(const std::string& job) {
    const std::shared_ptr<job_scaling> file = job_scaling::of_main(job);
    return file != nullptr ? file->demand() : std::nullopt;
}

void set_node_types(const std::string& job, const std::vector<covey::node_type>& types) {
    if (const std::shared_ptr<job_scaling> file = job_scaling::of_main(job)) file->set_node_types(types);
}

std::vector<covey::peer_id> demand_collectors(const covey::mesh::view& view) {
    constexpr std::size_t max_collectors = 3;
    std::vector<covey::peer_id> daemons;
    for (const covey::member& m : view.members) {
        if (m.is_live() && m.label(deploy_label) && !m.label(node_type_label)) daemons.push_back(m.id());
    }
    std::sort(daemons.begin(), daemons.end());
    daemons.resize(std::min(daemons.size(), max_collectors));
    return daemons;
}

std::vector<launcher_demand> exchange_demand(covey::context& ctx, std::vector<covey::node_type> types) {
    if (ctx.caller_role() != covey::net::link_role::peer) require_deploy_role(ctx);  // a daemon may run the autoscaler
    demand_exchange& here = *peer_services().get<demand_exchange>();
    const auto now = demand_exchange::clock::now();
    const std::lock_guard lock(here.mutex);
    here.forget_old(now);
    here.types = std::move(types);
    here.types_expire = now + demand_exchange::types_lifetime;
    return std::ranges::to<std::vector>(here.reports | std::views::values | std::views::keys);
}

std::vector<covey::node_type> report_demand(covey::context& ctx, launcher_demand report) {
    require_deploy_role(ctx);
    demand_exchange& here = *peer_services().get<demand_exchange>();
    const auto now = demand_exchange::clock::now();
    const std::lock_guard lock(here.mutex);
    here.forget_old(now);
    const std::string job = report.job;
    if (!job.empty() && (here.reports.size() < demand_exchange::max_jobs || here.reports.contains(job)))
        here.reports[job] = {std::move(report), now + demand_exchange::report_lifetime};
    return here.types;
}

void set_default_node_types(covey::service_host& services, std::vector<covey::node_type> types) {
    services.get<demand_exchange>()->configured = std::move(types);
}

}  // namespace peerd

template struct covey::expose<peerd::exchange_demand>;
template struct covey::expose<peerd::report_demand>;
