// Turns the options of a job, schedule or app into what a daemon takes.
#pragma once

#include <peerd/bundles/contents.hpp>
#include <peerd/client/requests.hpp>

#include <set>

namespace peerd {

struct submit_options {
    mesh_options mesh;
    job_spec spec;
    std::vector<std::string> environment;  ///< "NAME=value", or "NAME" for the local value
    std::vector<std::string> resources;    ///< "name=count"
    std::vector<std::string> where;        ///< "name=value"
    std::vector<std::string> secrets;
    bundle_options bundle;
    std::string lines_file;       ///< of --each-line
    std::uint32_t max_peers = 0;  ///< 0: the job does not grow
    bool keeps_volume_versions = false;
    std::set<std::string> given;  ///< the names of the options on the command line
    bool replaces = false;        ///< it keeps no options of the job or schedule with its name
};

/// `environment`: the values of --env, of which a name alone copies the local variable if there is one.
bool sets_variable_of(const std::vector<std::string>& environment, const std::string& secret);
void warn_of_hidden_variables(const std::vector<std::string>& environment, const std::vector<std::string>& secrets);
/// As check_ranks_per_host, but throws start_failure.
void check_ranks_per_host_option(rank_range range, std::uint64_t per_host);

/// A job whose files are collected on this machine. The cluster knows nothing of it yet.
struct job_draft {
    job_spec spec;
    bundle files, lines;
    bool keeps_volume_versions = false;
};

/// For an app. It builds the image.
job_draft draft_service(const submit_options& options, const std::vector<std::string>& argv);
/// The same for a job or schedule, whose record says what was sent. It keeps the other options of `earlier`, which may be null. Throws
/// start_failure for a program that cannot be run.
job_draft draft_request(const submit_options& options, const std::vector<std::string>& argv, const job_spec* earlier);
/// Creates its volumes, and sends the files that the daemon lacks.
job_spec send_draft(observer& looking, covey::peer_id daemon, const job_draft& draft);
/// Returns the same without an effect, and checks its secrets. `promised`: volumes that will exist by then.
job_spec check_draft(observer& looking, const job_draft& draft, const std::set<std::string>& promised = {});
/// Returns all that `send_draft` and the request would send to a daemon that has nothing yet.
sent_items list_draft(const job_draft& draft);

/// Returns the options that say what is sent, with absolute paths, for job_settings::sources. Blocks.
source_options describe_sources(const bundle_options& options);
/// Adds the options of the earlier request that are not `given`. Throws if they are not all known.
void keep_options(job_spec& spec, bundle_options& bundle, const job_spec& earlier, const std::set<std::string>& given);
/// Returns what the stored job has in place of what the request asks for, such as "other arguments", or null.
const char* find_difference(const job_spec& request, const job_spec& stored);

}  // namespace peerd
