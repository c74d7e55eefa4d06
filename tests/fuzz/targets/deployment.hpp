// What peerd parses for deployments: cron expressions, ELF files, .gitignore, manifests and records. Each input is tried as all.
#pragma once

#include <peerd/apps/cron.hpp>
#include <peerd/apps/stored_formats.hpp>
#include <peerd/bundles/bundle.hpp>
#include <peerd/bundles/ignore_rules.hpp>
#include <peerd/bundles/libraries.hpp>

#include <fuzz/targets/support.hpp>

#include <filesystem>

namespace covey_fuzz {

inline void check_cron(std::string_view text) {
    static const peerd::time_zone zone("Australia/Lord_Howe");
    const peerd::cron_expression cron(text);
    const auto time = static_cast<std::int64_t>(1'700'000'000 + std::hash<std::string_view>()(text) % 100'000'000);
    const std::int64_t next = cron.next_after(time, zone);
    require(next > time && next % 60 == 0, "a firing is not a later minute");
    require(cron.next_after(next - 1, zone) == next, "a firing depends on when it is asked for");
    require(cron.last_between(time, next, zone) == next, "the last firing is not the only one");
}

inline void check_manifest(std::string_view text) {
    const auto manifest = peerd::bundle_manifest::decode(text);
    require(peerd::bundle_manifest::decode(manifest.encode()).encode() == manifest.encode(), "a manifest changes when it is written again");
    for (const auto& each : manifest.files)
        require((std::filesystem::path("/job") / each.path).lexically_normal().string().starts_with("/job/"), "a path leaves the folder");
}

inline void check_elf(std::string_view text) {
    const std::uint64_t tag = peerd::parse_elf(text).absolute_rpath_tag;
    require(tag == 0 || tag + 16 <= text.size(), "a tag is outside the file");
}

inline void check_ignore_rules(std::string_view text) {
    const std::string_view path = text.substr(text.rfind('\n') + 1, 200);
    peerd::ignore_rules rules;
    rules.add_lines(text);
    require(!rules.is_ignored(path, false) || rules.is_ignored(path, true), "a pattern matches a file, but not a folder");
    rules.add_lines("!*");
    require(rules.is_ignored(path, false) == false, "the last line does not decide");
}

inline void check_records(std::string_view text) {
    if (text.starts_with("covey-app")) require(!peerd::decode_app_definition(text).versions.empty(), "an app has no build");
    if (text.starts_with("covey-rollout")) require(!peerd::decode_rollout(text).app.versions.empty(), "a rollout has no build");
    if (text.starts_with("covey-gateway-keys")) static_cast<void>(peerd::decode_gateway_keys(text));
    const std::string once = peerd::encode_schedule(peerd::decode_schedule(text));
    require(peerd::encode_schedule(peerd::decode_schedule(once)) == once, "a schedule changes when it is written again");
}

inline void deployment(bytes_view bytes) {
    for (const auto check : {check_cron, check_manifest, check_elf, check_ignore_rules, check_records}) {
        try {
            check({reinterpret_cast<const char*>(bytes.data()), bytes.size()});
        } catch (const std::runtime_error&) {
            // Rejected. A property that does not hold is a logic_error.
        }
    }
}

}  // namespace covey_fuzz
