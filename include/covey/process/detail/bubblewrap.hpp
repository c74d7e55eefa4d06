// The part of a launch that needs images. Every function blocks.
#pragma once

#include <covey/process/detail/launch.hpp>

namespace covey::detail::launching {

/// Returns the path at which the loader of that root finds a library without LD_LIBRARY_PATH, or an empty text. An empty root is the host's.
std::string find_system_library(const std::string& root, const std::string& name);
/// Throws std::system_error.
std::shared_ptr<const image_facts> inspect_image(std::string root, bool has_base, words variables);

struct wrapping {
    bool dies_with_parent = true;  ///< false for an agent, which must first end its descendants
    std::string directory{};       ///< to start in; empty: the current one
    variable_map variables{};      ///< that must not affect bubblewrap itself. Other users can read them
};
/// Returns a command line that runs what is appended to it with this view. A sandbox's gets its system-call filter as descriptor 4.
/// That of a confined view must be started without the variables of its program. Throws std::runtime_error.
words bubblewrap_command(const file_view& view, const wrapping& how = {});
/// Returns why bubblewrap does not work on this host and what helps, or an empty text.
std::string bubblewrap_obstacle();
/// Returns true if bubblewrap and the kernel can make that unpacked image writable.
bool can_add_layer(const std::string& root);

}  // namespace covey::detail::launching
