#include <peerd/daemon/daemon.hpp>

#include <peerd/access/accounts.hpp>
#include <peerd/access/audit_records.hpp>
#include <peerd/access/function_service.hpp>
#include <peerd/access/invitations.hpp>
#include <peerd/access/job_logins.hpp>
#include <peerd/access/rights.hpp>
#include <peerd/access/spare_logins.hpp>
#include <peerd/apps/app_service.hpp>
#include <peerd/apps/schedules.hpp>
#include <peerd/apps/secrets.hpp>
#include <peerd/attach/abandoned_jobs.hpp>
#include <peerd/attach/app_forwarder.hpp>
#include <peerd/autoscale/autoscale_service.hpp>
#include <peerd/autoscale/autoscaler.hpp>
#include <peerd/bundles/workspace.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/idle_ticks.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/services.hpp>
#include <peerd/common/text.hpp>
#include <peerd/daemon/membership_log.hpp>
#include <peerd/daemon/restore.hpp>
#include <peerd/daemon/upgrade_notes.hpp>
#include <peerd/hosting/bundle_transfer.hpp>
#include <peerd/hosting/confinement.hpp>
#include <peerd/hosting/demand.hpp>
#include <peerd/hosting/gpu_device_files.hpp>
#include <peerd/hosting/host_checks.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_leader.hpp>
#include <peerd/jobs/kept_logs.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/launch/process_group.hpp>
#include <peerd/observe/job_relay.hpp>
#include <peerd/storage/job_volumes.hpp>
#include <peerd/storage/storage_access.hpp>
#include <peerd/storage/storage_identity.hpp>
#include <peerd/storage/user_storage.hpp>

#include <covey/call/detail/certificate_rules.hpp>
#include <covey/call/detail/node_types.hpp>
#include <covey/fabric/detail/host.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/machine.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <list>
#include <set>
#include <sstream>
#include <thread>

#include <malloc.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;
using task_maker = std::function<covey::task<void>()>;

/// Waits for the event or the time, and resets the event.
covey::task<void> pause_until(covey::event& happened, covey::duration limit) {
    try {
        co_await covey::timeout(happened.wait(), limit);
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::timed_out) throw;
    }
    happened.reset();
}

/// A failure of one task must not stop the others.
covey::task<void> keep_running(task_maker make) {
    for (;;) {
        try {
            co_await make();
            co_return;
        } catch (const covey::stopped&) {
            co_return;
        } catch (const std::exception& e) {
            std::fprintf(stderr, "peerd: %s\n", e.what());
        }
        co_await covey::schedule_after(1s);
    }
}

/// Runs `step` whenever the event is set, and at least once per `interval`. A step that fails is simply run again.
covey::task<void> repeat(task_maker step, covey::event& woken, covey::duration interval) {
    for (;;) {
        try {
            co_await step();
        } catch (const std::exception&) {
            // A stop request ends the pause below.
        }
        co_await pause_until(woken, periodic_pause(interval));
    }
}

/// Makes a step of a function that does not suspend.
covey::task<void> as_task(std::function<void()> step) {
    step();
    co_return;
}

/// glibc keeps what a burst of commands or output has freed, which would make an idle daemon large.
covey::task<void> release_memory() {
#ifdef __GLIBC__
    malloc_trim(0);
#endif
    co_return;
}

host_report identity_of(const up_options& options, const record_store& records, const covey::peer& self) {
    const std::vector<covey::member> members = self.members();
    const covey::member& own = members.front();
    host_report report;
    report.daemon = records.id();
    report.boot = records.boot();
    report.name = own.name();
    report.is_closing = options.refuses_jobs;
    if (!options.state.storage.empty()) report.storage = storage_of(options.state);
    report.lease_ms = options.state.lease_s * 1000;
    report.capacity.cpus = options.state.cpus != 0 ? options.state.cpus : self.threads();
    report.capacity.memory_mib = options.peer.memory_mib != 0 ? options.peer.memory_mib : covey::machine_memory_mib();
    report.capacity.custom.insert(own.resources().begin(), own.resources().end());
    report.labels.insert(own.labels().begin(), own.labels().end());
    if (options.gpus != 0) report.gpus = covey::machine_gpus();
    if (report.gpus.empty()) {
        for (unsigned i = 0; i < options.gpus; ++i) report.gpus.push_back(std::to_string(i));
    }
    report.gpus.resize(std::min<std::size_t>(report.gpus.size(), options.gpus));
    return report;
}

