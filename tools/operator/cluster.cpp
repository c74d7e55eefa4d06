// A CoveyCluster is a StatefulSet of voters, a Deployment for each worker group, and optionally peerd's autoscaler.
#include <operator/pods.hpp>

#include <sstream>

namespace covey_operator {

namespace {

constexpr const char* state_directory = "/var/lib/covey/state";
/// Exactly one daemon may create the record store, and a StatefulSet has one template for all pods.
constexpr const char* first_voter_creates_store = R"(case "$POD_NAME" in *-0) exec "$@" --create-store ;; *) exec "$@" ;; esac)";

std::string seed_of(const json& cluster) { return name_of(cluster) + ":" + std::to_string(mesh_port); }

json peerd_probe(const char* command, int period_s, int failures) {
    return {{"exec", {{"command", json::array({"peerd", command})}}},
            {"periodSeconds", period_s},
            {"timeoutSeconds", 20},
            {"failureThreshold", failures}};
}

json daemon_pod(const pod_group& group, bool is_voter) {
    const json& spec = field(*group.owner, "spec");
    json pod = peer_pod(group);
    json& container = container_of(pod);
    json& command = container["command"];
    if (is_voter) command = json::array({"sh", "-c", first_voter_creates_store, "sh"});
    append(command, json::array({"peerd", "up", "--name", "$(POD_NAME)", "--join", seed_of(*group.owner), "--state-dir", state_directory}));
    if (!is_voter) command.push_back("--worker");
    if (field(group.settings, "runJobs") == false) command.push_back("--no-jobs");
    if (const std::int64_t cpus = group.cpus()) append(command, json::array({"--cpus", std::to_string(cpus)}));
    if (const std::int64_t mib = group.memory_mib()) append(command, json::array({"--memory-mib", std::to_string(mib)}));
    if (spec.contains("storage")) append(command, json::array({"--storage", spec["storage"]}));
    if (group.settings.contains("price")) append(command, json::array({"--price", group.settings["price"].dump()}));
    append(command, field(spec, "args"));
    container["env"].push_back(variable("COVEY_ADDRESS", "$(COVEY_BIND)"));
    container["volumeMounts"].push_back({{"name", "covey-state"}, {"mountPath", "/var/lib/covey"}});
    if (!is_voter) pod["spec"]["volumes"].push_back({{"name", "covey-state"}, {"emptyDir", json::object()}});
    container["readinessProbe"] = peerd_probe("ps", 10, 3);  // a read of the records, which needs a majority of the voters
    container["livenessProbe"] = peerd_probe("members", 30, 4);
    return pod;
}

json voter_set(const pod_group& group) {
    json pod = daemon_pod(group, true);
    const json apart = {{"topologyKey", "kubernetes.io/hostname"}, {"labelSelector", {{"matchLabels", group.labels()}}}};
    pod["spec"]["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"].push_back(
        {{"weight", 100}, {"podAffinityTerm", apart}});
    const json& volume = field(group.settings, "volume");
    json claim;
    claim["metadata"]["name"] = "covey-state";
    claim["spec"]["accessModes"].push_back("ReadWriteOnce");
    claim["spec"]["resources"]["requests"]["storage"] = field(volume, "size");
    if (volume.contains("storageClassName")) claim["spec"]["storageClassName"] = volume["storageClassName"];
    const char* const when_deleted = field(group.settings, "deleteVolumes") == true ? "Delete" : "Retain";
    json made = child_of(*group.owner, stateful_sets, group.mesh, group.labels());
    made["spec"] = {{"replicas", group.replicas()},
                    {"serviceName", group.mesh},
                    {"podManagementPolicy", "Parallel"},  // no voter is ready without a majority
                    {"selector", {{"matchLabels", group.labels()}}},
                    {"persistentVolumeClaimRetentionPolicy", {{"whenDeleted", when_deleted}, {"whenScaled", "Retain"}}},
                    {"volumeClaimTemplates", json::array({claim})},
                    {"template", customized(std::move(pod), group)}};
    return made;
}

json voter_budget(const pod_group& group) {
    json made = child_of(*group.owner, disruption_budgets, group.mesh, group.labels());
    made["spec"] = {{"maxUnavailable", 1}, {"unhealthyPodEvictionPolicy", "AlwaysAllow"}, {"selector", {{"matchLabels", group.labels()}}}};
    return made;
}

/// The autoscaler supplies the command. Its pods belong to the template, so a new name replaces them.
json node_template(const pod_group& group) {
    json pod = daemon_pod(group, false);
    container_of(pod).erase("command");
    pod["spec"]["restartPolicy"] = "Never";
    pod = customized(std::move(pod), group);
    json made = child_of(*group.owner, pod_templates, group.mesh + "-" + group.name + "-" + hash_of(pod), group.labels());
    made["template"] = std::move(pod);
    return made;
}

// The JSON forms of strings, numbers and their lists are also valid TOML.
void write_autoscaler_header(std::ostream& toml, const json& cluster) {
    const json& spec = field(cluster, "spec");
    toml << "name = " << json(name_of(cluster)) << "\njoin = [" << json(seed_of(cluster)) << "]\n";
    if (spec["autoscaler"].contains("idleSeconds")) toml << "idle_timeout = \"" << spec["autoscaler"]["idleSeconds"] << "s\"\n";
    toml << "[provider]\nkind = \"kubernetes\"\npeerd = \"peerd\"\nstate_dir = " << json(state_directory) << '\n';
    if (spec.contains("args")) toml << "arguments = " << spec["args"] << '\n';
}

void write_node_type(std::ostream& toml, const pod_group& group, const std::string& template_name) {
    toml << "[node." << group.name << "]\npod_template = " << json(template_name) << "\nlabels = {group = " << json(group.name) << "}\n"
         << "cpus = " << std::max<std::int64_t>(1, group.cpus()) << "\ngpus = " << group.gpus()
         << "\nmax = " << number(group.settings["maxReplicas"]) - group.replicas() << '\n';
    if (group.memory_mib() != 0) toml << "memory = \"" << group.memory_mib() << "MiB\"\n";
    if (group.settings.contains("price")) toml << "price = " << group.settings["price"] << '\n';
}

/// A pod of its own keeps the service account away from jobs. The configuration is an annotation, so a change restarts the pod.
json autoscaler_deployment(const json& cluster, const std::string& config) {
    json settings;
    settings["template"]["spec"]["serviceAccountName"] = field(cluster, "spec", "autoscaler", "serviceAccountName");
    const pod_group group(cluster, name_of(cluster), "autoscaler", std::move(settings));
    json pod = base_pod(group, key_secret_of(cluster));
    pod["metadata"]["annotations"]["covey.io/autoscale"] = config;
    const json file = {{"path", "autoscale.toml"}, {"fieldRef", {{"fieldPath", "metadata.annotations['covey.io/autoscale']"}}}};
    pod["spec"]["volumes"].push_back({{"name", "covey-config"}, {"downwardAPI", {{"items", json::array({file})}}}});
    json& container = container_of(pod);
    container["command"] = json::array({"peerd", "autoscale", "/etc/covey/config/autoscale.toml"});
    container["env"].push_back(variable("COVEY_ADDRESS", seed_of(cluster)));
    container["volumeMounts"].push_back({{"name", "covey-config"}, {"mountPath", "/etc/covey/config"}, {"readOnly", true}});
    container["resources"]["requests"] = {{"cpu", "50m"}, {"memory", "64Mi"}};
    json made = deployment_of(group, 1, customized(std::move(pod), group));
    made["spec"]["strategy"] = {{"type", "Recreate"}};
    return made;
}

void ensure_autoscaler(planner& next, const std::vector<pod_group>& groups, bool is_available) {
    std::ostringstream types;
    for (const pod_group& group : groups) {
        if (!group.settings.contains("maxReplicas")) continue;
        json made = node_template(group);
        write_node_type(types, group, name_of(made));
        next.ensure(std::move(made));
    }
    if (types.str().empty()) return;
    std::ostringstream header;
    write_autoscaler_header(header, next.owner);
    const json autoscaler = autoscaler_deployment(next.owner, header.str() + types.str());
    if (is_available || !next.find(deployments, name_of(autoscaler)).is_null()) next.ensure_pods(autoscaler);
}

}  // namespace

void reconcile_cluster(planner& next) {
    const std::string mesh = name_of(next.owner);
    const pod_group voters(next.owner, mesh, "voters", field(next.spec, "voters"));
    next.ensure(seed_service(next.owner, mesh, voters.labels()));
    next.ensure_pods(voter_set(voters));
    if (voters.replicas() > 1) next.ensure(voter_budget(voters));
    const bool is_available = 2 * number(field(next.find(stateful_sets, mesh), "status", "readyReplicas")) > voters.replicas();
    const std::vector<pod_group> groups = worker_groups(next.owner, mesh, true);
    for (const pod_group& group : groups)
        next.ensure_pods(deployment_of(group, group.replicas(), customized(daemon_pod(group, false), group)));
    ensure_autoscaler(next, groups, is_available);
    next.remove_others();
    report_scale(next, groups[0]);
    next.set_condition("Available", is_available, is_available ? "MajorityReady" : "NoMajority");
    next.set_ready();
}

}  // namespace covey_operator
