// The names of autoscaled nodes. A name tells whose node it is and of which type, so a provider's list needs nothing else.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

/// Returns true for 1 to `max_size` lower-case letters, digits and '-', with a letter first and no '-' last.
bool is_name_part(std::string_view text, std::size_t max_size);

/// Returns "OWNER-TYPE-" and twelve hex digits. The last four are a checksum, so that no other machine is taken for a node.
std::string make_node_name(const std::string& owner, const std::string& type, std::uint32_t random);
/// Returns nothing unless `make_node_name` has made the name for this owner.
std::optional<std::string> type_of_node(const std::string& owner, std::string_view name);

/// Returns the runs of letters, digits, '-' and '_', so that names are also found in JSON, CSV, paths and domain names.
std::vector<std::string> names_in(std::string_view text);

}  // namespace peerd
