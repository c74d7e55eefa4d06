// The options of `peerd up`.
#include <peerd/cli/command_line.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/daemon/daemon.hpp>
#include <peerd/jobs/cluster_load.hpp>

#include <covey/call/detail/node_types.hpp>
#include <covey/impl/scaling_file.hpp>
#include <covey/mesh/settings.hpp>

#include <cstdlib>

namespace peerd {

namespace {

void check_price(const std::string& text) {
    char* end = nullptr;
    const double price = std::strtod(text.c_str(), &end);
    if (text.empty() || *end != '\0' || !(price >= 0 && price <= 1e6)) throw std::runtime_error("expected a number from 0 to 1000000");
}

void add_deploy_options(CLI::App& up, deploy_options& options) {
    up.add_flag(
        "--deploy", options.takes_programs,
        "Accept jobs from `peerd run --address` and run them as this user. Clients need the key, or a certificate with the role deploy");
    add_value(up, "--programs", "DIRECTORY", options.directory,
              "Program cache directory (default: programs/ in --state-dir, or else ~/.cache/covey/programs)");
    add_count(up, "--programs-mib", options.directory_mib, "Program cache size; the least recently used are evicted", 1, 1u << 30)
        ->transform(as_mib())
        ->capture_default_str();
}

void add_state_options(CLI::App& up, state_options& options) {
    CLI::Option* const directory =
        add_value(up, "--state-dir", "DIRECTORY", options.directory,
                  "Keep this daemon's identity, records and logs here, and run submitted jobs; implies --deploy");
    const auto add = [&](const char* name, auto& value, const char* help, const char* type) {
        return up.add_option(name, value, help)->type_name(type)->needs(directory);
    };
    add("--storage", options.storage, "Where jobs keep durable data; the same for all daemons (default: in --state-dir)",
        "DIRECTORY|s3://...");
    add("--cpus", options.cpus, "CPUs that submitted jobs may reserve (default: all)", "N")->check(CLI::Range(1, 65535));
    add_seconds(up, "--job-lease", options.lease_s, "Seconds without a majority after which this daemon kills its jobs", {2, 86400})
        ->needs(directory);
    add_seconds(up, "--replace-after", options.replace_after_s, "Seconds after which a spare daemon replaces a silent voter", {2, 1 << 30})
        ->needs(directory);
    add("--trust-daemon", options.trusted, "With certificates: the name of a daemon that may share records and assign jobs; * for all",
        "NAME")
        ->delimiter(',');
    up.add_flag("--create-store", options.creates_store, "Be the first daemon although it has --join; give it to one daemon only")
        ->needs(directory);
    up.add_flag("--recover", options.recovers, "Once, after the other voters are lost for good: continue from this daemon's records")
        ->needs(directory);
    add("--removed", options.removed, "With certificates: the accounts that were removed since its records", "NAME")
        ->delimiter(',')
        ->needs("--recover");
}

void add_scaling_options(CLI::App& up, scaling_options& options) {
    up.add_flag("--worker", options.is_worker, "Run jobs, but never keep the records; listens toward --join unless --bind is given")
        ->needs("--state-dir", "--join")
        ->excludes("--create-store", "--recover");
    add_value(up, "--price", "NUMBER", options.price, "What this machine costs per hour, for the cost of jobs")
        ->needs("--state-dir")
        ->check(check_by(check_price));
    add_value(up, "--autoscale", "FILE", options.config_file, "Also run `peerd autoscale` with this configuration")
        ->needs("--state-dir")
        ->excludes("--worker");
}

/// Returns the options with what follows from --worker and --price. Call it before there are threads.
up_options with_scaling_defaults(up_options options, bool has_bind) {
    const scaling_options& scaling = options.scaling;
    if (scaling.is_worker && !options.labels.empty())
        setenv("COVEY_LABELS", CLI::detail::join(options.labels, ",").c_str(), 1);  // for jobs
    if (scaling.is_worker) options.labels.push_back(std::string(worker_label) + "=yes");
    if (!scaling.price.empty()) options.labels.push_back(price_label + ("=" + scaling.price));
    for (std::size_t i = 0; scaling.is_worker && !has_bind && i < options.peer.join.size(); ++i) {
        try {
            options.mesh.address = address_toward(options.peer.join[i]);
            break;
        } catch (const covey::error&) {
            if (i + 1 == options.peer.join.size()) throw;
        }
    }
    return options;
}

}  // namespace

void add_up_options(CLI::App& command, up_options& up) {
    add_value(command, "--bind", "ADDRESS:PORT", up.mesh.address, "Listen address; port 0 picks a free port", "COVEY_BIND")
        ->transform(as_address())
        ->capture_default_str();
    add_value(command, "--advertise", "ADDRESS[:PORT]", up.peer.advertise,
              "Address that others are told, behind NAT or port mapping; default: the listen address", "COVEY_ADVERTISE");
    add_value(command, "--join", "HOST:PORT", up.peer.join, "Seed address of the mesh to join; may be repeated", "COVEY_JOIN")
        ->delimiter(',')
        ->transform(as_address());
    add_value(command, "--name", "NAME", up.peer.name, "Display name");
    add_value(command, "--label", "NAME=VALUE", up.labels, "Placement label; may be repeated", "COVEY_LABELS")
        ->delimiter(',')
        ->check(check_label);
    add_value(command, "--resource", "NAME=COUNT", up.resources, "Custom resource and its count; may be repeated", "COVEY_RESOURCES")
        ->delimiter(',')
        ->check(check_resource);
    add_value(command, "--gpus", "N", up.gpus, "GPUs to offer", "COVEY_GPUS")->check(CLI::Range(0, 65535));
    add_value(command, "--memory-mib", "N", up.peer.memory_mib, "Memory to offer", "COVEY_MEMORY_MIB")->transform(as_mib());
    add_value(command, "--profile", "PROFILE", up.peer.profile, "Membership timing (default: local on loopback, else lan)", "COVEY_PROFILE")
        ->check(CLI::Validator(check_by([](const std::string& text) { covey::mesh::profile::named(text); }), "{local,lan,wan}"));
    add_value(command, "--set", "SETTING=VALUE", up.peer.settings,
              "One membership setting, e.g. probe_interval=200ms; may be repeated; see peerd settings", "COVEY_MEMBERSHIP")
        ->delimiter(',')
        ->check(check_by([](const std::string& text) {
            covey::mesh::config numbers;
            covey::mesh::change(numbers, text);
        }));
    add_deploy_options(command, up.deploying);
    add_state_options(command, up.state);
    add_scaling_options(command, up.scaling);
    command.add_flag("--no-jobs", up.refuses_jobs, "Keep the records, but leave submitted jobs to other daemons")
        ->needs("--state-dir")
        ->excludes("--worker");
    add_value(command, "--secrets-key", "FILE", up.secrets_key_file,
              "Key that encrypts secrets, from peerd keygen; the same on all daemons");
    add_value(command, "--share-path", "DIRECTORY", up.shared_paths, "Folder of this host that the jobs of users can read; may be repeated")
        ->needs("--state-dir")
        ->check(CLI::ExistingDirectory);
    add_value(command, "--share-writable", "DIRECTORY", up.writable_paths,
              "Folder of this host that the jobs of users can read and change; may be repeated")
        ->needs("--state-dir")
        ->check(CLI::ExistingDirectory);
    add_value(command, "--drain-timeout", "DURATION", up.drain_timeout_s,
              "Time that workers have to move their work after SIGTERM (default 25s)", covey::detail::drain_timeout_variable)
        ->transform(as_seconds())
        ->check(CLI::Range(1U, max_drain_timeout_s));
    add_value(command, "--node-types", "TYPES", up.node_types, "Machines that an external autoscaler can add, e.g. gpu:cpus=8,gpus=1",
              covey::detail::node_types_variable)
        ->check(check_by([](const std::string& text) { covey::detail::parse_node_types(text); }));
    add_trust_options(command, up.mesh);
    add_json_option(command, up.mesh.json, "one object per line");
}

void add_up(command_line& line) {
    const auto run = [](const up_options& options, const CLI::App& command) {
        return run_up(with_scaling_defaults(options, command.count("--bind") != 0));
    };
    auto [command, up] = line.add<up_options>("up", "Run this machine's daemon, a seed of the mesh, until SIGINT or SIGTERM", run);
    command.footer("After `peerd init` or `peerd join`, it needs no options: the state directory remembers them.");
    add_up_options(command, up);
    add_value(command, "--authority-key", "FILE", up.authority_key_file,
              "Private key of the --authority, with which this daemon serves invitations")
        ->needs("--state-dir", "--authority");
}

}  // namespace peerd
