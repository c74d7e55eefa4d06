#include <operator/pods.hpp>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <map>

namespace covey_operator {

namespace {

constexpr int pod_user = 65532;

json field_variable(const char* name, const char* path) { return {{"name", name}, {"valueFrom", {{"fieldRef", {{"fieldPath", path}}}}}}; }

/// The schema restricts quantities to a decimal number with one of these suffixes.
std::int64_t amount_of(const json& resources, const char* name, double unit) {
    static const std::map<std::string, double> factors{{"m", 1e-3},    {"k", 1e3},     {"M", 1e6},     {"G", 1e9},
                                                       {"T", 1e12},    {"P", 1e15},    {"Ki", 0x1p10}, {"Mi", 0x1p20},
                                                       {"Gi", 0x1p30}, {"Ti", 0x1p40}, {"Pi", 0x1p50}};
    const json& amount = field(resources, field(resources, "requests", name).is_null() ? "limits" : "requests", name);
    const std::string quantity = text(amount, amount.dump());
    char* suffix = nullptr;
    const double value = std::strtod(quantity.c_str(), &suffix);
    const auto factor = factors.find(suffix);
    const double units = value * (factor == factors.end() ? 1 : factor->second) / unit;
    return units > 0 ? static_cast<std::int64_t>(std::ceil(std::min(units, 1e15) - 1e-9)) : 0;
}

void merge_into(json& base, const json& changes);

/// Containers are merged. Other items replace the item with the same identity.
void merge_list(json& base, const json& changes, const std::string& list_name) {
    const char* const key = list_name == "volumeMounts" ? "mountPath" : "name";
    for (const json& item : changes) {
        const json& id = field(item, key);
        const auto same = std::find_if(base.begin(), base.end(), [&](const json& each) { return !id.is_null() && field(each, key) == id; });
        if (same == base.end()) {
            base.push_back(item);
        } else if (list_name == "containers") {
            merge_into(*same, item);
        } else {
            *same = item;
        }
    }
}

void merge_into(json& base, const json& changes) {
    for (auto entry = changes.begin(); entry != changes.end(); ++entry) {
        const std::string& key = entry.key();
        json& old = base[key];
        if (entry->is_null()) {
            base.erase(key);
        } else if (old.is_object() && entry->is_object() && !key.ends_with("Probe")) {
            merge_into(old, *entry);
        } else if (old.is_array() && entry->is_array() && !old.empty() && old[0].is_object()) {
            merge_list(old, *entry, key);
        } else {
            old = *entry;
        }
    }
}

void add_gpus(json& pod, const pod_group& group) {
    json& container = container_of(pod);
    container["env"].push_back(variable("COVEY_GPUS", std::to_string(group.gpus())));
    if (group.gpus() == 0) {
        // CUDA images otherwise see all GPUs of the node, including those of other pods.
        container["env"].push_back(variable("NVIDIA_VISIBLE_DEVICES", "void"));
        return;
    }
    const std::string name = text(group.setting("gpuResource"), "nvidia.com/gpu");
    container["resources"]["limits"][name] = std::to_string(group.gpus());
    pod["spec"]["tolerations"].push_back({{"key", name}, {"operator", "Exists"}, {"effect", "NoSchedule"}});
}

}  // namespace

std::int64_t pod_group::cpus() const { return amount_of(setting("resources"), "cpu", 1); }
std::int64_t pod_group::memory_mib() const { return amount_of(setting("resources"), "memory", 1 << 20); }

json mesh_labels(const json& owner, const std::string& mesh) { return {{owner_label(owner), name_of(owner)}, {mesh_label, mesh}}; }

json pod_group::labels() const {
    json all = mesh_labels(*owner, mesh);
    all[group_label] = name;
    return all;
}

std::vector<pod_group> worker_groups(const json& owner, const std::string& mesh, bool with_default) {
    const json& spec = field(owner, "spec");
    std::vector<pod_group> groups;
    groups.reserve(field(spec, "workerGroups").size() + 1);
    if (with_default)
        groups.emplace_back(owner, mesh, "workers", json{{"replicas", field(spec, "replicas")}, {"gpus", field(spec, "gpus")}});
    for (const json& each : field(spec, "workerGroups")) groups.emplace_back(owner, mesh, text(field(each, "name")), each);
    return groups;
}

pod_group main_group(const json& owner, const std::string& mesh) {
    json settings = field(owner, "spec", "main");
    if (!settings.contains("gpus")) settings["gpus"] = field(owner, "spec", "gpus");
    return {owner, mesh, "main", std::move(settings)};
}

json variable(const std::string& name, const std::string& value) { return {{"name", name}, {"value", value}}; }
json& container_of(json& pod) { return pod["spec"]["containers"][0]; }
json tcp_probe(std::int64_t port) { return {{"tcpSocket", {{"port", port}}}, {"periodSeconds", 5}, {"timeoutSeconds", 5}}; }

void append(json& list, const json& items) {
    for (const json& item : items) list.push_back(item);
}

json base_pod(const pod_group& group, const std::string& key_secret) {
    json pod;
    pod["metadata"]["labels"] = group.labels();
    json& spec = pod["spec"];
    spec["enableServiceLinks"] = false;
    // Without OnRootMismatch, each mount would open peerd's private state directory to the group.
    spec["securityContext"] = {{"runAsNonRoot", true},
                               {"runAsUser", pod_user},
                               {"runAsGroup", pod_user},
                               {"fsGroup", pod_user},
                               {"fsGroupChangePolicy", "OnRootMismatch"},
                               {"seccompProfile", {{"type", "RuntimeDefault"}}}};
    spec["volumes"].push_back({{"name", "covey-key"}, {"secret", {{"secretName", key_secret}, {"defaultMode", 0440}}}});
    json& container = container_of(pod);
    container["name"] = "covey";
    container["image"] = field(*group.owner, "spec", "image");
    container["securityContext"] = {{"allowPrivilegeEscalation", false}, {"capabilities", {{"drop", json::array({"ALL"})}}}};
    container["volumeMounts"].push_back({{"name", "covey-key"}, {"mountPath", "/etc/covey/key"}, {"readOnly", true}});
    container["env"] = json::array({field_variable("POD_IP", "status.podIP"), field_variable("POD_NAME", "metadata.name"),
                                    variable("COVEY_KEY_FILE", "/etc/covey/key/cluster.key")});
    return pod;
}

json peer_pod(const pod_group& group) {
    json pod = base_pod(group, key_secret_of(*group.owner));
    pod["spec"]["terminationGracePeriodSeconds"] = 60;
    json& container = container_of(pod);
    json& env = container["env"];
    env.push_back(variable("COVEY_BIND", "[$(POD_IP)]:" + std::to_string(mesh_port)));  // IPv6 needs the brackets; IPv4 allows them
    env.push_back(variable("COVEY_DRAIN_TIMEOUT", "50s"));
    env.push_back(variable("COVEY_LABELS", "group=" + group.name));
    if (group.cpus() != 0) env.push_back(variable("COVEY_THREADS", std::to_string(group.cpus())));
    for (const char* const part : {"requests", "limits"}) {
        const json& amounts = field(group.setting("resources"), part);
        for (auto entry = amounts.begin(); entry != amounts.end(); ++entry)
            container["resources"][part][entry.key()] = text(*entry, entry->dump());
    }
    add_gpus(pod, group);
    return pod;
}

json program_pod(const pod_group& group, std::int64_t workers) {
    json pod = peer_pod(group);
    json& container = container_of(pod);
    container["command"] = field(*group.owner, "spec", "command");
    json& env = container["env"];
    env.push_back(variable("COVEY_NAME", "$(POD_NAME)"));
    env.push_back(variable("COVEY_CLUSTER", group.mesh));
    if (group.name != "main" || workers > 0) env.push_back(variable("COVEY_JOIN", group.mesh + ":" + std::to_string(mesh_port)));
    if (group.name == "main") {
        env.push_back(variable("COVEY_PEERS", std::to_string(workers + 1)));
    } else {
        env.push_back(variable("COVEY_ROLE", "serve"));
        container["readinessProbe"] = tcp_probe(mesh_port);
    }
    return pod;
}

json customized(json pod, const pod_group& group) {
    const std::array<const json*, 2> levels{&field(*group.owner, "spec"), &group.settings};
    for (const json* const level : levels) merge_list(container_of(pod)["env"], field(*level, "env"), "env");
    for (const json* const level : levels) merge_into(pod, field(*level, "template"));
    pod["metadata"]["labels"].update(group.labels());
    json& spec = pod["spec"];
    if (!spec.contains("serviceAccountName")) spec.emplace("automountServiceAccountToken", false);
    return pod;
}

json deployment_of(const pod_group& group, std::int64_t replicas, json pod) {
    json made = child_of(*group.owner, deployments, group.mesh + "-" + group.name, group.labels());
    // No surge, because spare GPUs are rare. At least one pod is replaced at a time.
    made["spec"] = {{"replicas", replicas},
                    {"revisionHistoryLimit", 0},
                    {"selector", {{"matchLabels", group.labels()}}},
                    {"strategy", {{"type", "RollingUpdate"}, {"rollingUpdate", {{"maxSurge", 0}, {"maxUnavailable", "25%"}}}}},
                    {"template", std::move(pod)}};
    return made;
}

json seed_service(const json& owner, const std::string& mesh, const json& selector) {
    json made = child_of(owner, services, mesh, mesh_labels(owner, mesh));
    made["spec"] = {{"clusterIP", "None"}, {"publishNotReadyAddresses", true}, {"selector", selector}};
    made["spec"]["ports"].push_back({{"name", "links"}, {"port", mesh_port}, {"protocol", "TCP"}});
    made["spec"]["ports"].push_back({{"name", "gossip"}, {"port", mesh_port}, {"protocol", "UDP"}});
    return made;
}

void report_scale(planner& next, const pod_group& group) {
    const json& live = field(next.find(deployments, group.mesh + "-" + group.name), "status");
    next.status["replicas"] = number(field(live, "replicas"));
    next.status["readyReplicas"] = number(field(live, "readyReplicas"));
    next.status["selector"] = owner_label(next.owner) + "=" + name_of(next.owner) + "," + group_label + "=" + group.name;
}

}  // namespace covey_operator
