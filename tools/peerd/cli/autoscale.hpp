// `peerd autoscale`, and the options of `peerd up` that belong to it.
#pragma once

#include <peerd/cli/cli_fwd.hpp>
#include <peerd/daemon/mesh.hpp>

#include <memory>

namespace covey {
class peer;
}

namespace peerd {

void add_autoscale(command_line& line);
/// Of `up`: --worker, --price and --autoscale. Call it after `add_state_options`.
void add_scaling_options(CLI::App& up, scaling_options& options);
/// Returns the options with what follows from those three. Call it before there are threads.
up_options with_scaling_defaults(up_options options, bool has_bind);

/// An autoscaler on a thread of its own.
class autoscaler {
public:
    /// Reads the configuration, and throws std::exception if it is bad.
    autoscaler(const std::string& config_file, mesh_options mesh);
    /// Stops it. The nodes keep running.
    ~autoscaler();

    /// `own`: the peer of the daemon in which it runs, which must outlive it; or null.
    void start(covey::peer* own);

private:
    struct state;
    std::unique_ptr<state> m_state;
};

}  // namespace peerd
