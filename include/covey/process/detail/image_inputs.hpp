// Finds what a build reads, for the key of its cache entry. The tools interpret these texts; naming too much only costs a rebuild.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace covey::detail::images {

/// Returns the parts between any of the separators, without empty ones.
std::vector<std::string> split(std::string_view text, std::string_view separators);

struct containerfile_inputs {
    bool has_from = false;
    std::vector<std::string> sources;  ///< patterns of paths in the context; "." if the text does not tell
    bool is_loopback_only = false;     ///< it pulls images, and downloads nothing from elsewhere than this host
};
containerfile_inputs scan_containerfile(std::string_view text);

/// A word of a requirements file, an environment file or a command line that may be a local path.
struct package_input {
    std::string path;
    bool is_list = false;  ///< a file that names further packages
    bool is_editable = false;
};
std::vector<package_input> scan_package_words(const std::vector<std::string>& all);
std::vector<package_input> scan_package_list(std::string_view text);

struct registry_reference {
    std::string repository;  ///< empty: the text is not a reference
    std::string tag;         ///< with its colon
    std::string digest;      ///< 64 hex digits, or empty
    bool is_loopback = false;
};
registry_reference parse_reference(std::string_view text);

}  // namespace covey::detail::images
