#include <peerd/apps/secrets.hpp>

#include <peerd/apps/stored_formats.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/record_changes.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>
#include <sstream>

#include <unistd.h>

namespace peerd {

namespace {

constexpr std::string_view secrets_prefix = "secret/";
constexpr const char* secrets_extra = "secrets";
constexpr std::size_t max_secrets = 1024;

/// Both are set before the daemon serves.
std::string secrets_key_file;
std::vector<covey::net::cluster_key> secrets_keys;

const std::vector<covey::net::cluster_key>& require_secrets_keys() {
    if (!secrets_keys.empty()) return secrets_keys;
    throw std::runtime_error(
        "this daemon has no key for secrets; run `peerd keygen secrets.key`, and give every peerd up that --secrets-key");
}

std::string secret_key_of(const std::string& name) {
    check_secret_name(name);
    return std::string(secrets_prefix) + name;
}

covey::task<void> add_job_secrets(const job_spec& spec, job_order&, launch_options& launch) {
    const std::vector<std::string> names = secrets_of(spec);
    if (names.empty()) co_return;
    const std::vector<std::string> variables = co_await reveal_secrets(names);
    launch.adjustments.emplace_back(
        [variables](program& what, std::uint32_t) { what.environment.insert(what.environment.end(), variables.begin(), variables.end()); });
}

}  // namespace

covey::task<std::vector<std::string>> reveal_secrets(std::vector<std::string> names) {
    std::vector<std::string> variables;
    for (const std::string& name : names) {
        const std::string key = secret_key_of(name);
        const record stored = co_await record_store::here().get(key);
        if (stored.version == 0) throw std::runtime_error("there is no secret " + name + "; add it with peerd secret set");
        variables.push_back(name + "=" + open_secret(require_secrets_keys(), name, stored.value));
    }
    co_return variables;
}

// ---- Remote functions. None returns a value.

covey::task<std::vector<std::string>> list_secrets(covey::context& ctx) {
    const std::string prefix(secrets_prefix);
    const record_map all = co_await job_service::for_deployer(ctx).records().list(prefix);
    std::vector<std::string> names;
    names.reserve(all.size());
    for (const auto& each : all) names.push_back(each.first.substr(prefix.size()));
    co_return names;
}

covey::task<void> set_secret(covey::context& ctx, std::string name, std::string value) {
    const std::vector<std::string> names = co_await list_secrets(ctx);
    if (names.size() >= max_secrets && std::find(names.begin(), names.end(), name) == names.end())
        throw std::runtime_error("there are 1024 secrets already; remove some");
    record_changes changes;
    changes[secret_key_of(name)] = seal_secret(require_secrets_keys().front(), name, value);
    co_await overwrite_records(changes);
}

/// Returns texts such as "app NAME".
covey::task<std::vector<std::string>> list_secret_users(covey::context& ctx, std::string name) {
    record_request request;
    request.prefixes.emplace_back(apps_prefix);
    request.prefixes.emplace_back(schedules_prefix);
    const record_result result = co_await job_service::for_deployer(ctx).records().execute(std::move(request));
    std::vector<std::string> users;
    for (const auto& each : result.records) {
        try {
            const std::string& value = each.second.value;
            const std::vector<std::string> names = each.first.starts_with(apps_prefix)
                                                       ? decode_app(value).builds.front().secrets
                                                       : secrets_of(decode_job(decode_schedule(value).job).spec);
            if (std::find(names.begin(), names.end(), name) != names.end()) users.emplace_back(each.first).at(each.first.find('/')) = ' ';
        } catch (const std::exception&) {
            // An unreadable record must not prevent a removal.
        }
    }
    co_return users;
}

covey::task<bool> remove_secret(covey::context& ctx, std::string name) {
    job_service::for_deployer(ctx);
    record_changes changes;
    changes[secret_key_of(name)] = std::nullopt;
    co_return co_await overwrite_records(changes);
}

namespace {

struct secret_options {
    mesh_options mesh;
    std::string name;
};

int run_secret_set(const secret_options& options) {
    if (isatty(STDIN_FILENO) != 0) throw std::runtime_error("the terminal would show the value; pipe it in, or use < FILE");
    constexpr std::string_view byte_order_mark = "\xEF\xBB\xBF";
    std::string value(max_secret_bytes + byte_order_mark.size() + 3, '\0');
    value.resize(std::fread(value.data(), 1, value.size(), stdin));
    if (value.starts_with(byte_order_mark)) value.erase(0, byte_order_mark.size());
    if (value.ends_with('\n')) value.resize(value.size() - (value.ends_with("\r\n") ? 2 : 1));
    observer looking(options.mesh, "peerd-secret");
    looking.self().run(looking.self().remote(covey::on(find_state_daemon(looking)), set_secret, options.name, value));
    return worked;
}

int run_secret_list(const secret_options& options) {
    observer looking(options.mesh, "peerd-secret");
    const std::vector<std::string> names = looking.self().run(looking.self().remote(covey::on(find_state_daemon(looking)), list_secrets));
    if (options.mesh.json) {
        print_json(nlohmann::json(names));
    } else {
        for (const std::string& each : names) std::puts(printable(each).c_str());
    }
    return worked;
}

int run_secret_remove(const secret_options& options) {
    observer looking(options.mesh, "peerd-secret");
    const covey::peer_id daemon = find_state_daemon(looking);
    const std::vector<std::string> users = looking.self().run(looking.self().remote(covey::on(daemon), list_secret_users, options.name));
    if (!looking.self().run(looking.self().remote(covey::on(daemon), remove_secret, options.name)))
        throw std::runtime_error("there is no secret " + options.name);
    for (const std::string& user : users)
        std::fprintf(stderr, "peerd: warning: %s names %s, and cannot start a process without it\n", printable(user).c_str(),
                     options.name.c_str());
    return worked;
}

}  // namespace

void add_secrets(command_line& line) {
    CLI::App& group = *line.app.add_subcommand("secret", "Manage the encrypted secrets of jobs and apps");
    group.require_subcommand(1);
    for (const auto& [command, options] :
         {line.add<secret_options>(group, "set", "Store standard input, without a final line end, as a secret", run_secret_set),
          line.add<secret_options>(group, "remove", "Remove a secret; running processes keep it", run_secret_remove)}) {
        command.add_option("name", options.name, "Name of the secret and of its environment variable")
            ->required()
            ->check(check_by(check_secret_name));
        add_mesh_options(command, options.mesh);
    }
    auto [list, listed] = line.add<secret_options>(group, "list", "List the names of the secrets", run_secret_list);
    add_json_option(list, listed.mesh.json, "a JSON array");
    add_mesh_options(list, listed.mesh);
}

void add_secrets_key_option(CLI::App& up) {
    up.add_option("--secrets-key", secrets_key_file, "Key that encrypts secrets, from peerd keygen; the same on all daemons")
        ->type_name("FILE");
}

void add_secret_option(CLI::App& command, std::vector<std::string>& names) {
    command.add_option("--secret", names, "Secret to pass as the environment variable of that name; may be repeated")
        ->type_name("NAME")
        ->allow_extra_args(false)
        ->check(check_by(check_secret_name))
        ->check(check_by(check_job_variable));
}

void name_secrets(job_spec& spec, const std::vector<std::string>& names) {
    for (const std::string& each : names) spec.extras[secrets_extra].append(each).append(" ");
}

std::vector<std::string> secrets_of(const job_spec& spec) {
    const auto named = spec.extras.find(secrets_extra);
    std::istringstream words(named != spec.extras.end() ? named->second : "");
    std::vector<std::string> names;
    for (std::string each; words >> each;) names.push_back(each);
    return names;
}

void install_secrets(job_service& service) {
    try {
        if (!secrets_key_file.empty()) secrets_keys = covey::net::cluster_key::load_all(secrets_key_file);
    } catch (const covey::error& e) {
        throw std::runtime_error("--secrets-key: " + covey::detail::without_code(e.code(), e.what()));
    }
    service.add_launch_step(add_job_secrets);
}

}  // namespace peerd

template struct covey::expose<peerd::list_secrets>;
template struct covey::expose<peerd::list_secret_users>;
template struct covey::expose<peerd::set_secret>;
template struct covey::expose<peerd::remove_secret>;
