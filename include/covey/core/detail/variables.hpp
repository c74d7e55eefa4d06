// Warnings about misspelt environment variables.
#pragma once

#include <covey/core/detail/setting_text.hpp>

#include <unistd.h>

#include <atomic>
#include <cstdio>

namespace covey::detail {

/// The variables that users set, without COVEY_.
inline constexpr std::string_view known_variables[] = {"ADDRESS",
                                                       "ADVERTISE",
                                                       "ALLOW_UNENCRYPTED_RDMA",
                                                       "AUTHORITY_FILE",
                                                       "BIND",
                                                       "BUILD_TAG",
                                                       "BUSY_POLL",
                                                       "CERTIFICATE_FILE",
                                                       "CLUSTER",
                                                       "DRAIN_TIMEOUT",
                                                       "GPUS",
                                                       "GPU_PROCESSES",
                                                       "ISOLATE",
                                                       "JOIN",
                                                       "KEY_FILE",
                                                       "LABELS",
                                                       "LEAVE_WHEN_IDLE",
                                                       "LIMITS",
                                                       "LINKS",
                                                       "LOG",
                                                       "MAX_RESTARTS",
                                                       "MEMBERSHIP",
                                                       "MEMORY_MIB",
                                                       "NAME",
                                                       "NODE_TYPES",
                                                       "OBJECT_MEMORY",
                                                       "PEERS",
                                                       "PRIVATE_KEY_FILE",
                                                       "PROFILE",
                                                       "RDMA_DEVICE",
                                                       "RESOURCES",
                                                       "ROLE",
                                                       "SPILL_DIR",
                                                       "SPILL_MAX",
                                                       "THREADS",
                                                       "TRACE"};

/// Returns the variable that `name` probably means. Empty if it is correct or resembles none: scripts and Kubernetes add their own.
inline std::string intended_variable(std::string_view name) {
    const std::string lower = folded_name(name);
    if (!lower.starts_with("covey_") || name == "COVEY_GPU_PROCESS") return {};  // which a peer sets for its children
    if (lower == "covey_serve") return "COVEY_ROLE=serve";
    const std::string_view closest = closest_name(lower.substr(lower.starts_with("covey_num_") ? 10 : 6), known_variables);
    std::string intended = std::string("COVEY_").append(closest);
    if (closest.empty() || intended == name) return {};
    return intended;
}

/// Writes to standard error, once in a process.
inline void warn_of_misspelt_variables() {
    static std::atomic<bool> has_checked{false};
    if (has_checked.exchange(true)) return;
    for (char** entry = environ; entry != nullptr && *entry != nullptr; ++entry) {
        const std::string_view text = *entry;
        const std::string name(text.substr(0, text.find('='))), intended = intended_variable(name);
        if (!intended.empty()) std::fprintf(stderr, "covey: warning: %s is ignored; did you mean %s?\n", name.c_str(), intended.c_str());
    }
}

}  // namespace covey::detail
