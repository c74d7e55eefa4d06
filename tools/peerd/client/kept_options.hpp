// How a request relates to the job or schedule that has its name: it keeps the options that it does not name, or must be the same.
#pragma once

#include <peerd/client/job_draft.hpp>

namespace peerd {

/// Returns the options that say what is sent, with absolute paths, for job_settings::sources. Blocks.
source_options describe_sources(const bundle_options& options);
/// Adds the options of the earlier request that are not `given`. Throws if they are not all known.
void keep_options(job_spec& spec, bundle_options& bundle, const job_spec& earlier, const std::set<std::string>& given);
/// Returns what the stored job has in place of what the request asks for, such as "other arguments", or null.
const char* find_difference(const job_spec& request, const job_spec& stored);

}  // namespace peerd
