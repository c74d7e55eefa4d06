#include <peerd/cli/submit.hpp>

#include <peerd/apps/secrets.hpp>
#include <peerd/cli/command_line.hpp>
#include <peerd/common/log_printer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/autoscale_load.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/kept_logs.hpp>
#include <peerd/remote/bundle_transfer.hpp>
#include <peerd/remote/machines.hpp>

#include <covey/call/remote.hpp>
#include <covey/net/hello.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <set>
#include <thread>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr covey::duration records_deadline = 15s;
constexpr auto reconnect_timeout = 10min;

template <class... Args>
auto ask_daemon(observer& looking, covey::peer_id daemon, covey::duration deadline, Args&&... args) {
    looking.wait_for(daemon);
    return looking.self().run(looking.self().remote(covey::on(daemon, {.deadline = deadline}), std::forward<Args>(args)...));
}

/// Reads the logs that the daemons have of one job, each from where it last stopped.
class log_follower {
public:
    log_follower(std::string id, bool json) : m_id(std::move(id)), m_printer(json) {}

    /// Prints what is new, ordered by time. A daemon that does not answer is reported once, and asked again later or at the last poll.
    void poll(observer& looking, const std::vector<covey::member>& daemons, bool is_last) {
        constexpr int pages_max = 16;
        std::multimap<std::int64_t, log_piece> pieces;
        for (const covey::member& m : daemons) {
            source& from = m_sources[daemon_id_of(m)];
            if (!is_last && from.failed_peer == m.id() && steady_ms() < from.retry_at) continue;
            try {
                for (int i = 0; i < pages_max; ++i) {
                    log_page page = ask_daemon(looking, m.id(), 5s, tell_job_log, m_id, from.cursor);
                    from.cursor = page.next;
                    if (page.pieces.empty()) break;
                    for (log_piece& piece : page.pieces) {
                        from.latest_ms = std::max(from.latest_ms, piece.time_ms);  // its clock may step back
                        pieces.emplace(from.latest_ms, std::move(piece));
                    }
                }
            } catch (const std::exception& e) {
                if (from.failed_peer != m.id())
                    std::fprintf(stderr, "peerd: no output from %s: %s\n", m.name().c_str(), words_of(e).c_str());
                from.failed_peer = m.id();
                from.retry_at = steady_ms() + 10s;
            }
        }
        for (const covey::member& m : daemons) poll_kept(looking, m, pieces);
        for (const auto& [time, piece] : pieces) m_printer.print(piece.peer, piece.is_error, piece.text);
    }
    /// Names the daemons that have run the job, but were not in the mesh to be asked.
    void finish(const job_record& job) {
        m_printer.finish();
        std::map<std::string, std::string> absent = daemons_used_by(job);
        for (const auto& [daemon, from] : m_sources) absent.erase(std::to_string(daemon));
        for (const auto& [daemon, name] : absent)
            std::fprintf(stderr, "peerd: no output from %s: the job ran there, but that daemon is down\n", printable(name).c_str());
    }

private:
    /// Continues the logs of workers that have left, from the copies that this daemon keeps.
    void poll_kept(observer& looking, const covey::member& keeper, std::multimap<std::int64_t, log_piece>& pieces) {
        const source& itself = m_sources[daemon_id_of(keeper)];
        if (keeper.label(worker_label) || (itself.failed_peer == keeper.id() && steady_ms() < itself.retry_at)) return;
        try {
            for (int pages_left = 256; pages_left != 0; --pages_left) {
                std::map<daemon_id, log_cursor> cursors;
                for (const auto& [id, from] : m_sources) cursors[id] = from.cursor;
                std::map<daemon_id, log_page> pages = ask_daemon(looking, keeper.id(), 5s, tell_kept_logs, m_id, cursors);
                if (pages.empty()) break;
                for (auto& [id, page] : pages) {
                    source& from = m_sources[id];
                    from.cursor = page.next;
                    for (log_piece& piece : page.pieces) {
                        from.latest_ms = std::max(from.latest_ms, piece.time_ms);
                        pieces.emplace(from.latest_ms, std::move(piece));
                    }
                }
            }
        } catch (const std::exception&) {
            // It is too old to keep any, or its failure is reported with its own log.
        }
    }

