// Builds the pods of peers, and the objects around them.
#pragma once

#include <operator/plan.hpp>

namespace covey_operator {

inline constexpr int mesh_port = 7400;

/// Pods of one kind in one mesh.
struct pod_group {
    /// `its_settings` has the fields that override or extend the owner's spec: gpus, resources, env and template.
    pod_group(const json& its_owner, std::string its_mesh, std::string its_name, json its_settings)
        : owner(&its_owner), mesh(std::move(its_mesh)), name(std::move(its_name)), settings(std::move(its_settings)) {}

    /// Returns the group's value of a field, or else the owner's.
    const json& setting(const char* key) const { return settings.contains(key) ? settings[key] : field(*owner, "spec", key); }
    std::int64_t replicas() const { return number(field(settings, "replicas")); }
    std::int64_t gpus() const { return number(field(settings, "gpus")); }
    /// These return the request, or else the limit, rounded up. 0: neither is set.
    std::int64_t cpus() const;
    std::int64_t memory_mib() const;
    json labels() const;

    const json* owner;
    std::string mesh;
    std::string name;
    json settings;
};

/// Returns the groups in spec.workerGroups, after the group "workers" of spec.replicas if `with_default` is set.
std::vector<pod_group> worker_groups(const json& owner, const std::string& mesh, bool with_default);
/// Returns the main pod of a job or service, which inherits spec.gpus.
pod_group main_group(const json& owner, const std::string& mesh);

json variable(const std::string& name, const std::string& value);
json& container_of(json& pod);
json tcp_probe(std::int64_t port);
void append(json& list, const json& items);

/// Returns a pod template with the key and a restricted security context, and nothing of the user's settings.
json base_pod(const pod_group& group, const std::string& key_secret);
/// Adds a peer's address, labels, resources and GPUs.
json peer_pod(const pod_group& group);
/// Returns the pod of a worker, or with the group "main" of the main peer, that runs spec.command.
json program_pod(const pod_group& group, std::int64_t workers);
/// Applies the user's env and template, first the owner's and then the group's.
json customized(json pod, const pod_group& group);

json deployment_of(const pod_group& group, std::int64_t replicas, json pod);
/// Returns the headless Service whose name resolves to the seeds of a mesh.
json seed_service(const json& owner, const std::string& mesh, const json& selector);
json mesh_labels(const json& owner, const std::string& mesh);
/// Sets the fields of the scale subresource from a group's Deployment.
void report_scale(planner& next, const pod_group& group);

}  // namespace covey_operator
