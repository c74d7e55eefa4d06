// `peerd certs`: makes an authority for a cluster, and certificates for its peers.
#include <peerd/access/invitations.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/common/owners.hpp>

#include <covey/core/error.hpp>
#include <covey/net/authority.hpp>
#include <covey/net/detail/files.hpp>

#include <cstdio>
#include <filesystem>

namespace peerd {

struct certs_options {
    std::string directory;  ///< of the authority: authority.crt and authority.key
    std::string name;       ///< issue: of a machine or a service
    std::string role = "peer";
    std::string out;  ///< issue: where NAME.crt and NAME.key go; empty: to the authority's directory
    int days = 0;     ///< until it expires; 0: a year, of an authority ten
    bool json = false;
};

namespace {

using covey::net::authority;
namespace files = covey::net::detail;

void make_directory(const std::string& path) {
    std::error_code why;
    std::filesystem::create_directories(path, why);
    if (why) throw covey::error(covey::errc::bad_argument, "directory " + path + ": " + why.message());
}

/// Writes the key first, which must not be overwritten. Then prints `message` or JSON.
int write_and_report(const authority::texts& made, const std::string& stem, bool json, const std::string& message) {
    const std::string key = stem + ".key", certificate = stem + ".crt";
    files::write_new_file({"private key file", key, {}}, made.private_key, files::read_by::owner_only);
    files::write_new_file({"certificate file", certificate, {}}, made.certificate, files::read_by::anybody);
    if (json) {
        print_json({{"certificate", certificate}, {"private_key", key}, {"sha256", certificate_hash(made.certificate)}});
    } else {
        std::puts(message.c_str());
    }
    return worked;
}

covey::net::validity valid_for(int days, int days_usual) { return {.until = std::chrono::hours(24) * (days != 0 ? days : days_usual)}; }

}  // namespace

int make_authority(const certs_options& options) {
    make_directory(options.directory);
    const authority::texts made = authority::create("covey authority", valid_for(options.days, 3650)).own();
    const std::string stem = options.directory + "/authority";
    return write_and_report(made, stem, options.json,
                            "wrote " + stem + ".crt, for every peer, and " + stem +
                                ".key: keep it private, it can issue certificates\nnext: peerd certs issue " + options.directory +
                                " NAME, for each machine");
}

int issue_certificate(const certs_options& options) {
    const authority by = authority::load(options.directory + "/authority.crt", options.directory + "/authority.key");
    if (options.role == "user") check_user_name(options.name);
    const covey::net::certified_name who{covey::net::parse_certified_name("covey:" + options.role + "/x").value().role, options.name};
    const authority::texts made = by.issue(who, valid_for(options.days, 365));
    const std::string out = options.out.empty() ? options.directory : options.out;
    make_directory(out);
    const std::string stem = out + "/" + options.name;
    return write_and_report(made, stem, options.json,
                            "wrote " + stem + ".crt and " + stem + ".key for " + covey::net::to_string(who) +
                                "; copy them to its machine, with " + options.directory + "/authority.crt");
}

void add_certs(command_line& line) {
    CLI::App& certs = line.add_group("certs", "Create a certificate authority and issue certificates");
    certs.footer("See docs/concepts/security.md. To renew a certificate, replace its files.");
    const auto add = [&](const char* name, const char* help, int (*run)(const certs_options&)) {
        const auto added = line.add<certs_options>(certs, name, help, run);
        added.syntax.add_option("DIRECTORY", added.options.directory, "Directory of the authority")->required();
        add_count(added.syntax, "--days", added.options.days, "Validity in days (default: 365; 3650 for an authority)", 1, 36500);
        add_json_option(added.syntax, added.options.json, "an object with the paths and the certificate's SHA-256");
        return added;
    };
    add("authority", "Write a new authority: authority.crt and authority.key", make_authority);
    auto [issue, options] = add("issue", "Write a new certificate and its key: NAME.crt and NAME.key", issue_certificate);
    issue.add_option("NAME", options.name, "Name of the machine or client")->required();
    issue
        .add_option("--role", options.role,
                    "peer: a member; call: may observe and call exposed functions; deploy: an administrator; user: has jobs, apps and data "
                    "of its own")
        ->check(CLI::IsMember({"peer", "call", "deploy", "user"}))
        ->capture_default_str();
    add_value(issue, "--out", "DIRECTORY", options.out, "Output directory (default: DIRECTORY)");
}

}  // namespace peerd