    struct source {
        log_cursor cursor;
        std::int64_t latest_ms = 0;
        covey::peer_id failed_peer;
        std::chrono::milliseconds retry_at{};
    };
    const std::string m_id;
    log_printer m_printer;
    std::map<daemon_id, source> m_sources;
};

/// Waits for the end of a job. When daemons fail, it connects again to any that it has seen.
class job_waiter {
public:
    job_waiter(observer& first, mesh_options mesh, std::string id, log_follower* log)
        : m_looking(&first), m_mesh(std::move(mesh)), m_id(std::move(id)), m_log(log), m_addresses{m_mesh.address} {}

    job_record wait() {
        std::chrono::milliseconds answered = steady_ms();
        for (std::chrono::milliseconds pause = 10ms;; pause = std::min<std::chrono::milliseconds>(pause + 10ms, 250ms)) {
            std::optional<job_record> job;
            try {
                job = poll();
            } catch (const std::exception& e) {
                if (steady_ms() - answered > reconnect_timeout) throw covey::error(covey::errc::unreachable, words_of(e));
                if (!std::exchange(m_is_cut_off, true)) std::fprintf(stderr, "peerd: %s; retrying\n", words_of(e).c_str());
                m_looking = nullptr;
                std::this_thread::sleep_for(250ms);
                continue;
            }
            if (!job) throw std::runtime_error("job " + m_id + " is no longer known");
            if (job->has_ended()) return std::move(*job);
            answered = steady_ms();
            m_is_cut_off = false;
            if (job->phase == job_phase::queued && !job->reason.empty() && std::exchange(m_reason, job->reason) != job->reason)
                std::fprintf(stderr, "peerd: job %s is queued: %s\n", m_id.c_str(), printable(job->reason).c_str());
            std::this_thread::sleep_for(pause);
        }
    }

private:
    std::optional<job_record> poll() {
        if (m_looking == nullptr) {
            m_mesh.address = m_addresses[++m_attempt % m_addresses.size()];
            m_looking = &m_own.emplace(m_mesh, "peerd-wait", following_members());
        }
        const std::vector<covey::member> daemons = state_daemons(*m_looking);
        if (daemons.empty()) throw std::runtime_error("no daemon with a state directory answers");
        for (const covey::member& m : daemons) {
            const std::string address = to_string(m.address());
            if (std::count(m_addresses.begin(), m_addresses.end(), address) == 0) m_addresses.push_back(address);
        }
        std::optional<job_record> job = ask_daemon(*m_looking, daemons[0].id(), records_deadline, find_job, m_id);
        if (m_log != nullptr) m_log->poll(*m_looking, daemons, !job || job->has_ended());
        return job;
    }

    observer* m_looking;
    std::optional<observer> m_own;
    mesh_options m_mesh;
    const std::string m_id;
    log_follower* const m_log;
    std::vector<std::string> m_addresses;
    std::size_t m_attempt = 0;
    std::string m_reason;
    bool m_is_cut_off = false;
};

void print_job_state(const job_record& job) {
    const nlohmann::json exit_code = job.has_ended() ? nlohmann::json(job.exit_code) : nlohmann::json();
    print_json({{"job", job.spec.id}, {"state", phase_name(job.phase)}, {"exit_code", exit_code}, {"reason", job.reason}}, -1);
}

int report_job_end(const job_record& job, bool json) {
    if (json) {
        print_job_state(job);
    } else if (job.phase != job_phase::succeeded) {
        const std::string how = job.phase == job_phase::stopped ? job.reason : phase_name(job.phase) + (": " + job.reason);
        std::fprintf(stderr, "peerd: job %s %s\n", job.spec.id.c_str(), printable(how).c_str());
    }
    return job.exit_code;
}

