// `peerd up`: makes the services of a daemon and connects them. No other folder does.
#pragma once

#include <peerd/common/options.hpp>
#include <peerd/hosting/drain.hpp>

#include <covey/peer_config.hpp>

#include <string>
#include <vector>

namespace peerd {

struct scaling_options {
    bool is_worker = false;   ///< it never becomes a voter
    std::string price;        ///< per hour; may be empty
    std::string config_file;  ///< not empty: the daemon is also an autoscaler
};

struct up_options {
    mesh_options mesh;                   ///< with the address to bind to
    covey::peer_config peer;             ///< the fields that an option sets as it is given
    std::vector<std::string> labels;     ///< "name=value"
    std::vector<std::string> resources;  ///< "name=count"
    unsigned gpus = 0;
    deploy_options deploying;
    state_options state;
    scaling_options scaling;
    std::string secrets_key_file;
    std::string authority_key_file;           ///< not empty: the daemon makes and redeems invitations
    std::vector<std::string> shared_paths;    ///< which the jobs of users can read
    std::vector<std::string> writable_paths;  ///< which they can also change
    std::string node_types;                   ///< of an external autoscaler
    unsigned drain_timeout_s = default_drain_timeout_s;
    bool refuses_jobs = false;
};

/// The file beside the authority's key with the name of the administrator whom `peerd init` has made.
inline constexpr const char* first_administrator_file = "first-administrator";

/// Is a member until SIGINT or SIGTERM, then leaves; tells of every change. Returns the exit code, 0 unless it could not
/// begin. Throws covey::error. Call it from the main thread of a process without others.
int run_up(const up_options& options);

}  // namespace peerd
