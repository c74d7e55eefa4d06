// The autoscaler's one record in the store: the line "covey-autoscale 1", and JSON.
#pragma once

#include <peerd/autoscale/autoscale_policy.hpp>

#include <string_view>

namespace peerd {

inline constexpr const char* autoscale_key = "autoscale";

struct autoscale_record {
    std::uint64_t owner = 0;        ///< random for each autoscaler; 0: the last one has ended
    std::uint32_t takeover_ms = 0;  ///< another may take over when the record has kept its version for so long
    std::vector<covey::node_type> types;
    std::set<std::string> refused;
    node_intents intents;
};

std::string encode_autoscale(const autoscale_record& record);
/// An empty text gives an empty record. Throws std::runtime_error for damage and for a newer version.
autoscale_record decode_autoscale(std::string_view value);

}  // namespace peerd
