// `peerd autoscale`.
#include <peerd/autoscale/autoscale_names.hpp>
#include <peerd/autoscale/autoscaler.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/launch/process_group.hpp>

#include <algorithm>
#include <cstdio>
#include <deque>
#include <thread>

namespace peerd {

namespace {

using namespace std::chrono_literals;

struct autoscale_options {
    mesh_options mesh;
    std::string config_file;
    bool is_dry_run = false;
    bool stops_all = false;
};

cluster_load wait_for_load(scaled_cluster& cluster, const std::vector<covey::node_type>& types, const autoscale_record& stored) {
    for (int attempt = 0; attempt < 100; ++attempt) {
        if (std::optional<cluster_load> load = cluster.load(types, stored.types)) return std::move(*load);
        std::this_thread::sleep_for(200ms);
    }
    throw covey::error(covey::errc::unreachable, "the daemons have no leader; see `peerd state`");
}

/// Plans as if all delays were over.
nlohmann::json plan_without_acting(const autoscale_config& config, provider& nodes, const mesh_options& mesh) {
    scaled_cluster cluster(mesh, nullptr);
    scaling_rules rules = config.rules;
    rules.idle_timeout = rules.start_delay = 0s;
    rules.parallel = SIZE_MAX;
    const autoscale_record stored = decode_autoscale(cluster.read_record().value);
    scaling_policy policy(rules, stored.intents, 0, 0ms);
    policy.see_list(nodes.list(), 0ms);
    const cluster_load load = wait_for_load(cluster, node_types_of(rules), stored);
    const scaling_plan plan = policy.step(load, 1ms);
    std::map<std::string, std::string> states = policy.node_states();
    policy.step(load, 2ms);  // a node that has just been seen to join is not idle yet
    const node_intents intents = policy.intents();

    nlohmann::json result{{"nodes", nlohmann::json::array()}, {"start", nlohmann::json::object()}, {"unmet", plan.unmet}};
    double added_price = 0;
    for (const node_rule& rule : rules.types) {
        const auto is_of_type = [&rule](const scaling_event& start) { return start.type == rule.type.name; };
        const auto count = std::count_if(plan.starts.begin(), plan.starts.end(), is_of_type);
        if (count != 0) result["start"][rule.type.name] = count;
        added_price += static_cast<double>(count) * rule.price;
    }
    result["added_price"] = added_price;
    result["unsuited"] = load.unsuited;
    for (const scaling_event& start : plan.starts) states.erase(start.node);
    for (const auto& [name, state] : states) {
        const bool stops = intents.draining.contains(name) || intents.stopping.contains(name);
        const std::string type = type_of_node(rules.name, name).value_or("");
        result["nodes"].push_back({{"node", name}, {"type", type}, {"state", state}, {"plan", stops ? "stop" : "keep"}});
    }
    return result;
}

void print_dry_run(const nlohmann::json& plan) {
    if (!plan["nodes"].empty()) print_listing(plan["nodes"], {"node", "type", "state", "plan"}, false);
    for (const auto& each : plan["start"].items()) std::printf("would start %d of type %s\n", each.value().get<int>(), each.key().c_str());
    if (plan["start"].empty()) std::puts("would start nothing");
    if (const double price = plan["added_price"].get<double>(); price > 0) std::printf("that adds %g per hour\n", price);
    for (const nlohmann::json& job : plan["unmet"])
        std::printf("job %s would use more nodes than max allows\n", printable(job.get<std::string>()).c_str());
    for (const nlohmann::json& job : plan["unsuited"]) std::puts(printable(describe_unsuited(job.get<std::string>())).c_str());
}

/// Needs no daemon, so that nodes can be removed after the cluster is gone.
int stop_all_nodes(const autoscale_config& config, provider& nodes, const autoscale_options& options) {
    std::set<std::string> stopped;
    const scaling_time give_up = steady_ms() + 5min;
    for (bool is_first_list = true;; is_first_list = false) {
        std::size_t left = 0;
        std::deque<std::future<void>> running;
        for (const std::string& name : nodes.list()) {
            const std::optional<std::string> type = type_of_node(config.rules.name, name);
            if (type) ++left;
            if (!type || !stopped.insert(name).second) continue;
            const char* const note = is_first_list ? "" : "it is new; end the autoscaler, or it keeps starting nodes";
            print_scaling_event({"stop", name, *type, options.is_dry_run ? "not done, because of --dry-run" : note}, options.mesh.json);
            if (options.is_dry_run) continue;
            if (running.size() >= config.rules.parallel) running[running.size() - config.rules.parallel].wait();
            running.push_back(std::async(std::launch::async, [&nodes, name, type] { nodes.stop(name, *type); }));
        }
        for (std::future<void>& each : running) each.get();
        if (left == 0 || options.is_dry_run) return worked;
        if (steady_ms() > give_up) throw std::runtime_error(std::to_string(left) + " nodes are still listed after five minutes");
        std::this_thread::sleep_for(config.provider.list_interval);
    }
}

int run_autoscale(const autoscale_options& options) {
    std::setvbuf(stdout, nullptr, _IOLBF, 0);
    if (options.is_dry_run || options.stops_all) {
        const autoscale_config config = read_autoscale_config(options.config_file);
        const std::unique_ptr<provider> nodes = make_provider(config);
        if (options.stops_all) return stop_all_nodes(config, *nodes, options);
        const nlohmann::json plan = plan_without_acting(config, *nodes, options.mesh);
        options.mesh.json ? print_json(plan) : print_dry_run(plan);
        return worked;
    }
    block_stop_signals();
    autoscaler running(options.config_file, options.mesh);
    running.start(nullptr);
    wait_for_stop_signal();
    return worked;
}

}  // namespace

void add_autoscale(command_line& line) {
    auto [command, options] =
        line.add<autoscale_options>("autoscale", "Start and stop nodes as the jobs of a mesh need them", run_autoscale);
    command.footer(
        "It runs until SIGINT or SIGTERM, and then leaves the nodes running. Of several, one is active and the others stand by.");
    add_value(command, "CONFIG", "FILE", options.config_file, "The provider and the node types, in TOML")->required();
    command.add_flag("--dry-run", options.is_dry_run, "Print the nodes and the plan, and change nothing");
    command.add_flag("--stop-all", options.stops_all, "Stop all nodes, busy or not, and return when they are gone");
    add_mesh_options(command, options.mesh, "one object per line, or the plan");
}

}  // namespace peerd
