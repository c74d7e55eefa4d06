// Which remote functions users and the holders of invitations may call at all, and the functions about a daemon's part in sharing.
#pragma once

#include <peerd/common/audit_log.hpp>

#include <covey/call/function_table.hpp>
#include <covey/task/task.hpp>

namespace peerd {

/// The daemon's covey::detail::certificate_rules::call_rule. Other roles are checked by each function.
bool may_call(const covey::net::certified_name& who, const covey::function_entry& function);

// ---- Remote functions for administrators and users

/// Returns this daemon's latest entries, the oldest first. A user gets those that concern it.
covey::task<std::vector<audit_entry>> tell_audit_log(covey::context& ctx, std::uint32_t limit);
/// Returns why this daemon takes only some jobs.
covey::task<std::vector<std::string>> tell_host_limits(covey::context& ctx);

}  // namespace peerd