std::optional<job_record> find_submitted(observer& looking, const std::string& id) {
    const std::vector<covey::member> daemons = state_daemons(looking);
    if (daemons.empty()) return std::nullopt;
    return ask_daemon(looking, daemons[0].id(), records_deadline, find_job, id);
}

struct submit_command {
    submit_options job;
    bool detaches = false;
    bool resumes = false;
};

submission send_submission(observer& looking, const submit_command& options, const std::vector<std::string>& argv) {
    const covey::peer_id daemon = find_state_daemon(looking);
    job_spec spec = prepare_spec(looking, daemon, options.job, argv);
    if (spec.id.empty()) {
        char text[16];
        std::snprintf(text, sizeof text, "job-%010llx", static_cast<unsigned long long>(random_id() >> 24));
        spec.id = text;
    }
    submission made;
    try {
        made = ask_daemon(looking, daemon, 30min, submit_job, spec, options.resumes);
    } catch (const covey::error& e) {
        throw covey::error(covey::errc::unreachable, words_of(e) + "; the job may have been recorded, so retry with --id " + spec.id);
    }
    if (made.job.spec.program != spec.program || made.job.spec.argv != spec.argv)
        std::fprintf(stderr, "peerd: job %s exists with another program or arguments, which are kept\n", spec.id.c_str());
    return made;
}

int run_submit(const submit_command& options, const CLI::App& command) {
    const std::optional<std::vector<std::string>> argv = program_arguments(command);
    if (!argv) return misused;
    const mesh_options& mesh = options.job.mesh;
    observer looking(mesh, "peerd-submit", following_members());
    submission made;
    try {
        made = send_submission(looking, options, *argv);
    } catch (const start_failure& failure) {
        std::fprintf(stderr, "peerd: %s\n", failure.what.c_str());
        return failure.exit_code;
    }
    const std::string& id = made.job.spec.id;
    const bool is_old = !made.is_new && made.job.has_ended();
    if (is_old) {
        std::fprintf(stderr, "peerd: job %s has already ended (%s)%s; to run it again, %s\n", id.c_str(), phase_name(made.job.phase),
                     options.detaches ? "" : ", and this is its old output",
                     made.job.phase == job_phase::succeeded ? "use another --id" : "add --resume");
    }
    if (options.detaches) {
        if (mesh.json) {
            print_json({{"job", id}, {"new", made.is_new}, {"state", phase_name(made.job.phase)}}, -1);
        } else {
            std::puts(id.c_str());
        }
        return worked;
    }
    if (!is_old)
        std::fprintf(stderr, "peerd: %s job %s; it outlives this command\n", made.is_new ? "submitted" : "attached to", id.c_str());
    log_follower log(id, mesh.json);
    const job_record job = job_waiter(looking, mesh, id, &log).wait();
    log.finish(job);
    return report_job_end(job, mesh.json);
}

struct wait_command {
    mesh_options mesh;
    std::string id;
};

int run_wait(const wait_command& options) {
    observer looking(options.mesh, "peerd-wait", following_members());
    if (!find_submitted(looking, options.id))
        throw std::runtime_error("no job " + options.id + " was submitted; `peerd ps --all` lists the jobs");
    return report_job_end(job_waiter(looking, options.mesh, options.id, nullptr).wait(), options.mesh.json);
}

/// What the daemons should agree on.
struct daemon_census {
    std::set<std::uint64_t> stores;
    std::size_t leaders = 0;
    std::multiset<std::string> storages;  // an empty one is a daemon's default

    void print_warnings() const {
        const auto warn = [](const char* text) { std::fprintf(stderr, "peerd: warning: %s\n", text); };
        if (stores.size() > 1 || leaders > 1) {
            warn(stores.size() > 1 ? "the daemons belong to different stores, and do not share their jobs"
                                   : "there is more than one leader");
            warn("if this lasts, as after a wrong --recover, stop the daemons of one side and empty their state directories");
        }
        if (storages.size() < 2) return;
        if (storages.count("") == storages.size()) {
            warn("each daemon has its own default storage, so a job that moves repeats its durable steps; give all the same --storage");
        } else if (storages.count(*storages.begin()) != storages.size()) {
            warn("the daemons differ in --storage, so jobs cannot move or spread freely, or repeat their durable steps; give all the same");
        }
    }
};

