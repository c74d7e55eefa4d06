// The configuration file of `peerd autoscale`; see docs/how-to/autoscaling.md.
#pragma once

#include <peerd/autoscale/autoscale_policy.hpp>

#include <stdexcept>
#include <string_view>

namespace peerd {

enum class provider_kind : std::uint8_t { local, slurm, kubernetes, commands };

/// The table [provider], and what node types add to it. Paths on this machine are absolute.
struct provider_config {
    provider_kind kind = provider_kind::local;
    scaling_time list_interval{0};
    scaling_time timeout = std::chrono::minutes(2);  ///< of one operation
    std::string folder;                              ///< of the configuration file
    std::string place;                               ///< "FILE:LINE" of the table, for errors

    // How a node runs its daemon. Empty texts have defaults that depend on the kind.
    std::string peerd;
    std::string state_dir;
    std::string key_file;
    std::vector<std::string> arguments;

    std::string directory;                                         ///< local and slurm
    std::vector<std::string> options;                              ///< slurm
    std::map<std::string, std::vector<std::string>> type_options;  ///< slurm and commands
    std::vector<std::string> list, start, stop;                    ///< commands
    std::string space, server, token_file, ca_file;                ///< kubernetes
    std::map<std::string, std::string> pod_templates;              ///< kubernetes, by type
};

struct autoscale_config {
    scaling_rules rules;
    std::vector<std::string> join;  ///< empty: the addresses of the fixed daemons
    scaling_time takeover_timeout = std::chrono::seconds(15);
    provider_config provider;
};

/// Its message is "FILE:LINE: KEY: problem".
struct config_error : std::runtime_error {
    using std::runtime_error::runtime_error;
};

/// Relative paths in the text start at the folder of `path`.
autoscale_config parse_autoscale_config(std::string_view text, const std::string& path);
autoscale_config read_autoscale_config(const std::string& path);

}  // namespace peerd
