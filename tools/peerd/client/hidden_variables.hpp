// Finds variables that both --env and --secret set.
#pragma once

#include <peerd/common/owners.hpp>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <vector>

namespace peerd {

/// `environment`: the values of --env, of which a name alone copies the local variable if there is one.
inline bool sets_variable_of(const std::vector<std::string>& environment, const std::string& secret) {
    const std::string name = without_owner(secret);
    return std::ranges::any_of(environment, [&name](const std::string& each) {
        return each == name ? std::getenv(name.c_str()) != nullptr : each.starts_with(name + "=");
    });
}

inline void warn_of_hidden_variables(const std::vector<std::string>& environment, const std::vector<std::string>& secrets) {
    for (const std::string& each : secrets) {
        if (sets_variable_of(environment, each))
            std::fprintf(stderr, "peerd: warning: --env %s has no effect, because the secret of that name takes its place\n",
                         without_owner(each).c_str());
    }
}

}  // namespace peerd