int run_state(const mesh_options& options) {
    observer looking(options, "peerd-state");
    std::vector<std::vector<std::string>> rows{{"DAEMON", "NAME", "ROLE", "STORE", "TERM", "VOTERS", "STORAGE"}};
    daemon_census census;
    nlohmann::json all = nlohmann::json::array();
    for (const covey::member& m : state_daemons(looking)) {
        std::string role = "unreachable";
        store_status status;
        std::optional<std::string> storage;
        try {
            status = ask_daemon(looking, m.id(), 3s, tell_store);
            const bool is_voter = std::count(status.voters.begin(), status.voters.end(), daemon_id_of(m)) != 0;
            role = status.is_leader ? "leader" : is_voter ? "voter" : m.label(worker_label) ? "worker" : "spare";
            storage = ask_daemon(looking, m.id(), 3s, tell_job_storage);
            census.storages.insert(*storage);
        } catch (const std::exception&) {
            // Its role says so, or the caller may not see the storage.
        }
        if (status.store != 0) census.stores.insert(status.store);
        if (status.is_leader) ++census.leaders;
        std::vector<std::string> voters(status.voters.size());
        std::transform(status.voters.begin(), status.voters.end(), voters.begin(), hex_of_id);
        const std::string id = hex_of_id(daemon_id_of(m));
        const std::string store = status.store == 0 ? "-" : hex_of_id(status.store);
        rows.push_back({id, m.name(), role, store, std::to_string(status.term), CLI::detail::join(voters, ",")});
        all.push_back({{"daemon", id}, {"name", m.name()}, {"role", role}, {"store", store}, {"term", status.term}, {"voters", voters}});
        rows.back().push_back(!storage ? "-" : storage->empty() ? "default" : printable(*storage));
        all.back()["storage"] = storage ? nlohmann::json(*storage) : nlohmann::json();
    }
    if (options.json) {
        print_json(all);
    } else {
        print_columns(rows);
    }
    std::fflush(stdout);
    census.print_warnings();
    return worked;
}

}  // namespace

std::optional<std::vector<std::string>> program_arguments(const CLI::App& command) {
    std::vector<std::string> argv = command.remaining();
    if (!argv.empty() && argv[0] == "--") argv.erase(argv.begin());
    const bool has_program = !argv.empty() && !argv[0].empty();
    if (has_program && argv[0][0] != '-') return argv;
    std::fprintf(stderr, "peerd: %s; the program and its arguments follow the options (see --help)\n",
                 has_program ? ("unknown option " + argv[0]).c_str() : "no program to run");
    return std::nullopt;
}

std::vector<covey::member> state_daemons(observer& looking) {
    std::vector<covey::member> all = looking.view().members;
    std::erase_if(all, [](const covey::member& m) { return daemon_id_of(m) == 0; });
    if (all.empty()) return all;
    // A suspected daemon stays in the list, because it may be only slow and have a job's output.
    const auto alive = std::find_if(all.begin(), all.end(), [](const covey::member& m) { return m.state() == covey::member_state::alive; });
    if (alive != all.end()) std::rotate(all.begin(), alive, alive + 1);
    looking.wait_for(all[0].id());
    return all;
}

covey::peer_id find_state_daemon(observer& looking) {
    const std::vector<covey::member> all = state_daemons(looking);
    if (all.empty()) throw std::runtime_error("no daemon of that mesh keeps jobs; start `peerd up` with --state-dir DIRECTORY");
    return all[0].id();
}

