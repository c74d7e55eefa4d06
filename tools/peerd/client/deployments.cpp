// Deploys apps, one or several together.
#include <peerd/apps/app_changes.hpp>
#include <peerd/bundles/image.hpp>
#include <peerd/client/apps.hpp>
#include <peerd/client/running_volumes.hpp>
#include <peerd/client/secrets.hpp>
#include <peerd/client/volume_client.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/relay/relay.hpp>

#include <array>
#include <atomic>
#include <future>

namespace peerd::client {

namespace {

/// New replicas get other paths than they expect, because a gateway follows the previous build until the roll ends.
void warn_of_changed_prefix(const app_version& previous, const gateway_settings& next) {
    const auto seen_prefix = [](const gateway_settings& each) { return each.keeps_prefix ? each.prefix.value_or("") : std::string(); };
    if (seen_prefix(decode_settings(previous.options.extras).gateway) == seen_prefix(next)) return;
    warn_user("during the roll, new replicas get paths by the previous --prefix and --keep-prefix, and may answer 404");
}

/// Warns if a deployment has replaced the previous build with a copy of the current one.
void warn_of_repeated_build(const app_definition& app) {
    if (!has_same_program(app.versions) || app.versions[0].build.number <= 2) return;  // the second build displaces none
    tell_user("this build has the same program and files as the last, and only two are kept, so a rollback reaches no earlier one");
}

/// A daemon that serves the app already may be down.
std::vector<gateway_address> chosen_gateways(const app_directory& mesh, const app_options& options) {
    std::map<std::string, daemon_id> known;
    std::map<std::string, daemon_id> fixed;
    if (mesh.apps.contains(options.name)) {
        for (const gateway_address& each : mesh.app(options.name).gateways) known[each.machine] = fixed[each.machine] = each.daemon;
    }
    for (auto each = mesh.daemons.rbegin(); each != mesh.daemons.rend(); ++each) {
        known[each->name()] = daemon_id_of(*each);
        if (!each->label(worker_label)) fixed[each->name()] = daemon_id_of(*each);
    }
    std::vector<gateway_address> chosen;
    for (const std::string& text : options.machines) {
        const std::string name = text.substr(0, text.find('='));
        const std::string listen = text.substr(std::min(name.size() + 1, text.size()));
        if (known.contains(name)) {
            chosen.push_back({known[name], name, listen});
        } else if (name == "all") {
            for (const auto& each : fixed) chosen.push_back({each.second, each.first, listen});
        } else {
            throw_failure(failure_code::not_found, "no daemon with a state directory is named " + name);
        }
    }
    return chosen;
}

std::set<std::string> describe_losses(const std::string& app, const data_losses& losses) {
    std::set<std::string> lines;
    for (const data_loss& each : losses) lines.insert(("app " + app + ": ").append(each.cause));
    return lines;
}

deployment roll(app_directory& mesh, covey::peer_id daemon, const app_request& request) {
    app_definition& app = mesh.apps[request.name];
    std::optional<running_volumes> written;
    if (may_write_volumes(app)) written.emplace(mesh.looking, request.name, app, 0);
    show_deployment(mesh, daemon, request.name, [&] { app = mesh.looking.call(covey::on(daemon), roll_app, request); });
    deployment done;
    if (written) done.losses = written->await_last_commits(30, false);
    warn_of_app_volumes(mesh.looking, {{request.name, app}}, describe_losses(request.name, done.losses));
    mesh.daemons = state_daemons(mesh.looking);
    done.now = {request.name, app, survey_app(mesh, request.name, {})};
    if (const std::string& failure = done.now.survey.details.status.failure; !failure.empty()) warn_user(failure);
    print_app_warnings(request.name, done.now.survey);
    return done;
}

/// Fills in what follows from the options that were given.
app_options with_implied_options(app_options options) {
    replica_options& replicas = options.replicas;
    job_settings& settings = options.job.spec.settings;
    if (!options.job.given.contains("--max")) replicas.max = std::max(replicas.min, 1U);
    if (!options.job.given.contains("--concurrency") && replicas.max_requests != 0) replicas.concurrency = replicas.max_requests;
    if (options.job.given.contains("--drain-timeout")) settings.replica.drain_timeout_s = options.drain_timeout_s;
    if (options.job.given.contains("--health-timeout")) settings.replica.health_timeout_s = replicas.health_timeout_s;
    if (options.job.given.contains("--stop-grace")) settings.stop_grace_s = options.stop_grace_s;
    if (std::optional<std::string>& own = settings.gateway.token_secret) {
        if (std::ranges::count(options.build.secrets, *own) == 0) options.build.secrets.push_back(*own);
        own = without_owner(*own);
        if (*own == token_secret) own.reset();
    }
    return options;
}

/// Throws if the options do not fit together.
void check_deploy_options(const app_options& options) {
    const gateway_settings& gateway = options.job.spec.settings.gateway;
    const bool has_common_token = !find_token_secret(options.build.secrets).empty(), has_token = has_common_token || gateway.token_secret;
    const bool has_plain_token = sets_variable_of(options.job.environment, token_secret);
    const std::array<std::pair<bool, const char*>, 6> conflicts{
        {{options.replicas.max < options.replicas.min, "--max must be at least --min"},
         {options.replicas.health == no_health_check && options.job.given.contains("--health-timeout"),
          "--health-timeout has no effect with --health none; leave out one of them"},
         {!gateway.public_paths.empty() && !has_token,
          "--public has no effect without --secret COVEY_HTTP_TOKEN or --token-secret; leave it out, or --unset public"},
         {has_common_token && gateway.token_secret,
          "--token-secret takes the place of --secret COVEY_HTTP_TOKEN; leave out one of them, or --unset token-secret"},
         {has_plain_token && !has_token && !options.allow_unauthenticated,
          "the gateway checks no token that --env sets; use --secret COVEY_HTTP_TOKEN, or add --allow-unauthenticated"},
         {gateway.keeps_prefix && !gateway.prefix, "--keep-prefix needs --prefix"}}};
    for (const auto& [exists, text] : conflicts) {
        if (exists) throw_misuse(text);
    }
    for (const std::string& each : gateway.keeps_prefix ? gateway.public_paths : std::vector<std::string>()) {
        const std::string folder = each.ends_with("/*") ? each.substr(0, each.size() - 2) : each;
        if (!relaying::is_within(folder, *gateway.prefix) && !relaying::is_within(*gateway.prefix, folder))
            warn_user("--public ", each, " has no effect, because the kept prefix is part of every path");
    }
    warn_of_hidden_variables(options.job.environment, options.build.secrets);
}

/// Files and packages belong to a build, and are no settings.
void warn_of_dropped_contents(const app_snapshot& before, const bundle_options& given) {
    const auto warn = [](const char* dropped) {
        warn_user("the previous build had ", dropped, ", and this one does not; each build needs its own");
    };
    if (before.has_files && given.files.empty() && given.working_directory.empty()) warn("--files or --working-dir");
    if (before.has_image && !given.has_image()) warn("--image, --conda or --pip");
}

/// One deployment. Making it has no effect on the cluster.
class deployment_plan {
public:
    deployment_plan(observer& looking, app_options options)
        : m_options(with_implied_options(std::move(options))),
          m_given(m_options.job.spec.settings),
          m_mesh(looking),
          m_gateways(chosen_gateways(m_mesh, m_options)),
          m_daemon(m_mesh.first),
          m_is_new(!m_mesh.apps.contains(m_options.name)) {
        const std::string& name = m_options.name;
        if (!m_gateways.empty() || !m_is_new)
            m_daemon = m_mesh.require_gateway(m_gateways.empty() ? m_mesh.app(name).gateways : m_gateways);
        m_before = ask_daemon(looking, m_daemon, records_deadline, tell_app_version, name);
        const app_version previous = m_before.version.value_or(app_version());
        carry_over(m_options, previous, m_gateways.empty() && !m_is_new ? m_mesh.app(name).gateways.size() : m_gateways.size());
        check_deploy_options(m_options);
        if (m_before.version) warn_of_changed_prefix(previous, m_options.job.spec.settings.gateway);
        m_draft = draft_service(m_options.job, m_options.argv);
        warn_of_dropped_contents(m_before, m_options.job.bundle);
    }

