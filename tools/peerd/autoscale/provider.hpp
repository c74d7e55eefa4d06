// Where an autoscaler gets its machines.
#pragma once

#include <peerd/autoscale/autoscale_config.hpp>
#include <peerd/launch/process.hpp>

#include <atomic>
#include <memory>

namespace peerd {

/// What a new node must know to join.
struct cluster_entrance {
    std::vector<std::string> seeds;
    std::string cluster;
    std::string key_file;  ///< absolute, on the autoscaler's machine; may be empty
    std::string storage;
    std::string secrets_key_file{};  ///< as `key_file`
};

struct node_order {
    std::string name;
    node_rule rule;
    cluster_entrance entrance;
};

/// Thread-safe. The operations block, for at most the configured timeout, and throw std::exception with a message for people.
class provider {
public:
    explicit provider(provider_config config) : m_config(std::move(config)) {}
    virtual ~provider() = default;

    /// Returns the names of the nodes that are pending, running or ending. Other names do no harm.
    virtual std::vector<std::string> list() = 0;
    virtual void start(const node_order& order) = 0;
    /// Stopping a node that is gone succeeds.
    virtual void stop(const std::string& name, const std::string& type) = 0;
    /// Returns an addition to the message about a node that has ended by itself, or an empty text.
    virtual std::string explain_end(const std::string& /*name*/) { return ""; }
    /// Makes running and later operations end soon.
    virtual void close() { m_is_closed = true; }

protected:
    /// Runs a command in the folder of the configuration, and returns its output.
    std::string run_command(std::vector<std::string> argv) const;
    /// The same for a command that prints the names of machines.
    std::vector<std::string> run_list_command(std::vector<std::string> argv) const;

    const provider_config m_config;

private:
    std::atomic<bool> m_is_closed{false};
};

/// Throws std::exception if the configuration cannot work here. It starts and changes nothing.
std::unique_ptr<provider> make_provider(const autoscale_config& config);

// ---- for the providers

std::unique_ptr<provider> make_local_provider(const provider_config& config);
std::unique_ptr<provider> make_kubernetes_provider(const provider_config& config, const std::string& owner);

/// Returns the command of the node's daemon, without --state-dir. `shares_files`: the node sees the autoscaler's peerd and key file.
std::vector<std::string> node_command(const provider_config& config, const node_order& order, bool shares_files);
/// Returns the same with the configured state directory, for a machine that is discarded with the node.
std::vector<std::string> machine_command(const provider_config& config, const node_order& order);

}  // namespace peerd