job_spec prepare_spec(observer& looking, covey::peer_id daemon, const submit_options& options, const std::vector<std::string>& argv) {
    job_spec spec = options.spec;
    spec.argv = argv;
    spec.by = own_name();
    spec.environment = job_environment(options.environment);
    covey::peer_config parsed;
    for (const std::string& each : options.resources) parsed.add_resource(each);
    for (const std::string& each : options.where) parsed.add_label(each);
    spec.needs.custom.insert(parsed.resources.begin(), parsed.resources.end());
    spec.where.insert(parsed.labels.begin(), parsed.labels.end());
    if (options.max_peers != 0 && options.max_peers < spec.peers) throw start_failure{"--max-peers must be at least -n", misused};
    if (options.max_peers != 0) set_max_peers(spec, options.max_peers);
    name_secrets(spec, options.secrets);
    const bundle files = collect_bundle(path_of(argv[0]), options.bundle);
    looking.self().run(send_bundle(daemon, files));
    spec.program = files.hash;
    spec.blobs = files.parts();
    return spec;
}

std::vector<job_record> list_submitted(observer& looking, bool with_ended) {
    const std::vector<covey::member> daemons = state_daemons(looking);
    if (daemons.empty()) return {};
    return ask_daemon(looking, daemons[0].id(), records_deadline, list_jobs, with_ended);
}

std::optional<int> stop_submitted(observer& looking, const mesh_options& mesh, const std::string& id) {
    const std::optional<job_record> found = find_submitted(looking, id);
    if (!found) return std::nullopt;
    const std::optional<job_record> job = ask_daemon(looking, find_state_daemon(looking), records_deadline, stop_job, id, own_name());
    if (!job) {
        std::fprintf(stderr, "peerd: job %s has already ended\n", id.c_str());
        return failed;
    }
    std::vector<std::string> machines;
    for (const job_share& share : job->shares) {
        if (job->phase == job_phase::running) machines.push_back(share.name);
    }
    if (mesh.json) {
        print_json({{"job", id}, {"machines", machines}});
    } else {
        std::printf("stopping job %s\n", id.c_str());
    }
    return worked;
}

std::optional<int> print_submitted_log(observer& looking, const mesh_options& mesh, const std::string& id, bool follows) {
    std::optional<job_record> job = find_submitted(looking, id);
    if (!job) return std::nullopt;
    log_follower log(id, mesh.json);
    if (follows) {
        job = job_waiter(looking, mesh, id, &log).wait();
    } else {
        log.poll(looking, state_daemons(looking), true);
    }
    log.finish(*job);
    return worked;
}

void add_submit_options(CLI::App& command, submit_options& options) {
    job_spec& spec = options.spec;
    const auto add_count = [&command](const char* name, std::uint32_t& value, const char* help, unsigned min, unsigned max) {
        return command.add_option(name, value, help)->check(CLI::Range(min, max))->type_name("N")->capture_default_str();
    };
    const auto add_list = [&command](const char* name, std::vector<std::string>& values, const char* help, const char* type) {
        return command.add_option(name, values, help)->type_name(type)->allow_extra_args(false);
    };
    command.prefix_command();
    add_count("-n,--peers", spec.peers, "Number of processes, spread over the daemons", 1, 1024);
    command
        .add_option("--max-peers", options.max_peers,
                    "While work waits in the job, add workers on further daemons, up to so many processes")
        ->check(CLI::Range(1, 1024))
        ->type_name("N");
    add_count("--restarts", spec.max_restarts, "Restarts after the main process has failed", 0, 1000000);
    add_count("--requeues", spec.max_requeues, "Restarts after the daemon of the main process was lost", 0, 1000000);
    add_count("--cpus", spec.needs.cpus, "CPUs to reserve for each process", 0, 1024);
    add_count("--gpus", spec.needs.gpus, "GPUs for each process, which no other submitted job gets", 0, 1024);
    add_count("--memory-mib", spec.needs.memory_mib, "Memory to reserve for each process", 0, 1u << 30)->transform(as_mib());
    add_list("--resource", options.resources, "Custom resource for each process; may be repeated", "NAME=COUNT")
        ->check(check_by([](const std::string& text) { covey::peer_config().add_resource(text); }));
    add_list("--where", options.where, "Label that its daemons must have; may be repeated", "NAME=VALUE")
        ->check(check_by([](const std::string& text) { covey::peer_config().add_label(text); }));
    command.add_option("--priority", spec.priority, "Queued jobs with a higher priority start first")
        ->type_name("N")
        ->capture_default_str();
    add_list("--env", options.environment, "Environment variable; NAME alone copies the local value; may be repeated", "NAME=VALUE")
        ->check(check_by(check_job_variable));
    add_secret_option(command, options.secrets);
    add_bundle_options(command, options.bundle);
    add_mesh_options(command, options.mesh);
}

