// The files and libraries that a program will see, found without starting it. Every function blocks.
#pragma once

#include <peerd/launch/process.hpp>

namespace peerd {

/// Its functions take paths as the program has them, and return those of this host, or an empty text if it has no such file.
class program_view {
public:
    /// An empty program sees what this process does.
    explicit program_view(const program& what);

    /// Returns a variable, or what NCCL's files give it, or an empty text.
    std::string setting(const std::string& name) const;
    /// Returns true also for an empty value.
    bool has_setting(const std::string& name) const { return m_launch.variables.contains(name); }
    /// Throws std::system_error for a cycle of links.
    std::string locate(const std::string& path) const;
    /// As dlopen searches, except for run paths.
    std::string find_library(const std::string& name) const;

private:
    launch m_launch;
    launching::file_view m_files;
};

}  // namespace peerd