/// What a daemon with --state-dir runs. Make it before the peer, which it must outlive.
class state_services {
public:
    state_services(const up_options& options, job_host& host, covey::peer_config& config)
        : m_options(options),
          m_host(host),
          m_records(options.state, config),
          m_files(m_records, host.programs()),
          m_secrets(m_records, options.secrets_key_file),
          m_leader(m_records, given_storage(options.state), [this](job_scheduler& scheduler) { show_autoscaler(scheduler, m_records); }),
          m_jobs(options.state, m_files, may_have_volume,
                 [this] {
                     m_report_now.set();  // a report makes the leader schedule
                     m_files_changed.set();
                     end_rest();
                 }),
          m_storage(options.state, options.scaling.is_worker),
          m_volumes(m_jobs, host, m_storage),
          m_audit(options.state.directory) {
        if (!options.mesh.certificates.empty()) prepare_for_users(config);
    }

    /// Call it before the peer has links.
    void attach(covey::service_host& services) {
        provide(services, m_audit);
        if (m_accounts) m_accounts->attach(services);
    }

    void start(covey::peer& self) {
        const std::string address = to_string(self.address());
        const std::chrono::milliseconds lease = std::chrono::seconds(m_options.state.lease_s);
        m_records.attach(self);
        m_audit.connect(self.members().front().name(), [this] { m_audit_changed.set(); });
        covey::scope& tasks = m_tasks.emplace(self.root_context());
        const bool has_no_storage = m_options.scaling.is_worker && m_options.state.storage.empty();
        host_report identity = identity_of(m_options, m_records, self);
        identity.confines = m_confinement && m_confinement->obstacle().empty();
        job_runner& runner = m_runner.emplace(
            m_host, tasks,
            job_runner::setup{std::move(identity),
                              address.substr(0, address.rfind(':')),
                              has_no_storage ? no_storage : storage_of(m_options.state),
                              log_directory(m_options.state),
                              std::bind_front(&state_services::prepare_launch, this),
                              [this] {
                                  m_report_now.set();
                                  m_apps_changed.set();
                                  end_rest();
                              },
                              [this](const std::string& id, std::uint64_t first) { return copy_job_log(m_jobs, id, first); },
                              {m_options.state.directory, m_host.programs().directory()}});
        job_agent& agent = m_agent.emplace(job_agent{m_records, runner, m_report_now, lease});
        const std::string& bound = m_options.peer.advertise.empty() ? address : m_options.mesh.address;
        const std::filesystem::path addresses_file = std::filesystem::absolute(m_options.state.directory + app_addresses_file);
        std::error_code full_disk;  // which the daemon reports itself
        std::filesystem::create_directory(addresses_file.parent_path(), full_disk);
        app_forwarder& forwarder = m_forwarder.emplace(m_records, tasks);
        m_apps.emplace(m_files, runner, m_secrets, tasks,
                       app_service::setup{self.members().front().name(), bound.substr(0, bound.rfind(':')),
                                          address.substr(0, address.rfind(':')), addresses_file, m_apps_changed, m_app_records_changed,
                                          m_leader.has_news(), std::bind_front(&app_forwarder::update, &forwarder)});
        if (m_accounts && m_confinement) provide(self.services(), *m_accounts, *m_confinement);
        mesh_options own_mesh = m_options.mesh;
        own_mesh.address = address;
        if (const std::string& key = m_options.authority_key_file; !key.empty())
            provide(self.services(), m_issuer.emplace(issuer::setup{own_mesh, key, m_options.secrets_key_file, m_storage.given()}));
        m_logins.emplace(std::move(own_mesh), m_records, tasks);
        provide(self.services(), m_functions.emplace(m_volumes, m_storage, m_records, addresses_file, tasks));
        provide(self.services(), static_cast<capacity_lender&>(runner));
        provide(self.services(), m_records, m_files, m_secrets, m_leader, m_jobs, m_storage, m_volumes, agent, *m_apps);

        keep_up([this] { return m_records.tick(); }, m_records.tick_interval());
        keep_up([&agent] { return agent.report(); }, std::min<covey::duration>(1s, lease / 10), &m_report_now);
        keep_up([&runner] { return as_task([&runner] { runner.check_lease(); }); }, lease / 20);
        keep_up([&runner] { return runner.check_disks(); }, 1s);
        keep_up([this] { return m_leader.schedule(); }, 250ms, &m_leader.has_news());
        keep_up([this] { return m_files.keep(); }, 1s, &m_files_changed);
        keep_up([this] { return m_volumes.trim_cache(); }, 1min);
        keep_up([this] { return m_volumes.guard_disk(); }, 250ms);
        keep_up([&runner] { return as_task([&runner] { runner.check_journals(); }); }, 100ms);
        keep_up([this] { return replicate_new_entries(); }, 10s, &m_audit_changed);
        if (m_accounts) keep_up([this] { return m_accounts.value().refresh(false); }, 1s);
        if (!m_options.authority_key_file.empty()) keep_up([this] { return renew_spare_logins(m_records); }, 10s);
        keep_up([this] { return m_abandoned.sweep(); }, 10s);
        keep_up(release_memory, 10s);
        tasks.spawn(keep_running([this] { return run_schedules(m_jobs); }));
        keep_up([this] { return as_task([this] { m_apps->update(); }); }, 250ms, &m_apps_changed);
        keep_up([this] { return m_apps->synchronize(false); }, 250ms, &m_app_records_changed);
        tasks.spawn(keep_running([this] { return watch_for_work(); }));
        tasks.spawn(keep_running([this] { return report_activity(m_records, m_host); }));
    }