    void check(const std::set<std::string>& promised_volumes) {
        require_secrets(m_mesh.looking, m_options.build.secrets);
        const app_request request = request_for(check_draft(m_mesh.looking, m_draft, promised_volumes));
        m_mesh.looking.call(covey::on(m_daemon), check_app_request, request);
    }

    sent_items contents() const { return list_draft(m_draft); }

    void send() { m_request = request_for(send_draft(m_mesh.looking, m_daemon, m_draft)); }

    deployment start() { return roll(m_mesh, m_daemon, m_request); }

    app_outcome::fate undo() {
        const std::string& name = m_options.name;
        if (app_directory(m_mesh.looking).app(name).versions.at(0).build.number != m_mesh.app(name).versions.at(0).build.number)
            throw_failure(failure_code::conflict, "the app was changed meanwhile", "see peerd app list");
        if (m_is_new) {
            warn_of_app_volumes(m_mesh.looking, {}, describe_losses(name, delete_app(m_mesh.looking, name)));
            return app_outcome::fate::removed;
        }
        roll_back(m_mesh.looking, name, rollback_kind::undo);
        return app_outcome::fate::rolled_back;
    }

private:
    app_request request_for(job_spec spec) const {
        app_version version{m_options.build, m_options.replicas};
        version.build.program = spec.program;
        version.build.blobs = spec.blobs;
        version.build.argv = spec.argv;
        version.build.environment = spec.environment;
        version.build.by = spec.by;
        version.options.resources = spec.needs.custom;
        version.options.where = spec.where;
        if (m_before.version) keep_volume_versions(spec.settings, m_given, *m_before.version);
        version.options.extras = encode_settings(spec.settings);
        return {m_options.name, m_options.listen, m_gateways, std::move(version), m_options.allow_unauthenticated, m_before.base};
    }

