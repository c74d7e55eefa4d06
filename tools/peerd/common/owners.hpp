// The stored names of what users own: "OWNER~NAME". A name without an owner belongs to the cluster, and so to its administrators.
#pragma once

#include <string>
#include <string_view>

namespace peerd {

inline constexpr char owner_separator = '~';
/// Users write "cluster~NAME" for what has no owner.
inline constexpr const char* cluster_owner = "cluster";
/// Stands for all users in a share or a quota.
inline constexpr const char* all_users = "everyone";
inline constexpr std::size_t max_user_name_bytes = 32;

/// These three also take the id of a replica, "app:OWNER~NAME:SLOT". An empty owner is none. @{
std::string owner_in(std::string_view name);
std::string without_owner(std::string_view name);
std::string with_owner(std::string_view owner, std::string_view name);
/// @}

/// Throws std::runtime_error unless it can be an owner's.
void check_user_name(const std::string& name);
/// Returns the name without its owner. Throws std::runtime_error if that is invalid.
std::string check_owner_in(const std::string& name);

}  // namespace peerd