    /// Takes no more jobs, lets workers leave, and waits for the jobs whose main peer is here.
    void finish_jobs() {
        if (!may_finish_jobs()) return;
        m_runner->begin_draining();
        m_apps->begin_leaving();
        m_host.end_workers();
        while (m_runner->has_running_main() && may_finish_jobs()) std::this_thread::sleep_for(50ms);
    }

    /// Ends this daemon's processes, hands their jobs back, and stops all tasks. Call it before the peer leaves.
    void close() {
        m_runner->begin_closing();
        m_report_now.set();
        m_host.end_workers();
        count_killed(m_apps->close(std::max<std::chrono::milliseconds>(worker_grace(grace), 1s + grace)));
        m_host.close();
        m_records.self().run(shut_down());
    }

private:
    /// Makes the accounts and the confinement of users' jobs, and adds the label of the authority. Throws std::runtime_error.
    void prepare_for_users(covey::peer_config& config) {
        const covey::net::certificate_files& files = m_options.mesh.certificates;
        const std::string own = covey::net::certificate::load(files)->name().name;
        std::map<std::string, std::string> founders;
        if (!m_options.authority_key_file.empty()) {
            covey::net::authority::load(files.authority, m_options.authority_key_file);
            config.add_label(std::string(authority_label) + "=yes");
            founders[own] = "peer";
            std::string administrator;
            if (std::ifstream(std::filesystem::path(m_options.authority_key_file).replace_filename(first_administrator_file)) >>
                administrator)
                founders[administrator] = "deploy";
        }
        m_accounts.emplace(m_records, m_options.state.directory, own, std::move(founders));
        m_confinement.emplace(job_confinement::setup{
            {m_options.state.directory, m_host.programs().directory(), m_storage.location(), m_options.mesh.key_file, files.private_key,
             m_options.secrets_key_file, m_options.authority_key_file, m_options.scaling.config_file},
            m_options.shared_paths,
            m_options.writable_paths});
        if (!m_confinement->obstacle().empty() && !m_options.refuses_jobs)
            std::fprintf(stderr, "peerd: warning: this daemon takes no jobs of users, because it cannot isolate them: %s\n",
                         m_confinement->obstacle().c_str());
    }

