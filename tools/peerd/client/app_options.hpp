// The options of `peerd deploy`, and what a deployment takes from the one before it.
#pragma once

#include <peerd/apps/app_host.hpp>
#include <peerd/client/job_draft.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/launch/process_group.hpp>

namespace peerd {

struct app_options {
    submit_options job;  // only the mesh, the environment, the bundle, labels, resources and the names of the given options
    std::string name;
    std::string listen;
    std::vector<std::string> machines;  // "NAME" or "NAME=IP:PORT"
    app_build build;
    replica_options replicas;
    std::uint32_t drain_timeout_s = default_replica_drain_s;
    std::uint32_t stop_grace_s = static_cast<std::uint32_t>(grace.count());
    bool allow_unauthenticated = false;
    std::vector<std::string> unset;  // "OPTION", "OPTION=ENTRY" or "all"
    std::vector<std::string> argv;
    std::string interpreter;  // a program that its image must have; may be empty
};

/// Adds the settings of the previous version that the command neither names nor unsets. `gateways`: how many the app will have. Throws
/// start_failure if it unsets what is no setting.
void carry_over(app_options& options, const app_version& previous, std::size_t gateways);
/// Gives the volumes that `carry_over` has added their previous versions. `given`: the settings from before that call.
void keep_volume_versions(job_settings& settings, const job_settings& given, const app_version& previous);

}  // namespace peerd
