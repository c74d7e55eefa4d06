#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/quantity.hpp>
#include <covey/core/detail/variables.hpp>
#include <covey/core/error.hpp>
#include <covey/mesh/settings.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/peer_config.hpp>
#include <covey/sched/machine.hpp>

#include <cstdlib>

namespace covey {

namespace detail {

inline member_role parse_role(std::string_view text) {
    if (folded(text) == "main") return member_role::main;
    if (folded(text) == "serve") return member_role::serve;
    throw error(errc::bad_argument, detail::concat({"\"", text, "\" is not a valid peer role: use main or serve"}));
}

inline std::uint64_t parse_count(std::string_view text, std::string_view of_what, std::uint64_t least, std::uint64_t most) {
    const std::optional<std::uint64_t> n = read_count(text);
    if (!n || *n < least || *n > most) {
        throw error(errc::bad_argument, detail::concat({"\"", text, "\" is not a valid number of ", of_what, ": ", least, " to ", most}));
    }
    return *n;
}

inline bool parse_switch(std::string_view text, const char* of_what) {
    if (const std::optional<bool> is_on = read_switch(text)) return *is_on;
    throw error(errc::bad_argument, detail::concat({"\"", text, "\" is not a valid setting for ", of_what,
                                                    ": write true or false, on or off, yes or no, 1 or 0"}));
}
inline unsigned parse_threads(std::string_view text) { return static_cast<unsigned>(parse_count(text, "threads", 1, 4096)); }
inline std::uint16_t parse_gpus(std::string_view text) { return static_cast<std::uint16_t>(parse_count(text, "GPUs", 0, 65535)); }
inline std::uint32_t parse_memory(std::string_view text) {
    const std::optional<std::uint64_t> mib = read_mib(text);
    if (mib && *mib <= UINT32_MAX) return static_cast<std::uint32_t>(*mib);
    throw error(errc::bad_argument, detail::concat({"\"", text, "\" is not a valid number of MiB of memory: write ", size_quantity.form}));
}

}  // namespace detail

COVEY_INLINE peer_config peer_config::from_environment() { return from_environment(peer_config()); }

COVEY_INLINE peer_config peer_config::from_environment(peer_config defaults) {
    peer_config c = std::move(defaults);
    c.reports_to_launcher = true;
    detail::warn_of_misspelt_variables();
    if (const char* text = std::getenv("COVEY_BIND")) c.bind = text;
    if (const char* text = std::getenv("COVEY_ADVERTISE")) c.advertise = text;
    if (const char* text = std::getenv("COVEY_JOIN")) c.join = detail::split_list(text);
    if (const char* text = std::getenv("COVEY_KEY_FILE")) c.key_file = text;
    if (const char* text = std::getenv("COVEY_CERTIFICATE_FILE")) c.certificate_file = text;
    if (const char* text = std::getenv("COVEY_PRIVATE_KEY_FILE")) c.private_key_file = text;
    if (const char* text = std::getenv("COVEY_AUTHORITY_FILE")) c.authority_file = text;
    if (const char* text = std::getenv("COVEY_BUILD_TAG")) c.build_tag = text;
    if (const char* text = std::getenv("COVEY_CLUSTER")) c.cluster = text;
    if (const char* text = std::getenv("COVEY_NAME")) c.name = text;
    if (const char* text = std::getenv("COVEY_THREADS")) c.threads = detail::parse_threads(text);
    if (const char* text = std::getenv("COVEY_BUSY_POLL")) c.busy_poll = detail::parse_switch(text, "busy polling");
    if (const char* text = std::getenv("COVEY_ROLE")) c.role = detail::parse_role(text);
    if (const char* text = std::getenv("COVEY_LABELS")) {
        for (const std::string& label : detail::split_list(text)) c.add_label(label);
    }
    if (const char* text = std::getenv("COVEY_RESOURCES")) {
        for (const std::string& resource : detail::split_list(text)) c.add_resource(resource);
    }
    const char* const gpus = std::getenv("COVEY_GPUS");
    if (gpus != nullptr || c.gpus == 0)
        c.gpus = gpus != nullptr ? detail::parse_gpus(gpus) : static_cast<std::uint16_t>(machine_gpus().size());
    if (const char* text = std::getenv("COVEY_GPU_PROCESSES")) c.gpu_processes = detail::parse_switch(text, "GPU processes");
    if (const char* text = std::getenv("COVEY_ISOLATE")) c.isolate = detail::parse_switch(text, "isolation");
    const char* const memory = std::getenv("COVEY_MEMORY_MIB");
    if (memory != nullptr || c.memory_mib == 0) c.memory_mib = memory != nullptr ? detail::parse_memory(memory) : machine_memory_mib();
    if (const char* text = std::getenv("COVEY_ALLOW_UNENCRYPTED_RDMA"))
        c.allow_unencrypted_rdma = detail::parse_switch(text, "unencrypted RDMA");
    if (const char* text = std::getenv("COVEY_RDMA_DEVICE")) c.rdma_device = text;
    if (const char* text = std::getenv("COVEY_PROFILE")) c.profile = text;
    if (const char* text = std::getenv("COVEY_MEMBERSHIP")) c.settings = detail::split_list(text);
    if (const char* text = std::getenv("COVEY_PAUSE_FILE")) c.pause_file = text;
    if (const char* text = std::getenv("COVEY_TRACE")) c.trace_file = text;
    if (const auto bytes = detail::size_variable("COVEY_OBJECT_MEMORY")) c.object_memory_max = bytes;
    if (const auto bytes = detail::size_variable("COVEY_SPILL_MAX")) c.spill_max = bytes;
    if (const char* text = std::getenv("COVEY_LIMITS")) {
        for (const std::string& limit : detail::split_list(text)) c.set_limit(limit);
    }
    return c;
}

namespace detail {

/// Before and behind the first '='.
inline std::pair<std::string, std::string_view> parse_assignment(std::string_view text, const char* of_what) {
    const std::size_t equals = text.find('=');
    if (equals == std::string_view::npos || trim(text.substr(0, equals)).empty())
        throw error(errc::bad_argument, detail::concat({"\"", text, "\" is not a valid ", of_what}));
    return {std::string(trim(text.substr(0, equals))), trim(text.substr(equals + 1))};
}

template <class Value>
void set_entry(std::vector<std::pair<std::string, Value>>& entries, std::string key, Value value) {
    for (auto& [known, old] : entries) {
        if (known == key) return static_cast<void>(old = std::move(value));
    }
    entries.emplace_back(std::move(key), std::move(value));
}

}  // namespace detail

COVEY_INLINE void peer_config::add_label(std::string_view text) {
    auto [key, value] = detail::parse_assignment(text, "label: write name=value, as in zone=a");
    detail::set_entry(labels, std::move(key), std::string(value));
}

COVEY_INLINE void peer_config::add_resource(std::string_view text) {
    auto [key, value] = detail::parse_assignment(text, "resource: write name=count, as in licences=2");
    const auto count = static_cast<std::uint32_t>(detail::parse_count(value, key, 0, 0xffffffffu));
    detail::set_entry(resources, std::move(key), count);
}

COVEY_INLINE mesh::config peer_config::membership_numbers(const endpoint& bound) const {
    if (membership && !profile.empty()) {
        throw error(errc::bad_argument,
                    detail::concat({"peer_config has both a profile, \"", profile, "\", and a full membership config; set only one"}));
    }
    mesh::config numbers = membership            ? *membership
                           : !profile.empty()    ? mesh::profile::named(profile)
                           : bound.is_loopback() ? mesh::profile::local()
                                                 : mesh::profile::lan();
    for (const std::string& setting : settings) mesh::change(numbers, setting);
    mesh::check(numbers);
    return numbers;
}

}  // namespace covey