    /// Repeats a step at that interval, and at once when the event is set. A daemon that rests does so only every few seconds.
    void keep_up(task_maker step, covey::duration interval, covey::event* woken = nullptr) {
        const std::lock_guard lock(m_loops_mutex);
        m_loops.push_back(woken != nullptr ? woken : &m_own_events.emplace_back());
        m_tasks->spawn(repeat(std::move(step), *m_loops.back(), interval));
    }

    void end_rest() {
        if (idle_tick.exchange(0s) == 0s) return;
        const std::lock_guard lock(m_loops_mutex);
        for (covey::event* const each : m_loops) each->set();
    }

    /// A daemon rests while it is alone, and has neither jobs nor apps.
    covey::task<void> watch_for_work() {
        const auto has_ended = [](const std::shared_ptr<hosted_job>& job) { return job->has_ended(); };
        const auto has_records = [this](std::string_view prefix) { return !m_records.local_copy(std::string(prefix)).empty(); };
        const std::chrono::seconds tick(std::clamp(m_options.state.lease_s / 4, 1U, 5U));
        for (int quiet = 0;;) {
            covey::peer& self = m_records.self();
            co_await covey::when_any(self.next_change(self.change_count()), covey::schedule_after(periodic_pause(500ms)));
            const store_status status = m_records.status();
            const bool is_alone = m_records.daemons().size() == 1 && (status.store == 0 || (status.is_leader && status.voters.size() == 1));
            const bool is_quiet = is_alone && std::ranges::all_of(m_host.jobs(), has_ended) && !has_records(apps_prefix) &&
                                  !has_records(rollouts_prefix) && !has_records(active_jobs_prefix);
            quiet = is_quiet ? std::min(quiet + 1, 2) : 0;
            quiet == 2 ? idle_tick.store(tick) : end_rest();
        }
    }

    /// It lets the command that has caused an entry go on first, and takes several at once.
    covey::task<void> replicate_new_entries() {
        if (m_audit.unreplicated(0).empty()) co_return;
        co_await covey::schedule_after(200ms);
        const auto alone = co_await m_replicating.lock();
        co_await replicate_audit(m_audit, m_records);
    }

    covey::task<void> replicate_last_entries() {
        const auto alone = co_await m_replicating.lock();
        if (m_records.status().leader) co_await replicate_audit(m_audit, m_records);
    }

    covey::task<void> admit_user(const std::string& user, const job_spec& spec, std::uint32_t count, launch_options& launch) {
        if (!m_confinement) throw host_fault("this daemon has no certificate, so it takes no jobs of users");
        check_user_name(user);
        co_await require_shares(m_records, spec);
        co_await covey::blocking([&] { m_confinement->apply(launch, user, count); });
    }

    /// The folders that these variables name are mounted, so the user must not choose them: call it after all that set the user's
    /// variables. Blocks.
    void add_user_folders(const std::string& user, launch_options& launch) {
        const std::string storage = make_user_storage(m_storage, user, launch.other_user), addresses = m_apps->addresses_file_of(user);
        launch.variables.insert(launch.variables.end(), {"COVEY_JOB_STORAGE=" + storage, "COVEY_APPS_FILE=" + addresses});
    }

    covey::task<void> prepare_launch(const job_spec& spec, job_order& order, launch_options& launch) {
        const std::string user = owner_in(spec.id);
        co_await m_files.fetch_for_launch(files_of(spec));
        if (!user.empty()) co_await admit_user(user, spec, order.count, launch);
        co_await m_apps->add_variables(spec, order, launch);
        co_await m_secrets.add_to_job(spec, launch);
        if (!user.empty()) co_await covey::blocking([&] { add_user_folders(user, launch); });
        m_functions->add_to_replica(spec, launch);
        m_logins->add_to_job(spec, launch);
        co_await withhold_wrong_storage(spec, launch);
        co_await m_volumes.mount(spec, order, launch, *m_tasks);
        if (is_replica_id(spec.id)) co_await m_apps->replicas().add_files(spec, launch);
        co_await add_workspace(m_files.store(), spec.program, launch);
        co_await m_volumes.keep_outputs(spec, order, launch);
        co_await prepare_growing_job(m_records.self(), spec, order);
    }

