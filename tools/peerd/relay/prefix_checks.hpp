// Finds the cookies and redirections of a program that may not fit its --prefix. The findings are kept by app, as its metrics are.
// Thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace peerd::relaying {

/// Takes a response's head for the client. If the prefix `is_stripped`, it repeats below it each cookie that could never return.
void check_cookie_paths(const std::string& app, std::string& head, std::string_view prefix, bool is_stripped);
/// Takes the path of a redirection as the program gave it. `repeats_prefix`: the path that the program saw began with the prefix too.
void check_redirection(const std::string& app, std::string_view target, std::string_view prefix, bool repeats_prefix);

std::vector<std::string> prefix_warnings(const std::string& app, bool shares_port);
void forget_prefix_warnings(const std::string& app);

}  // namespace peerd::relaying
