// Tells the programs on a machine how to reach each app: the file that COVEY_APPS_FILE names.
#pragma once

#include <peerd/apps/app_records.hpp>

namespace peerd {

using gateways_by_app = std::map<std::string, std::vector<daemon_id>>;
using forwarded_addresses = std::map<std::string, std::string>;

/// Returns the Python functions that have no gateway on this daemon. They call each other on loopback, wherever their replicas run.
gateways_by_app functions_served_elsewhere(const app_catalog& apps, daemon_id own);

/// Returns the path of a user's file. `own_file`: that of the administrators, which is also the result for an empty `user`.
std::string addresses_file_for(const std::string& own_file, const std::string& user);

/// Returns a line "NAME ADDRESS..." for each app, with the addresses that work from this machine and its own first. An address is
/// "IP:PORT" or "https://IP:PORT#PIN+PIN". `records`: those with gateway_keys_prefix among them give the pins. `user`: not empty for
/// the apps of that user alone, with that user's names.
std::string describe_addresses(const app_catalog& apps, const record_map& records, const std::vector<covey::member>& daemons, daemon_id own,
                               const forwarded_addresses& forwarded, const std::string& user);

}  // namespace peerd
