// A replica of a CoveyService is a mesh: a main pod and its workers. An update replaces whole meshes, so builds never mix.
#include <operator/pods.hpp>

#include <algorithm>
#include <map>

namespace covey_operator {

namespace {

json http_probe(std::int64_t port, const json& path) {
    return {{"httpGet", {{"port", port}, {"path", path}}}, {"periodSeconds", 5}, {"timeoutSeconds", 5}};
}

json server_pod(const pod_group& group, std::int64_t workers) {
    const json& spec = field(*group.owner, "spec");
    const std::int64_t port = number(field(spec, "port"));
    json pod = program_pod(group, workers);
    json& container = container_of(pod);
    container["env"].push_back(variable("PORT", std::to_string(port)));
    if (text(field(spec, "authentication")) != "None") {
        const json source = {{"name", key_secret_of(*group.owner)}, {"key", "http-token"}};
        container["env"].push_back({{"name", "COVEY_HTTP_TOKEN"}, {"valueFrom", {{"secretKeyRef", source}}}});
    }
    if (field(spec, "tlsProxy") == true) container["env"].push_back(variable("COVEY_HTTP_TLS_PROXY", "1"));
    if (group.name != "main") return customized(std::move(pod), group);
    container["ports"].push_back({{"name", "http"}, {"containerPort", port}});
    container["readinessProbe"] = spec.contains("readinessPath") ? http_probe(port, spec["readinessPath"]) : tcp_probe(port);
    if (spec.contains("livenessPath")) {
        container["startupProbe"] = tcp_probe(port);
        container["startupProbe"]["failureThreshold"] = 360;  // half an hour to load a model
        container["livenessProbe"] = http_probe(port, spec["livenessPath"]);
        container["livenessProbe"]["failureThreshold"] = 12;
    }
    container["lifecycle"]["preStop"]["sleep"]["seconds"] = 5;  // until the proxies have stopped sending requests
    return customized(std::move(pod), group);
}

/// The objects of one replica.
struct mesh_objects {
    mesh_objects(const json& service, const std::string& mesh) {
        std::int64_t count = 0;
        for (const pod_group& group : worker_groups(service, mesh, false)) {
            if (group.replicas() != 0) workers.push_back(deployment_of(group, group.replicas(), server_pod(group, 0)));
            count += group.replicas();
        }
        if (count != 0) seeds = seed_service(service, mesh, mesh_labels(service, mesh));
        const pod_group group = main_group(service, mesh);
        main = deployment_of(group, 1, server_pod(group, count));
        main["spec"]["strategy"] = {{"type", "Recreate"}};  // a mesh has one main peer
    }

    json seeds;
    json workers = json::array();
    json main;
};

struct live_mesh {
    bool is_leaving() const { return main != nullptr && is_being_deleted(*main); }
    bool is_serving() const { return main != nullptr && !is_leaving() && number(field(*main, "status", "readyReplicas")) > 0; }

    const json* main = nullptr;
    std::vector<const json*> children;
    bool is_wanted = false;
};

using live_meshes = std::map<std::string, live_mesh>;

live_meshes meshes_of(const std::vector<json>& children) {
    live_meshes meshes;
    for (const json& child : children) {
        const std::string name = label_of(child, mesh_label);
        if (name.empty()) continue;
        meshes[name].children.push_back(&child);
        if (label_of(child, group_label) == "main") meshes[name].main = &child;
    }
    return meshes;
}

void ensure_mesh(planner& next, const std::string& name, bool has_main) {
    const mesh_objects objects(next.owner, name);
    if (!objects.seeds.is_null()) next.ensure(objects.seeds);
    bool are_workers_ready = true;
    for (const json& each : objects.workers) are_workers_ready = next.ensure_pods(each) && are_workers_ready;
    if (are_workers_ready || has_main) next.ensure_pods(objects.main);
}

/// Removes unwanted meshes as far as maxUnavailable allows: first those that do not serve, and the main pod before its workers.
void retire_meshes(planner& next, const live_meshes& meshes) {
    std::int64_t spare = std::min<std::int64_t>(0, number(field(next.spec, "maxUnavailable")) - number(field(next.spec, "replicas")));
    std::int64_t spare_serving = spare;
    for (const auto& [name, mesh] : meshes) {
        // An old mesh that does not serve may recover, which a broken new one never does.
        spare += mesh.is_serving() || (!mesh.is_wanted && mesh.main != nullptr && !mesh.is_leaving());
        spare_serving += mesh.is_serving();
    }
    for (const bool is_serving : {false, true}) {
        for (const auto& [name, mesh] : meshes) {
            if (mesh.is_wanted || mesh.main == nullptr || mesh.is_serving() != is_serving) continue;
            for (const json* const child : mesh.children) next.keep(*child);
            if (mesh.is_leaving() || spare <= 0 || (is_serving && spare_serving <= 0)) continue;
            next.remove(*mesh.main);
            --spare;
            spare_serving -= is_serving;
        }
    }
    next.remove_others();
}

json front_service(const json& service) {
    json made = child_of(service, services, name_of(service));
    made["spec"] = {{"type", field(service, "spec", "serviceType")},
                    {"selector", {{owner_label(service), name_of(service)}, {group_label, "main"}}}};
    made["spec"]["ports"].push_back({{"name", "http"}, {"port", field(service, "spec", "port")}, {"targetPort", "http"}});
    return made;
}

void report_meshes(planner& next, const live_meshes& meshes) {
    std::int64_t present = 0, serving = 0, current = 0, old = 0;
    for (const auto& [name, mesh] : meshes) {
        present += mesh.main != nullptr && !mesh.is_leaving();
        serving += mesh.is_serving();
        current += mesh.is_wanted && mesh.main != nullptr;
        old += !mesh.is_wanted;
    }
    if (old != 0) next.waiting_for.push_back("old replicas remaining: " + std::to_string(old));
    next.status["replicas"] = present;
    next.status["readyReplicas"] = serving;
    next.status["updatedReplicas"] = current;
    next.status["selector"] = owner_label(next.owner) + "=" + name_of(next.owner) + "," + group_label + "=main";
    next.set_condition("Available", serving > 0, serving > 0 ? "Serving" : "NoReplicaReady");
    next.set_ready();
}

}  // namespace

void reconcile_service(planner& next) {
    next.ensure(front_service(next.owner));
    const mesh_objects sample(next.owner, "");
    const std::string prefix = name_of(next.owner) + "-" + hash_of(json::array({sample.main, sample.workers})) + "-";
    const std::int64_t replicas = number(field(next.spec, "replicas"));
    live_meshes meshes = meshes_of(next.seen.children);
    std::int64_t may_add = replicas + number(field(next.spec, "maxSurge")) - std::ssize(meshes);
    for (std::int64_t i = 0; i < replicas; ++i) {
        const std::string name = prefix + std::to_string(i);
        if (!meshes.contains(name) && --may_add < 0) {
            next.waiting_for.push_back(name + " waits for an old replica to end");
            continue;
        }
        live_mesh& mesh = meshes[name];
        mesh.is_wanted = true;
        ensure_mesh(next, name, mesh.main != nullptr);
    }
    retire_meshes(next, meshes);
    report_meshes(next, meshes);
}

}  // namespace covey_operator
