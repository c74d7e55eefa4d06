// An autoscaler with its provider and its connection to the daemons, on a thread of its own.
#pragma once

#include <peerd/autoscale/autoscale_cluster.hpp>

#include <thread>

namespace peerd {

class autoscaler {
public:
    /// Reads the configuration, and throws std::exception if it is bad.
    autoscaler(const std::string& config_file, mesh_options mesh)
        : m_mesh(std::move(mesh)), m_config(read_autoscale_config(config_file)), m_nodes(make_provider(m_config)) {}
    /// Stops it. The nodes keep running.
    ~autoscaler();

    /// `own`: the peer of the daemon in which it runs, which must outlive it; or null.
    void start(covey::peer* own);

private:
    const mesh_options m_mesh;
    const autoscale_config m_config;
    const std::unique_ptr<provider> m_nodes;
    std::unique_ptr<scaled_cluster> m_cluster;
    std::optional<autoscale_loop> m_loop;
    std::thread m_thread;
};

void print_scaling_event(const scaling_event& event, bool json);

}  // namespace peerd