void add_submit(command_line& line) {
    const auto run = [&line](const submit_command& options) { return run_submit(options, *line.app.get_subcommand("submit")); };
    auto [submit, job] = line.add<submit_command>("submit", "Run a program as a job that the daemons own (peerd up --state-dir)", run);
    submit.footer(
        "The program and its arguments follow the options: peerd submit --id nightly --restarts 3 ./app --its options\n"
        "It prints the job's output and returns its exit code. Ctrl-C leaves the job running; `peerd stop ID` ends it.");
    submit.add_option("--id", job.job.spec.id, "The job's id; if that job exists, attach to it (default: a random one)")
        ->type_name("ID")
        ->check(check_by(check_job_id));
    submit.add_flag("-d,--detach", job.detaches, "Print the id and return once the job is recorded");
    submit.add_flag("--resume", job.resumes, "If the job has ended without success, run it again with this program and options")
        ->needs("--id");
    add_submit_options(submit, job.job);
    add_json_option(submit, job.job.mesh.json, "one object per line");

    auto [wait, awaited] = line.add<wait_command>("wait", "Wait for a submitted job to end, and return its exit code", run_wait);
    wait.add_option("JOB", awaited.id, "The job's id")->required()->check(check_by(check_job_id));
    add_json_option(wait, awaited.mesh.json, "a JSON object");
    add_mesh_options(wait, awaited.mesh);

    auto [state, mesh] = line.add<mesh_options>("state", "List the daemons with a state directory, and which keep the records", run_state);
    add_json_option(state, mesh.json, "an array");
    add_mesh_options(state, mesh);
}

void add_state_options(CLI::App& up, state_options& options) {
    CLI::Option* const directory =
        up.add_option("--state-dir", options.directory,
                      "Keep this daemon's identity, records and logs here, and run submitted jobs; implies --deploy")
            ->type_name("DIRECTORY");
    const auto add = [&](const char* name, auto& value, const char* help, const char* type) {
        return up.add_option(name, value, help)->type_name(type)->needs(directory);
    };
    add("--storage", options.storage, "Where jobs keep durable data; the same for all daemons (default: in --state-dir)",
        "DIRECTORY|s3://...");
    add("--cpus", options.cpus, "CPUs that submitted jobs may reserve (default: all)", "N")->check(CLI::Range(1, 65535));
    add("--job-lease", options.lease_s, "Seconds without a majority after which this daemon kills its jobs", "S")
        ->transform(as_seconds())
        ->check(CLI::Range(2, 86400))
        ->capture_default_str();
    add("--replace-after", options.replace_after_s, "Seconds after which a spare daemon replaces a silent voter", "S")
        ->transform(as_seconds())
        ->check(CLI::Range(2, 1 << 30))
        ->capture_default_str();
    add("--trust-daemon", options.trusted, "With certificates: the name of a daemon that may share records and assign jobs", "NAME")
        ->delimiter(',');
    up.add_flag("--create-store", options.creates_store, "Be the first daemon although it has --join; give it to one daemon only")
        ->needs(directory);
    up.add_flag("--recover", options.recovers, "Once, after the other voters are lost for good: continue from this daemon's records")
        ->needs(directory);
}

}  // namespace peerd
