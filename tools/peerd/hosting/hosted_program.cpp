#include <peerd/hosting/hosted_program.hpp>

#include <peerd/bundles/workspace.hpp>
#include <peerd/launch/job.hpp>

#include <algorithm>
#include <string_view>

namespace peerd {

namespace {

void make_peer(program& p, const job_order& order, std::uint32_t index, bool is_main, const std::string& bound_host) {
    p.environment.emplace_back(is_main ? "COVEY_ROLE=main" : "COVEY_ROLE=serve");
    if (is_main) p.environment.push_back("COVEY_PEERS=" + std::to_string(order.peers));
    p.environment.push_back("COVEY_BIND=" + (bound_host.empty() ? order.bind : bound_host + ":0"));
    if (!bound_host.empty()) p.environment.push_back("COVEY_ADVERTISE=" + order.bind);
    p.environment.push_back("COVEY_KEY_FILE=/proc/self/fd/" + std::to_string(p.inherited_fd));
    p.environment.push_back("COVEY_NAME=" + peer_name(order.argv[0], order.first + index));
    share_machine(p.environment, order.threads, index, order.count);
    p.reports_address = is_main;
}

}  // namespace

std::string own_host_of(const job_order& order) { return order.bind.substr(0, order.bind.rfind(':')); }

std::vector<std::string> without_own_variables() {
    constexpr std::string_view about_the_machine[] = {"COVEY_GPUS", "COVEY_LABELS", "COVEY_MEMORY_MIB", "COVEY_RDMA_DEVICE",
                                                      "COVEY_THREADS"};
    std::vector<std::string> changes = launching::variables_named("COVEY_");
    for (const std::string_view kept : about_the_machine) std::erase(changes, kept);
    return changes;
}

program describe_hosted_program(const job_order& order, const launch_options& options, std::uint32_t number, int key_fd,
                                const std::string& bound_host) {
    program p;
    p.argv = order.argv;
    p.environment = order.environment;
    p.detached = p.is_preferred_oom_victim = p.has_default_signals = true;
    p.inherited_fd = key_fd;
    if (options.runs_ranks) {
        add_rank_variables(p, number, number - order.first, order.count);
        share_cpus_and_memory(p.environment, order.threads, order.count);
    } else {
        make_peer(p, order, number - order.first, options.has_main && number == 0, bound_host);
        const bool shares_host = order.threads == 0 && options.token == 0;  // each peer of a submitted job has limits of its own
        p.environment.push_back(host_share_variable(number - order.first, shares_host ? order.count : 0));
    }
    const bool is_specific = !bound_host.empty() && bound_host != "0.0.0.0" && bound_host != "[::]";
    name_network_interface(p, is_specific ? bound_host : own_host_of(order), options.runs_ranks);
    // The order's variables go last, so that they replace those.
    std::rotate(p.environment.begin(), p.environment.begin() + std::ssize(order.environment), p.environment.end());
    const std::vector<std::string> removed = without_own_variables();
    p.environment.insert(p.environment.begin(), removed.begin(), removed.end());
    p.limits = options.limits;
    p.grace = options.stop_grace;
    for (const auto& adjust : options.adjustments) adjust(p, number);
    options.folder->apply(p);
    use_scratch(p, options.scratch);
    for (const auto& wrap : options.wrappers) wrap(p);
    return p;
}

}  // namespace peerd
