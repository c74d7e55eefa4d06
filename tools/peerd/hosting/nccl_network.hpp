// Predicts whether NCCL will use this host's RDMA cards. It falls back to TCP without a word (NVIDIA/nccl issue 941). Every function blocks.
#pragma once

#include <peerd/hosting/program_view.hpp>

namespace peerd {

inline constexpr const char* verbs_library = "libibverbs.so.1";
inline constexpr const char* verbs_settings_folder = "/etc/libibverbs.d";

/// Returns none if it is no readable folder.
std::vector<std::string> names_if_folder(const std::string& path);
std::vector<std::string> rdma_cards();

/// Returns true if it has libibverbs, and providers for that to load.
bool has_verbs(const program_view& view);
/// Returns the names under which NCCL looks for a network plugin.
std::vector<std::string> nccl_plugin_names(const program_view& view);
/// Returns true if it finds one of them. On a host with EFA, only one that uses libfabric counts.
bool has_nccl_plugin(const program_view& view);

/// Returns why it will use none of the cards, with the remedy; or an empty text. `misfit`: the result of add_rdma_libraries.
std::string why_nccl_uses_tcp(const program& what, const std::string& misfit);

}  // namespace peerd
