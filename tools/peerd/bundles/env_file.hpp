// Variables in the form of a .env file.
#pragma once

#include <map>
#include <string>
#include <string_view>

namespace peerd {

/// Adds or replaces variables. ${NAME} stands for one of those, or else of this process. Throws std::runtime_error, whose message has the
/// line's number and no value.
void parse_env_file(std::string_view text, std::map<std::string, std::string>& variables);

}  // namespace peerd
