// NCCL's settings. A variable outranks NCCL_CONF_FILE or ~/.nccl.conf, and that outranks /etc/nccl.conf. Source: NCCL's src/misc/param.cc.
#pragma once

#include <peerd/launch/process.hpp>

namespace peerd {

/// Returns an empty text if it is not set.
std::string setting_in(const launching::variable_map& settings, const std::string& name);

/// Adds what NCCL would read from its files. `locate` returns the host's path for one that the program sees. Blocks.
launching::variable_map with_nccl_files(launching::variable_map variables, const std::function<std::string(const std::string&)>& locate);
/// Returns the settings of NCCL and the libraries below it, as this process would have them. Blocks.
launching::variable_map host_nccl_settings();

/// Gives those to a program that cannot read this host's files, with the files of the topology that they name. Blocks.
void add_host_nccl_settings(program& what);

}  // namespace peerd