    covey::task<void> shut_down() {
        co_await m_volumes.close();
        co_await m_agent->hand_back();
        try {
            co_await covey::timeout(replicate_last_entries(), 2s);
        } catch (const std::exception&) {
            // Its own file has them.
        }
        co_await m_leader.close();
        m_forwarder->close();
        m_tasks->request_stop();
        try {
            co_await m_tasks->join();
        } catch (...) {
            // They were asked to stop.
        }
        m_tasks.reset();  // it must not outlive the peer
        co_await m_records.close();
        if (m_options.scaling.is_worker) co_await hand_over_logs(m_jobs);
    }

    const up_options& m_options;
    job_host& m_host;
    covey::event m_report_now;
    covey::event m_files_changed;
    covey::event m_apps_changed;
    covey::event m_app_records_changed;
    covey::event m_audit_changed;
    covey::async_mutex m_replicating;
    std::mutex m_loops_mutex;  // guards the next two
    std::list<covey::event> m_own_events;
    std::vector<covey::event*> m_loops;
    record_store m_records;
    job_files m_files;
    secret_store m_secrets;
    job_leader m_leader;
    job_service m_jobs;
    abandoned_jobs m_abandoned{m_jobs};
    own_storage m_storage;
    job_volumes m_volumes;
    audit_log m_audit;
    std::optional<account_service> m_accounts;  // it and the next need certificates
    std::optional<job_confinement> m_confinement;
    std::optional<issuer> m_issuer;
    std::optional<covey::scope> m_tasks;  // it and the rest exist after `start`
    std::optional<job_runner> m_runner;
    std::optional<job_agent> m_agent;
    std::optional<app_forwarder> m_forwarder;
    std::optional<app_service> m_apps;
    std::optional<job_logins> m_logins;
    std::optional<function_service> m_functions;
};

/// Returns the first word with a digit: "A100" for "NVIDIA A100-SXM4-80GB", and "4090" for "NVIDIA GeForce RTX 4090".
std::string short_gpu_model(std::string name) {
    std::ranges::replace(name, '-', ' ');
    std::istringstream words(name);
    for (std::string word; words >> word;) {
        if (word.find_first_of("0123456789") != std::string::npos) return word;
    }
    return {};
}

/// For the label by which a job or function asks for a model of GPU. Returns an empty text unless all GPUs of this host are of
/// one model.
std::string find_gpu_model() {
    std::set<std::string> models;
    std::error_code no_driver;
    for (const auto& each : std::filesystem::directory_iterator("/proc/driver/nvidia/gpus", no_driver)) {
        std::string line;
        std::getline(std::ifstream(each.path() / "information"), line);
        models.insert(line.starts_with("Model:") ? short_gpu_model(line) : "");
    }
    return models.size() == 1 ? *models.begin() : "";
}

covey::peer_config config_of(const up_options& options) {
    covey::peer_config config = options.peer;
    config.bind = options.mesh.address;
    set_trust(config, options.mesh);
    config.role = covey::member_role::serve;
    config.rdma_device = "none";  // a daemon holds no objects
    if (const std::string model = options.gpus != 0 ? find_gpu_model() : ""; !model.empty()) config.add_label("gpu_model=" + model);
    for (const std::string& label : options.labels) config.add_label(label);
    for (const std::string& resource : options.resources) config.add_resource(resource);
    config.gpus = static_cast<std::uint16_t>(options.gpus);
    return config;
}

/// `host` may be null.
void warn_of_host(job_host* host, unsigned gpus) {
    if (const std::string fault = host != nullptr ? find_exec_fault(host->programs().directory()) : ""; !fault.empty())
        std::fprintf(stderr, "peerd: warning: %s\n", fault.c_str());
    if (gpus == 0) return;
    const std::size_t seen = covey::machine_gpus().size();
    if (seen < gpus) std::fprintf(stderr, "peerd: warning: --gpus is %u, but this daemon sees %zu\n", gpus, seen);
    for (const host_check& each : {check_gpu_driver(), check_gpu_device_files()}) {
        if (!each.advice.empty()) std::fprintf(stderr, "peerd: warning: %s; %s\n", each.found.c_str(), each.advice.c_str());
    }
}