    app_options m_options;
    job_settings m_given;  // without those that it keeps
    app_directory m_mesh;
    std::vector<gateway_address> m_gateways;
    covey::peer_id m_daemon;
    bool m_is_new;
    app_snapshot m_before;
    job_draft m_draft;
    app_request m_request;
};

/// Apps with the same image share one build.
void build_image_once(app_options& app, const std::vector<app_options>& all) {
    bundle_options& own = app.job.bundle;
    if (!own.has_image() || app.argv.at(0) == entry_point_word) return;
    const auto recipe = [](const bundle_options& of) {
        return std::tie(of.image, of.conda, of.pip, of.pip_choices, of.working_directory, of.rebuilds);
    };
    for (const app_options& other : all) {
        if (!own.built && recipe(other.job.bundle) == recipe(own)) own.built = other.job.bundle.built;
    }
    own.built = build_image(own);
    if (!app.interpreter.empty() && !own.image.empty() && program_in_image(*own.built, app.interpreter).empty())
        throw_failure(failure_code::bad_argument, "the image has no " + app.interpreter, "choose one that has it");
}

std::set<std::string> written_volumes(const std::vector<app_options>& all) {
    std::set<std::string> names;
    for (const app_options& app : all) {
        for (const volume_mount& each : volume_mounts(app.job.spec.settings)) {
            if (!each.is_read_only()) names.insert(each.name.substr(0, each.name.rfind('@')));
        }
    }
    return names;
}

/// Returns false if it has failed.
bool try_step(app_outcome& outcome, const std::function<void()>& step) try {
    step();
    return true;
} catch (...) {
    outcome.failure = current_failure();
    return false;
}

/// Takes the step for each app, on so many threads. After a failure, a thread begins no further app, and it returns false.
bool step_all(std::vector<app_outcome>& outcomes, std::size_t max_threads, const std::function<void(std::size_t)>& step) {
    std::atomic<std::size_t> next{max_threads};
    std::atomic<bool> is_well{true};
    const auto work = [&](std::size_t i) {
        for (; i < outcomes.size(); i = is_well ? next++ : outcomes.size()) {
            if (!try_step(outcomes[i], [&] { step(i); })) is_well = false;
        }
    };
    std::vector<std::future<void>> others;
    for (std::size_t i = 1; i < std::min(max_threads, outcomes.size()); ++i) others.push_back(std::async(std::launch::async, work, i));
    work(0);
    for (std::future<void>& each : others) each.get();
    return is_well;
}

}  // namespace

deployment deploy(observer& looking, const app_options& options) {
    deployment_plan plan(looking, options);
    plan.send();
    deployment done = plan.start();
    warn_of_repeated_build(done.now.app);
    return done;
}

sent_items check(observer& looking, const app_options& options) {
    deployment_plan plan(looking, options);
    plan.check({});
    return plan.contents();
}

deployment roll_back(observer& looking, const std::string& name, rollback_kind kind) {
    app_directory mesh(looking);
    const covey::peer_id gateway = mesh.require_gateway(mesh.app(name).gateways);
    return roll(mesh, gateway, {name, {}, {}, {}, false, {}, kind});
}

std::vector<app_outcome> deploy_all(observer& looking, std::vector<app_options> all, const roll_hook& before_roll, bool is_dry_run) {
    constexpr std::size_t max_parallel_rolls = 8;
    std::vector<app_outcome> outcomes(all.size());
    std::vector<std::unique_ptr<deployment_plan>> plans;
    const std::set<std::string> promised = written_volumes(all);
    const auto prepare = [&](std::size_t i) {
        if (std::ranges::count(all, all[i].name, &app_options::name) != 1) throw_misuse("two apps have the name " + all[i].name);
        build_image_once(all[i], all);
        plans.push_back(std::make_unique<deployment_plan>(looking, all[i]));
        plans[i]->check(promised);
        if (is_dry_run) outcomes[i].sent = plans[i]->contents();
    };
    const auto start = [&](std::size_t i) {
        if (before_roll) before_roll(all[i].name);
        outcomes[i].result = plans[i]->start();
        outcomes[i].state = app_outcome::fate::deployed;
    };
    if (!step_all(outcomes, 1, prepare)) return outcomes;
    if (is_dry_run || !step_all(outcomes, 1, [&](std::size_t i) { plans[i]->send(); })) return outcomes;
    if (step_all(outcomes, max_parallel_rolls, start)) return outcomes;
    for (std::size_t i = 0; i < all.size(); ++i) {
        if (outcomes[i].result) try_step(outcomes[i], [&] { outcomes[i].state = plans[i]->undo(); });
    }
    return outcomes;
}

}  // namespace peerd::client
