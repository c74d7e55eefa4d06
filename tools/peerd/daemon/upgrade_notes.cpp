#include <peerd/daemon/upgrade_notes.hpp>

#include <peerd/apps/app_records.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_settings.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/records/record_database.hpp>
#include <peerd/storage/changed_mounts.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>

namespace peerd {

namespace {

/// Adds a line for each change, with the apps that it may affect. See migrate_to_fifth_format for what they keep.
void describe_changed_apps(const record_map& records, std::vector<std::string>& lines) {
    std::map<std::string, std::string> names;  // by change
    for (const auto& [name, entry] : decode_catalog(records)) {
        if (!entry.current) continue;
        const app_version& version = entry.current->versions[0];
        const job_settings settings = decode_settings(version.options.extras);
        if (!settings.replica.is_migrated) continue;
        const gateway_settings& gateway = settings.gateway;
        const auto note = [&, &app = name](bool applies, const char* change) {
            if (applies) names[change].append(names[change].empty() ? "" : ", ").append(app);
        };
        const bool has_token = version.has_token(), is_exposed = std::ranges::any_of(entry.current->gateways, &gateway_address::is_exposed);
        note(true, "files outside volumes can still be written, and are lost; to refuse that, deploy with --unset disposable-files");
        note(gateway.passes_token, "the program still sees the token; unless it checks that itself, deploy with --unset pass-token");
        note(has_token, "only HTTP passes; for a program with its own TLS or protocol, deploy with --tcp and without the token");
        note(has_token && is_exposed, "a token of fewer than 16 characters is refused from now on; set a longer one");
        note(has_token && !gateway.passes_token && !gateway.tls_cert, "forms with Origin: null need HTTPS from now on; add --tls-cert");
        note(gateway.trusted_proxies.empty(), "X-Forwarded-* headers no longer pass; behind a proxy, deploy with --trusted-proxy");
        note(version.options.health.starts_with('/'), "the --health path must pass with the headers of a request from the gateway");
        note(gateway.prefix.has_value(), "cookies stay below the --prefix from now on; to share a login, serve both paths from one app");
    }
    for (const auto& [change, apps] : names) lines.push_back(printable(("app " + apps).append(": ").append(change)));
}

}  // namespace

std::vector<std::string> read_upgrade_notes(const std::string& directory) {
    namespace fs = std::filesystem;
    if (!fs::exists(directory + "/state.db")) throw_failure(failure_code::not_found, directory + " is not a daemon's state directory");
    const scratch_folder copy = launching::make_temporary_folder();
    if (!copy) throw_failure(failure_code::failed, "no temporary folder can be written", "set TMPDIR");
    for (const std::string name : {"/state.db", "/state.db-wal", "/state.db-journal"}) {
        if (fs::exists(directory + name)) fs::copy_file(directory + name, copy->path() + name);
    }
    const record_map records = record_database(copy->path() + "/state.db", 0).load_records();
    std::vector<std::string> lines = describe_changed_mounts(records);
    describe_changed_apps(records, lines);
    return lines;
}

void print_upgrade_notes(const std::string& directory) try {
    const std::string mark = directory + "/volumes-attach";
    if (std::filesystem::exists(mark)) return;
    if (std::filesystem::exists(directory + "/state.db")) {
        for (const std::string& each : read_upgrade_notes(directory)) std::fprintf(stderr, "peerd: upgrade: %s\n", each.c_str());
    }
    const std::ofstream created(mark);
} catch (const std::exception&) {
    // Opening the records reports that.
}

}  // namespace peerd
