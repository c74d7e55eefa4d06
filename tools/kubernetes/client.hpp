// A blocking client of the Kubernetes API, for namespaced resources in JSON.
#pragma once

#include <nlohmann/json.hpp>

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace kubernetes {

using json = nlohmann::json;

/// A type of object.
struct resource {
    std::string_view api_version;
    std::string_view kind;
    std::string_view plural;
};

inline constexpr resource pods{"v1", "Pod", "pods"};
inline constexpr resource pod_templates{"v1", "PodTemplate", "podtemplates"};
inline constexpr resource services{"v1", "Service", "services"};
inline constexpr resource secrets{"v1", "Secret", "secrets"};
inline constexpr resource deployments{"apps/v1", "Deployment", "deployments"};
inline constexpr resource stateful_sets{"apps/v1", "StatefulSet", "statefulsets"};
inline constexpr resource jobs{"batch/v1", "Job", "jobs"};
inline constexpr resource disruption_budgets{"policy/v1", "PodDisruptionBudget", "poddisruptionbudgets"};
inline constexpr resource leases{"coordination.k8s.io/v1", "Lease", "leases"};

/// A failed request.
class api_error : public std::runtime_error {
public:
    api_error(int status, std::string reason, const std::string& message)
        : std::runtime_error(message), m_status(status), m_reason(std::move(reason)) {}

    /// The HTTP status, or 0 without a usable answer. A write may then have taken effect.
    int status() const noexcept { return m_status; }
    /// The API's reason, such as "AlreadyExists" or "Conflict". May be empty.
    const std::string& reason() const noexcept { return m_reason; }

private:
    int m_status;
    std::string m_reason;
};

/// Where the API server is, and how to authenticate.
struct connection {
    std::string server;      ///< "https://HOST:PORT". Plain HTTP is accepted only on loopback, as for `kubectl proxy`.
    std::string token_file;  ///< Read for every request, because the kubelet rotates it. May be empty.
    std::string ca_file;     ///< Empty: the system's authorities.
    std::chrono::seconds timeout{30};

    /// Returns the connection of the pod's service account. Throws std::invalid_argument outside a pod.
    static connection in_cluster();
};

/// Returns the namespace of the pod's service account, or an empty string outside a pod.
std::string own_namespace();

/// Which objects to list or watch.
struct selection {
    std::string space;   ///< The namespace. Empty: all.
    std::string labels;  ///< A label selector. Empty: all.
};

/// A consistent list, and the version from which to watch it.
struct listing {
    std::vector<json> items;
    std::string version;
};

/// Thread-safe. Every operation throws api_error, and is repeated a few times if the server throttles it or the token has changed.
class client {
public:
    /// Makes no request. Throws std::invalid_argument for a bad URL or an unreadable file.
    explicit client(connection to);
    ~client();

    /// Returns nothing if the object does not exist.
    std::optional<json> get(const resource& type, const std::string& space, const std::string& name);
    /// Reads all pages, and starts over if the server lets a page expire.
    listing list(const resource& type, const selection& which, unsigned page_size = 500);
    /// Creates the object in its metadata.namespace. An existing name gives status 409, an unknown field 400.
    json create(const resource& type, const json& object);
    /// Replaces the object, or a subresource such as "status". A stale metadata.resourceVersion gives status 409.
    json replace(const resource& type, const json& object, const std::string& subresource = {});
    /// Applies a JSON merge patch.
    json patch(const resource& type, const std::string& space, const std::string& name, const json& changes);
    /// Returns false if the object does not exist. `options` are DeleteOptions, such as {"preconditions": {"uid": ...}}.
    bool remove(const resource& type, const std::string& space, const std::string& name, const json& options = json::object());

    /// Calls `on_event` with the type and object of each change after `version`, including bookmarks, until the server ends the
    /// watch after `duration`. An expired version gives status 410; list again then.
    void watch(const resource& type, const selection& which, const std::string& version, std::chrono::seconds duration,
               const std::function<void(const std::string&, json)>& on_event);

    /// Makes running and later operations fail.
    void close();

private:
    struct state;
    std::unique_ptr<state> m_state;
};

}  // namespace kubernetes
