// A backup may have secrets that were replaced since, and shares that were withdrawn. A restore suspends both until they are confirmed.
#pragma once

#include <peerd/records/record_store.hpp>

namespace peerd {

/// It is put before the key of a suspended record, whose value stays as it is.
inline constexpr const char* suspended_prefix = "suspended/";

/// A remote function that needs the deploy role, or is limited to what a user owns. It confirms the secrets and shares with these names,
/// or all, and returns a line for each. Without either, it returns the lines of all and confirms none.
covey::task<std::vector<std::string>> confirm_restored(covey::context& ctx, std::vector<std::string> names, bool takes_all);

}  // namespace peerd
