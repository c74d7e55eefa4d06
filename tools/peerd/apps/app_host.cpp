#include <peerd/apps/app_host.hpp>

#include <peerd/apps/app_changes.hpp>
#include <peerd/apps/app_service.hpp>
#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/apps/replica_host.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/callers.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_placement.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/jobs/user_jobs.hpp>
#include <peerd/jobs/volume_mounts.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/hash.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/machine.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>

namespace peerd {

/// Remote functions for daemons. The first applies the latest records; the second returns the address that was bound. @{
covey::task<void> refresh_apps(covey::context& ctx) {
    app_service& apps = for_daemon<app_service>(ctx);
    co_await apps.synchronize(true);
    apps.update();
}

std::string reserve_app_port(covey::context& ctx, const std::string& name, const std::string& listen) {
    return for_daemon<app_service>(ctx).reserve_port(name, listen);
}
/// @}

/// A remote function for daemons. Returns how many processes of the job this one could run if it were idle, up to `limit`.
std::uint32_t count_idle_places(covey::context& ctx, const job_spec& spec, std::uint32_t limit) {
    const host_report own = for_daemon<job_agent>(ctx).runner.report();
    return own.is_closing ? 0 : count_places({&own, own.capacity, own.gpus, 0}, spec, limit);
}

/// A remote function for daemons. Throws unless this one could be a gateway of the version.
covey::task<void> check_app_gateway(covey::context& ctx, app_version version, bool is_exposed) {
    app_service& apps = for_daemon<app_service>(ctx);
    check_gateway_settings(decode_settings(version.options.extras).gateway);
    co_await apps.check_credentials(version, is_exposed);
}

namespace {

using namespace std::chrono_literals;

[[noreturn]] void throw_report(const failure_report& failure) { throw_failure(failure.code, failure.cause, failure.remedy); }

/// Describes the current exception, which a call to that daemon has thrown.
failure_report failure_on(const std::string& daemon) {
    failure_report failure = current_failure();
    failure.cause.insert(0, daemon + ": ");
    // The daemon that the client has asked does answer.
    if (failure.code == failure_code::unreachable) failure.code = failure_code::conflict;
    return failure;
}

covey::task<void> refresh_daemon(covey::peer_id daemon) {
    try {
        co_await covey::remote(covey::on(daemon, {.deadline = 3s}), refresh_apps);
    } catch (const std::exception&) {
        // It reads the records by itself as well.
    }
}

covey::task<void> check_gateway(covey::member daemon, const app_definition& app, failure_report& failure) {
    const app_version& version = app.versions[0];
    const bool is_exposed = app.gateway_on(daemon_id_of(daemon))->is_exposed();
    try {
        co_await covey::remote(covey::on(daemon.id(), {.deadline = 10s}), check_app_gateway, version, is_exposed);
    } catch (const covey::error&) {
        // A daemon that is lost reports its own faults when it returns.
    } catch (const std::exception&) {
        failure = failure_on(daemon.name());
    }
}

/// Throws unless the app's gateways can read its token and certificate.
covey::task<void> check_gateways(record_store& records, const app_definition& app) {
    const std::vector<covey::member> daemons = records.daemons();
    std::vector<failure_report> failures(daemons.size());
    covey::scope calls;
    for (std::size_t i = 0; i < daemons.size(); ++i) {
        if (daemons[i].state() == covey::member_state::alive && app.gateway_on(daemon_id_of(daemons[i])) != nullptr)
            calls.spawn(check_gateway(daemons[i], app, failures[i]));
    }
    co_await calls.join();
    for (const failure_report& each : failures) {
        if (!each.cause.empty()) throw_report(each);
    }
}

/// Throws if a gateway could not tell the app's requests from those of another.
covey::task<void> check_shared_ports(record_store& records, const std::string& name, const app_definition& app) {
    record_request request;
    request.prefixes = {std::string(apps_prefix), std::string(rollouts_prefix)};
    const record_result read = co_await records.execute(request);
    const access_rules rules = declared_rules(app.versions[0]);
    for (const auto& [other_name, entry] : decode_catalog(read.records)) {
        for (const app_definition* const other : entry.definitions()) {
            for (const gateway_address& each : app.gateways) {
                const gateway_address* const same = other->gateway_on(each.daemon);
                if (other_name == name || same == nullptr || same->listen != each.listen) continue;
                if (owner_in(other_name) != owner_in(name))
                    throw_failure(failure_code::conflict,
                                  same->machine + ": Address already in use: another person's app has " + each.listen);
                if (!rules.overlaps(declared_rules(other->versions[0]))) continue;
                throw_failure(failure_code::conflict,
                              same->machine + ": Address already in use: the app " + other_name + " gets these requests at " + each.listen,
                              "to share the port, give them another --host, --prefix or --model");
            }
        }
    }
}

/// A local replica would have all GPUs of its daemon, and escape its owner's quota.
/// Gives a user's request stored names, and leaves only its options. Throws std::runtime_error for another owner's app.
void adopt_request(const caller& who, app_request& request) {
    request.name = who.own(request.name);
    if (!who.is_user || !request.version) return;
    auto& [build, options] = *request.version;
    job_settings given = decode_settings(options.extras);
    given.secrets = build.secrets;
    given = adopt_settings(who, std::move(given));
    if (given.ranks || given.max_peers || given.array.tasks || given.array.total || given.array.batch || !given.after.empty() ||
        !given.outputs.empty())
        throw_failure(failure_code::bad_argument, "an app takes none of the options that only jobs have");
    for (std::optional<std::string>* const source : {&given.gateway.tls_cert, &given.gateway.tls_key}) {
        if (*source && (*source)->starts_with(secret_source))
            *source = std::string(secret_source) + who.stored((*source)->substr(secret_source.size()));
    }
    build.secrets = std::exchange(given.secrets, {});
    build.by = who.name;
    options.extras = encode_settings(given);
    request.version->keep_scheduled();
}

/// The reverse, for a version's secrets and volumes.
void show_version(const caller& who, app_version& version) {
    if (!who.is_user) return;
    job_settings settings = decode_settings(version.options.extras);
    for (std::string& each : version.build.secrets) each = who.shown(each);
    for (auto& each : settings.volumes) each.second = who.shown(each.second);
    for (std::optional<std::string>* const source : {&settings.gateway.tls_cert, &settings.gateway.tls_key}) {
        if (*source && (*source)->starts_with(secret_source))
            *source = std::string(secret_source) + who.shown((*source)->substr(secret_source.size()));
    }
    version.options.extras = encode_settings(settings);
}

/// Throws std::runtime_error if the app is a user's, and would get what that user may not have.
covey::task<void> check_app_of_user(record_store& records, std::string name, const app_definition& app) {
    constexpr std::uint16_t first_open_port = 1024;
    constexpr std::size_t max_apps_of_user = 32;
    const std::string user = owner_in(name);
    if (user.empty()) co_return;
    job_spec replica = replica_spec(std::string(app_job_prefix) + name + ":0", app, 0);
    for (const auto* const source : {&replica.settings.gateway.tls_cert, &replica.settings.gateway.tls_key}) {
        if (*source && !(*source)->starts_with(secret_source))
            throw_failure(failure_code::auth_failed, "not allowed: a user's certificate cannot be a file of the gateway",
                          "store it as a secret, and write secret:NAME");
    }
    for (const gateway_address& each : app.gateways) {
        if (const std::uint16_t port = covey::endpoint::parse(each.listen).port; port != 0 && port < first_open_port)
            throw_failure(failure_code::auth_failed, "not allowed: ports below 1024 are for the apps of administrators");
    }
    for (std::string& each : gateway_secrets(app.versions.at(0))) replica.settings.secrets.push_back(std::move(each));
    co_await require_shares(records, replica);
    const record_map own = co_await records.list(std::string(apps_prefix) + with_owner(user, ""));
    if (own.size() >= max_apps_of_user && !own.contains(std::string(apps_prefix) + name))
        throw_failure(failure_code::overloaded, user + " has 32 apps already", "remove some");
}

/// Refuses an app whose replicas need one daemon for their volumes, and fit on none.
/// Throws failure_code::conflict if the daemons together could run more of its replicas than any one of them.
covey::task<void> check_volume_fit(record_store& records, const std::string& name, const app_definition& app) {
    const job_spec spec = replica_spec(std::string(app_job_prefix) + name + ":0", app, 0);
    const std::uint32_t replicas = app.versions.at(0).options.max, wanted = replicas * spec.peers;
    if (wanted == 1 || !attaches_volumes(spec.settings)) co_return;
    const std::vector<covey::member> daemons = records.daemons();
    std::uint32_t best = 0, all = 0;
    for (const covey::member& each : daemons) {
        if (each.state() != covey::member_state::alive) continue;
        std::uint32_t places = 0;
        try {
            places = co_await covey::remote(covey::on(each.id(), {.deadline = 5s}), count_idle_places, spec, wanted);
        } catch (const std::exception&) {
            co_return;  // it may have the room
        }
        best = std::max(best, places);
        all += places;
    }
    if (best >= wanted || all / spec.peers <= best / spec.peers) co_return;
    throw_failure(failure_code::conflict,
                  "the replicas of an app with a writable volume run on one daemon, and none has room for more than " +
                      std::to_string(best / spec.peers) + " of its " + std::to_string(replicas),
                  "add :ro to the volume's path if they only read, or :shared if each writes its own files, or lower --max");
}

covey::task<void> check_definition(record_store& records, const std::string& name, const app_definition& app) {
    co_await check_app_of_user(records, name, app);
    co_await check_gateways(records, app);
    co_await check_volume_fit(records, name, app);
    co_await check_shared_ports(records, name, app);
}

/// A daemon that has just restarted is listed twice.
covey::member member_of_gateway(const record_store& records, const gateway_address& gateway) {
    std::optional<covey::member> found;
    for (const covey::member& each : records.daemons()) {
        if (daemon_id_of(each) == gateway.daemon && (!found || found->state() != covey::member_state::alive)) found = each;
    }
    if (!found) throw_failure(failure_code::conflict, "the daemon " + gateway.machine + " is down");
    return *found;
}

covey::task<void> open_new_ports(record_store& records, const std::string& name, const app_entry& entry, app_definition& app) {
    for (gateway_address& each : app.gateways) {
        if (entry.current && entry.current->gateway_on(each.daemon) != nullptr) continue;
        const covey::member daemon = member_of_gateway(records, each);
        each.machine = daemon.name();
        try {
            each.listen = co_await covey::remote(covey::on(daemon.id(), {.deadline = 30s}), reserve_app_port, name, each.listen);
        } catch (const std::exception&) {
            throw_report(failure_on(each.machine));
        }
    }
}

std::string stored_form(const std::optional<app_definition>& app) { return app ? encode_app_definition(*app) : ""; }

app_base base_of(const app_entry& entry) {
    return {entry.current ? covey::fnv1a(stored_form(entry.current)) : 0, entry.next() != nullptr ? entry.rollout->id : 0};
}

/// A command replaces only a rollout that it has seen.
void require_base(const app_entry& entry, const app_base& base) {
    const app_base now = base_of(entry);
    if (now.current != base.current || (now.rollout != 0 && now.rollout != base.rollout))
        throw_failure(failure_code::conflict, "another command has changed the app meanwhile", "see peerd app list, and try again");
}

/// It replaces a rollout in progress. A write whose outcome is unknown, as after a change of leader, is read back and repeated.
covey::task<void> record_rollout(record_store& records, const std::string& name, app_entry& entry, const app_rollout& rollout) {
    constexpr int max_attempts = 10;
    const app_base base = base_of(entry);
    for (int i = 0; i < max_attempts; ++i) {
        entry.rollout = rollout;
        if (co_await write_app(records, name, entry)) co_return;
        entry = co_await read_app(records, name);
        if ((entry.rollout && entry.rollout->id == rollout.id) || stored_form(entry.current) == stored_form(rollout.app)) co_return;
        require_base(entry, base);
    }
    throw_failure(failure_code::timed_out, "the record store did not confirm the change", "see peerd app list");
}

/// Returns why it has failed, or an empty text. Its controller bounds its time.
covey::task<std::string> wait_for_rollout(record_store& records, const std::string& name, const app_rollout& rollout) {
    for (std::chrono::milliseconds pause = 10ms;; pause = std::min<std::chrono::milliseconds>(pause + 5ms, 250ms)) {
        co_await covey::schedule_after(pause);
        app_entry entry;
        try {
            entry = co_await read_app(records, name);
            if (rollout.app.is_plain()) member_of_gateway(records, rollout.app.gateways[0]);
        } catch (const std::exception& e) {
            throw_failure(failure_code::timed_out, words_of(e), "the deployment is recorded, and continues when it can");
        }
        if (stored_form(entry.current) == stored_form(rollout.app)) co_return std::string();
        if (!entry.rollout || entry.rollout->id != rollout.id) co_return std::string("the app was deployed again or removed meanwhile");
        if (entry.rollout->failure.empty()) continue;
        std::string failure = std::exchange(entry.rollout, std::nullopt)->failure;
        co_await write_app(records, name, entry);
        co_return failure;
    }
}

/// Waits briefly until this daemon has heard that all replicas but those of one build have reached that state.
covey::task<void> wait_for_other_builds(const app_service& apps, const std::string& name, std::uint64_t build, replica_state state) {
    const auto is_left = [&](const replica_status& each) { return each.build != build && each.state < state; };
    for (const std::chrono::milliseconds give_up = steady_ms() + 15s; steady_ms() < give_up;) {
        if (std::ranges::none_of(apps.details(name).replicas, is_left)) co_return;
        co_await covey::schedule_after(20ms);
    }
}

covey::task<void> roll(const std::string& name, app_entry& entry, const app_rollout& rollout) {
    record_store& records = state_service<record_store>();
    co_await record_rollout(records, name, entry, rollout);
    co_await refresh_daemons(records);
    const std::string failure = co_await wait_for_rollout(records, name, rollout);
    co_await refresh_daemons(records);
    if (!failure.empty()) throw_failure(failure_code::start_failed, failure);
    co_await wait_for_other_builds(state_service<app_service>(), name, rollout.app.versions[0].build.number, replica_state::stopping);
}

/// Returns the current version, marked so that its replicas keep the GPUs of a local process if they are scheduled.
app_version with_gateway_gpus(const record_store& records, const app_definition& app) {
    app_version version = app.versions.at(0);
    if (!app.is_plain()) return version;
    const bool is_here = app.gateways[0].daemon == records.id();
    job_settings settings = decode_settings(version.options.extras);
    settings.replica.shares_gateway_gpus =
        member_of_gateway(records, app.gateways[0]).gpus() != 0 || (is_here && !covey::machine_gpus().empty());
    version.options.extras = encode_settings(settings);
    return version;
}

app_definition with_limits(const record_store& records, app_definition app, const app_limits& limits) {
    if (limits.max.value_or(limits.min.value_or(1)) > 1) app.versions[0] = with_gateway_gpus(records, app);
    app.keep_version_id();
    auto& [build, options] = app.versions[0];
    options.min = limits.min.value_or(options.min);
    options.max = limits.max.value_or(std::max(options.max, options.min));
    options.concurrency = limits.concurrency.value_or(options.concurrency);
    options.max_requests = limits.max_requests.value_or(options.max_requests);
    build.idle_s = limits.idle_s.value_or(build.idle_s);
    check_app(app);
    return app;
}

/// Reads what the current build's bundle says. Blocks.
void add_contents(app_snapshot& snapshot, program_store& programs) {
    auto& [build, options] = snapshot.version.value();
    const std::optional<std::string> path = programs.peek(build.program);
    const std::optional<bundle_manifest> manifest = path ? read_manifest(*path) : std::nullopt;
    if (!path || !manifest) return;
    const auto is_extra = [&argv = build.argv](const bundle_manifest::file& file) {
        const auto names_it = [&file](const std::string& word) { return word.ends_with(file.path); };
        return !file.blob.empty() && std::ranges::none_of(argv, names_it);
    };
    snapshot.has_files = std::ranges::any_of(manifest->files, is_extra);
    snapshot.has_image = !manifest->layers.empty();
    job_settings settings = decode_settings(options.extras);
    if (!settings.replica.is_migrated) return;
    const std::string text = covey::detail::images::read_text(*path, bundle_manifest::max_bytes);
    for (const std::string& each : exclusions_in_manifest(std::string_view(text).substr(bundle_manifest::magic.size())))
        settings.replica.excluded.emplace(settings.replica.excluded.size(), each);
    options.extras = encode_settings(settings);
}

}  // namespace

covey::task<void> check_new_token(record_store& records, const std::string& secret, const std::string& value) {
    if (std::ranges::none_of(tokens_in(value), is_weak_token)) co_return;
    const auto stored = decode_catalog(co_await records.list(std::string(apps_prefix)));
    for (const auto& [name, entry] : stored) {
        if (entry.current && entry.current->versions[0].secret_of_token() == secret &&
            std::ranges::any_of(entry.current->gateways, &gateway_address::is_exposed))
            throw_failure(failure_code::bad_argument, "an app has this secret as its token, and " + std::string(weak_token_cause),
                          weak_token_remedy);
    }
}

covey::task<void> refresh_daemons(record_store& records) {
    covey::scope calls;
    for (const covey::member& each : records.daemons()) {
        if (each.state() == covey::member_state::alive) calls.spawn(refresh_daemon(each.id()));
    }
    co_await calls.join();
}

covey::task<void> check_app_request(covey::context& ctx, app_request request) {
    adopt_request(require_submitter(ctx), request);
    auto& records = state_service<record_store>();
    const app_entry entry = co_await read_app(records, request.name);
    const app_definition app = next_definition(entry.current, request, records.id());
    co_await check_definition(records, request.name, app);
}

covey::task<app_definition> roll_app(covey::context& ctx, app_request request) {
    const caller who = require_submitter(ctx);
    auto& files = state_service<job_files>();
    record_store& records = files.records();
    adopt_request(who, request);
    const std::string& name = request.name;
    app_entry entry = co_await read_app(records, name);
    if (request.version) require_base(entry, request.base);
    app_rollout rollout{random_id(), {}, next_definition(entry.current, request, records.id())};
    if (!request.version && entry.next() != nullptr) {
        // It would pass over the build that serves now. Repeating an interrupted rollback does not.
        const auto pending = entry.next()->versions[0].build.number;
        if (pending > std::max(rollout.app.versions[0].build.number, rollout.app.versions[1].build.number)) {
            throw_failure(failure_code::conflict, "build " + std::to_string(pending) + " is still being deployed",
                          "roll back once it serves, or deploy the build that you want");
        }
    }
    if (!request.version && request.rollback == rollback_kind::build && has_same_program(rollout.app.versions))
        throw_failure(failure_code::conflict, "this rollback changes nothing, because both builds have the same program and files",
                      "add --with-settings for the previous settings, or deploy an earlier program");
    co_await check_definition(records, name, rollout.app);
    co_await files.replicate(files_of(rollout.app.versions[0].build));
    co_await open_new_ports(records, name, entry, rollout.app);
    co_await check_shared_ports(records, name, rollout.app);  // copying the files may have taken long
    const std::string action = request.version ? "app deploy" : "app rollback";
    const std::string build = "build " + std::to_string(rollout.app.versions[0].build.number);
    audit(who, action, name, build);
    try {
        co_await roll(name, entry, rollout);
    } catch (const std::runtime_error& e) {
        // The rollout may go on after an error of the mesh.
        if (dynamic_cast<const covey::error*>(&e) == nullptr) audit(who, action + " failed", name, build);
        throw;
    }
    co_return std::move(rollout.app);
}

covey::task<app_definition> scale_app(covey::context& ctx, std::string name, app_limits limits) {
    constexpr int max_attempts = 10;
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    name = who.own(name);
    for (int i = 0; i < max_attempts; ++i) {
        app_entry entry = co_await read_app(records, name);
        if (!entry.current) throw_failure(failure_code::not_found, "there is no app " + who.shown(name));
        if (entry.next() != nullptr)
            throw_failure(failure_code::conflict, "the app is rolling to another build", "try again when that has ended");
        app_rollout rollout{random_id(), {}, with_limits(records, *entry.current, limits)};
        co_await check_gateways(records, rollout.app);
        co_await check_volume_fit(records, name, rollout.app);
        const replica_options& wanted = rollout.app.versions[0].options;
        audit(who, "app scale", name, std::to_string(wanted.min) + " to " + std::to_string(wanted.max) + " replicas", i != 0);
        if (rollout.app.is_plain() != entry.current->is_plain()) {
            co_await roll(name, entry, rollout);
            co_return std::move(rollout.app);
        }
        entry.current = rollout.app;
        if (!co_await write_app(records, name, entry)) continue;
        co_await refresh_daemons(records);
        co_return std::move(rollout.app);
    }
    throw_failure(failure_code::timed_out, "the record store did not confirm the change", "see peerd app list");
}

covey::task<bool> remove_app(covey::context& ctx, std::string name) {
    const caller who = require_submitter(ctx);
    const app_service& apps = state_service<app_service>();
    name = who.own(name);
    record_store& records = state_service<record_store>();
    const bool has_existed = co_await erase_app(records, name);
    if (has_existed) audit(who, "app remove", name);
    co_await refresh_daemons(records);
    co_await wait_for_other_builds(apps, name, 0, replica_state::ended);
    co_return has_existed;
}

covey::task<std::map<std::string, app_definition>> list_app_definitions(covey::context& ctx) {
    const std::string prefix(apps_prefix);
    const caller who = require_submitter(ctx);
    const record_map records = co_await state_service<record_store>().list(prefix);
    std::map<std::string, app_definition> apps;
    for (const auto& each : records) {
        if (!who.owns(each.first.substr(prefix.size()))) continue;
        app_definition& app = apps[who.shown(each.first.substr(prefix.size()))];
        try {
            app = decode_app_definition(each.second.value);
        } catch (const std::runtime_error&) {
            // It must not hide the others. This daemon's details have the cause.
            app = {{{state_service<record_store>().id(), "?", "?"}}, {app_version()}};
        }
        for (app_version& version : app.versions) {
            version.build.argv.resize(1);
            version.build.environment.clear();
        }
    }
    co_return apps;
}

app_details tell_app_details(covey::context& ctx, const std::string& name) {
    const caller who = require_submitter(ctx);
    app_details details = state_service<app_service>().details(who.own(name));
    for (replica_status& each : details.replicas) each.id = who.shown(each.id);
    return details;
}

covey::task<app_snapshot> tell_app_version(covey::context& ctx, std::string name) {
    const caller who = require_submitter(ctx);
    auto& files = state_service<job_files>();
    name = who.own(name);
    const app_entry entry = co_await read_app(files.records(), name);
    app_snapshot snapshot{base_of(entry), std::nullopt};
    if (!entry.current && entry.next() == nullptr) co_return snapshot;
    const app_definition& latest = entry.next() != nullptr ? *entry.next() : entry.current.value();  // a gateway may enforce its token
    app_version& version = snapshot.version.emplace(with_gateway_gpus(files.records(), latest));
    if (decode_settings(version.options.extras).replica.is_migrated) co_await files.fetch({version.build.program});
    co_await covey::blocking([&] { add_contents(snapshot, files.store()); });
    show_version(who, version);
    co_return snapshot;
}

std::vector<std::string> tell_app_warnings(covey::context& ctx, const std::string& name) {
    const std::string stored = require_submitter(ctx).own(name);
    return state_service<app_service>().warnings(stored);
}

}  // namespace peerd

template struct covey::expose<peerd::refresh_apps>;
template struct covey::expose<peerd::reserve_app_port>;
template struct covey::expose<peerd::check_app_gateway>;
template struct covey::expose<peerd::check_app_request>;
template struct covey::expose<peerd::roll_app>;
template struct covey::expose<peerd::scale_app>;
template struct covey::expose<peerd::remove_app>;
template struct covey::expose<peerd::list_app_definitions>;
template struct covey::expose<peerd::tell_app_details>;
template struct covey::expose<peerd::tell_app_version>;
template struct covey::expose<peerd::tell_app_warnings>;
template struct covey::expose<peerd::count_idle_places>;
