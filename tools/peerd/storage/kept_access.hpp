// How commands reach the files that this daemon keeps.
#pragma once

#include <peerd/volumes/kept_files.hpp>

#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

namespace peerd {

/// A remote function that needs the deploy role, or is limited to what a user's own jobs and apps have left.
covey::task<kept_reply> use_kept_files(covey::context& ctx, kept_operation what, std::string id, std::string path, std::uint64_t position);

}  // namespace peerd