deploy_options deploy_options_of(const up_options& options) {
    deploy_options deploying = options.deploying;
    if (options.state.directory.empty()) return deploying;
    deploying.takes_programs = true;
    deploying.enabled_by = "--state-dir";
    if (deploying.directory.empty()) deploying.directory = options.state.directory + "/programs";
    return deploying;
}

void announce_start(const up_options& options, const covey::peer& self, bool takes_programs) {
    if (options.mesh.json) {
        print_json({{"event", "up"},
                    {"id", covey::to_string(self.id())},
                    {"address", covey::to_string(self.address())},
                    {"cluster", options.mesh.cluster},
                    {"has_key", !options.mesh.key_file.empty()},
                    {"takes_programs", takes_programs}},
                   -1);
    } else {
        std::printf("up at %s, cluster \"%s\", id %s%s%s\n", covey::to_string(self.address()).c_str(), options.mesh.cluster.c_str(),
                    covey::to_string(self.id()).c_str(), options.mesh.key_file.empty() ? ", without a key" : "",
                    takes_programs ? ", accepts jobs" : "");
    }
}

}  // namespace

int run_up(const up_options& options) {
    block_stop_signals();
    std::setvbuf(stdout, nullptr, _IOLBF, 0);

    covey::peer_config config = config_of(options);
    const std::vector<covey::node_type> node_types = covey::detail::parse_node_types(options.node_types);
    set_drain_timeout(options.drain_timeout_s);
    const bool has_state = !options.state.directory.empty();
    if (has_state) make_state_directory(options.state.directory);
    if (has_state && !options.state.recovers) print_upgrade_notes(options.state.directory);
    if (options.state.recovers) prepare_restore(options.state, !config.key_file.empty(), config.certificate_files());
    const std::unique_ptr<job_host> host = make_job_host(deploy_options_of(options), config);
    if (host) create_gpu_device_files();
    if (host && covey::detail::has_rdma_card()) covey::detail::raise_locked_memory_limit();  // for NCCL in jobs
    warn_of_host(host.get(), options.gpus);
    std::optional<state_services> state;
    if (has_state) state.emplace(options, *host, config);
    launcher_reports reports(!config.certificate_files().empty());
    job_relay relay(reports);
    std::promise<void> startup;
    covey::peer self(config, [&](covey::peer& joining) {
        joining.services().get<service_startup>()->done = startup.get_future();
        if (host != nullptr) provide(joining.services(), *host);
        provide(joining.services(), reports, relay);
        joining.services().get<covey::detail::certificate_rules>()->set_call_rule(may_call);
        if (state) state->attach(joining.services());
        set_default_node_types(joining.services(), node_types);
    });
    std::promise<void> started = std::move(startup);  // after a failure, it releases the calls for which the peer's destructor waits
    std::optional<autoscaler> scaler;
    if (!options.scaling.config_file.empty()) scaler.emplace(options.scaling.config_file, options.mesh);
    if (state) state->start(self);
    started.set_value();
    announce_start(options, self, host != nullptr);
    if (scaler) scaler->start(&self);
    std::thread teller([&self, json = options.mesh.json] {
        try {
            self.run(tell_changes(self, json));
        } catch (const covey::stopped&) {
            // It has left.
        }
    });

    const int number = wait_for_stop_signal();
    std::puts(options.mesh.json ? R"({"event":"leaving"})" : "leaving");
    scaler.reset();
    if (number == SIGTERM) begin_drain();
    if (state) state->finish_jobs();
    if (state) state->close();
    if (host != nullptr) host->close();
    end_drain();
    reports.close();
    relay.close();
    self.leave();
    teller.join();
    return 0;
}

}  // namespace peerd
