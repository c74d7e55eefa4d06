// Reconciliation without I/O: from the observed objects to the next writes.
#pragma once

#include <kubernetes/client.hpp>
#include <kubernetes/objects.hpp>

#include <array>

namespace covey_operator {

using namespace kubernetes;

inline constexpr resource covey_clusters{"covey.io/v1alpha1", "CoveyCluster", "coveyclusters"};
inline constexpr resource covey_jobs{"covey.io/v1alpha1", "CoveyJob", "coveyjobs"};
inline constexpr resource covey_services{"covey.io/v1alpha1", "CoveyService", "coveyservices"};
inline constexpr std::array owner_types{covey_clusters, covey_jobs, covey_services};
/// The types that the operator creates and watches. It also creates Secrets.
inline constexpr std::array child_types{services, deployments, stateful_sets, jobs, disruption_budgets, pod_templates};

inline constexpr const char* manager_label = "app.kubernetes.io/managed-by";
inline constexpr const char* manager_name = "covey-operator";
/// Names the cluster, the attempt of a job, or the replica of a service.
inline constexpr const char* mesh_label = "covey.io/mesh";
inline constexpr const char* group_label = "covey.io/group";

struct observed {
    json owner;                  ///< With the defaults of its schema.
    std::vector<json> children;  ///< From a cache, so recent writes may be missing.
    json cluster;                ///< The CoveyCluster that a job names, or null.
    std::string now;
};

enum class verb { create, replace, remove, create_key, set_finalizers };

struct action {
    verb what;
    json object;
};

struct plan {
    std::vector<action> actions;
    json status;
};

/// Returns the next step. Applying it twice, or a part of it, is harmless.
plan reconcile(const observed& seen);
/// Returns the status to write after an action has failed.
json failed_status(const observed& seen, json planned_status, const std::string& message);
/// Returns `live` with the contents of `desired`, keeping what the server and others have added to its metadata and spec.
json updated(json live, const json& desired);

/// Collects the plan for one owner.
class planner {
public:
    explicit planner(const observed& what);

    /// Returns the child with this name, or null.
    const json& find(const resource& type, const std::string& name) const;
    /// Creates or updates a child. Returns the child if it is already in this form, or null.
    const json& ensure(json desired);
    /// Protects a child from remove_others().
    void keep(const json& child);
    void remove(const json& child);
    /// Removes the children that were neither ensured nor kept. Returns how many of those still exist.
    std::size_t remove_others();
    /// Returns false, and plans the creation, until the status names the Secret with the key.
    bool ensure_key();

    /// Ensures a Deployment or StatefulSet. Returns true if all its pods are updated and ready, and otherwise adds to `waiting_for`.
    bool ensure_pods(const json& desired);
    void set_condition(const char* type, bool holds, const std::string& reason, const std::string& message = {});
    /// Sets the condition Ready from `waiting_for`.
    void set_ready();

    const observed& seen;
    const json& owner;
    const json& spec;
    plan result;
    json& status;
    std::vector<std::string> waiting_for;

private:
    std::vector<const json*> m_kept;
};

void reconcile_cluster(planner& next);
void reconcile_job(planner& next);
void reconcile_service(planner& next);

/// Returns eight hexadecimal digits that stay the same across versions and platforms.
std::string hash_of(const json& value);
/// Returns the label of an owner's children, such as "covey.io/job".
std::string owner_label(const json& owner);
std::string key_secret_of(const json& owner);
/// Returns an object with the metadata of a child.
json child_of(const json& owner, const resource& type, const std::string& name, json labels = json::object());

}  // namespace covey_operator
