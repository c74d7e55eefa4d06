// Builds a job's image with covey::process, and runs programs in it.
#pragma once

#include <peerd/bundles/bundle.hpp>
#include <peerd/launch/process.hpp>

#include <covey/process/detail/image_builder.hpp>

namespace peerd {

using covey::detail::images::held_folder;

/// Tells the packages of a Python project where its code is. In an image's variables the path is relative to the job's files.
inline constexpr const char* project_variable = "COVEY_PYTHON_PROJECT";

/// Builds what --image, --conda and --pip describe, unless `options.built` has it. Shows progress. Blocks. Throws std::runtime_error.
std::shared_ptr<const layered_image> build_image(const bundle_options& options, bool needs_entry_point = false);
/// Unpacks the image in this user's cache. Blocks. Throws std::runtime_error.
held_folder unpack_image(const layered_image& what);
/// Unpacks the layers in a daemon's cache. Blocks. Throws std::runtime_error.
held_folder unpack_image(program_store& store, const std::vector<std::string>& layers);
/// Returns the path of the image's own program for the first word of a command line, or an empty string. Blocks.
std::string program_in_image(const layered_image& what, const std::string& name);

/// For `program::wrap`: runs a launch that has a view through bubblewrap. Blocks. Throws std::runtime_error.
void wrap_in_view(launch& what);

/// Returns the path of a blob. Throws std::runtime_error if it is not in the store.
std::string require_blob(program_store& store, const std::string& hash);

}  // namespace peerd
