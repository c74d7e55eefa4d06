// Options of bubblewrap that show folders at absolute paths.
#pragma once

#include <map>
#include <string>
#include <vector>

namespace peerd {

/// Folders of this machine, by the absolute path at which a program sees them.
using folder_mounts = std::map<std::string, std::string>;

/// Returns the start of a command line; options, "--" and the program follow. The program inherits that SIGTERM is ignored, and
/// SIGINT too if `ignores_interrupts`. It needs `env` with `reset_signals_option` in front.
std::vector<std::string> bubblewrap(bool ignores_interrupts);
inline constexpr const char* reset_signals_option = "--default-signal=TERM,INT";

/// Adds the options that show `root` as "/", with a place for each mount. An empty `root` is this machine's, which stays writable; an
/// image is read-only. A folder that lacks a place is rebuilt from its entries. Blocks. Throws std::runtime_error.
void bind_root(std::vector<std::string>& argv, const std::string& root, const folder_mounts& mounts);
/// Adds the options for the mounts themselves, which come last. That of conda and pip packages is read-only.
void bind_folders(std::vector<std::string>& argv, const folder_mounts& mounts);

/// Returns the start of a command line that runs the rest on this machine with these mounts. Blocks. Throws if it does not work here.
std::vector<std::string> host_command(const folder_mounts& mounts);

}  // namespace peerd
