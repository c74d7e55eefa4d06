// Each node is a pod, made from its type's PodTemplate and owned by it.
#include <peerd/autoscale/provider.hpp>

#include <kubernetes/client.hpp>

#include <mutex>

namespace peerd {

namespace {

constexpr const char* pod_owner_label = "covey.io/autoscaler";
constexpr const char* pod_type_label = "covey.io/node-type";

kubernetes::connection connection_of(const provider_config& config) {
    kubernetes::connection to =
        config.server.empty() ? kubernetes::connection::in_cluster() : kubernetes::connection{config.server, {}, {}};
    if (!config.token_file.empty()) to.token_file = config.token_file;
    if (!config.ca_file.empty()) to.ca_file = config.ca_file;
    to.timeout = std::chrono::ceil<std::chrono::seconds>(config.timeout);
    return to;
}

/// Kubernetes expands $(NAME) in a command, and turns $$ into $.
std::vector<std::string> without_expansion(std::vector<std::string> words) {
    for (std::string& word : words) {
        for (std::size_t at = word.find('$'); at != std::string::npos; at = word.find('$', at + 2)) word.insert(at, 1, '$');
    }
    return words;
}

class kubernetes_provider final : public provider {
public:
    kubernetes_provider(provider_config config, std::string owner)
        : provider(std::move(config)),
          m_owner(std::move(owner)),
          m_space(m_config.space.empty() ? kubernetes::own_namespace() : m_config.space),
          m_api(connection_of(m_config)) {
        if (m_space.empty()) throw config_error(m_config.place + ": provider.namespace: outside a pod this key is needed");
    }

    /// A pod whose containers have ended is no node. It is deleted with the next start, so that its log can be read until then.
    std::vector<std::string> list() override {
        const kubernetes::listing pods = m_api.list(kubernetes::pods, {m_space, pod_owner_label + ("=" + m_owner)});
        std::vector<std::string> names;
        std::vector<std::string> ended;
        for (const nlohmann::json& pod : pods.items) {
            const std::string phase = pod.value(nlohmann::json::json_pointer("/status/phase"), "");
            (phase == "Succeeded" || phase == "Failed" ? ended : names).push_back(pod.at("metadata").at("name").get<std::string>());
        }
        const std::lock_guard lock(m_mutex);
        m_ended = std::move(ended);
        return names;
    }

    void start(const node_order& order) override {
        remove_ended();
        const std::string& name = m_config.pod_templates.at(order.rule.type.name);
        const std::optional<nlohmann::json> pattern = m_api.get(kubernetes::pod_templates, m_space, name);
        if (!pattern) throw std::runtime_error("the namespace " + m_space + " has no PodTemplate " + name);
        m_api.create(kubernetes::pods, pod_of(*pattern, order));
    }

    void stop(const std::string& name, const std::string&) override { m_api.remove(kubernetes::pods, m_space, name); }
    void close() override { m_api.close(); }

private:
    void remove_ended() {
        std::unique_lock lock(m_mutex);
        const std::vector<std::string> ended = std::exchange(m_ended, {});
        lock.unlock();
        for (const std::string& name : ended) m_api.remove(kubernetes::pods, m_space, name);
    }

    nlohmann::json pod_of(const nlohmann::json& pattern, const node_order& order) const {
        nlohmann::json pod = pattern.at("template");
        pod["apiVersion"] = "v1";
        pod["kind"] = "Pod";
        nlohmann::json& metadata = pod["metadata"];
        metadata["name"] = order.name;
        metadata["namespace"] = m_space;
        metadata["labels"][pod_owner_label] = m_owner;
        metadata["labels"][pod_type_label] = order.rule.type.name;
        const nlohmann::json& owner = pattern.at("metadata");
        metadata["ownerReferences"][0] = {
            {"apiVersion", "v1"}, {"kind", "PodTemplate"}, {"name", owner.at("name")}, {"uid", owner.at("uid")}};
        pod["spec"]["restartPolicy"] = "Never";
        nlohmann::json& container = pod.at("spec").at("containers").at(0);
        container["command"] = without_expansion(machine_command(m_config, order));
        container.erase("args");
        return pod;
    }

    const std::string m_owner;
    const std::string m_space;
    kubernetes::client m_api;
    std::mutex m_mutex;
    std::vector<std::string> m_ended;
};

}  // namespace

std::unique_ptr<provider> make_kubernetes_provider(const provider_config& config, const std::string& owner) {
    return std::make_unique<kubernetes_provider>(config, owner);
}

}  // namespace peerd
