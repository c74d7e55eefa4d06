// `peerd run`.
#include <peerd/attach/queued_run.hpp>
#include <peerd/bundles/local_program.hpp>
#include <peerd/cli/logins.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/common/callers.hpp>
#include <peerd/hosting/bundle_transfer.hpp>
#include <peerd/hosting/gpu_device_files.hpp>
#include <peerd/launch/ranks.hpp>
#include <peerd/launch/run_options.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/remote/rank_machines.hpp>

namespace peerd {

namespace {

struct run_command {
    job_options job;
    across_options across;
    submit_options queued;
};

void add_run_option(CLI::App& command, const run_option& what, job_options& job) {
    const std::string names(what.names), help(what.help);
    CLI::Option* const option = what.flag != nullptr   ? command.add_flag(names, job.*what.flag, help)
                                : what.text != nullptr ? command.add_option(names, job.*what.text, help)
                                                       : command.add_option(names, job.*what.number, help);
    option->type_name(std::string(what.value_name));
    if (what.variable != nullptr) option->envname(what.variable);
    if (what.value_name == "S") option->transform(as_seconds());
    if (what.number != nullptr) option->check(CLI::Range(what.min, what.max));
    if (what.number != nullptr && job.*what.number != 0) option->capture_default_str();
}

constexpr const char* queue_group = "Options that put the job in the queue, with --address";

/// Returns the first option that is given of those that need the queue, or an empty text.
std::string first_queue_option(const CLI::App& command) {
    for (const CLI::Option* const each : command.get_options()) {
        if (each->get_group() == queue_group && each->count() != 0) return each->get_name();
    }
    return {};
}

/// Counts the daemons that have the labels and GPUs of a worker, but at least one.
std::uint32_t count_daemons_for(observer& looking, const submit_options& job) {
    const auto suits = [&job](const covey::member& daemon) {
        const auto has = [&daemon](const std::string& label) {
            return daemon.label(label.substr(0, label.find('='))) == label.substr(label.find('=') + 1);
        };
        return daemon.state() == covey::member_state::alive && daemon.gpus() >= job.spec.needs.gpus && std::ranges::all_of(job.where, has);
    };
    return static_cast<std::uint32_t>(std::max<std::ptrdiff_t>(std::ranges::count_if(state_daemons(looking), suits), 1));
}

/// With --address, --env alone is for the remote peers. Together with --env-file, both are for all.
void set_local_variables(job_options& job, const std::vector<std::string>& given, bool has_file) {
    constexpr std::string_view of_launcher[] = {"COVEY_KEY_FILE", "COVEY_CLUSTER", "COVEY_JOIN", "COVEY_BIND", "COVEY_ADVERTISE"};
    std::string unset;
    for (const std::string& each : given) {
        const std::string name = each.substr(0, each.find('='));
        if (name == each || std::ranges::count(of_launcher, std::string_view(name)) != 0) continue;
        if (has_file) {
            job.base.environment.push_back(each);
        } else if (!name.starts_with("COVEY_") && !name.starts_with("_COVEY_") && std::getenv(name.c_str()) == nullptr) {
            unset.append(unset.empty() ? "" : ", ").append(name);
        }
    }
    if (unset.empty()) return;
    tell_user("--env sets ", unset, " only for the remote peers; for the main process too, use export or --env-file");
}

int run_in_queue(run_command chosen, bool is_count_given) {
    job_options& job = chosen.job;
    submit_options& queued = chosen.queued;
    job_spec& spec = queued.spec;
    const bool has_ranks = !job.ranks.empty();
    if (!has_ranks && is_count_given && job.peers == 1)
        throw_misuse("the main process runs here, so -n 1 leaves none for the cluster; `peerd submit -t` runs it there");
    if (job.threads != 0 && spec.needs.cpus == 0) spec.needs.cpus = job.threads;
    if (job.threads != 0 && job.threads != spec.needs.cpus)
        chosen.across.environment.push_back("COVEY_THREADS=" + std::to_string(job.threads));
    queued.mesh = chosen.across.mesh;
    queued.environment = chosen.across.environment;
    queued.bundle = chosen.across.bundle;
    spec.settings.stop_grace_s = job.stop_grace_s;
    spec.settings.has_helpers = job.has_helpers;
    if (spec.id.empty()) spec.id = "run-" + to_hex(random_id() >> 24, 10);
    const std::vector<std::string> argv = job.argv;
    const std::shared_ptr<const workspace> image = has_ranks ? nullptr : find_local_image(job, queued.bundle, true);
    if (image) prepare_local_gpu_device_files();

    // The observer's threads take no signals. Until the job begins, those end this process.
    const sigset_t heeded = signals_of_a_job();
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
    observer looking(queued.mesh, "peerd-run", following_members());
    pthread_sigmask(SIG_UNBLOCK, &heeded, nullptr);
    if (has_ranks) {
        spec.settings.attachment = "connection";
        spec.peers = spec.settings.ranks.emplace(parse_rank_range(job.ranks)).min;
        if (chosen.across.ranks_per_host != 0) spec.settings.ranks_per_host = chosen.across.ranks_per_host;
        spec.max_restarts = job.restarts_only_losses ? 0 : job.max_restarts;
        return hold_ranks(looking, submit_held_job(looking, queued, argv));
    }
    spec.settings.attachment = "main";
    spec.max_requeues = 0;
    spec.peers = is_count_given ? job.peers - 1 : count_daemons_for(looking, queued);
    queued.environment.insert(queued.environment.begin(), max_restarts_variable + ("=" + std::to_string(job.max_restarts)));
    if (job.isolate) queued.environment.emplace_back("COVEY_ISOLATE=1");
    if (!job.attaches && (!spec.settings.volumes.empty() || !queued.secrets.empty() || !spec.settings.outputs.empty()))
        warn_user("only the workers have volumes, outputs and secrets; `peerd submit` runs the main process with them");
    return run_attached_main(looking, submit_held_job(looking, queued, argv), job, chosen.across.bundle, image);
}

int run_job_command(run_command chosen, const CLI::App& command) {
    const auto is_given = [&command](const char* name) { return command.count(name) != 0; };
    const bool has_address = !chosen.across.mesh.address.empty();
    refuse_option_of_others(command);
    const std::string queue_option = first_queue_option(command);
    if (!queue_option.empty() && !has_address)
        throw_misuse(queue_option + " needs --address, because only the daemons have a queue, volumes and secrets");
    if (!complete_job(chosen.job, words_of_program(command), is_given, "peerd run")) return misused;
    const char* const usual_key = std::getenv("COVEY_KEY_FILE");
    if (has_address)
        chosen.across.mesh.key_file =
            !chosen.job.key_file.empty() || usual_key == nullptr ? std::exchange(chosen.job.key_file, {}) : usual_key;
    if (has_address) use_login(chosen.across.mesh, true, is_given("--cluster"));
    if (has_address) avoid_absent_daemon(chosen.across.mesh);
    if (!chosen.job.ranks.empty()) {
        check_rank_environment(chosen.across.environment);
        check_ranks_per_host_option(parse_rank_range(chosen.job.ranks), std::max(chosen.across.ranks_per_host, 1U));
    }
    if (has_address && chosen.job.ranks.empty() && !chosen.job.attaches)
        set_local_variables(chosen.job, chosen.across.environment, is_given("--env-file"));
    if (has_address && (!queue_option.empty() || is_user_of(chosen.across.mesh)))
        return run_in_queue(std::move(chosen), is_given("--peers"));
    if (has_address && !chosen.job.ranks.empty()) return run_ranks_across(chosen.job, chosen.across);
    if (has_address) return run_across(chosen.job, chosen.across, is_given("--peers"));
    const std::shared_ptr<const workspace> image = find_local_image(chosen.job, chosen.across.bundle, false);
    if (image) prepare_local_gpu_device_files();
    chosen.job.base.environment = job_environment(chosen.across.environment);
    return run_in_image(chosen.job, image);
}

}  // namespace

void add_run(command_line& line) {
    auto [command, options] =
        line.add<run_command>("run", "Start a program as several processes of one mesh, here or on several machines", run_job_command);
    command.footer(std::string("The program and its arguments follow the options: peerd run -n 4 ./app --its options\n") + run_help);
    command.prefix_command();
    for (const run_option& each : run_options) add_run_option(command, each, options.job);
    across_options& across = options.across;
    across.mesh.address.clear();
    add_value(command, "--address", "HOST:PORT", across.mesh.address,
              "Run on the machines of this member's mesh; --key-file is that mesh's key, and the job gets a new one")
        ->transform(as_address());
    add_list(command, "--env", "NAME=VALUE", across.environment,
             "Environment variable, with --address and no --env-file only for remote peers; NAME alone copies the local "
             "value; may be repeated")
        ->check(check_by(variable_name));
    add_env_file_option(command, across.environment);
    add_ranks_per_host_option(command, across.ranks_per_host)->needs("--address");
    add_bundle_options(command, across.bundle);
    for (const char* const name : {"--files", "--working-dir", "--exclude", "--host-dir"}) command.get_option(name)->needs("--address");
    add_certificate_options(command, across.mesh);
    const std::size_t own_options = command.get_options().size();
    add_value(command, "--id", "ID", options.queued.spec.id, "The job's id (default: a random one)")->check(check_by(check_job_id));
    add_queue_options(command, options.queued);
    add_output_option(command, options.queued.spec.settings);
    const std::vector<CLI::Option*> all = command.get_options();
    for (std::size_t i = own_options; i < all.size(); ++i) all[i]->group(queue_group);
}

}  // namespace peerd
