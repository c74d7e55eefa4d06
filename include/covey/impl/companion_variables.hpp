// Derives the settings of a peer's companions from its own.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/peer_config.hpp>

#include <cstdlib>
#include <map>
#include <string>

#include <unistd.h>

namespace covey::detail {

/// See companion_settings. `bound` and `advertised` are the peer's addresses.
inline std::map<std::string, std::string> companion_variables(const peer_config& config, endpoint bound, endpoint advertised) {
    std::map<std::string, std::string> all;
    const auto set = [&all](const char* name, const std::string& value) {
        constexpr std::string_view own_files = "/proc/self/";
        if (!value.empty())
            all[name] = value.starts_with(own_files) ? concat({"/proc/", ::getpid(), "/", value.substr(own_files.size())}) : value;
    };
    set("COVEY_ROLE", "serve");
    set("COVEY_CLUSTER", config.cluster);
    set("COVEY_JOIN", to_string(advertised));
    bound.port = advertised.port = 0;
    set("COVEY_BIND", to_string(bound));
    if (advertised != bound) set("COVEY_ADVERTISE", to_string(advertised));
    set("COVEY_KEY_FILE", config.key_file);
    set("COVEY_CERTIFICATE_FILE", config.certificate_file);
    set("COVEY_PRIVATE_KEY_FILE", config.private_key_file);
    set("COVEY_AUTHORITY_FILE", config.authority_file);
    set("COVEY_PROFILE", config.profile);
    std::string settings;
    for (const std::string& each : config.settings) settings += concat({settings.empty() ? "" : ",", each});
    set("COVEY_MEMBERSHIP", settings);
    if (config.role != member_role::observer) set("COVEY_PAUSE_FILE", config.pause_file);
    for (const char* const name : {"COVEY_LINKS", "COVEY_LOG", "COVEY_LIMITS", "COVEY_SPILL_DIR", "COVEY_RDMA_DEVICE"}) {
        if (const char* const value = std::getenv(name)) set(name, value);
    }
    return all;
}

}  // namespace covey::detail
